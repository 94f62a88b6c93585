# Install this chart into the nodes' namespace. docs/operating/operator.md is the manual.

# Needs a tag or a digest.
image: registry.example.com/synod-operator:0.8.0
# Names of Secrets.
imagePullSecrets: []
# The Secret whose key `token` has the operator's token. Restarts and evictions need the role maintainer; changes of members,
# quorums and keyspaces need admin.
tokenSecret: synod-operators

# Used only for nodes that have TLS. Renewed Secrets take effect without a restart.
tls:
  # The Secret whose key `ca.crt` has the CA of the nodes' server certificate. Tenants get this CA too.
  # With cert-manager, name a Secret of your own, because its `ca.crt` cannot hold both CAs during a rotation.
  caSecret: synod-tls
  # The Secret with `tls.crt` and `tls.key`. It must exist only if the nodes require client certificates.
  clientSecret: synod-operator-client

# Enables the admission webhook that checks evictions of the nodes' pods.
webhook: true
# Allows the operator to reach the nodes. Disable this if you have removed the nodes' own NetworkPolicy: on its own, this policy
# blocks all other traffic to them.
networkPolicy: true

# With a much smaller CPU request, TLS handshakes time out while the machine is busy.
resources:
  requests: {cpu: 250m, memory: 64Mi}
  limits: {memory: 256Mi}
nodeSelector: {}
tolerations: []
