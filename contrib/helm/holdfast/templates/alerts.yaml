{{- $name := include "holdfast.fullname" . }}
{{- with .Values.metrics.prometheusRule }}
{{- if .enabled }}
{{- /* Each metric gets a selector, or every release would alert about all clusters. */}}
{{- $selector := .selector | default (printf "namespace=%q,pod=~\"%s-[0-9]+\"" $.Release.Namespace $name) }}
{{- $runbooks := .runbookUrl }}
{{- $groups := ($.Files.Get "alerts.yaml" | fromYaml).groups }}
{{- range $groups }}
{{- range .rules }}
{{- $expression := regexReplaceAll `\b(up|(etcd|holdfast|process|grpc_server)_\w+)\b` .expr (printf "${1}{%s}" $selector) }}
{{- $_ := set . "expr" (replace "}{" "," $expression) }}
{{- if $runbooks }}
{{- $_ := set .annotations "runbook_url" (regexReplaceAllLiteral "^[^#]+" .annotations.runbook_url $runbooks) }}
{{- end }}
{{- $_ := set .labels "namespace" $.Release.Namespace }}
{{- end }}
{{- end }}
{{- with .rules }}
{{- $groups = append $groups (dict "name" "custom" "rules" (tpl (toYaml .) $ | fromYamlArray)) }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ toYaml $name }}
  {{- with .namespace }}
  namespace: {{ quote . }}
  {{- end }}
  {{- include "holdfast.metadata" (list $ (dict "labels" .additionalLabels)) }}
spec:
  groups: {{- toYaml $groups | nindent 4 }}
{{- end }}
{{- end }}
