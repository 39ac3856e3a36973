{{- if .Values.networkPolicy.enabled }}
{{- $name := include "holdfast.fullname" . }}
{{- $members := dict "matchLabels" (include "holdfast.networkSelector" . | fromYaml) | toJson }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ toYaml $name }}
  {{- include "holdfast.metadata" (list . dict) }}
spec:
  podSelector: {{ $members }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 2380}]
      from:
        - podSelector: {{ $members }}
    - ports: [{port: 2379}]
      {{- if not .Values.networkPolicy.allowExternal }}
      from:
        - podSelector: {{ $members }}
        - podSelector:
            matchLabels: { {{- $name }}-client: "true"}
      {{- end }}
    - ports: [{port: 2381}]
    {{- with .Values.networkPolicy.extraIngress }}{{ toYaml . | nindent 4 }}{{ end }}
{{- else if or (not .Values.networkPolicy.allowExternal) .Values.networkPolicy.extraIngress }}
{{- fail "networkPolicy.allowExternal and networkPolicy.extraIngress have no effect unless networkPolicy.enabled is true" }}
{{- end }}
