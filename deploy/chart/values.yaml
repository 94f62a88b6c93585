# An empty or null value keeps the default, which is that of `topology` if you give one.

# The version of the defaults. "0.8", or empty: TLS, client certificates, an admin token, no member changes on the client
# port, and in one Kubernetes cluster a day of history.
compatibilityVersion: ""

# A preset of regions, network, quorum system, certificates and storage, such as nested-3x3; NAME/REGION also sets `region`.
# The other values override it. By default one-cluster: three nodes in this Kubernetes cluster, with nothing specific to a cloud.
topology: ""

# A new cluster waits for `synod bootstrap`. Only for tests and unattended set-ups: until this time, at most a day ahead, pods
# with empty disks create a cluster by themselves, and a pod that has lost its disk may vote again. An expired value can stay.
# In the format of: date -u -d '+15 min' +%FT%TZ
bootstrapUntil: null

# The next seven values cannot change after the bootstrap. Only `region` differs between the regions.
# The cluster's name, which appears in certificates and metrics.
cluster: ""
# Your regions, in the order of preference for the leader, with at most 64 nodes in all:
#     [{name: us-east-1, nodes: 3}, {name: eu-west-1, nodes: 2}]
# A plain name has the topology's number of nodes, or three. For mcs-gke, `location` is the membership's, if not the name.
regions: []
# The region of this Kubernetes cluster. Needed with several regions.
region: ""
# How regions reach each other: mcs, mcs-gke, lb-per-pod or host-network. Needed with several regions.
network: ""
# For lb-per-pod and host-network: the DNS domain of the peer addresses synod-<n>.<region>.<domain>.
domain: ""
# The quorum system of the bootstrap, such as "2 of (majority@us-east-1, majority@eu-west-1, majority@ap-northeast-1)". By default
# the topology's, or majority. Change it later with `synod quorum apply`.
quorumSystem: ""
# A survival goal, zone or region. Right after the bootstrap, the cluster replaces its quorum system with one that it derives from
# the goal. The first region is the home region. Change it later with `synod keyspace goal`.
survive: ""

# The CIDR ranges of the nodes of all regions, for the NetworkPolicy. Without them, any address reaches the peer port, which
# requires a node's certificate. A topology with its own network has example ranges instead.
peerRanges: []
# Whether all ports listen on IPv6 too, and the Services use both families where available. Pods whose first address is IPv6 need
# this. With host-network, first extend the machines' firewall to IPv6.
ipv6: false
# The node numbers of the pods that were added after the bootstrap, in pod order.
addedNodes: null
# The node numbers of this region's last initial pods, once their members have been removed. Their pods stop.
removedNodes: null
# The regions that were added after the bootstrap, like `regions` but without `nodes`: addedNodes lists all their
# nodes. Only those regions need this value.
addedRegions: []

# Needs a tag or a digest: registry.example.com/synod:0.8.0
image: ""
# Names of Secrets.
imagePullSecrets: []

# Per node. Memory is both the request and the limit. There is no CPU limit, because throttling causes leader elections.
resources:
  cpu: ""
  memory: ""
# How pods are spread: zones (the first three need one each), machines (one per machine), or none for a test on one machine.
spread: ""
# Where nodes read their zone: pod (its label, since Kubernetes 1.35), node (the Node, with a ClusterRole), or none.
# By default pod, or node with survive=zone.
zones: ""
nodeSelector: {}
tolerations: []
# PreferClose keeps clients in their zone. If a machine dies, that zone's clients then reach no node for about 50 s.
trafficDistribution: ""
# A week by default, at least 60. A terminating pod waits most of this time for a maintenance permit, and then stops without one,
# even if that costs the quorum. 60 suits disposable test clusters, whose namespace is then deleted within 90 s.
terminationGracePeriodSeconds: null

# Settings of synod.toml, such as {log: {level: debug}}. A change causes a rolling restart.
# They override those of compatibilityVersion.
settings: {}

storage:
  size: ""
  # Creates a StorageClass with suitable disks: aws, gcp, gcp-pd or local.
  preset: ""
  # Or the name of an existing StorageClass.
  class: ""
  # Set ReadWriteOnce for classes without a CSI driver.
  accessMode: ""

# Empty: values if certificateFiles is set, or else the topology's default. With one region, a Job creates what is missing.
# values: the chart creates the Secret synod-certificates from certificateFiles.
# secret: you create the Secret synod-certificates.
# cert-manager: cert-manager issues and renews them.
certificates: ""
# PEM texts: ca.pem, and node-<n>.pem and node-<n>.key for each pod synod-<n>, as in the secrets.yaml of `synod init`.
# crl.pem is optional. New files restart no pod. Without files, an upgrade keeps the Secret.
certificateFiles: {}
# For each new text, such as today's date in quotes, the Job renews the certificates once, also expired ones. No pod restarts.
# Not for certificates=values or cert-manager.
renewCertificates: ""
# For cert-manager in one-cluster: whether you provide the Secret synod-ca, and the trusted CAs in the ConfigMap synod-authority,
# as in the other topologies. A rotation of the CA needs this.
existingCA: false
# For cert-manager in one-cluster: whether it also creates and renews the CA. Otherwise the Job creates one if there is none.
# It would replace a CA that it has not created.
certManagerCA:

