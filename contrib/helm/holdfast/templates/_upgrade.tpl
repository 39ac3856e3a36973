{{/*
Compares the release's live StatefulSet with the values, and fails unless the upgrade would keep its members and volumes.
Helm has changed nothing at this point. Under `helm template`, lookup finds nothing, and all checks pass.
*/}}
{{- define "holdfast.checkUpgrade" -}}
{{- $name := include "holdfast.fullname" . }}
{{- $namespace := .Release.Namespace }}
{{- $prefix := include "holdfast.valuePrefix" . }}
{{- $live := lookup "apps/v1" "StatefulSet" $namespace $name }}
{{- if not $live }}
  {{- /* Helm would delete a StatefulSet with another name, and this chart would start an empty cluster. */}}
  {{- range (lookup "apps/v1" "StatefulSet" $namespace "").items }}
    {{- $annotations := .metadata.annotations | default dict }}
    {{- if and (include "holdfast.isInRelease" (list $ .)) (not (hasKey $annotations "holdfast/unrelated"))
          (regexMatch "\"name\":\"(etcd|ETCD_DATA_DIR)\"" (toJson .spec.template.spec.containers)) }}
      {{- $live = . }}
    {{- end }}
  {{- end }}
  {{- if and .Release.IsUpgrade (not $live) (not (lookup "v1" "ConfigMap" $namespace (print $name "-members"))) }}
    {{- $previous := lookup "v1" "Secret" $namespace (printf "sh.helm.release.v1.%s.v%d" .Release.Name (sub .Release.Revision 1)) }}
    {{- if or (lookup "v1" "Pod" $namespace (print $name "-0")) (and (not $prefix) (eq (dig "metadata" "labels" "status" "" $previous) "deployed")) }}
      {{- fail (printf "The release has no StatefulSet in the namespace %s, so this chart can't check that the upgrade keeps the data. Recreate it with the previous chart, or migrate with a snapshot; see docs/from-bitnami.md" $namespace) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- if $live }}
  {{- $selector := $live.spec.selector.matchLabels }}
  {{- $label := get $selector "app.kubernetes.io/name" }}
  {{- $needed := dict "componentLabel" (get $selector "app.kubernetes.io/component") }}
  {{- if ne $label (include "holdfast.name" .) }}{{ $_ := set $needed "nameOverride" $label }}{{ end }}
  {{- $renamed := dict "Chart" .Chart "Release" .Release "Values" (dict "nameOverride" $label "fullnameOverride" .Values.fullnameOverride) }}
  {{- if ne $live.metadata.name (include "holdfast.fullname" $renamed) }}{{ $_ := set $needed "fullnameOverride" $live.metadata.name }}{{ end }}

  {{- $problems := list }}
  {{- $container := first $live.spec.template.spec.containers }}
  {{- range $live.spec.template.spec.containers }}{{ if has .name (list "etcd" "holdfast") }}{{ $container = . }}{{ end }}{{ end }}
  {{- if ne $container.name "holdfast" }}
    {{- $old := dict "root" . "live" $live "container" $container "env" (include "holdfast.environment" (list . $container) | fromJson) "volumes" dict }}
    {{- range $live.spec.template.spec.volumes }}{{ $_ := set $old.volumes .name . }}{{ end }}
    {{- $problems = include "holdfast.takeoverObstacles" $old | splitList "\n" | compact }}
    {{- if not $problems }}{{ $needed = merge $needed (include "holdfast.takeoverValues" $old | fromYaml) }}{{ end }}
  {{- else if ne $needed.componentLabel .Values.componentLabel }}
    {{- /* The other values of the takeover are probably missing, too. */}}
    {{- $problems = list "The values have a different componentLabel. Pass all values that `helm get values` shows." }}
  {{- else }}
    {{- $new := include "holdfast.statefulSet" . | fromYaml }}
    {{- $before := include "holdfast.dataLocation" (list . $live) }}
    {{- $after := include "holdfast.dataLocation" (list . $new) }}
    {{- if ne $before $after }}
      {{- $problems = list (printf "Its data is in %s, but the values select %s." $before $after)
            "Pass the previous persistence values and environment variables. To switch on purpose, first delete the StatefulSet." }}
    {{- end }}
    {{- /* The members own their files. Chart 0.1.0 didn't adapt the user ID to OpenShift or APISIX. */}}
    {{- $hadUser := contains "\"runAsUser\"" (toJson (list $live.spec.template.spec.securityContext $container.securityContext)) }}
    {{- if include "holdfast.isOpenShift" . }}
      {{- if and $hadUser $live.status.replicas }}{{ $_ := set $needed "global.compatibility.openshift.adaptSecurityContext" "disabled" }}{{ end }}
    {{- else if and .Values.prefix (not .Values.containerSecurityContext.enabled) (not $hadUser) }}
      {{- $_ := set $needed "containerSecurityContext.runAsUser" 0 }}
    {{- end }}
  {{- end }}

  {{- $pairs := list }}
  {{- $flags := list }}
  {{- $unset := list "" "0" "false" "{}" }}
  {{- range $path, $value := $needed }}
    {{- $text := toJson $value | trimAll "\"" }}
    {{- $given := include "holdfast.valueAt" (list $ $path) }}
    {{- /* With a name, serviceAccount.create defaults to true. */}}
    {{- if not (or (eq $text $given) (and (has $text $unset) (has $given $unset) (ne $path "serviceAccount.create"))) }}
      {{- if has (kindOf $value) (list "map" "slice") }}
        {{- $flags = append $flags (printf "--set-json '%s%s=%s'" $prefix $path (replace "'" `\u0027` $text)) }}
      {{- else }}
        {{- $pairs = append $pairs (printf "%s%s=%s" (hasPrefix "global." $path | ternary "" $prefix) $path $text) }}
      {{- end }}
    {{- end }}
  {{- end }}
  {{- if $pairs }}{{ $flags = prepend $flags (print "--set " (join "," $pairs)) }}{{ end }}
  {{- if and $flags (not $problems) }}
    {{- $problems = list "To keep its members and volumes, add these values, and keep them in later upgrades:" (print "  " (join " " $flags)) }}
    {{- if ne $container.name "holdfast" }}
      {{- $problems = append $problems "Save a snapshot first. etcd can't read the converted volumes, so don't use `helm rollback`, --atomic or --rollback-on-failure." }}
    {{- end }}
  {{- end }}
  {{- if $problems }}
    {{- if and (or $prefix .Release.IsInstall) (ne $live.metadata.name $name) }}
      {{- $problems = append $problems "If this chart isn't meant to replace that StatefulSet, annotate the StatefulSet with holdfast/unrelated=true." }}
    {{- end }}
    {{- fail (printf "The StatefulSet %s can't be upgraded yet, and nothing was changed; see docs/from-bitnami.md.\n%s" $live.metadata.name (join "\n" $problems)) }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Takes (list $ STATEFULSET), which is from this chart. Returns a description of where its members keep their data. */}}
{{- define "holdfast.dataLocation" -}}
{{- $pod := (last .).spec.template.spec }}
{{- $volume := "a claim per pod" }}
{{- range $pod.volumes }}{{ if eq .name "data" }}{{ $volume = dig "persistentVolumeClaim" "claimName" "an emptyDir" . }}{{ end }}{{ end }}
{{- range $pod.containers }}
  {{- if eq .name "holdfast" }}
    {{- $env := include "holdfast.environment" (list (first $) .) | fromJson }}
    {{- or $env.HOLDFAST_DATA_DIR $env.ETCD_DATA_DIR }} on {{ $volume }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Takes (list $ OBJECT). Returns "true" or nothing. Objects from `helm template` have only the label. */}}
{{- define "holdfast.isInRelease" -}}
{{- $label := dig "metadata" "labels" "app.kubernetes.io/instance" "" (last .) }}
{{- if eq (dig "metadata" "annotations" "meta.helm.sh/release-name" $label (last .)) (first .).Release.Name }}true{{ end }}
{{- end }}

