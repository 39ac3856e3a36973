{{- /* Refuses unsafe combinations of values, with advice that values.schema.json can't give. Helm renders this file first. */}}
{{- if not (and .Values.backup .Values.networkPolicy .Values.serviceAccount) }}
{{- fail "The defaults of this chart version are missing. Upgrade with --reset-then-reuse-values instead of --reuse-values" }}
{{- end }}
{{- include "holdfast.checkBitnamiValues" . }}
{{- include "holdfast.checkUpgrade" . }}
{{- $name := include "holdfast.fullname" . }}
{{- $peer := .Values.auth.peer }}
{{- $client := .Values.auth.client }}
{{- $peerFiles := include "holdfast.tls" (list . "peer") | fromYaml }}
{{- $peerCA := include "holdfast.storedFile" (list . $peerFiles.secret $peerFiles.ca) }}

{{- with .Values.persistence }}
{{- if and .existingClaim (or (not .enabled) (gt (int $.Values.replicaCount) 1)) }}
{{- fail (printf "persistence.existingClaim needs replicaCount=1 and persistence.enabled=true. Several members use the claims named data-%s-0, -1 and so on, if they exist" $name) }}
{{- else if and (not .existingClaim) (ne .dataDirectory "data") }}
{{- fail "persistence.dataDirectory needs persistence.existingClaim" }}
{{- end }}
{{- /* Chart 0.1.0 ignored the global classes, and a claim template is immutable. */}}
{{- $class := or ($.Values.global).storageClass ($.Values.global).defaultStorageClass }}
{{- if and $class .enabled (not (or .storageClass .existingClaim .ignoreGlobalStorageClass)) }}
{{- fail (printf "The chart doesn't apply a global storage class. For a new release, set %[1]spersistence.storageClass=%[2]s. For an existing one, set %[1]spersistence.ignoreGlobalStorageClass=true" (include "holdfast.valuePrefix" $) $class) }}
{{- end }}
{{- end }}
{{- with .Values.auth.token }}
{{- if and .enabled (not .type) (or .privateKey.existingSecret (ne .privateKey.filename "jwt-token.pem") (ne .signMethod "RS256") (ne .ttl "10m")) }}
{{- fail "The auth.token values have no effect unless auth.token.type is jwt" }}
{{- end }}
{{- end }}
{{- if and .Values.backup.serviceAccountName (or .Values.serviceAccount.name (include "holdfast.createsServiceAccount" .)) }}
{{- fail "A pod has only one ServiceAccount. Use either serviceAccount or backup.serviceAccountName" }}
{{- end }}

{{- /* Kubernetes would reject a duplicate or a missing volume only after Helm has changed other objects. */}}
{{- $newPod := (include "holdfast.statefulSet" . | fromYaml).spec.template.spec }}
{{- $container := first $newPod.containers }}
{{- range $source, $entries := dict "extraEnvVars" $container.env "extraVolumes" $newPod.volumes "extraVolumeMounts" $container.volumeMounts
      "sidecars or initContainers" (concat $newPod.containers ($newPod.initContainers | default list))
      "service.extraPorts" (append (.Values.service.extraPorts | default list) (dict "name" "client")) }}
{{- $seen := list }}
{{- range $entries }}
{{- $key := .mountPath | default .name }}
{{- if has $key $seen }}{{ fail (printf "%s is already in use. Remove it from %s" $key $source) }}{{ end }}
{{- $seen = append $seen $key }}
{{- end }}
{{- end }}
{{- $volumes := list "data" }}
{{- range $newPod.volumes }}{{ $volumes = append $volumes .name }}{{ end }}
{{- range concat $newPod.containers ($newPod.initContainers | default list) }}
{{- range .volumeMounts }}
{{- if not (has .name $volumes) }}
{{- fail (printf "A container mounts the volume %s, which doesn't exist. Add it to extraVolumes, or mount one of: %s" .name (join ", " $volumes)) }}
{{- end }}
{{- end }}
{{- end }}

