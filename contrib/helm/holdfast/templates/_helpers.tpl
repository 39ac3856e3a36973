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

{{/* toYaml quotes names such as "n", which YAML wouldn't read as strings. */}}
{{- define "holdfast.selector" -}}
app.kubernetes.io/name: {{ include "holdfast.name" . | toYaml }}
app.kubernetes.io/instance: {{ toYaml .Release.Name }}
{{- with .Values.componentLabel }}
app.kubernetes.io/component: {{ toYaml . }}
{{- end }}
{{- end }}

{{/* For Services and the NetworkPolicy. Under another chart's name it omits the component, so that it still selects that chart's
     pods if Kubernetes rejects the StatefulSet. */}}
{{- define "holdfast.networkSelector" -}}
{{ omit (include "holdfast.selector" . | fromYaml) (eq (include "holdfast.name" .) "holdfast" | ternary "" "app.kubernetes.io/component") | toJson }}
{{- end }}

{{/* Takes (list $ LABELS). Returns them as JSON, with the common labels. The selector's labels can't be overridden. */}}
{{- define "holdfast.labels" -}}
{{- $root := first . -}}
{{- $common := merge dict ($root.Values.commonLabels | default dict) (dict "app.kubernetes.io/managed-by" $root.Release.Service) -}}
{{ merge (include "holdfast.selector" $root | fromYaml) (last . | default dict) $common | toJson }}
{{- end }}

{{/* Takes (list $ MAP). Returns an object's labels and annotations, including the map's `labels` and `annotations`. */}}
{{- define "holdfast.metadata" -}}
{{- $labels := merge dict ((last .).labels | default dict) (include "holdfast.labels" (list (first .) dict) | fromJson) -}}
{{- $annotations := merge dict ((last .).annotations | default dict) ((first .).Values.commonAnnotations | default dict) -}}
{{ include "holdfast.fields" (dict "labels" $labels "annotations" $annotations) | indent 2 }}
{{- end }}

{{- define "holdfast.image" -}}
{{- with .Values.image -}}
{{ with ($.Values.global).imageRegistry | default .registry }}{{ . }}/{{ end }}{{ .repository }}
{{- if .digest }}@{{ .digest }}{{ else }}:{{ .tag | default $.Chart.AppVersion }}{{ end }}
{{- end }}
{{- end }}

{{/* Takes (list $ "client") or (list $ "peer"). */}}
{{- define "holdfast.scheme" -}}
{{ if or (get (first .).Values.auth (last .)).secureTransport (include "holdfast.generatedSecret" .) }}https{{ else }}http{{ end }}
{{- end }}

{{/* Takes (list $ "client") or (list $ "peer"). Returns the name of the Secret with the port's generated certificate, or nothing. */}}
{{- define "holdfast.generatedSecret" -}}
{{- $root := first . }}
{{- $tls := get $root.Values.auth (last .) }}
{{- $secret := print (include "holdfast.fullname" $root) (eq (last .) "peer" | ternary "-peer-tls" "-client-cert") }}
{{- if not (or $tls.existingSecret $tls.issuerRef $tls.useAutoTLS) }}
{{- if or $tls.secureTransport (and (eq (last .) "client") (not (kindIs "bool" $tls.secureTransport)) (include "holdfast.defaultsToClientTLS" (list $root $secret))) }}
{{- $secret }}
{{- end }}
{{- end }}
{{- end }}

{{/* Takes (list $ SECRET). Returns "true" or nothing. The clients of an existing release or volume, and a parent chart, already have a URL. */}}
{{- define "holdfast.defaultsToClientTLS" -}}
{{- $root := first . }}
{{- $release := $root.Release }}
{{- with lookup "apps/v1" "StatefulSet" $release.Namespace (include "holdfast.fullname" $root) }}
  {{- range .spec.template.spec.volumes }}{{ if eq (dig "secret" "secretName" "" .) (last $) }}true{{ end }}{{ end }}
{{- else }}
  {{- $first := lookup "v1" "Secret" $release.Namespace (printf "sh.helm.release.v1.%s.v1" $release.Name) }}
  {{- $isNew := or $release.IsInstall (and (eq $release.Revision 2) (eq (dig "metadata" "labels" "status" "" $first) "failed")) }}
  {{- $hasData := lookup "v1" "PersistentVolumeClaim" $release.Namespace (printf "data-%s-0" (include "holdfast.fullname" $root)) }}
  {{- if or (lookup "v1" "Secret" $release.Namespace (last $)) (and $isNew (not $hasData) $root.Values.auth.rbac.create (not (include "holdfast.valuePrefix" $root))) }}true{{ end }}
{{- end }}
{{- end }}

{{/* Takes (list $ "client") or (list $ "peer"). Returns the DNS names of the port's certificate as JSON. The wildcard lets the cluster grow. */}}
{{- define "holdfast.dnsNames" -}}
{{- $root := first . }}
{{- $name := include "holdfast.fullname" $root }}
{{- $service := print $name "." $root.Release.Namespace }}
{{- $clients := list "localhost" $name $service (print $service ".svc") (print $service ".svc." $root.Values.clusterDomain) }}
{{- prepend (eq (last .) "client" | ternary $clients list) (print "*." (include "holdfast.domain" $root)) | toJson }}
{{- end }}

