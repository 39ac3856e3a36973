{{- $name := include "holdfast.fullname" . }}
{{- $service := .Values.service }}
# Leads clients to the members that are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ toYaml $name }}
  {{- include "holdfast.metadata" (list . $service) }}
spec:
  {{- include "holdfast.fields" (pick $service "type" "ipFamilyPolicy" "ipFamilies" "clusterIP" "externalIPs" "sessionAffinity" "sessionAffinityConfig") | indent 2 }}
  {{- if ne $service.type "ClusterIP" }}
  {{- include "holdfast.fields" (pick $service "externalTrafficPolicy") | indent 2 }}
  {{- end }}
  {{- if eq $service.type "LoadBalancer" }}
  {{- include "holdfast.fields" (pick $service "loadBalancerIP" "loadBalancerClass" "loadBalancerSourceRanges") | indent 2 }}
  {{- end }}
  selector: {{ include "holdfast.networkSelector" . }}
  ports:
    - name: client
      port: {{ $service.ports.client }}
      targetPort: client
      {{- if and $service.nodePorts.client (ne $service.type "ClusterIP") }}
      nodePort: {{ $service.nodePorts.client }}
      {{- end }}
    {{- with $service.extraPorts }}{{ toYaml . | nindent 4 }}{{ end }}
---
# Gives each pod a name. Members must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-headless
  {{- include "holdfast.metadata" (list . $service.headless) }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  {{- include "holdfast.fields" (pick $service "ipFamilyPolicy" "ipFamilies") | indent 2 }}
  selector: {{ include "holdfast.networkSelector" . }}
  ports:
    - {name: client, port: 2379, targetPort: client}
    - {name: peer, port: 2380, targetPort: peer}
    - {name: metrics, port: 2381, targetPort: metrics}
{{- with .Values.pdb }}
{{- if .create }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ toYaml $name }}
  {{- include "holdfast.metadata" (list $ dict) }}
spec:
  {{- if .minAvailable }}
  minAvailable: {{ .minAvailable }}
  {{- else }}
  maxUnavailable: {{ toString .maxUnavailable | default 1 }}
  {{- end }}
  selector:
    matchLabels: {{- include "holdfast.selector" $ | nindent 6 }}
{{- end }}
{{- end }}
{{- with .Values.metrics.serviceMonitor }}
{{- if .enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ toYaml $name }}
  {{- include "holdfast.metadata" (list $ .) }}
spec:
  selector:
    matchLabels: {{- include "holdfast.selector" $ | nindent 6 }}
  endpoints:
    - {port: metrics, interval: {{ .interval }}}
{{- end }}
{{- end }}
