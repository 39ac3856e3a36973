# The number of members is fixed: ETCD_INITIAL_CLUSTER names them all. A member that has lost its volume replaces itself.
# contrib/helm/holdfast can also scale.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: holdfast
  labels: {app.kubernetes.io/name: holdfast}
spec:
  replicas: 3
  serviceName: holdfast-peers
  # Start all pods at once, because a new cluster needs all its members. Updates still restart one pod at a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app.kubernetes.io/name: holdfast}
  template:
    metadata:
      labels: {app.kubernetes.io/name: holdfast}
    spec:
      # On SIGTERM, a leader transfers its leadership before it exits.
      terminationGracePeriodSeconds: 30
      automountServiceAccountToken: false
      enableServiceLinks: false
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: holdfast}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: holdfast
          image: holdfast:0.2.1
          imagePullPolicy: IfNotPresent
          env:
            - name: ETCD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - {name: PEER_SCHEME, value: http}
            - name: ETCD_INITIAL_CLUSTER
              value: "holdfast-0=$(PEER_SCHEME)://holdfast-0.holdfast-peers:2380,\
                holdfast-1=$(PEER_SCHEME)://holdfast-1.holdfast-peers:2380,\
                holdfast-2=$(PEER_SCHEME)://holdfast-2.holdfast-peers:2380"
            - {name: ETCD_INITIAL_CLUSTER_STATE, value: auto}
            - {name: ETCD_INITIAL_CLUSTER_TOKEN, value: holdfast}
            - {name: ETCD_INITIAL_ADVERTISE_PEER_URLS, value: "$(PEER_SCHEME)://$(ETCD_NAME).holdfast-peers:2380"}
            - {name: ETCD_ADVERTISE_CLIENT_URLS, value: "http://$(ETCD_NAME).holdfast-peers:2379"}
            - {name: ETCD_LISTEN_PEER_URLS, value: "$(PEER_SCHEME)://0.0.0.0:2380"}
            - {name: ETCD_LISTEN_CLIENT_URLS, value: "http://0.0.0.0:2379"}
            - {name: ETCD_LISTEN_METRICS_URLS, value: "http://0.0.0.0:2381"}
            - {name: ETCD_DATA_DIR, value: /var/lib/etcd/data}
            - {name: ETCD_AUTO_COMPACTION_RETENTION, value: 1h}
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
            - {name: probes, containerPort: 2381}
          # Restarting a member doesn't restore a lost quorum, so only /readyz requires a quorum.
          startupProbe:
            httpGet: {port: probes, path: /livez}
            periodSeconds: 5
            failureThreshold: 60
          livenessProbe:
            httpGet: {port: probes, path: /livez}
            periodSeconds: 10
            timeoutSeconds: 15
            failureThreshold: 8
          readinessProbe:
            httpGet: {port: probes, path: /readyz}
            periodSeconds: 5
            timeoutSeconds: 15
          resources:
            requests:
              cpu: 100m
              memory: 256Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: data, mountPath: /var/lib/etcd}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 8Gi
