# A static pod that replaces kubeadm's etcd on a control plane node. Fill in the node's name and addresses, and copy
# this file to /etc/kubernetes/manifests/etcd.yaml. kubeadm creates the certificates
# (`kubeadm init phase certs`). On a node that runs etcd, the member takes over its data directory.
# docs/kubeadm.md shows how to let kubeadm write the manifest instead, so that the change survives `kubeadm upgrade`.
apiVersion: v1
kind: Pod
metadata:
  name: etcd
  namespace: kube-system
  labels:
    component: etcd
    tier: control-plane
  annotations:
    kubeadm.kubernetes.io/etcd.advertise-client-urls: https://10.0.0.1:2379
spec:
  hostNetwork: true
  priorityClassName: system-node-critical
  priority: 2000001000
  # On SIGTERM, a leader transfers its leadership before it exits.
  terminationGracePeriodSeconds: 30
  securityContext:
    # Only root can read kubeadm's keys. The member gets no other root privileges.
    runAsUser: 0
    runAsGroup: 0
    seccompProfile:
      type: RuntimeDefault
  containers:
    - name: etcd
      image: etcd:3.7.5-holdfast.3  # kubeadm reads the tag as etcd's version
      imagePullPolicy: IfNotPresent
      command:
        - etcd
        - --name=node1
        - --data-dir=/var/lib/etcd
        - --initial-cluster=node1=https://10.0.0.1:2380
        - --initial-advertise-peer-urls=https://10.0.0.1:2380
        - --advertise-client-urls=https://10.0.0.1:2379
        - --listen-peer-urls=https://10.0.0.1:2380
        - --listen-client-urls=https://127.0.0.1:2379,https://10.0.0.1:2379
        - --listen-metrics-urls=http://127.0.0.1:2381
        - --client-cert-auth=true
        - --cert-file=/etc/kubernetes/pki/etcd/server.crt
        - --key-file=/etc/kubernetes/pki/etcd/server.key
        - --trusted-ca-file=/etc/kubernetes/pki/etcd/ca.crt
        - --peer-client-cert-auth=true
        - --peer-cert-file=/etc/kubernetes/pki/etcd/peer.crt
        - --peer-key-file=/etc/kubernetes/pki/etcd/peer.key
        - --peer-trusted-ca-file=/etc/kubernetes/pki/etcd/ca.crt
        - --feature-gates=InitialCorruptCheck=true
        - --snapshot-count=10000
        - --watch-progress-notify-interval=5s
      ports:
        - name: probes
          containerPort: 2381
      startupProbe:
        httpGet: {host: 127.0.0.1, port: probes, path: /readyz}
        initialDelaySeconds: 10
        periodSeconds: 10
        timeoutSeconds: 15
        failureThreshold: 24
      livenessProbe:
        httpGet: {host: 127.0.0.1, port: probes, path: /livez}
        initialDelaySeconds: 10
        periodSeconds: 10
        timeoutSeconds: 15
        failureThreshold: 8
      readinessProbe:
        httpGet: {host: 127.0.0.1, port: probes, path: /readyz}
        periodSeconds: 1
        timeoutSeconds: 15
        failureThreshold: 3
      resources:
        requests:
          cpu: 100m
          memory: 100Mi
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities:
          drop: [ALL]
      volumeMounts:
        - name: etcd-data
          mountPath: /var/lib/etcd
        # Mount the files individually: the directory also holds the CA's key, which a member must not read.
        - {name: etcd-certs, readOnly: true, subPath: ca.crt, mountPath: /etc/kubernetes/pki/etcd/ca.crt}
        - {name: etcd-certs, readOnly: true, subPath: server.crt, mountPath: /etc/kubernetes/pki/etcd/server.crt}
        - {name: etcd-certs, readOnly: true, subPath: server.key, mountPath: /etc/kubernetes/pki/etcd/server.key}
        - {name: etcd-certs, readOnly: true, subPath: peer.crt, mountPath: /etc/kubernetes/pki/etcd/peer.crt}
        - {name: etcd-certs, readOnly: true, subPath: peer.key, mountPath: /etc/kubernetes/pki/etcd/peer.key}
  volumes:
    - name: etcd-data
      hostPath:
        path: /var/lib/etcd
        type: DirectoryOrCreate
    - name: etcd-certs
      hostPath:
        path: /etc/kubernetes/pki/etcd
        type: Directory
