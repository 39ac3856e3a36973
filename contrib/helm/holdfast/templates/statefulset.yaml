{{- $name := include "holdfast.fullname" . }}
{{- $domain := include "holdfast.domain" . }}
{{- $clientScheme := include "holdfast.scheme" .Values.auth.client }}
{{- $peerScheme := include "holdfast.scheme" .Values.auth.peer }}
{{- $files := dict "client" (include "holdfast.tls" (list . "client") | fromYaml) "peer" (include "holdfast.tls" (list . "peer") | fromYaml) }}
{{- $secrets := dict "backup-key" .Values.backup.keySecret "restore-key" .Values.backup.restoreKeySecret "backup-ca" .Values.backup.caSecret "token" (include "holdfast.tokenSecret" .) }}
{{- $global := .Values.global | default dict }}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $podContext := omit .Values.podSecurityContext "enabled" }}
{{- $containerContext := omit .Values.containerSecurityContext "enabled" }}
{{- $runningPod := dig "spec" "template" "spec" dict $running | toJson }}
{{- $isOurs := contains "ETCD_MEMBERS_FILE" $runningPod }}
{{- $hasUser := contains "\"runAsUser\"" $runningPod }}
{{- /* The members of an existing release keep their user ID, because they own the files. */}}
{{- if and (include "holdfast.isOpenShift" .) (not $hasUser) }}
{{- $podContext = omit $podContext "runAsUser" "runAsGroup" "fsGroup" }}
{{- $containerContext = omit $containerContext "runAsUser" "runAsGroup" "seLinuxOptions" }}
{{- else if and (not .Values.containerSecurityContext.enabled) (or $hasUser (not $isOurs)) }}
{{- /* APISIX disables the container's context and relies on the image's user, which is root in this image. */}}
{{- $podContext = mergeOverwrite (pick $containerContext "runAsUser") $podContext }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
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
      labels:
        {{- include "holdfast.labels" . | nindent 8 }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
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
            - {name: ETCD_DATA_DIR, value: {{ print "/var/lib/etcd/" .Values.persistence.dataDirectory | clean }}}
            - {name: ETCD_INITIAL_CLUSTER_STATE, value: auto}
            - {name: ETCD_MEMBERS_FILE, value: /etc/holdfast/members/members}
            - {name: ETCD_PREFIX_QUOTAS_FILE, value: /etc/holdfast/members/prefix-quotas}
            - {name: ETCD_INITIAL_CLUSTER_TOKEN, value: {{ .Values.initialClusterToken | default (print .Release.Namespace "/" $name) | quote }}}
            - {name: ETCD_INITIAL_ADVERTISE_PEER_URLS, value: "{{ $peerScheme }}://$(ETCD_NAME).{{ $domain }}:2380"}
            - {name: ETCD_ADVERTISE_CLIENT_URLS, value: "{{ $clientScheme }}://$(ETCD_NAME).{{ $domain }}:2379"}
            # As in etcd, 0.0.0.0 includes IPv6.
            - {name: ETCD_LISTEN_PEER_URLS, value: "{{ $peerScheme }}://0.0.0.0:2380"}
            - {name: ETCD_LISTEN_CLIENT_URLS, value: "{{ $clientScheme }}://0.0.0.0:2379"}
            - {name: ETCD_LISTEN_METRICS_URLS, value: "http://0.0.0.0:2381"}
            - {name: ETCD_AUTO_COMPACTION_MODE, value: {{ .Values.autoCompactionMode | default "periodic" | quote }}}
            - {name: ETCD_AUTO_COMPACTION_RETENTION, value: {{ .Values.autoCompactionRetention | default 0 | toJson | trimAll "\"" | quote }}}
            - {name: ETCD_LOG_LEVEL, value: {{ quote .Values.logLevel }}}
            {{- with .Values.maxClusterVersion }}
            - {name: ETCD_MAX_CLUSTER_VERSION, value: {{ quote . }}}
            {{- end }}
            {{- with and $secrets.token .Values.auth.token }}
            - {name: ETCD_AUTH_TOKEN, value: "jwt,priv-key=/etc/holdfast/token/{{ .privateKey.filename }},sign-method={{ .signMethod }},ttl={{ .ttl }}"}
            {{- end }}
            {{- range $kind, $prefix := dict "client" "ETCD_" "peer" "ETCD_PEER_" }}
            {{- $tls := get $.Values.auth $kind }}
            {{- if $tls.useAutoTLS }}
            - {name: {{ $prefix }}AUTO_TLS, value: "true"}
            {{- end }}
            {{- with get $files $kind }}
            - {name: {{ $prefix }}CERT_FILE, value: {{ quote .cert }}}
            - {name: {{ $prefix }}KEY_FILE, value: {{ quote .key }}}
            {{- /* A trusted CA makes the port demand certificates. Peers need it to verify each other. */}}
            {{- if and .ca (or $tls.enableAuthentication (eq $kind "peer")) }}
            - {name: {{ $prefix }}TRUSTED_CA_FILE, value: {{ quote .ca }}}
            - {name: {{ $prefix }}CLIENT_CERT_AUTH, value: "true"}
            {{- end }}
            {{- end }}
            {{- end }}
            {{- /* The CA may also sign for others. The members share one certificate, so it is valid for the first pod. */}}
            {{- if and $files.peer.ca (not (regexMatch "_PEER_(CERT_ALLOWED_|CLIENT_CERT_FILE)" (toJson .Values.extraEnvVars))) }}
            - {name: ETCD_PEER_CERT_ALLOWED_HOSTNAME, value: "{{ $name }}-0.{{ $domain }}"}
            {{- end }}
            {{- if and $files.peer (not .Values.auth.peer.verifyAddress) }}
            - {name: ETCD_PEER_SKIP_CLIENT_SAN_VERIFICATION, value: "true"}
            {{- end }}
            {{- with .Values.backup }}
            {{- if .restoreSource }}
            - {name: ETCD_RESTORE_SOURCE, value: {{ quote .restoreSource }}}
            {{- end }}
            {{- if .restoreKeySecret }}
            - {name: ETCD_RESTORE_KEY_FILE, value: /etc/holdfast/restore-key/key}
            {{- end }}
            {{- if and .url (not .keySecret) }}
            {{- if ne (toString .unencrypted) "true" }}{{ fail "backup.url needs backup.keySecret, or backup.unencrypted=true" }}{{ end }}
            - {name: ETCD_BACKUP_UNENCRYPTED, value: "true"}
            {{- end }}
            {{- if or .url (and (or .restore .keySecret) (not .restoreSource)) }}
            - {name: ETCD_BACKUP_URL, value: {{ required "backup.url is missing" .url | quote }}}
            - {name: ETCD_BACKUP_INTERVAL, value: {{ quote .interval }}}
            - {name: ETCD_BACKUP_RETENTION, value: {{ quote .retention }}}
            {{- end }}
            {{- if .restore }}
            - {name: ETCD_RESTORE_FROM_BACKUP, value: {{ quote .restore }}}
            {{- end }}
            {{- if .keySecret }}
            - {name: ETCD_BACKUP_KEY_FILE, value: /etc/holdfast/backup-key/key}
            {{- end }}
            {{- if .caSecret }}
            - {name: AWS_CA_BUNDLE, value: /etc/holdfast/backup-ca/ca.crt}
            {{- end }}
            {{- end }}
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
            defaultMode: 288
        {{- end }}
        {{- range $kind, $tls := $files }}
        {{- if $tls }}
        - name: {{ $kind }}-tls
          secret: {secretName: {{ $tls.secret }}, defaultMode: 288}  # 0440
        {{- end }}
        {{- end }}
        {{- range $volume, $secret := $secrets }}
        {{- if $secret }}
        - name: {{ $volume }}
          secret: {secretName: {{ quote $secret }}, defaultMode: 288}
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
        {{- /* Under `helm template`, validate.yaml can't see that the members use http. Claim templates are immutable, so this
               annotation makes Kubernetes reject the update, which would lose the quorum. `helm upgrade` leaves it as it is. */}}
        {{- $annotations := merge dict (.annotations | default dict) }}
        {{- $marker := "holdfast/created-with-generated-peer-tls" }}
        {{- if empty $running | ternary (include "holdfast.generatesPeerCertificate" $) (dig "spec" "volumeClaimTemplates" list $running | toJson | contains $marker) }}
        {{- $_ := set $annotations $marker "true" }}
        {{- end }}
        {{- include "holdfast.fields" (dict "annotations" $annotations "labels" .labels) | indent 8 }}
      spec:
        {{- include "holdfast.fields" (pick . "accessModes" "selector") | indent 8 }}
        {{- /* Chart 0.1.0 ignored the global classes, and an existing claim template can't get one. */}}
        {{- $hasClass := or (not $running) (contains "storageClassName" (toJson $running.spec.volumeClaimTemplates)) }}
        {{- with or .storageClass (and $hasClass (or $global.storageClass $global.defaultStorageClass)) }}
        storageClassName: {{ trimPrefix "-" . | quote }}
        {{- end }}
        resources:
          requests: {storage: {{ quote .size }}}
  {{- end }}
  {{- end }}
