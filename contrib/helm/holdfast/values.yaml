# Values have the same names as their equivalents in Bitnami's etcd chart. docs/helm.md explains how to use them.
# bitnami.yaml lists Bitnami's other values and their replacements. values.schema.json rejects all other names.
# From `global`, the chart reads imageRegistry, imagePullSecrets and
# compatibility.openshift.adaptSecurityContext (auto, force, or the default: disabled).

# Number of pods. 0 stops the cluster and keeps its members.
replicaCount: 3
# Number of members, if it must temporarily be lower than replicaCount; see "Scaling" in docs/helm.md.
# 0 means that every pod is a member.
memberCount: 0

image:
  registry: ""
  repository: holdfast
  tag: ""  # defaults to the chart's appVersion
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
    rootPassword: ""  # if this and existingSecret are empty, the chart generates a password and keeps it
    existingSecret: ""
    existingSecretPasswordKey: etcd-root-password
  token:
    enabled: true  # false means simple tokens
    type: ""  # simple (the default) or jwt, which the following values configure
    privateKey:
      filename: jwt-token.pem
      existingSecret: ""  # if empty, the chart generates an RSA key
    signMethod: RS256
    ttl: 10m
  # With secureTransport, but without existingSecret, issuerRef and useAutoTLS, the chart generates a CA and a certificate
  # for the port, valid for ten years.
  client:
    # "" means true for a new release with auth.rbac.create, except in a subchart. An upgrade keeps the release's choice.
    secureTransport: ""
    useAutoTLS: false
    existingSecret: ""
    issuerRef: {}  # a cert-manager issuer, such as {kind: Issuer, name: clients}
    enableAuthentication: false  # requires client certificates
    certFilename: cert.pem
    certKeyFilename: key.pem
    caFilename: ""  # needs enableAuthentication
  peer:
    secureTransport: true
    allowInsecure: false  # allows a peer port that requires no certificate, or shares the clients' CA
    useAutoTLS: false
    existingSecret: ""
    issuerRef: {}  # must not also sign client certificates
    enableAuthentication: false  # implied by a CA; if true, the chart refuses values without a CA
    # Also checks a connecting peer's address against its certificate. That needs current reverse DNS for pods.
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
autoCompactionRetention: 1h  # in revision mode, a number of revisions
initialClusterToken: ""  # defaults to the release's namespace and name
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

# Per-prefix quota rules, one per line; see docs/quotas.md. Changing them doesn't restart the pods.
prefixQuotas: ""

# The continuous backup; see docs/continuous-backup.md.
backup:
  url: ""  # s3://BUCKET/PREFIX, azure://ACCOUNT/CONTAINER/PREFIX, or a shared directory from extraVolumeMounts
  interval: 10s
  retention: 168h
  keySecret: ""  # a Secret whose entry `key` is the backup's encryption key
  unencrypted: false  # allows a backup without keySecret
  credentialsSecret: ""  # a Secret with environment variables such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY
  caSecret: ""  # a Secret whose entry `ca.crt` is the object store's CA
  serviceAccountName: ""  # an existing ServiceAccount, for a web identity such as IRSA
  restore: ""  # what to restore if all volumes are empty: latest, if-any, or a quoted time, revision or timeline
  restoreSource: ""  # another cluster's backup, which is only read; the default is url
  restoreKeySecret: ""  # the Secret with the key of restoreSource; the default is keySecret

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

# A restart doesn't restore a lost quorum, so only the readiness probe requires a quorum.
startupProbe: {enabled: true, periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 150}
livenessProbe: {enabled: true, periodSeconds: 10, timeoutSeconds: 15, failureThreshold: 8}
readinessProbe: {enabled: true, periodSeconds: 2, timeoutSeconds: 15, failureThreshold: 3}
terminationGracePeriodSeconds: 30

podAntiAffinityPreset: soft  # spreads the members across nodes: soft, hard or ""; `affinity` replaces it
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
  # Port 2381 always serves /metrics and the probes, without TLS or authentication.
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
