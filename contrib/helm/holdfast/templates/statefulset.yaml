{{- $name := include "holdfast.fullname" . }}
{{- $files := dict "client" (include "holdfast.tls" (list . "client") | fromYaml) "peer" (include "holdfast.tls" (list . "peer") | fromYaml) }}
{{- $secrets := dict "backup-key" .Values.backup.keySecret "restore-key" .Values.backup.restoreKeySecret "backup-ca" .Values.backup.caSecret "token" (include "holdfast.tokenSecret" .) }}
{{- $global := .Values.global | default dict }}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $podContext := omit .Values.podSecurityContext "enabled" }}
{{- $containerContext := omit .Values.containerSecurityContext "enabled" }}
{{- /* 0440 or 0444. Without an fsGroup, the files of a Secret belong to root:root. */}}
{{- $secretMode := and .Values.podSecurityContext.enabled (hasKey $podContext "fsGroup") | empty | ternary 292 288 }}
{{- if include "holdfast.isOpenShift" . }}
{{- $podContext = omit $podContext "runAsUser" "runAsGroup" "fsGroup" }}
{{- $containerContext = omit $containerContext "runAsUser" "runAsGroup" "seLinuxOptions" }}
{{- else if and (not .Values.containerSecurityContext.enabled) .Values.prefix }}
{{- /* APISIX, which sets `prefix`, disables the container's context and relies on the image's user, which is root in this image. */}}
{{- $podContext = mergeOverwrite (pick $containerContext "runAsUser") $podContext }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ toYaml $name }}
  {{- include "holdfast.metadata" (list . dict) }}
