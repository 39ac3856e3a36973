{{- $name := include "holdfast.fullname" . }}
{{- $rbac := .Values.auth.rbac }}
{{- if kindIs "float64" $rbac.rootPassword }}
{{- fail "auth.rbac.rootPassword must be in quotes" }}
{{- else if gt (len (toString $rbac.rootPassword)) 72 }}
{{- fail "auth.rbac.rootPassword must have at most 72 bytes" }}
{{- end }}
{{- if and $rbac.create (not $rbac.existingSecret) }}
{{- $secret := lookup "v1" "Secret" .Release.Namespace $name }}
{{- $stored := dig "data" $rbac.existingSecretPasswordKey "" $secret | b64dec }}
{{- $password := $rbac.rootPassword | default $stored | default (randAlphaNum 32) | toString }}
{{- if and $secret.immutable (ne $password $stored) }}
{{- fail (printf "The Secret %s has a different root password. First run `holdfastctl user passwd root`, and then delete the Secret" $name) }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep  # as the volumes stay, which need this password
{{- /* Each run of `helm template` generates a new password. An older Secret stays mutable, or a rollback would fail. */}}
{{- if or $secret.immutable (not (or $secret $rbac.rootPassword)) }}
immutable: true  # if an update is rejected, set auth.rbac.existingSecret; it would have replaced the root password
{{- end }}
data:
  {{ $rbac.existingSecretPasswordKey }}: {{ b64enc $password }}
{{- end }}