{{/* Takes (list $ SECRET GENERATED-NAME). Returns the value for an existingSecret: "" for the chart's own, which Helm would otherwise delete. */}}
{{- define "holdfast.existingSecret" -}}
{{- $name := index . 1 }}
{{- $secret := lookup "v1" "Secret" (first .).Release.Namespace $name }}
{{- if and (eq $name (last .)) (include "holdfast.isInRelease" (list (first .) $secret)) }}""{{ else }}{{ quote $name }}{{ end }}
{{- end }}

{{/* Returns a line for each reason why a rolling update of Bitnami's StatefulSet would be unsafe. */}}
{{- define "holdfast.takeoverObstacles" -}}
{{- $spec := .live.spec }}
{{- $status := .live.status }}
{{- $claims := list }}
{{- range $spec.volumeClaimTemplates }}{{ $claims = append $claims .metadata.name }}{{ end }}
{{- $mounts := list }}
{{- range .container.volumeMounts }}{{ if hasPrefix "/bitnami" .mountPath }}{{ $mounts = append $mounts (pick . "name" "mountPath" "subPath" "subPathExpr") }}{{ end }}{{ end }}
{{- if not (and (deepEqual $claims (list "data")) (deepEqual $mounts (list (dict "name" "data" "mountPath" "/bitnami/etcd"))) (eq (get .env "ETCD_DATA_DIR") "/bitnami/etcd/data")) }}
Its data isn't in /bitnami/etcd/data on a single persistent volume per pod. Migrate with a snapshot.
{{- end }}
{{- $peerURL := printf `^https?://\$\(MY_POD_NAME\)\.%s-headless\.%s\.svc\.[^:]+:2380$` .live.metadata.name .root.Release.Namespace }}
{{- if not (and (regexMatch $peerURL (get .env "ETCD_INITIAL_ADVERTISE_PEER_URLS")) (hasSuffix ":2379" (get .env "ETCD_LISTEN_CLIENT_URLS"))
      (eq $spec.podManagementPolicy "Parallel") (eq (get $spec.selector.matchLabels "app.kubernetes.io/instance") .root.Release.Name)) }}
