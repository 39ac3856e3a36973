{{- $name := include "holdfast.fullname" . }}
{{- $rbac := .Values.auth.rbac }}
{{- if kindIs "float64" $rbac.rootPassword }}
{{- fail "auth.rbac.rootPassword must be in quotes" }}
{{- else if gt (len (toString $rbac.rootPassword)) 72 }}
{{- fail "auth.rbac.rootPassword must have at most 72 bytes" }}
{{- end }}
{{- if and $rbac.create (not $rbac.existingSecret) }}
{{- $secret := lookup "v1" "Secret" .Release.Namespace $name }}
{{- $stored := dig "data" (include "holdfast.passwordKey" .) "" $secret | b64dec }}
{{- $password := $rbac.rootPassword | default $stored | default (randAlphaNum 32) | toString }}
{{- if and $secret.immutable (ne $password $stored) }}
{{- fail (printf "The Secret %s has a different root password. First run `holdfastctl user passwd root`, and then delete the Secret" $name) }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ toYaml $name }}
  {{- /* Kept like the volumes, which need this password. */}}
  {{- include "holdfast.metadata" (list . (dict "annotations" (dict "helm.sh/resource-policy" "keep"))) }}
{{- /* Each run of `helm template` generates a new password. An older Secret stays mutable, or a rollback would fail. */}}
{{- if or $secret.immutable (not (or $secret $rbac.rootPassword)) }}
immutable: true  # if an update is rejected, set auth.rbac.existingSecret; it would have replaced the root password
{{- end }}
data:
  {{ include "holdfast.passwordKey" . | toYaml }}: {{ b64enc $password }}
{{- end }}
{{- $token := .Values.auth.token }}
{{- if and (include "holdfast.tokenSecret" .) (not $token.privateKey.existingSecret) }}
{{- if not (regexMatch "^[RP]S" $token.signMethod) }}
{{- fail "The chart generates only RSA keys. This auth.token.signMethod needs auth.token.privateKey.existingSecret" }}
{{- end }}
{{- $secret := lookup "v1" "Secret" .Release.Namespace (include "holdfast.tokenSecret" .) }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "holdfast.tokenSecret" . }}
  {{- include "holdfast.metadata" (list . dict) }}
{{- if or $secret.immutable (not $secret) }}
immutable: true  # if an update is rejected, set auth.token.privateKey.existingSecret; the members must share one key
{{- end }}
data:
  {{ toYaml $token.privateKey.filename }}: {{ or (dig "data" $token.privateKey.filename "" $secret) (genPrivateKey "rsa" | b64enc) }}
{{- end }}
{{- if include "holdfast.createsServiceAccount" . }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ .Values.serviceAccount.name | default $name | toYaml }}
  {{- include "holdfast.metadata" (list . .Values.serviceAccount) }}
automountServiceAccountToken: {{ .Values.serviceAccount.automountServiceAccountToken }}
{{- end }}
