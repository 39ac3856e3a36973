image: bitnami/etcd:3.6.4
replicaCount: 3
labels: {app.kubernetes.io/component: etcd}
size: 8Gi  # "": no persistence
env: {}  # adds or replaces variables
container: {}  # adds fields
account: ""  # an existing ServiceAccount
volumes: []
secrets: {}  # by the suffix of their names
service: {}  # adds fields
serviceAnnotations: {}