{{- $effective := include "holdfast.environment" (list . $container) | fromJson }}
{{- if not (regexMatch `http://(0\.0\.0\.0|\[::\]|\$\(\w+\)):2381\b` (or $effective.HOLDFAST_LISTEN_METRICS_URLS $effective.ETCD_LISTEN_METRICS_URLS)) }}
{{- fail "The probes use port 2381. Add http://0.0.0.0:2381 to ETCD_LISTEN_METRICS_URLS in extraEnvVars" }}
{{- end }}
{{- $retention := or $effective.HOLDFAST_AUTO_COMPACTION_RETENTION $effective.ETCD_AUTO_COMPACTION_RETENTION "0" }}
{{- if and (eq (or $effective.HOLDFAST_AUTO_COMPACTION_MODE $effective.ETCD_AUTO_COMPACTION_MODE "") "revision") (regexMatch `^[\d.]+ ?[a-zA-Z]` $retention) }}
{{- fail (printf "The revision mode of auto-compaction needs the number of revisions to keep, but the retention is %s. Add, for example, --set %sautoCompactionRetention=10000" $retention (include "holdfast.valuePrefix" .)) }}
{{- end }}
{{- /* Kubernetes leaves a reference to an undefined variable as it is. Bitnami's chart defines MY_POD_NAME, MY_POD_IP and MY_STS_NAME. */}}
{{- range regexFindAll `\$\(MY_(POD_NAME|POD_IP|STS_NAME)\)` (toJson .Values.extraEnvVars) -1 }}
{{- if not (hasKey $effective (trimAll "$()" .)) }}
{{- fail (printf "extraEnvVars refers to %s, which this chart doesn't define. Define it earlier in extraEnvVars, or use $(ETCD_NAME) for the pod's name" .) }}
{{- end }}
{{- end }}
{{- $bitnami := (.Files.Get "bitnami.yaml" | fromYaml).extraEnvVars }}
{{- range $variable, $value := include "holdfast.extraEnvironment" . | fromJson }}
{{- if regexMatch "^(ETCD|HOLDFAST)_(FORCE_NEW_CLUSTER|UNSAFE_NO_FSYNC)$" $variable }}
{{- fail (printf "%s can lose data at every restart of a pod. Remove it from extraEnvVars*" $variable) }}
{{- else if and $.Values.auth.rbac.create (regexMatch "^(ETCD|HOLDFAST)_(CONFIG_FILE|ROOT_PASSWORD_FILE)$" $variable) }}
{{- fail (printf "%s conflicts with auth.rbac.create. Remove it from extraEnvVars*" $variable) }}
{{- else if and (not $peer.allowInsecure) (regexMatch "^(ETCD|HOLDFAST)_(CONFIG_FILE|LISTEN_PEER_URLS|PEER_(AUTO_TLS|CLIENT_CERT_AUTH|TRUSTED_CA_FILE))$" $variable) }}
{{- fail (printf "%s overrides the protection of the peer port. Remove it from extraEnvVars*. To accept the risk, set auth.peer.allowInsecure=true" $variable) }}
{{- else if regexMatch $bitnami.deny (toJson (list $variable $value)) }}
{{- fail (printf "%s in extraEnvVarsCM or extraEnvVarsSecret is specific to Bitnami's image. In a copy of that object, %s" $variable $bitnami.use) }}
{{- else if ne $value (get $effective $variable) }}
{{- fail (printf "The chart overrides %s in extraEnvVarsCM or extraEnvVarsSecret. Set it in extraEnvVars" $variable) }}
{{- end }}
{{- end }}

{{- if not $peer.allowInsecure }}
{{- if not $peerFiles.ca }}
{{- fail "The peer port would require no certificate, so anyone who reaches it could read and replace all data. Use the defaults of auth.peer, an issuerRef, or an existingSecret with caFilename. To accept the risk, set auth.peer.allowInsecure=true" }}
{{- end }}
{{- $sameSecret := and $peer.existingSecret (eq $peer.existingSecret $client.existingSecret) (has $client.caFilename (list "" (base $peerFiles.ca))) }}
{{- $sameIssuer := and $peer.issuerRef $client.issuerRef (eq $peer.issuerRef.name $client.issuerRef.name) (eq ($peer.issuerRef.kind | default "Issuer") ($client.issuerRef.kind | default "Issuer")) }}
{{- $clientFiles := include "holdfast.tls" (list . "client") | fromYaml }}
{{- $clientCA := include "holdfast.storedFile" (list . $clientFiles.secret $clientFiles.ca) }}
{{- $sameCA := and $peerCA $clientCA (or (contains $peerCA $clientCA) (contains $clientCA $peerCA)) }}
{{- if or $sameSecret $sameIssuer $sameCA }}
{{- fail "auth.peer and auth.client share a CA, so the client port's certificate would open the peer port. Give the peers their own CA, in a Secret of its own. To accept the risk, set auth.peer.allowInsecure=true" }}
{{- end }}
{{- end }}

