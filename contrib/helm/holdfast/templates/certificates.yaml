{{- $name := include "holdfast.fullname" . }}
{{- range $kind := list "client" "peer" }}
{{- with (get $.Values.auth $kind).issuerRef }}
---
# The wildcard lets the cluster grow without a new certificate. Members read a renewed one without a restart.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-{{ $kind }}
  labels: {{- include "holdfast.labels" $ | nindent 4 }}
spec:
  secretName: {{ $name }}-{{ $kind }}-tls
  issuerRef: {{ toJson . }}
  privateKey: {algorithm: ECDSA}
  usages: [digital signature, server auth, client auth]
  dnsNames:
    - "*.{{ include "holdfast.domain" $ }}"
    {{- if eq $kind "client" }}
    - localhost
    - {{ $name }}
    - {{ $name }}.{{ $.Release.Namespace }}
    - {{ $name }}.{{ $.Release.Namespace }}.svc
    - {{ $name }}.{{ $.Release.Namespace }}.svc.{{ $.Values.clusterDomain }}
  ipAddresses: [127.0.0.1, "::1"]
    {{- end }}
{{- end }}
{{- end }}