spec:
  replicas: {{ int .Values.replicaCount }}
  serviceName: {{ $name }}-headless
  # A new cluster needs all its pods at once. Updates still go one by one.
  podManagementPolicy: Parallel
  {{- include "holdfast.fields" (pick .Values "updateStrategy") | indent 2 }}
  selector:
    matchLabels: {{- include "holdfast.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{ include "holdfast.labels" (list . .Values.podLabels) }}
      {{- $scrape := .Values.metrics.enabled | ternary (dict "prometheus.io/scrape" "true" "prometheus.io/port" "2381") dict }}
      {{- with merge dict (.Values.podAnnotations | default dict) $scrape }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      automountServiceAccountToken: {{ .Values.automountServiceAccountToken }}
      enableServiceLinks: false
      {{- if .Values.podSecurityContext.enabled }}
      securityContext: {{ toJson $podContext }}
      {{- end }}
      {{- with concat ($global.imagePullSecrets | default list) (.Values.image.pullSecrets | default list) | uniq }}
      imagePullSecrets:
        {{- range . }}
        - {{ kindIs "map" . | ternary . (dict "name" .) | toJson }}
        {{- end }}
      {{- end }}
      {{- include "holdfast.fields" (pick .Values "nodeSelector" "tolerations" "priorityClassName" "topologySpreadConstraints" "schedulerName"
            "runtimeClassName" "hostAliases" "shareProcessNamespace" "initContainers") | indent 6 }}
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      {{- with or .Values.serviceAccount.name (and (include "holdfast.createsServiceAccount" .) $name) .Values.backup.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "holdfast.selector" . | fromYaml)) }}
      {{- if .Values.affinity }}
      affinity: {{ toJson .Values.affinity }}
      {{- else if eq .Values.podAntiAffinityPreset "hard" }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution: [{{ toJson $term }}]
      {{- else if eq .Values.podAntiAffinityPreset "soft" }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution: [{weight: 100, podAffinityTerm: {{ toJson $term }}}]
      {{- end }}
      containers:
        - name: holdfast
          image: {{ include "holdfast.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          resources: {{ toJson .Values.resources }}
          {{- if .Values.containerSecurityContext.enabled }}
          securityContext: {{ toJson $containerContext }}
          {{- end }}
          command:
            - holdfast
            {{- /* Not an environment variable, which an older image would ignore. */}}
            {{- if .Values.auth.rbac.create }}
            - --root-password-file=/etc/holdfast/root-password/password
            {{- end }}
          {{- if or .Values.extraEnvVarsCM .Values.extraEnvVarsSecret .Values.backup.credentialsSecret }}
          envFrom:
            {{- with .Values.extraEnvVarsCM }}
            - configMapRef: {name: {{ quote . }}}
            {{- end }}
            {{- range compact (list .Values.extraEnvVarsSecret .Values.backup.credentialsSecret) }}
            - secretRef: {name: {{ quote . }}}
            {{- end }}
          {{- end }}
          env:
            - name: ETCD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            {{- /* extraEnvVars overrides the chart's variables. Server-side apply rejects a name that appears twice. */}}
            {{- $variables := include "holdfast.variables" . }}
            {{- range .Values.extraEnvVars }}
            {{- $variables = regexReplaceAll (printf `\n- \{name: %s,.*` (regexQuoteMeta .name)) $variables "" }}
            {{- end }}
            {{- trim $variables | nindent 12 }}
            {{- with .Values.extraEnvVars }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
            - {name: metrics, containerPort: 2381}
          {{- range $probe, $path := dict "startupProbe" "/livez" "livenessProbe" "/livez" "readinessProbe" "/readyz" }}
          {{- with get $.Values $probe }}
          {{- if .enabled }}
          {{ $probe }}: {{ merge (dict "httpGet" (dict "port" "metrics" "path" $path)) (omit . "enabled") | toJson }}
          {{- end }}
          {{- end }}
          {{- end }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/etcd}
            {{- if not (regexMatch `"mountPath":"/tmp/?"` (toJson .Values.extraVolumeMounts)) }}
            - {name: holdfast-tmp, mountPath: /tmp}  # for `holdfastctl undo`
            {{- end }}
            - {name: members, mountPath: /etc/holdfast/members, readOnly: true}
            {{- if .Values.auth.rbac.create }}
            - {name: root-password, mountPath: /etc/holdfast/root-password, readOnly: true}
            {{- end }}
            {{- range $kind, $tls := $files }}
            {{- if $tls }}
            - {name: {{ $kind }}-tls, mountPath: /etc/holdfast/{{ $kind }}, readOnly: true}
            {{- end }}
            {{- end }}
            {{- range $volume, $secret := $secrets }}
            {{- if $secret }}
            - {name: {{ $volume }}, mountPath: /etc/holdfast/{{ $volume }}, readOnly: true}
            {{- end }}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
        {{- with .Values.sidecars }}{{ toYaml . | nindent 8 }}{{ end }}
      volumes:
        - {name: holdfast-tmp, emptyDir: {}}
        - name: members
          configMap: {name: {{ $name }}-members}
        {{- if .Values.auth.rbac.create }}
        - name: root-password
          secret:
            secretName: {{ include "holdfast.passwordSecret" . | quote }}
            items: [{key: {{ include "holdfast.passwordKey" . | quote }}, path: password}]
            defaultMode: {{ $secretMode }}
        {{- end }}
        {{- range $kind, $tls := $files }}
        {{- if $tls }}
        - name: {{ $kind }}-tls
          secret: {secretName: {{ toYaml $tls.secret }}, defaultMode: {{ $secretMode }}}
        {{- end }}
        {{- end }}
        {{- range $volume, $secret := $secrets }}
        {{- if $secret }}
        - name: {{ $volume }}
          secret: {secretName: {{ quote $secret }}, defaultMode: {{ $secretMode }}}
        {{- end }}
        {{- end }}
        {{- if not .Values.persistence.enabled }}
        - {name: data, emptyDir: {}}
        {{- else if .Values.persistence.existingClaim }}
        - {name: data, persistentVolumeClaim: {claimName: {{ quote .Values.persistence.existingClaim }}}}
        {{- end }}
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
  {{- with .Values.persistence }}
  {{- if and .enabled (not .existingClaim) }}
  volumeClaimTemplates:
    - metadata:
        name: data
        {{- /* Under `helm template`, the chart can't see that the members use http. Claim templates are immutable, so these annotations
               make Kubernetes reject an update that would lose the quorum or the clients. `helm upgrade` leaves them as they are. */}}
        {{- $annotations := merge dict (.annotations | default dict) }}
        {{- range $kind := list "client" "peer" }}
        {{- $marker := printf "holdfast/created-with-generated-%s-tls" $kind }}
        {{- if empty $running | ternary (include "holdfast.generatedSecret" (list $ $kind)) (dig "spec" "volumeClaimTemplates" list $running | toJson | contains $marker) }}
        {{- $_ := set $annotations $marker "true" }}
        {{- end }}
        {{- end }}
        {{- include "holdfast.fields" (dict "annotations" $annotations "labels" .labels) | indent 8 }}
      spec:
        {{- include "holdfast.fields" (pick . "accessModes" "selector") | indent 8 }}
        {{- with .storageClass }}
        storageClassName: {{ trimPrefix "-" . | quote }}
        {{- end }}
        resources:
          requests: {storage: {{ quote .size }}}
  {{- end }}
  {{- end }}
