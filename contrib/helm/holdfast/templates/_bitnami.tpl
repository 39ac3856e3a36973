{{/* Takes (list $ "a.b.c"). Returns that value as JSON without the outer quotes, or nothing if it is unset or empty. */}}
{{- define "holdfast.valueAt" -}}
{{- $found := dict "value" (first .).Values -}}
{{- range splitList "." (last .) -}}
{{- if kindIs "map" $found.value }}{{ $found = dict "value" (get $found.value .) }}{{ else }}{{ $found = dict }}{{ end -}}
{{- end -}}
{{- $text := toJson $found.value -}}
{{- if not (has $text (list "null" "{}" "[]")) }}{{ trimAll "\"" $text }}{{ end -}}
{{- end }}

{{/* Returns what precedes this chart's values on Helm's command line: "etcd." in a subchart named etcd, or nothing. */}}
{{- define "holdfast.valuePrefix" -}}
{{ range .Template.BasePath | trimSuffix "/templates" | splitList "/charts/" | rest }}{{ . }}.{{ end }}
{{- end }}

{{/* Fails with a list of the values that bitnami.yaml refuses. */}}
{{- define "holdfast.checkBitnamiValues" -}}
{{- $prefix := include "holdfast.valuePrefix" . }}
{{- $refused := list }}
{{- range $path, $row := .Files.Get "bitnami.yaml" | fromYaml }}
  {{- $value := include "holdfast.valueAt" (list $ $path) }}
  {{- $passes := or (not $value)
        (and $row.allow (mustRegexMatch (printf "^(%s)$" $row.allow) $value))
        (and $row.deny (not (mustRegexMatch $row.deny $value)))
        (and $row.same (eq $value (include "holdfast.valueAt" (list $ $row.same))))
        (and $row.unless (eq "true" (include "holdfast.valueAt" (list $ $row.unless))))
        (and $row.parent $prefix) }}
  {{- if not $passes }}
    {{- $refused = append $refused (printf "%s%s: %s" $prefix $path ($row.use | default (printf "set %s=%s, or set both to the value that you want" $row.same $value))) }}
  {{- end }}
{{- end }}
{{- /* Bitnami's chart evaluates templates in most values. Chart 0.1.0 passes them on, and Vault's annotations rely on that. */}}
{{- range $key, $value := omit .Values "global" "extraDeploy" "metrics" }}
  {{- if regexMatch "\\{\\{[^}]*(\\.(Values|Release|Chart)\\.|include |template |`)" (toJson $value) }}
    {{- $refused = append $refused (printf "%s%s: replace the Helm template with its result" $prefix $key) }}
  {{- end }}
{{- end }}
{{- if $refused }}
  {{- fail (printf "These values of Bitnami's chart aren't supported; see docs/from-bitnami.md:\n  %s" (join "\n  " $refused)) }}
{{- end }}
{{- end }}