Its peer URLs, ports, selector or podManagementPolicy aren't the defaults of Bitnami's chart. Migrate with a snapshot.
{{- end }}
{{- if regexMatch `:v?3\.[0-4]\b` .container.image }}
It runs etcd 3.4 or older. First upgrade to etcd 3.5.
{{- end }}
{{- if eq .container.image (include "holdfast.image" .root) }}
The values name the image that it already runs. Set image.repository and image.tag to Holdfast's image.
{{- end }}
{{- if dig "lifecycle" "preStop" "" .container }}
Its preStop hook may remove each member that stops. First upgrade Bitnami's chart with removeMemberOnContainerTermination=false and without lifecycleHooks.
{{- end }}
{{- if or (hasKey .volumes "configuration") (hasKey .volumes "etcd-config") .container.args (rest (.container.command | default list)) }}
It has a configuration file or arguments. First upgrade Bitnami's chart with those settings in extraEnvVars.
{{- end }}
{{- if eq (get .env "ETCD_DISASTER_RECOVERY") "yes" }}
Helm would delete the claim with its snapshots. Annotate that claim with helm.sh/resource-policy=keep, and first upgrade Bitnami's chart with disasterRecovery.enabled=false.
{{- end }}
{{- if and $spec.replicas (not (and (eq (int $status.observedGeneration) (int .live.metadata.generation))
      (eq (int $status.readyReplicas) (int $spec.replicas)) (eq (int $status.updatedReplicas) (int $spec.replicas)))) }}
Not all of its pods are ready and up to date, so a rolling update could lose the quorum. Wait for `kubectl rollout status`.
If a rollback has left etcd on a converted volume, follow "Undo an accidental rollback" in that guide.
{{- else if not $spec.replicas }}
It has no pods, so the number of members is unknown. Scale it up first.
{{- end }}
{{- $fromChart := "^ETCD_(NAME|DATA_DIR|LOG_LEVEL|ON_K8S|CLUSTER_DOMAIN|START_FROM_SNAPSHOT|DISASTER_RECOVERY|INIT_SNAPSHOT.*|INITIAL_CLUSTER.*|ROOT_PASSWORD.*|AUTH_TOKEN|AUTO_COMPACTION_.*|.*_(CLIENT|PEER|METRICS)_URLS|(PEER_)?(AUTO_TLS|CERT_FILE|KEY_FILE|TRUSTED_CA_FILE|CLIENT_CERT_AUTH))$" }}
{{- $extra := include "holdfast.extraEnvironment" .root | fromJson }}
{{- $indirect := list }}
{{- range .container.env }}{{ if and .valueFrom (ne .name "ETCD_ROOT_PASSWORD") }}{{ $indirect = append $indirect .name }}{{ end }}{{ end }}
{{- range $variable, $_ := .env }}
{{- if and (hasPrefix "ETCD_" $variable) (or (has $variable $indirect) (not (regexMatch $fromChart $variable))) (not (hasKey $extra (replace "_CFG_" "_" $variable))) }}
Its variable {{ $variable }} is missing from extraEnvVars, extraEnvVarsCM and extraEnvVarsSecret. Pass the release's previous values.
{{- end }}
{{- end }}
{{- end }}

