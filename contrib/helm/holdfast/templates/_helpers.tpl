{{- define "holdfast.name" -}}
{{ .Values.nameOverride | default .Chart.Name }}
{{- end }}

{{/* Short enough for the names and labels that the StatefulSet derives from it. */}}
{{- define "holdfast.fullname" -}}
{{- $name := include "holdfast.name" . -}}
{{- $joined := contains $name .Release.Name | ternary .Release.Name (printf "%s-%s" .Release.Name $name) -}}
{{ .Values.fullnameOverride | default $joined | trunc 52 | trimSuffix "-" }}
{{- end }}

{{/* The domain of the pods' names. */}}
{{- define "holdfast.domain" -}}
{{ include "holdfast.fullname" . }}-headless.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "holdfast.selector" -}}
app.kubernetes.io/name: {{ include "holdfast.name" . }}
app.kubernetes.io/instance: {{ .Release.Name }}
app.kubernetes.io/component: member
{{- end }}

{{- define "holdfast.labels" -}}
{{ include "holdfast.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- with .Values.commonLabels }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- define "holdfast.image" -}}
{{- with .Values.image -}}
{{ with .registry }}{{ . }}/{{ end }}{{ .repository }}
{{- if .digest }}@{{ .digest }}{{ else }}:{{ .tag | default $.Chart.AppVersion }}{{ end }}
{{- end }}
{{- end }}

{{/* Takes auth.client or auth.peer. */}}
{{- define "holdfast.scheme" -}}
{{ .secureTransport | ternary "https" "http" }}
{{- end }}

{{/* Returns "true" or nothing. */}}
{{- define "holdfast.generatesPeerCertificate" -}}
{{- with .Values.auth.peer }}{{ if and .secureTransport (not (or .existingSecret .issuerRef .useAutoTLS)) }}true{{ end }}{{ end }}
{{- end }}

{{/* Takes (list $ "client") or (list $ "peer"). Returns YAML with the secret and the paths of its files, if there is one. */}}
{{- define "holdfast.tls" -}}
{{- $root := first . -}}
{{- $kind := last . -}}
{{- $tls := get $root.Values.auth $kind -}}
{{- $issued := or $tls.issuerRef (and (eq $kind "peer") (include "holdfast.generatesPeerCertificate" $root)) -}}
{{- $sources := compact (list $tls.existingSecret $issued $tls.useAutoTLS) -}}
{{- if ne (len $sources) ($tls.secureTransport | ternary 1 0) -}}
{{- fail (printf "auth.%s.secureTransport and exactly one of existingSecret, issuerRef and useAutoTLS must be set together" $kind) -}}
{{- end -}}
{{- if and $tls.enableAuthentication (not $issued) (not (and $tls.existingSecret $tls.caFilename)) -}}
{{- fail (printf "auth.%s.enableAuthentication needs issuerRef, or existingSecret and caFilename" $kind) -}}
{{- end -}}
{{- if or $issued $tls.existingSecret }}
secret: {{ $tls.existingSecret | default (printf "%s-%s-tls" (include "holdfast.fullname" $root) $kind) }}
cert: /etc/holdfast/{{ $kind }}/{{ empty $issued | ternary $tls.certFilename "tls.crt" }}
key: /etc/holdfast/{{ $kind }}/{{ empty $issued | ternary $tls.certKeyFilename "tls.key" }}
{{- with empty $issued | ternary $tls.caFilename "ca.crt" }}
ca: /etc/holdfast/{{ $kind }}/{{ . }}
{{- end }}
{{- end }}
{{- end }}

{{/* Takes (list $ SECRET PATH). Returns the content of a mounted file, or nothing if Helm can't read it. */}}
{{- define "holdfast.storedFile" -}}
{{- if and (index . 1) (last .) -}}
{{ lookup "v1" "Secret" (first .).Release.Namespace (index . 1) | dig "data" (base (last .)) "" | b64dec | trim }}
{{- end }}
{{- end }}

{{- define "holdfast.passwordSecret" -}}
{{ .Values.auth.rbac.existingSecret | default (include "holdfast.fullname" .) }}
{{- end }}

{{- define "holdfast.ipFamilies" -}}
{{- with .Values.service.ipFamilyPolicy }}
ipFamilyPolicy: {{ . }}
{{- end }}
{{- with .Values.service.ipFamilies }}
ipFamilies: {{ toJson . }}
{{- end }}
{{- end }}
