# The peer port gives access to all data without a login, so only members may connect to it.
# This needs a network plugin that enforces NetworkPolicies. ../cluster-peer-tls also requires certificates.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: holdfast
  labels: {app.kubernetes.io/name: holdfast}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: holdfast}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 2380}]
      from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: holdfast}
    # Clients, and probes and metrics.
    - ports: [{port: 2379}, {port: 2381}]
