# The names are those of Bitnami's etcd chart where they mean the same. docs/helm.md explains how to use them.
# bitnami.yaml lists Bitnami's other values and their replacements. values.schema.json rejects all other names.
# Of `global`, the chart reads imageRegistry, imagePullSecrets and
# compatibility.openshift.adaptSecurityContext (auto, force, or the default: disabled).

# Number of pods. 0 stops the cluster and keeps its members.
replicaCount: 3
# Number of members, if it must be lower than replicaCount for a while; see "Scaling" in docs/helm.md. 0: replicaCount.
memberCount: 0

image:
  registry: ""
  repository: holdfast
  tag: ""  # the chart's appVersion
  digest: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

nameOverride: ""
fullnameOverride: ""
clusterDomain: cluster.local
commonLabels: {}
commonAnnotations: {}
componentLabel: member  # part of the StatefulSet's selector, which is immutable; see docs/from-bitnami.md
extraDeploy: []  # additional objects, which may contain Helm templates

serviceAccount:
  # create: true  # the default if name, annotations or labels is set; false uses an existing account
  name: ""
  annotations: {}
  labels: {}
  automountServiceAccountToken: false
automountServiceAccountToken: false  # only sidecars could need the token

auth:
  rbac:
    # The members create the root user and enable authentication before they serve clients.
    create: true
    rootPassword: ""  # without it and existingSecret, the chart generates one and keeps it
    existingSecret: ""
    existingSecretPasswordKey: etcd-root-password
  token:
    enabled: true  # false means simple tokens
    type: ""  # simple (the default) or jwt, which the following values configure
    privateKey:
      filename: jwt-token.pem
      existingSecret: ""  # without it, the chart generates an RSA key
    signMethod: RS256
    ttl: 10m
  # secureTransport needs one of: existingSecret, issuerRef, useAutoTLS.
  client:
    secureTransport: false
    useAutoTLS: false
    existingSecret: ""
    issuerRef: {}  # of cert-manager, such as {kind: Issuer, name: clients}; its secret has the usual file names
    enableAuthentication: false  # demands certificates from clients
    certFilename: cert.pem
    certKeyFilename: key.pem
    caFilename: ""  # needs enableAuthentication
  # Without existingSecret, issuerRef and useAutoTLS, the chart generates a CA and a certificate, valid for ten years.
  peer:
    secureTransport: true
    allowInsecure: false  # allows a peer port that requires no certificate, or shares the clients' CA
    useAutoTLS: false
    existingSecret: ""
    issuerRef: {}  # must not sign certificates of clients
    enableAuthentication: false  # follows from a CA; if set, the chart refuses values without one
    # Also checks a calling peer's address against its certificate. That needs current reverse DNS for pods.
    verifyAddress: false
    certFilename: cert.pem
    certKeyFilename: key.pem
    caFilename: ""

# Only members may connect to the peer port. The metrics port and outgoing connections aren't restricted.
networkPolicy:
  enabled: true
  allowExternal: true  # false limits the client port to pods in this namespace with the label FULLNAME-client: "true"
  extraIngress: []  # additional ingress rules; each must list its `ports`

autoCompactionMode: periodic
autoCompactionRetention: 1h
initialClusterToken: ""  # namespace and name of the release
logLevel: info
maxClusterVersion: ""  # such as "3.6": allows a rollback to that etcd release
# Any other flag, such as [{name: ETCD_QUOTA_BACKEND_BYTES, value: "4000000000"}]. extraEnvVars overrides the chart's variables.
extraEnvVars: []
extraEnvVarsCM: ""
extraEnvVarsSecret: ""
extraVolumes: []
extraVolumeMounts: []
initContainers: []
sidecars: []

# The rules of docs/quotas.md, a line each. A change restarts no pod.
prefixQuotas: ""

# The continuous backup; see docs/continuous-backup.md.
backup:
  url: ""  # s3://BUCKET/PREFIX, azure://ACCOUNT/CONTAINER/PREFIX, or a shared directory of extraVolumeMounts
  interval: 10s
  retention: 168h
  keySecret: ""  # its entry `key` encrypts the backup
  unencrypted: false  # allows a backup without keySecret
  credentialsSecret: ""  # has variables such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY
  caSecret: ""  # its entry `ca.crt` verifies the store
  serviceAccountName: ""  # an existing one, for a web identity
  restore: ""  # if all volumes are empty: latest, if-any, or in quotes a time, a revision or a timeline
  restoreSource: ""  # another cluster's backup, which is only read; the default is url
  restoreKeySecret: ""  # its key; the default is keySecret

persistence:
  enabled: true
  storageClass: ""  # "-" means none
  ignoreGlobalStorageClass: false  # allows an empty storageClass although `global` names a class
  accessModes: [ReadWriteOnce]
  size: 8Gi
  annotations: {}
  labels: {}
  selector: {}
  existingClaim: ""  # for a single member; see "Existing claims" in docs/helm.md
  dataDirectory: data  # the directory in existingClaim that contains `member`
  peerScheme: ""  # http or https: the peer URLs in claims that exist before `helm install`; set it only if the chart asks

resources:
  requests: {cpu: 100m, memory: 256Mi}

podSecurityContext:
  enabled: true
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
containerSecurityContext:
  enabled: true
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
  seccompProfile: {type: RuntimeDefault}

# A restart doesn't bring back a lost quorum, so only the readiness probe asks for one.
startupProbe: {enabled: true, periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 150}
livenessProbe: {enabled: true, periodSeconds: 10, timeoutSeconds: 15, failureThreshold: 8}
readinessProbe: {enabled: true, periodSeconds: 2, timeoutSeconds: 15, failureThreshold: 3}
terminationGracePeriodSeconds: 30

podAntiAffinityPreset: soft  # one member for each node: soft, hard or ""; `affinity` replaces it
affinity: {}
nodeSelector: {}
tolerations: []
topologySpreadConstraints: []
priorityClassName: ""
schedulerName: ""
runtimeClassName: ""
hostAliases: []
shareProcessNamespace: false
updateStrategy: {}
podLabels: {}
podAnnotations: {}

pdb:
  create: true
  minAvailable: ""
  maxUnavailable: 1

service:
  type: ClusterIP
  ports: {client: 2379}
  annotations: {}
  headless: {annotations: {}}
  clusterIP: ""
  externalIPs: []
  extraPorts: []
  sessionAffinity: ""
  sessionAffinityConfig: {}
  # For the types NodePort and LoadBalancer.
  nodePorts: {client: ""}
  externalTrafficPolicy: ""
  loadBalancerIP: ""
  loadBalancerClass: ""
  loadBalancerSourceRanges: []
  # The pods listen on IPv4 and IPv6. These two are only needed to choose in a dual-stack cluster.
  ipFamilyPolicy: ""
  ipFamilies: []

metrics:
  # Port 2381 always has /metrics and the probes, without TLS and authentication.
  enabled: false  # adds the prometheus.io annotations to the pods
  prometheusRule:
    enabled: false  # installs the rules of alerts.yaml
    namespace: ""
    additionalLabels: {}
    selector: ""  # label matchers for the members' metrics, such as job="etcd"; the default uses `namespace` and `pod`
    runbookUrl: ""  # the URL of your copy of docs/runbooks.md, for each alert's runbook_url
    rules: []  # additional rules, which may contain Helm templates
  serviceMonitor:
    enabled: false
    interval: 30s
    labels: {}