# TLS for the client port, the ports of keyspaces and the admin port.
tls:
  # On by default. Without `files`, `secret` or `issuerRef`, the Secret synod-tls comes from the source in `certificates`.
  enabled: null
  # Whether clients need a certificate of the nodes' CA. On by default with TLS.
  requireClientCertificates: null
  # The PEM texts tls.crt, tls.key and ca.crt, for the Secret synod-tls. The README lists the names that the certificate needs.
  files: {}
  # Or the name of your Secret with these keys.
  secret: ""
  # Or an issuer of cert-manager that provides ca.crt, such as {kind: ClusterIssuer, name: internal}.
  issuerRef: {}
  # The name of your Secret whose ca.crt has the CAs that pods, Jobs and Prometheus trust; by default the Secret above.
  # With cert-manager, a rotation of the CA needs this, because it replaces ca.crt together with the certificate.
  caSecret: ""
  # More DNS names and IP addresses for cert-manager's certificate.
  extraNames: []

# The admin token, in the Secret synod-operators. With several regions, give all the same `value`, or the same Secret.
adminToken:
  # On by default.
  enabled: null
  # At least 16 characters. By default random, in one Kubernetes cluster. Each value is applied once, so a replaced token
  # does not return.
  value: ""
  # Whether you create the Secret, with the key `token`.
  existingSecret: false
  # Whether the nodes get only the token's hash, from the key `token-hash`. They must run 0.9.0 or newer. By default, Helm
  # turns it on for a new cluster, unless your own Secret lacks that key, and keeps what a running cluster has.
  hashOnly: null

# Dedicated client ports, such as {orders: {port: 2479}}. This does not create the keyspaces. Port 0 removes an entry.
keyspaces: {}

# Periodic snapshots on a volume.
backup:
  # The CronJob's schedule, in UTC. Setting it enables backups.
  schedule: ""
  enabled: null
  # all: every keyspace. The job fails if one is placed outside this region. The nodes restart once to get a token.
  # region: the same, but without the keyspaces that are placed elsewhere, which need a job in one of their regions.
  # default: only the keyspace `default`.
  # Empty means all, unless the topology configures backups itself.
  keyspaces: ""
  # The name of a Secret whose key `token` has a token with the role backup, for this CronJob and the restore drill.
  # By default, both use the nodes' admin token.
  tokenSecret: ""
  # The number of backups to keep per keyspace.
  keep: null
  size: ""
  # The StorageClass. By default that of the nodes, unless their disks are local.
  class: ""

# Archives every keyspace to object storage, so that any second can be restored. Use the same values in all regions.
continuousBackup:
  # Setting it enables the backup: s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX.
  url: ""
  # For a server other than the provider's, such as https://minio.example.com:9000.
  endpoint: ""
  # The region of an S3 bucket.
  region: ""
  # How long a point in time stays restorable; 7d by default.
  keep: ""
  # Public keys in the age format, to which the archive and the backup CronJob's snapshots are encrypted.
  # `synod backup keygen` creates a key pair.
  recipients: []
  # The name of a Secret with credentials. Its keys become environment variables, such as AWS_ACCESS_KEY_ID, and files in
  # /etc/synod/bucket.
  secret: ""
  # For workload identity, such as {eks.amazonaws.com/role-arn: arn:aws:iam::123456789012:role/synod}.
  serviceAccountAnnotations: {}
  # NetworkPolicy egress rules for the bucket and the identity service. By default, nodes may connect to any address on the
  # endpoint's port, or on 443 without an endpoint.
  egress: []
  # A CronJob that rebuilds this region's keyspaces from the bucket, and compares their hashes with the live ones.
  drill:
    # In UTC, such as "0 3 * * *". Setting it enables the drill; the nodes restart once to get an admin token.
    schedule: ""
    # With `recipients`: the name of a Secret whose key `identity` has the private keys. Only the drill mounts it.
    identitySecret: ""
    # With settings.http_tls: the name of a Secret with ca.crt and, with http_tls.trusted_ca_file, tls.crt and tls.key.
    tlsSecret: ""
    # 1Gi by default.
    memory: ""
    # The limit of the emptyDir, which holds one keyspace at a time; by default storage.size.
    size: ""
    # More flags of `synod backup drill`, such as [--skip=cache].
    flags: []

# Runs a Job that restores keyspaces from the backup volume, and suspends the CronJob until the value is removed. Maps each
# keyspace to a file on that volume, or to a directory whose newest file is used:
#     {default: default, orders: orders/backup-20260301T062300Z.snap}
restore: {}
# Replaces a lost cluster: the same Job runs `synod bootstrap --from` with this path on the backup volume, such as ".".
bootstrapFrom: ""
# More flags of the Job's command, by keyspace (default for bootstrapFrom), such as those that it asks for:
#     {orders: [--regions=eu-west-1, --backup=none], users: [--all-nodes]}
restoreFlags: {}
# For encrypted backups: the name of a Secret whose key `identity` has the private keys. Only that Job mounts it.
restoreIdentitySecret: ""

monitoring:
  # Creates a PodMonitor and a PrometheusRule. On by default wherever the Prometheus operator is installed.
  enabled: null
  # The labels by which Prometheus selects these objects, such as {release: kube-prometheus-stack}.
  labels: {}
  # The namespace of Prometheus, for the NetworkPolicy.
  namespace: ""
  # The URL of your copy of dashboards/runbooks, to which alerts link. By default, they give the path in the repository.
  runbookUrl: ""
  # Creates a ConfigMap for each dashboard, which Grafana's sidecar loads. This needs no Prometheus operator.
  dashboards: false
  # The labels by which the sidecar selects them; by default {grafana_dashboard: "1"}.
  dashboardLabels: {}
  # An existing namespace that the sidecar watches; by default that of the release.
  dashboardNamespace: ""

# Whether the operator (docs/operating/operator.md) manages the pods.
# The nodes then get an admin token, and upgrades of the chart keep the replica count and image that the operator has set.
operator: false

# Any other change, merged into the object KIND/NAME. Lists of named items are merged by name; other lists are replaced.
#     {StatefulSet/synod: {spec: {template: {metadata: {annotations: {team: storage}}}}}}
patches: {}
