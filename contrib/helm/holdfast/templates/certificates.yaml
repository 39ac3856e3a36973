{{- $name := include "holdfast.fullname" . }}
{{- range $kind := list "client" "peer" }}
{{- with (get $.Values.auth $kind).issuerRef }}
---
# Members read a renewed certificate without a restart.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-{{ $kind }}
  {{- include "holdfast.metadata" (list $ dict) }}
spec:
  secretName: {{ $name }}-{{ $kind }}-tls
  issuerRef: {{ toJson . }}
  privateKey: {algorithm: ECDSA}
  usages: [digital signature, server auth, client auth]
  dnsNames: {{ include "holdfast.dnsNames" (list $ $kind) }}
  {{- if eq $kind "client" }}
  ipAddresses: [127.0.0.1, "::1"]
  {{- end }}
{{- end }}
{{- end }}
{{- $domain := include "holdfast.domain" . }}
{{- range $kind := list "client" "peer" }}
{{- with $secret := include "holdfast.generatedSecret" (list $ $kind) }}
{{- $stored := lookup "v1" "Secret" $.Release.Namespace $secret }}
{{- $annotations := dig "metadata" "annotations" dict $stored }}
{{- if and $stored (or (ne (get $annotations "holdfast/domain") $domain) (hasKey $annotations "cert-manager.io/certificate-name")) }}
{{- fail (printf "The Secret %s exists, but this chart didn't generate it for %s. Pass the previous auth.%s and clusterDomain values, or delete the Secret to get a new CA" $secret $domain $kind) }}
{{- end }}
{{- $data := $stored.data }}
{{- if not $stored }}
{{- $days := 3650 }}
{{- $ca := genCA (print $name "-" $kind "-ca") $days }}
{{- $addresses := eq $kind "client" | ternary (list "127.0.0.1" "::1") list }}
{{- $certificate := genSignedCert (print $name "-" $kind) $addresses (include "holdfast.dnsNames" (list $ $kind) | fromJsonArray) $days $ca }}
{{- $data = dict "ca.crt" (b64enc $ca.Cert) "tls.crt" (b64enc $certificate.Cert) "tls.key" (b64enc $certificate.Key) }}
{{- end }}
{{- if or (not $stored) (eq $kind "client") }}
---
# The CA signs only this certificate, and its key is discarded. The names are those of cert-manager.
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  name: {{ $secret }}
{{- if eq $kind "peer" }}
  {{- /* A hook, so that `helm rollback` can't restore a replaced key. */}}
  {{- include "holdfast.metadata" (list $ (dict "annotations" (dict "helm.sh/hook" "pre-install,pre-upgrade" "holdfast/domain" $domain))) }}
{{- else }}
  {{- /* Clients have copies of the CA, so nothing may replace it, and a reinstallation finds it again. */}}
  {{- include "holdfast.metadata" (list $ (dict "annotations" (dict "helm.sh/resource-policy" "keep" "holdfast/domain" $domain))) }}
immutable: true  # if an update is rejected, set auth.client.existingSecret; it would have replaced the CA
{{- end }}
data: {{- toYaml $data | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}
