# The values of Bitnami's etcd chart (6.3 to 12.0) that this chart doesn't implement. All others are in values.yaml.
# An empty value always passes. Any other value is refused with the advice in `use`, unless the row has:
#   allow: a regular expression that matches the whole value; lists and maps are matched as JSON
#   deny:  a regular expression that matches no part of the value
#   same:  the name of another value, which is equal
#   unless: the name of another value, which is true
#   parent: true, and this chart is a subchart
# values.schema.json must admit each name.

# Bitnami's image and its scripts
image.repository: {deny: '(bitnami[a-z]*|milvusdb|coreos|etcd-development)/etcd$', use: "set image.registry, image.repository and image.tag to Holdfast's image"}
image.tag: {deny: '^3\..*-r\d+$', use: "set it to the tag of Holdfast's image"}
image.debug: {allow: "false", use: set logLevel=debug}
command: &flags {use: set flags as ETCD_* variables in extraEnvVars}
args: *flags
configuration: *flags
existingConfigmap: *flags
extraEnvVars:
  deny: '"ETCD_(INITIAL_CLUSTER(_STATE)?|ROOT_PASSWORD|START_FROM_SNAPSHOT|DISASTER_RECOVERY|CFG_\w+)"|/bitnami/etcd'
  use: >-
    use replicaCount for ETCD_INITIAL_CLUSTER*, auth.rbac for ETCD_ROOT_PASSWORD, backup for snapshots, ETCD_X for ETCD_CFG_X,
    and /var/lib/etcd for /bitnami/etcd
extraVolumeMounts: {deny: /bitnami/etcd, use: "mount files elsewhere and name them in extraEnvVars; for the data, use persistence.existingClaim"}
maxProcs: {use: set ETCD_IO_THREADS in extraEnvVars}
diagnosticMode.enabled: {allow: "false", use: "use `kubectl debug`; the image has no shell"}
lifecycleHooks: {use: "use initContainers or sidecars; the image has no shell"}
customStartupProbe: {use: use startupProbe}
customLivenessProbe: {use: use livenessProbe}
customReadinessProbe: {use: use readinessProbe}

# Backups and maintenance
disasterRecovery.enabled: {allow: "false", use: "use backup.url, backup.keySecret and backup.restore"}
startFromSnapshot.enabled: {allow: "false", use: "use backup.restore, or restore the snapshot into persistence.existingClaim with `holdfastutl snapshot restore`"}
defrag.enabled: {allow: "false", use: "free pages don't count towards the quota; to shrink the file, run `holdfastctl defrag` from a CronJob in extraDeploy"}

# Authentication
auth.rbac.enabled: {same: auth.rbac.create}
auth.rbac.allowNoneAuthentication: {allow: "true", unless: auth.rbac.create, use: set auth.rbac.create=true}

# Pods and volumes
namespaceOverride: {use: use `helm --namespace`}
kubeVersion: {use: use `helm template --kube-version`}
podManagementPolicy: {allow: Parallel, use: "use Parallel, because no pod is ready until a majority runs"}
resourcesPreset: {allow: none, use: "remove it, and set resources.requests and resources.limits"}
podAffinityPreset: &affinity {use: use affinity}
nodeAffinityPreset.type: *affinity
volumePermissions.enabled: {allow: "false", use: "use podSecurityContext.fsGroup, or initContainers"}
extraVolumeClaimTemplates: {use: use extraVolumes}
persistence.accessMode: {allow: ReadWriteOnce, use: use persistence.accessModes}
persistentVolumeClaimRetentionPolicy.whenScaled: &retain {allow: Retain, use: "use Retain, and delete unused claims with kubectl"}
persistentVolumeClaimRetentionPolicy.whenDeleted: *retain

# Network
containerPorts.client: {allow: "2379", use: use service.ports.client}
containerPorts.peer: &peer {allow: "2380", use: use port 2380 of the headless Service}
containerPorts.metrics: &metrics {allow: 9090|2381, use: use port 2381 of the headless Service}
service.enabled: {allow: "true", use: "use service.type=ClusterIP; the Service always exists"}
service.port: {same: service.ports.client}
service.peerPort: *peer
service.ports.peer: *peer
service.ports.metrics: *metrics
service.nodePorts.clientPort: {same: service.nodePorts.client}
service.nodePorts.peer: &extraPort {use: use service.extraPorts}
service.nodePorts.peerPort: *extraPort
service.nodePorts.metrics: *extraPort
service.clientPortNameOverride: &portName {use: "use the port names client, peer and metrics, or add a Service in extraDeploy"}
service.peerPortNameOverride: *portName
service.metricsPortNameOverride: *portName
networkPolicy.ingressNSMatchLabels: &ingress {use: use networkPolicy.extraIngress}
networkPolicy.ingressNSPodMatchLabels: *ingress
networkPolicy.allowExternalEgress: &egress {allow: "true", use: add a NetworkPolicy for egress in extraDeploy}
networkPolicy.extraEgress: *egress

# Metrics
metrics.useSeparateEndpoint: {allow: "false", use: "remove it and scrape port 2381, which is always open"}
metrics.podAnnotations: {allow: '\{"prometheus.io/port":"(2379|\{\{[^"]*)","prometheus.io/scrape":"true"\}', use: use podAnnotations}
metrics.podMonitor.enabled: {allow: "false", use: use metrics.serviceMonitor}

# Nothing to do: the members bootstrap, join and leave by themselves, and the password is always passed in a file.
initialClusterState: &any {allow: ".*"}
removeMemberOnContainerTermination: *any
preUpgradeJob: *any
usePasswordFiles: *any
common: *any

# Settings of features that are refused above when they are enabled
diagnosticMode.command: *any
diagnosticMode.args: *any
disasterRecovery.cronjob: *any
disasterRecovery.pvc: *any
startFromSnapshot.existingClaim: *any
startFromSnapshot.snapshotFilename: *any
defrag.cronjob: *any
nodeAffinityPreset.key: *any
nodeAffinityPreset.values: *any
persistentVolumeClaimRetentionPolicy.enabled: *any
volumePermissions: *any
metrics.podMonitor: *any

# Milvus and APISIX keep settings of their etcd clients among the subchart's values.
name: {parent: true, use: use nameOverride}
prefix: &client {parent: true, use: set it in your client}
timeout: *client
auth.tls: {parent: true, use: use auth.client}
