# Three members that talk to each other over TLS: kubectl apply -k contrib/kubernetes/cluster-peer-tls
#
# Needs the secret `holdfast-peer-tls` with tls.crt, tls.key and ca.crt, as cert-manager writes it. The certificate must allow server
# and client authentication, and include the names holdfast-0.holdfast-peers, holdfast-1.holdfast-peers and holdfast-2.holdfast-peers.
# Its CA must not sign client certificates.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../cluster
patches:
  - patch: |
      apiVersion: apps/v1
      kind: StatefulSet
      metadata:
        name: holdfast
      spec:
        template:
          spec:
            containers:
              - name: holdfast
                env:
                  - {name: PEER_SCHEME, value: https}
                  - {name: ETCD_PEER_CERT_FILE, value: /etc/holdfast/peer/tls.crt}
                  - {name: ETCD_PEER_KEY_FILE, value: /etc/holdfast/peer/tls.key}
                  - {name: ETCD_PEER_TRUSTED_CA_FILE, value: /etc/holdfast/peer/ca.crt}
                  - {name: ETCD_PEER_CLIENT_CERT_AUTH, value: "true"}
                volumeMounts:
                  - {name: peer-tls, mountPath: /etc/holdfast/peer, readOnly: true}
            volumes:
              - name: peer-tls
                secret:
                  secretName: holdfast-peer-tls
                  defaultMode: 0440  # for the member's group (fsGroup) alone
