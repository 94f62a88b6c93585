# Install it into the namespace of the nodes. docs/operator.md is the manual.

# With a tag or a digest.
image: registry.example.com/synod-operator:0.2.0
# Names of Secrets.
imagePullSecrets: []

# Whether the API server asks the operator before it evicts a node's pod.
webhook: true
# Lets the operator through the nodes' NetworkPolicy. Switch it off if you have removed that one:
# alone, this one shuts all others out.
networkPolicy: true

resources:
  requests: {cpu: 10m, memory: 64Mi}
  limits: {memory: 256Mi}
nodeSelector: {}
tolerations: []