{{- /* Either guess would do harm. This follows the check for a shared CA, which needs caFilename. */}}
{{- if and (or $client.existingSecret $client.issuerRef) $client.caFilename (not $client.enableAuthentication) }}
{{- fail (printf "auth.client.caFilename alone is ambiguous. To require client certificates, as Bitnami's chart does, add --set %[1]sauth.client.enableAuthentication=true. To accept clients without certificates, as chart 0.1.0 does, add --set %[1]sauth.client.caFilename=" (include "holdfast.valuePrefix" .)) }}
{{- end }}

{{- /* The members store their peer URLs. Only a cluster with a single pod can change its scheme or CA in a rolling update. */}}
{{- $scheme := include "holdfast.scheme" (list . "peer") }}
{{- $keep := dict "http" "auth.peer.secureTransport=false,auth.peer.allowInsecure=true" "https" "auth.peer.secureTransport=true" }}
{{- $guide := "To change it, see \"Turn on peer TLS in an existing cluster\" in docs/helm.md" }}
{{- $members := (lookup "v1" "ConfigMap" .Release.Namespace (print $name "-members")).data }}
{{- if $members }}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- if not (and (eq $members.count "1") (eq (int .Values.replicaCount) 1) (eq (dig "spec" "replicas" 0 $running | int) 1)) }}
{{- $stored := contains "=https://" $members.members | ternary "https" "http" }}
{{- if ne $stored $scheme }}
{{- fail (printf "The members use %s peer URLs, and could not reach each other during a change to %s. To keep the scheme, add --set %s. %s" $stored $scheme (get $keep $stored) $guide) }}
{{- end }}
{{- if and $peerFiles.ca (dig "spec" "replicas" 0 $running) }}
{{- $pod := $running.spec.template.spec }}
{{- $secret := "" }}
{{- $path := "" }}
{{- range $pod.volumes }}{{ if eq .name "peer-tls" }}{{ $secret = dig "secret" "secretName" "" . }}{{ end }}{{ end }}
{{- range (first $pod.containers).env }}{{ if eq .name "ETCD_PEER_TRUSTED_CA_FILE" }}{{ $path = .value }}{{ end }}{{ end }}
{{- if and (ne $secret $peerFiles.secret) (not (and $peerCA (contains $peerCA (include "holdfast.storedFile" (list . $secret $path))))) }}
{{- fail (printf "The running members would not trust the peer certificate in the Secret %s. To keep their certificate, pass the previous auth.peer values. To change the CA, first stop the cluster with replicaCount=0" $peerFiles.secret) }}
{{- end }}
{{- end }}
{{- end }}
{{- else if and .Values.persistence.enabled (not (lookup "apps/v1" "StatefulSet" .Release.Namespace $name)) }}
{{- range until (max 3 .Values.replicaCount | int) }}
{{- $claim := printf "data-%s-%d" $name . }}
{{- if lookup "v1" "PersistentVolumeClaim" $.Release.Namespace $claim }}
{{- $recorded := dig "data" "peer-scheme" "" (lookup "v1" "ConfigMap" $.Release.Namespace (print $name "-volumes")) }}
{{- $stored := $.Values.persistence.peerScheme | default $recorded | default "http" }}
{{- if ne $stored $scheme }}
{{- fail (printf "The claim %s already exists and probably stores %s peer URLs, which don't work with %s. To keep the scheme, add --set %s. If the volumes are empty or already use %s, add --set persistence.peerScheme=%s" $claim $stored $scheme (get $keep $stored) $scheme $scheme) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
