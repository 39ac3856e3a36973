{{- $name := include "holdfast.fullname" . }}
{{- $rbac := .Values.auth.rbac }}
{{- if kindIs "float64" $rbac.rootPassword }}
{{- fail "auth.rbac.rootPassword must be in quotes" }}
{{- end }}
{{- if and $rbac.create (not $rbac.existingSecret) }}
{{- $stored := dig "data" $rbac.existingSecretPasswordKey "" (lookup "v1" "Secret" .Release.Namespace $name) | b64dec }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep  # as the volumes stay, which need this password
{{- /* Without access to the cluster, each rendering has a new password. With access, lookup returns an object even for an empty list. */}}
{{- if not (or $.Values.auth.rbac.rootPassword (lookup "v1" "Service" $.Release.Namespace "")) }}
immutable: true  # if an update is rejected, set auth.rbac.existingSecret; it would have replaced the root password
{{- end }}
data:
  {{ $rbac.existingSecretPasswordKey }}: {{ $rbac.rootPassword | default $stored | default (randAlphaNum 32) | toString | b64enc }}
{{- end }}
{{- if and $rbac.create (gt (int .Values.replicaCount) 0) }}
{{- $tls := include "holdfast.tls" (list . "client") | fromYaml }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-auth
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  template:
    metadata:
      labels: {{- include "holdfast.jobSelector" . | nindent 8 }}
    spec:
      {{- include "holdfast.podSettings" . | nindent 6 }}
      restartPolicy: OnFailure
      containers:
        - name: auth
          {{- include "holdfast.containerSettings" . | nindent 10 }}
          command:
            - holdfastctl
            - auth
            - enable
            - --root-password-file=/etc/holdfast/password/{{ $rbac.existingSecretPasswordKey }}
            - --endpoints={{ include "holdfast.scheme" .Values.auth.client }}://{{ $name }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}:{{ .Values.service.ports.client }}
            - --command-timeout=2m
            {{- if .Values.auth.client.useAutoTLS }}
            - --insecure-skip-tls-verify
            {{- else if $tls }}
            - --cacert={{ $tls.ca | default $tls.cert }}
            {{- end }}
            {{- if .Values.auth.client.enableAuthentication }}
            - --cert={{ $tls.cert }}
            - --key={{ $tls.key }}
            {{- end }}
          volumeMounts:
            - {name: password, mountPath: /etc/holdfast/password, readOnly: true}
            {{- if $tls }}
            - {name: client-tls, mountPath: /etc/holdfast/client, readOnly: true}
            {{- end }}
      volumes:
        - name: password
          secret: {secretName: {{ include "holdfast.passwordSecret" . }}, defaultMode: 288}
        {{- if $tls }}
        - name: client-tls
          secret: {secretName: {{ $tls.secret }}, defaultMode: 288}
        {{- end }}
{{- end }}
