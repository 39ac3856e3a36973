{{- $name := print .Release.Name "-etcd" }}
{{- $labels := merge (dict "app.kubernetes.io/name" "etcd" "app.kubernetes.io/instance" .Release.Name) (.Values.labels | default dict) | toJson }}
{{- $domain := printf "%s-headless.%s.svc.cluster.local" $name .Release.Namespace }}
{{- $members := list }}
{{- range until (int .Values.replicaCount) }}
{{- $members = append $members (printf "%s-%d=http://%s-%d.%s:2380" $name . $name . $domain) }}
{{- end }}
{{- range $suffix := list "" "-headless" }}
---
apiVersion: v1
kind: Service
metadata: {name: {{ $name }}{{ $suffix }}, annotations: {{ toJson $.Values.serviceAnnotations }}}
spec:
  {{- if $suffix }}
  clusterIP: None
  publishNotReadyAddresses: true
  {{- else if $.Values.service }}
  {{- toYaml $.Values.service | nindent 2 }}
  {{- end }}
  selector: {{ $labels }}
  ports: [{name: client, port: 2379, targetPort: client}, {name: peer, port: 2380, targetPort: peer}]
{{- end }}
{{- range $suffix, $data := .Values.secrets }}
---
apiVersion: v1
kind: Secret
metadata: {name: {{ $name }}{{ $suffix }}}
data: {{ toJson $data }}
{{- end }}
{{- if not .Values.account }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: {{ $name }}, labels: {{ $labels }}}
{{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: {{ $name }}}
spec:
  replicas: {{ .Values.replicaCount }}
  serviceName: {{ $name }}-headless
  podManagementPolicy: Parallel
  selector: {matchLabels: {{ $labels }}}
  template:
    metadata: {labels: {{ $labels }}}
    spec:
      serviceAccountName: {{ .Values.account | default $name }}
      automountServiceAccountToken: false
      securityContext: {fsGroup: 1001, runAsUser: 1001, runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: etcd
          image: {{ .Values.image }}
          imagePullPolicy: IfNotPresent
          command: [etcd]
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          env:
            - {name: MY_POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            {{- range $variable, $value := merge .Values.env (dict
                  "ETCD_NAME" "$(MY_POD_NAME)"
                  "ETCD_DATA_DIR" "/bitnami/etcd/data"
                  "ETCD_LISTEN_CLIENT_URLS" "http://0.0.0.0:2379"
                  "ETCD_LISTEN_PEER_URLS" "http://0.0.0.0:2380"
                  "ETCD_ADVERTISE_CLIENT_URLS" (printf "http://$(MY_POD_NAME).%s:2379" $domain)
                  "ETCD_INITIAL_ADVERTISE_PEER_URLS" (printf "http://$(MY_POD_NAME).%s:2380" $domain)
                  "ETCD_INITIAL_CLUSTER_TOKEN" "etcd-cluster-k8s"
                  "ETCD_INITIAL_CLUSTER" (join "," $members)) }}
            - {name: {{ $variable }}, value: {{ quote $value }}}
            {{- end }}
          ports: [{name: client, containerPort: 2379}, {name: peer, containerPort: 2380}]
          readinessProbe: {httpGet: {port: client, path: /health}, timeoutSeconds: 15}
          volumeMounts: [{name: data, mountPath: /bitnami/etcd}]
          {{- with .Values.container }}{{ toYaml . | nindent 10 }}{{ end }}
  {{- if .Values.size }}
      volumes: {{ toJson .Values.volumes }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: {{ .Values.size }}}}}
  {{- else }}
      volumes: [{name: data, emptyDir: {}}]
  {{- end }}