{{/* Returns YAML with the values under which the new pods behave like Bitnami's, and the immutable fields stay the same. */}}
{{- define "holdfast.takeoverValues" -}}
{{- $values := .root.Values }}
{{- $name := .live.metadata.name }}
{{- $pod := .live.spec.template.spec }}
replicaCount: {{ .live.spec.replicas }}
memberCount: 0
clusterDomain: {{ regexReplaceAll `^([^.]+\.){4}|:2380$` .env.ETCD_INITIAL_ADVERTISE_PEER_URLS "" }}
autoCompactionRetention: {{ .env.ETCD_AUTO_COMPACTION_RETENTION | default "0" | quote }}
{{- if ne (.env.ETCD_AUTO_COMPACTION_MODE | default "periodic") ($values.autoCompactionMode | default "periodic") }}
autoCompactionMode: {{ .env.ETCD_AUTO_COMPACTION_MODE | default "periodic" }}
{{- end }}
{{- if not $values.maxClusterVersion }}
{{- /* The limit never lowers the version, so 3.5 is safe for a tag such as "latest". */}}
maxClusterVersion: {{ regexFind `:v?3\.\d+` .container.image | trimAll ":v" | default "3.5" | quote }}
{{- end }}
{{- /* Bitnami's default preset sets limits. Each needs its request, because this chart's default request may exceed it. */}}
{{- range $resource, $limit := pick (dig "resources" "limits" dict .container) "cpu" "memory" "ephemeral-storage" }}
{{- if has (include "holdfast.valueAt" (list $.root (print "resources.limits." $resource))) (list "" $limit) }}
resources.limits.{{ $resource }}: {{ quote $limit }}
resources.requests.{{ $resource }}: {{ dig "resources" "requests" $resource $limit $.container | quote }}
{{- end }}
{{- end }}
{{- /* Annotations can make a load balancer private. */}}
{{- $service := lookup "v1" "Service" .root.Release.Namespace $name }}
{{- $annotations := merge dict ($values.service.annotations | default dict) }}
{{- range $key, $value := ($service.metadata).annotations }}
{{- if not (or (regexMatch `^(meta\.helm\.sh|kubectl\.kubernetes\.io|argocd\.argoproj\.io)/` $key) (deepEqual $value (dig $key (dig $key nil ($values.commonAnnotations | default dict)) $annotations))) }}
{{- $_ := set $annotations $key $value }}
{{- end }}
{{- end }}
service.annotations: {{ toJson $annotations }}
{{- with $service.spec }}
{{- range $field, $value := pick . "loadBalancerSourceRanges" "loadBalancerClass" "loadBalancerIP" "externalIPs" "externalTrafficPolicy" "sessionAffinity" "sessionAffinityConfig" }}
{{- if not (has $value (list "Cluster" "None")) }}
service.{{ $field }}: {{ toJson $value }}
{{- end }}
{{- end }}
service.type: {{ .type }}
service.ports.client: {{ (first .ports).port }}
{{- if eq .clusterIP "None" }}
service.clusterIP: None
{{- end }}
{{- end }}
{{- /* Policies add up. A new one would open the client port despite the namespace's other policies, and close the sidecars' ports. */}}
{{- $ingress := lookup "networking.k8s.io/v1" "NetworkPolicy" .root.Release.Namespace $name | dig "spec" "ingress" list }}
networkPolicy.enabled: {{ not (empty $ingress) }}
{{- if (first $ingress).from }}
networkPolicy.allowExternal: false
{{- end }}

{{- with first .live.spec.volumeClaimTemplates }}
persistence.enabled: true
persistence.existingClaim: ""
persistence.size: {{ quote .spec.resources.requests.storage }}
persistence.accessModes: {{ toJson .spec.accessModes }}
persistence.annotations: {{ .metadata.annotations | default dict | toJson }}
persistence.labels: {{ .metadata.labels | default dict | toJson }}
persistence.selector: {{ .spec.selector | default dict | toJson }}
persistence.storageClass: {{ hasKey .spec "storageClassName" | ternary (.spec.storageClassName | default "-") "" | quote }}
{{- end }}

