# Clients use http://holdfast:2379, which routes to members that are ready.
apiVersion: v1
kind: Service
metadata:
  name: holdfast
  labels: {app.kubernetes.io/name: holdfast}
spec:
  selector: {app.kubernetes.io/name: holdfast}
  ports:
    - {name: client, port: 2379, targetPort: client}
---
# Gives each member a name, holdfast-0.holdfast-peers and so on. Members must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: holdfast-peers
  labels: {app.kubernetes.io/name: holdfast}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: holdfast}
  ports:
    - {name: client, port: 2379, targetPort: client}
    - {name: peer, port: 2380, targetPort: peer}
---
# Prevents node drains from causing quorum loss.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: holdfast
  labels: {app.kubernetes.io/name: holdfast}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: holdfast}
