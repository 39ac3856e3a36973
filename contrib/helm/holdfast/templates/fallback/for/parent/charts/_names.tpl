{{/*
APISIX calls this helper of Bitnami's library chart to find the Secret with the root password. Template names are global, and Helm
prefers the definition with the shortest path, so this deep directory lets any other chart's definition win.
*/}}
{{- define "common.names.fullname" -}}
{{ include "holdfast.fullname" . }}
{{- end }}
