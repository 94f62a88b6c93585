# A value that is empty or null leaves the topology as its manifests have it.

# one-cluster, or TOPOLOGY/REGION for one Kubernetes cluster of several, such as nested-3x3/eu-west-1.
topology: one-cluster
# Your own manifests in the place of a topology: --set-file manifests=FILE, with the output of `kubectl kustomize`.
manifests: ""

# Until this time, at most a day ahead, pods found a new cluster on empty disks. Later it has no effect, so it may stay.
#     --set founding=$(date -u -d '+15 min' +%FT%TZ)
founding: ""

# These three are fixed when the cluster is founded. The name of the cluster, in certificates and metrics:
cluster: ""
# Your names for the topology's regions, in its order: the first is preferred for the leader.
regions: []
# Your domain for synod.example.com, where peers dial synod-<n>.<region>.<domain>.
domain: ""

# The address ranges of the nodes of all regions, for the NetworkPolicy.
peerRanges: []
# Only to adopt pods of earlier manifests, which do not ask for leave: whether this region had the component `turn`.
turn: null
# The node numbers of the pods that were added after the founding, in the order of the pods. For none: --set-json 'joined=[]'
joined: []

# With a tag or a digest: registry.example.com/synod:0.2.0
image: ""
# Names of Secrets.
imagePullSecrets: []

# For each node. Memory is both request and limit; the CPU has no limit, because throttling costs elections.
resources:
  cpu: ""
  memory: ""
# What no two pods share: zones (and machines), machines, or none for a trial on one machine.
spread: ""
nodeSelector: {}
tolerations: []
# PreferClose keeps clients in their zone. A dead machine then cuts off that zone's clients for about 50 s.
trafficDistribution: ""

# Keys of synod.toml, such as {log: {level: debug}}. A change restarts the pods, one after the other.
settings: {}

storage:
  size: ""
  # Makes a StorageClass with suitable disks: aws, gcp, gcp-pd or local.
  preset: ""
  # Or the name of a StorageClass that exists.
  class: ""
  # ReadWriteOnce, for classes without a CSI driver.
  accessMode: ""

# Empty: as the topology has them; in one-cluster a Job makes them once.
# secret: you make the Secret synod-certificates.
# cert-manager: it issues and renews them; in one-cluster from an authority that it makes, too.
certificates: ""

backup:
  # For the CronJob, in UTC. It switches backups on.
  schedule: ""
  enabled: null
  # all: every keyspace, for which the nodes restart once with a token for operators. default: only that one.
  # Empty is all, unless the topology has backups of its own.
  keyspaces: ""
  # The number of backups to keep, of each keyspace.
  keep: null
  size: ""
  # By default that of the nodes, unless their disks are local.
  class: ""

# Runs a Job that restores keyspaces from the claim of the backups, and suspends the CronJob until all entries are empty. For each
# keyspace, a file in the claim, or a directory for its newest file:
#     {default: default, orders: orders/backup-20260301T062300Z.snap}
restore: {}

monitoring:
  # A PodMonitor and a PrometheusRule. By default also wherever the Prometheus operator is installed.
  enabled: null
  # Labels by which Prometheus selects them, such as {release: kube-prometheus-stack}.
  labels: {}
  # The namespace of Prometheus, for the NetworkPolicy.
  namespace: ""

# Whether the operator (docs/operator.md) restarts the pods.
# They get a token for it, and keep the number and the image that it has set.
operator: false

# Anything else, merged into the object KIND/NAME. Lists of items with names are merged by name, others are replaced.
#     {StatefulSet/synod: {spec: {template: {metadata: {annotations: {team: storage}}}}}}
patches: {}