{{/* Takes (list $ "client") or (list $ "peer"). Returns YAML with the secret and the paths of its files, if there is one. */}}
{{- define "holdfast.tls" -}}
{{- $root := first . -}}
{{- $kind := last . -}}
{{- $tls := get $root.Values.auth $kind -}}
{{- $generated := include "holdfast.generatedSecret" . -}}
{{- $issued := or $tls.issuerRef $generated -}}
{{- $sources := compact (list $tls.existingSecret $issued $tls.useAutoTLS) -}}
{{- if gt (len $sources) (eq (include "holdfast.scheme" .) "https" | ternary 1 0) -}}
{{- fail (printf "Set at most one of existingSecret, issuerRef and useAutoTLS, together with auth.%s.secureTransport=true" $kind) -}}
{{- end -}}
{{- if and $tls.enableAuthentication (not (or $tls.issuerRef $tls.existingSecret (and $generated (eq $kind "peer")))) -}}
{{- fail (printf "auth.%s.enableAuthentication needs issuerRef or existingSecret" $kind) -}}
{{- end -}}
{{- if or $issued $tls.existingSecret }}
secret: {{ or $tls.existingSecret $generated | default (printf "%s-%s-tls" (include "holdfast.fullname" $root) $kind) | quote }}
cert: /etc/holdfast/{{ $kind }}/{{ empty $issued | ternary $tls.certFilename "tls.crt" }}
key: /etc/holdfast/{{ $kind }}/{{ empty $issued | ternary $tls.certKeyFilename "tls.key" }}
{{- with empty $issued | ternary (or $tls.caFilename (and $tls.enableAuthentication "ca.crt")) "ca.crt" }}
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

{{- define "holdfast.passwordKey" -}}
{{ .Values.auth.rbac.existingSecretPasswordKey | default "etcd-root-password" }}
{{- end }}

{{/* Returns the name of the Secret with the JWT key, or nothing for simple tokens. */}}
{{- define "holdfast.tokenSecret" -}}
{{- with .Values.auth.token }}
{{- if and .enabled (eq .type "jwt") }}{{ .privateKey.existingSecret | default (print (include "holdfast.fullname" $) "-jwt-token") }}{{ end }}
{{- end }}
{{- end }}

{{/* Returns "true" or nothing. */}}
{{- define "holdfast.createsServiceAccount" -}}
{{- with .Values.serviceAccount }}{{ if dig "create" (or .name .annotations .labels) . }}true{{ end }}{{ end }}
{{- end }}

{{/* Returns "true" if the values leave the user and group IDs to OpenShift. */}}
{{- define "holdfast.isOpenShift" -}}
{{- $mode := dig "compatibility" "openshift" "adaptSecurityContext" "disabled" (.Values.global | default dict) }}
{{- if or (eq $mode "force") (and (eq $mode "auto") (.Capabilities.APIVersions.Has "security.openshift.io/v1")) }}true{{ end }}
{{- end }}

{{/* Takes a map. Returns a line of YAML for each entry that isn't empty. */}}
{{- define "holdfast.fields" -}}
{{- range $key, $value := . }}
{{- if $value }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{/* Takes (list $ CONTAINER). Returns its environment as JSON, including the ConfigMaps and Secrets in envFrom that Helm can read. */}}
{{- define "holdfast.environment" -}}
{{- $namespace := (first .).Release.Namespace }}
{{- $env := dict }}
{{- range (last .).envFrom }}
  {{- with (.configMapRef).name }}
    {{- range $name, $value := (lookup "v1" "ConfigMap" $namespace .).data }}{{ $_ := set $env $name $value }}{{ end }}
  {{- end }}
  {{- with (.secretRef).name }}
    {{- range $name, $value := (lookup "v1" "Secret" $namespace .).data }}{{ $_ := set $env $name (b64dec $value) }}{{ end }}
  {{- end }}
{{- end }}
{{- range (last .).env }}{{ $_ := set $env .name (.value | default "") }}{{ end }}
{{- toJson $env }}
{{- end }}

{{/* Returns the variables of extraEnvVars, extraEnvVarsCM and extraEnvVarsSecret as JSON. */}}
{{- define "holdfast.extraEnvironment" -}}
{{- $sources := list (dict "configMapRef" (dict "name" .Values.extraEnvVarsCM)) (dict "secretRef" (dict "name" .Values.extraEnvVarsSecret)) }}
{{- include "holdfast.environment" (list . (dict "envFrom" $sources "env" .Values.extraEnvVars)) }}
{{- end }}

{{/* Returns the StatefulSet that the values produce, as YAML. */}}
{{- define "holdfast.statefulSet" -}}
{{ include (print .Template.BasePath "/statefulset.yaml") . }}
{{- end }}