{{- /* The files are private to their owner, and not all volumes support fsGroup. Bitnami's image runs as user 1001. */}}
{{- $adapts := include "holdfast.isOpenShift" .root }}
{{- if and (or $adapts (.root.Capabilities.APIVersions.Has "security.openshift.io/v1")) (not (contains "\"runAsUser\"" (toJson $pod))) }}
{{- if not $adapts }}
global.compatibility.openshift.adaptSecurityContext: force
{{- end }}
{{- else }}
{{- if $adapts }}
global.compatibility.openshift.adaptSecurityContext: disabled
{{- end }}
containerSecurityContext.enabled: true
{{- $user := dig "securityContext" "runAsUser" (dig "securityContext" "runAsUser" 1001 $pod) .container }}
containerSecurityContext.runAsUser: {{ $user }}
{{- if not $user }}
containerSecurityContext.runAsNonRoot: false
{{- end }}
{{- with dig "securityContext" "fsGroup" "" $pod }}
podSecurityContext.enabled: true
podSecurityContext.fsGroup: {{ . }}
{{- end }}
{{- end }}

{{- /* An old pod that is recreated during the rollout needs its ServiceAccount and Secrets. */}}
{{- $account := $pod.serviceAccountName | default "default" }}
{{- $isOwn := lookup "v1" "ServiceAccount" .root.Release.Namespace $account | dig "metadata" "labels" "app.kubernetes.io/name" "" | eq (get .live.spec.selector.matchLabels "app.kubernetes.io/name") }}
{{- if ne $account "default" }}
serviceAccount.create: {{ $isOwn }}
{{- if not (and $isOwn (eq $account $name)) }}
serviceAccount.name: {{ quote $account }}
{{- end }}
{{- end }}
{{- with dig "etcd-jwt-token" "secret" "secretName" "" .volumes }}
auth.token.enabled: true
auth.token.type: jwt
auth.token.privateKey.existingSecret: {{ include "holdfast.existingSecret" (list $.root . (print $name "-jwt-token")) }}
{{- end }}
{{- range $option, $path := dict "priv-key" "privateKey.filename" "sign-method" "signMethod" "ttl" "ttl" }}
{{- with and (hasKey $.volumes "etcd-jwt-token") (regexFind (print $option "=[^,]+") (get $.env "ETCD_AUTH_TOKEN")) }}
auth.token.{{ $path }}: {{ splitList "=" . | last | base | quote }}
{{- end }}
{{- end }}

{{- $password := dict }}
{{- range .container.env }}{{ if eq .name "ETCD_ROOT_PASSWORD" }}{{ $password = dig "valueFrom" "secretKeyRef" dict . }}{{ end }}{{ end }}
{{- range dig "etcd-secrets" "projected" "sources" list .volumes }}{{ $password = dict "name" .secret.name "key" (base (get $.env "ETCD_ROOT_PASSWORD_FILE")) }}{{ end }}
auth.rbac.create: {{ or (hasKey .env "ETCD_ROOT_PASSWORD") (hasKey .env "ETCD_ROOT_PASSWORD_FILE") }}
{{- with $password }}
auth.rbac.existingSecret: {{ include "holdfast.existingSecret" (list $.root .name $name) }}
{{- if ne .key (include "holdfast.passwordKey" $.root) }}
auth.rbac.existingSecretPasswordKey: {{ quote .key }}
{{- end }}
{{- end }}

{{- range $kind, $prefix := dict "client" "ETCD_" "peer" "ETCD_PEER_" }}
{{- $ca := get $.env (print $prefix "TRUSTED_CA_FILE") }}
auth.{{ $kind }}.secureTransport: {{ get $.env (printf "ETCD_LISTEN_%s_URLS" (upper $kind)) | hasPrefix "https" }}
auth.{{ $kind }}.useAutoTLS: {{ eq (get $.env (print $prefix "AUTO_TLS")) "true" }}
{{- /* In etcd, a trusted CA alone makes a port require certificates. */}}
auth.{{ $kind }}.enableAuthentication: {{ not (empty $ca) }}
{{- with get $.env (print $prefix "CERT_FILE") }}
auth.{{ $kind }}.existingSecret: {{ dig (printf "etcd-%s-certs" $kind) "secret" "secretName" "NAME-OF-ITS-SECRET" $.volumes | quote }}
auth.{{ $kind }}.certFilename: {{ base . | quote }}
auth.{{ $kind }}.certKeyFilename: {{ get $.env (print $prefix "KEY_FILE") | base | quote }}
{{- end }}
{{- if $ca }}
auth.{{ $kind }}.caFilename: {{ base $ca | quote }}
{{- else if eq $kind "peer" }}
auth.peer.allowInsecure: true
{{- end }}
{{- end }}
{{- end }}
