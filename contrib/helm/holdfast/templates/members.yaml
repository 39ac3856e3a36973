{{- $name := include "holdfast.fullname" . }}
{{- $replicas := int .Values.replicaCount }}
{{- $live := lookup "v1" "ConfigMap" .Release.Namespace (print $name "-members") }}
{{- $before := dig "data" "count" "0" $live | int }}
{{- $ready := dig "status" "readyReplicas" 0 (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) }}
{{- $count := int .Values.memberCount | default $replicas | default $before | default 1 | int }}
{{- if and (gt $replicas 0) (gt $count $replicas) }}
{{- fail "memberCount must not be higher than replicaCount" }}
{{- end }}
{{- /* Kubernetes stops the pods before the members read their new list. */}}
{{- if and (gt $replicas 0) (le (mul 2 $replicas) $before) }}
{{- fail (printf "With %d pods, the current %d members would have no majority. First upgrade with memberCount=%d and the current replicaCount, and wait until `holdfastctl member list` agrees" $replicas $before $replicas) }}
{{- end }}
# The only object besides the StatefulSet's `replicas` that scaling changes, so no pod restarts.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-members
  {{- include "holdfast.metadata" (list . dict) }}
data:
  count: {{ quote $count }}
  {{- if and .Values.persistence.enabled (or $ready (dig "data" "founded" "" $live)) }}
  founded: "true"  # pods without data then wait, instead of bootstrapping an empty cluster
  {{- end }}
  prefix-quotas: {{ .Values.prefixQuotas | default "" | quote }}
  members: |
    {{- range until $count }}
    {{ $name }}-{{ . }}={{ include "holdfast.scheme" (list $ "peer") }}://{{ $name }}-{{ . }}.{{ include "holdfast.domain" $ }}:2380
    {{- end }}
{{- if .Values.persistence.enabled }}
---
# Outlives the release, as the volumes do. A reinstallation checks its values against it.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-volumes
  {{- include "holdfast.metadata" (list . (dict "annotations" (dict "helm.sh/resource-policy" "keep"))) }}
data:
  peer-scheme: {{ include "holdfast.scheme" (list . "peer") }}
{{- end }}
