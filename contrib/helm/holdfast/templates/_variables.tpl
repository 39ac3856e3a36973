{{/* Returns the environment variables that the chart sets. Each is on one line, so that statefulset.yaml can remove it. */}}
{{- define "holdfast.variables" -}}
{{- $name := include "holdfast.fullname" . }}
{{- $domain := include "holdfast.domain" . }}
{{- $clientScheme := include "holdfast.scheme" (list . "client") }}
{{- $peerScheme := include "holdfast.scheme" (list . "peer") }}
{{- $files := dict "client" (include "holdfast.tls" (list . "client") | fromYaml) "peer" (include "holdfast.tls" (list . "peer") | fromYaml) }}
- {name: ETCD_DATA_DIR, value: {{ print "/var/lib/etcd/" .Values.persistence.dataDirectory | clean }}}
- {name: ETCD_INITIAL_CLUSTER_STATE, value: auto}
- {name: ETCD_MEMBERS_FILE, value: /etc/holdfast/members/members}
- {name: ETCD_FOUNDED_FILE, value: /etc/holdfast/members/founded}
- {name: ETCD_PREFIX_QUOTAS_FILE, value: /etc/holdfast/members/prefix-quotas}
- {name: ETCD_INITIAL_CLUSTER_TOKEN, value: {{ .Values.initialClusterToken | default (print .Release.Namespace "/" $name) | quote }}}
- {name: ETCD_INITIAL_ADVERTISE_PEER_URLS, value: "{{ $peerScheme }}://$(ETCD_NAME).{{ $domain }}:2380"}
- {name: ETCD_ADVERTISE_CLIENT_URLS, value: "{{ $clientScheme }}://$(ETCD_NAME).{{ $domain }}:2379"}
# As in etcd, 0.0.0.0 includes IPv6.
- {name: ETCD_LISTEN_PEER_URLS, value: "{{ $peerScheme }}://0.0.0.0:2380"}
- {name: ETCD_LISTEN_CLIENT_URLS, value: "{{ $clientScheme }}://0.0.0.0:2379"}
- {name: ETCD_LISTEN_METRICS_URLS, value: "http://0.0.0.0:2381"}
- {name: ETCD_AUTO_COMPACTION_MODE, value: {{ .Values.autoCompactionMode | default "periodic" | quote }}}
- {name: ETCD_AUTO_COMPACTION_RETENTION, value: {{ .Values.autoCompactionRetention | default 0 | toJson | trimAll "\"" | quote }}}
- {name: ETCD_LOG_LEVEL, value: {{ quote .Values.logLevel }}}
{{- with .Values.maxClusterVersion }}
- {name: ETCD_MAX_CLUSTER_VERSION, value: {{ quote . }}}
{{- end }}
{{- with and (include "holdfast.tokenSecret" .) .Values.auth.token }}
- {name: ETCD_AUTH_TOKEN, value: "jwt,priv-key=/etc/holdfast/token/{{ .privateKey.filename }},sign-method={{ .signMethod }},ttl={{ .ttl }}"}
{{- end }}
{{- range $kind, $prefix := dict "client" "ETCD_" "peer" "ETCD_PEER_" }}
{{- $tls := get $.Values.auth $kind }}
{{- if $tls.useAutoTLS }}
- {name: {{ $prefix }}AUTO_TLS, value: "true"}
{{- end }}
{{- with get $files $kind }}
- {name: {{ $prefix }}CERT_FILE, value: {{ quote .cert }}}
- {name: {{ $prefix }}KEY_FILE, value: {{ quote .key }}}
{{- /* A trusted CA makes the port demand certificates. Peers need it to verify each other. */}}
{{- if and .ca (or $tls.enableAuthentication (eq $kind "peer")) }}
- {name: {{ $prefix }}TRUSTED_CA_FILE, value: {{ quote .ca }}}
- {name: {{ $prefix }}CLIENT_CERT_AUTH, value: "true"}
{{- end }}
{{- end }}
{{- end }}
{{- if include "holdfast.generatedSecret" (list . "client") }}
# For holdfastctl in `kubectl exec`.
- {name: ETCDCTL_CACERT, value: {{ quote $files.client.ca }}}
{{- end }}
{{- /* The CA may also sign for others. The members share one certificate, so it is valid for the first pod. */}}
{{- if and $files.peer.ca (not (regexMatch "_PEER_(CERT_ALLOWED_|CLIENT_CERT_FILE)" (toJson .Values.extraEnvVars))) }}
- {name: ETCD_PEER_CERT_ALLOWED_HOSTNAME, value: "{{ $name }}-0.{{ $domain }}"}
{{- end }}
{{- if and $files.peer (not .Values.auth.peer.verifyAddress) }}
- {name: ETCD_PEER_SKIP_CLIENT_SAN_VERIFICATION, value: "true"}
{{- end }}
{{- with .Values.backup }}
{{- if .restoreSource }}
- {name: ETCD_RESTORE_SOURCE, value: {{ include "holdfast.storeUrl" (list .restoreSource .caSecret) }}}
{{- end }}
{{- if .restoreKeySecret }}
- {name: ETCD_RESTORE_KEY_FILE, value: /etc/holdfast/restore-key/key}
{{- end }}
{{- if and .url (not .keySecret) }}
{{- if ne (toString .unencrypted) "true" }}{{ fail "backup.url needs backup.keySecret, or backup.unencrypted=true" }}{{ end }}
- {name: ETCD_BACKUP_UNENCRYPTED, value: "true"}
{{- end }}
{{- if or .url (and (or .restore .keySecret) (not .restoreSource)) }}
- {name: ETCD_BACKUP_URL, value: {{ include "holdfast.storeUrl" (list (required "backup.url is missing" .url) .caSecret) }}}
- {name: ETCD_BACKUP_INTERVAL, value: {{ quote .interval }}}
- {name: ETCD_BACKUP_RETENTION, value: {{ quote .retention }}}
{{- end }}
{{- if .restore }}
- {name: ETCD_RESTORE_FROM_BACKUP, value: {{ quote .restore }}}
{{- end }}
{{- if .keySecret }}
- {name: ETCD_BACKUP_KEY_FILE, value: /etc/holdfast/backup-key/key}
{{- end }}
{{- if .caSecret }}
- {name: AWS_CA_BUNDLE, value: /etc/holdfast/backup-ca/ca.crt}
{{- end }}
{{- end }}
{{- end }}

{{/* Takes a list of the URL and backup.caSecret. An azure:// URL ignores AWS_CA_BUNDLE. */}}
{{- define "holdfast.storeUrl" -}}
{{- $url := first . -}}
{{- if and (last .) (hasPrefix "azure://" $url) (not (contains "ca-file=" $url)) -}}
{{- $url = printf "%s%sca-file=/etc/holdfast/backup-ca/ca.crt" $url (ternary "&" "?" (contains "?" $url)) -}}
{{- end -}}
{{- quote $url -}}
{{- end }}
