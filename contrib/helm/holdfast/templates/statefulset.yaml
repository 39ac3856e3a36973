{{- $name := include "holdfast.fullname" . }}
{{- $domain := include "holdfast.domain" . }}
{{- $clientScheme := include "holdfast.scheme" .Values.auth.client }}
{{- $peerScheme := include "holdfast.scheme" .Values.auth.peer }}
{{- $files := dict "client" (include "holdfast.tls" (list . "client") | fromYaml) "peer" (include "holdfast.tls" (list . "peer") | fromYaml) }}
{{- $backupSecrets := dict "backup-key" .Values.backup.keySecret "restore-key" .Values.backup.restoreKeySecret "backup-ca" .Values.backup.caSecret }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
spec:
  replicas: {{ int .Values.replicaCount }}
  serviceName: {{ $name }}-headless
  # A new cluster needs all its pods at once. Updates still go one by one.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "holdfast.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "holdfast.labels" . | nindent 8 }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      {{- with .Values.podAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      {{- if .Values.podSecurityContext.enabled }}
      securityContext: {{ omit .Values.podSecurityContext "enabled" | toJson }}
      {{- end }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ . }}
        {{- end }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{ toJson . }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{ toJson . }}
      {{- end }}
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      {{- with .Values.backup.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints: {{ toJson . }}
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
          securityContext: {{ omit .Values.containerSecurityContext "enabled" | toJson }}
          {{- end }}
          command:
            - holdfast
            {{- /* Not an environment variable, which an older image would ignore. */}}
            {{- if .Values.auth.rbac.create }}
            - --root-password-file=/etc/holdfast/root-password/password
            {{- end }}
          {{- with .Values.backup.credentialsSecret }}
          envFrom: [{secretRef: {name: {{ quote . }}}}]
          {{- end }}
          env:
            - name: ETCD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - {name: ETCD_DATA_DIR, value: /var/lib/etcd/data}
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
            - {name: ETCD_AUTO_COMPACTION_MODE, value: {{ quote .Values.autoCompactionMode }}}
            - {name: ETCD_AUTO_COMPACTION_RETENTION, value: {{ toJson .Values.autoCompactionRetention | trimAll "\"" | quote }}}
            - {name: ETCD_LOG_LEVEL, value: {{ quote .Values.logLevel }}}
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
            - {name: members, mountPath: /etc/holdfast/members, readOnly: true}
            {{- if .Values.auth.rbac.create }}
            - {name: root-password, mountPath: /etc/holdfast/root-password, readOnly: true}
            {{- end }}
            {{- range $kind, $tls := $files }}
            {{- if $tls }}
            - {name: {{ $kind }}-tls, mountPath: /etc/holdfast/{{ $kind }}, readOnly: true}
            {{- end }}
            {{- end }}
            {{- range $volume, $secret := $backupSecrets }}
            {{- if $secret }}
            - {name: {{ $volume }}, mountPath: /etc/holdfast/{{ $volume }}, readOnly: true}
            {{- end }}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - name: members
          configMap: {name: {{ $name }}-members}
        {{- if .Values.auth.rbac.create }}
        - name: root-password
          secret:
            secretName: {{ include "holdfast.passwordSecret" . | quote }}
            items: [{key: {{ quote .Values.auth.rbac.existingSecretPasswordKey }}, path: password}]
            defaultMode: 288
        {{- end }}
        {{- range $kind, $tls := $files }}
        {{- if $tls }}
        - name: {{ $kind }}-tls
          secret: {secretName: {{ $tls.secret }}, defaultMode: 288}  # 0440
        {{- end }}
        {{- end }}
        {{- range $volume, $secret := $backupSecrets }}
        {{- if $secret }}
        - name: {{ $volume }}
          secret: {secretName: {{ quote $secret }}, defaultMode: 288}
        {{- end }}
        {{- end }}
        {{- if not .Values.persistence.enabled }}
        - {name: data, emptyDir: {}}
        {{- end }}
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
  {{- with .Values.persistence }}
  {{- if .enabled }}
  volumeClaimTemplates:
    - metadata:
        name: data
        {{- /* Under `helm template`, validate.yaml can't see that the members use http. Claim templates are immutable, so this
               annotation makes Kubernetes reject the update, which would lose the quorum. `helm upgrade` leaves it as it is. */}}
        {{- $running := lookup "apps/v1" "StatefulSet" $.Release.Namespace $name }}
        {{- $marker := "holdfast/created-with-generated-peer-tls" }}
        {{- if empty $running | ternary (include "holdfast.generatesPeerCertificate" $) (dig "spec" "volumeClaimTemplates" list $running | toJson | contains $marker) }}
        annotations: { {{- $marker }}: "true"}
        {{- end }}
      spec:
        accessModes: {{ toJson .accessModes }}
        {{- with .storageClass }}
        storageClassName: {{ trimPrefix "-" . | quote }}
        {{- end }}
        resources:
          requests: {storage: {{ quote .size }}}
  {{- end }}
  {{- end }}
