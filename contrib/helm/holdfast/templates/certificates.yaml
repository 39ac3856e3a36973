{{- $name := include "holdfast.fullname" . }}
{{- range $kind := list "client" "peer" }}
{{- with (get $.Values.auth $kind).issuerRef }}
---
# The wildcard lets the cluster grow without a new certificate. Members read a renewed one without a restart.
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
  dnsNames:
    - "*.{{ include "holdfast.domain" $ }}"
    {{- if eq $kind "client" }}
    - localhost
    - {{ toYaml $name }}
    - {{ $name }}.{{ $.Release.Namespace }}
    - {{ $name }}.{{ $.Release.Namespace }}.svc
    - {{ $name }}.{{ $.Release.Namespace }}.svc.{{ $.Values.clusterDomain }}
  ipAddresses: [127.0.0.1, "::1"]
    {{- end }}
{{- end }}
{{- end }}
{{- if include "holdfast.generatesPeerCertificate" . }}
{{- $domain := include "holdfast.domain" . }}
{{- $stored := lookup "v1" "Secret" .Release.Namespace (print $name "-peer-tls") }}
{{- $annotations := dig "metadata" "annotations" dict $stored }}
{{- if not $stored }}
{{- $days := 3650 }}
{{- $ca := genCA (print $name "-peer-ca") $days }}
{{- $certificate := genSignedCert (print $name "-peer") nil (list (print "*." $domain)) $days $ca }}
---
# The CA signs only this certificate, and its key is discarded. The names are those of cert-manager.
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  name: {{ $name }}-peer-tls
  {{- /* A hook, so that `helm rollback` can't restore a replaced key. */}}
  {{- include "holdfast.metadata" (list . (dict "annotations" (dict "helm.sh/hook" "pre-install,pre-upgrade" "holdfast/domain" $domain))) }}
data:
  ca.crt: {{ b64enc $ca.Cert }}
  tls.crt: {{ b64enc $certificate.Cert }}
  tls.key: {{ b64enc $certificate.Key }}
{{- else if or (ne (get $annotations "holdfast/domain") $domain) (hasKey $annotations "cert-manager.io/certificate-name") }}
{{- fail (printf "The Secret %s-peer-tls exists, but this chart didn't generate it for %s. Pass the previous auth.peer and clusterDomain values, or delete the Secret to get a new CA" $name $domain) }}
{{- end }}
{{- end }}
