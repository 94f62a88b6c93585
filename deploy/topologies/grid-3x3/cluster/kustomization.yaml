# What all regions of this topology share: the settings file and the network policies.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
configMapGenerator:
  - name: synod-settings
    namespace: synod
    files:
      - synod.toml
    options:
      # A hash in the name would restart every pod whenever a comment changes.
      disableNameSuffixHash: true
patches:
  # The source and destination ranges of the nodes of all regions. Replace them with yours.
  - target:
      kind: NetworkPolicy
      name: synod
    patch: |-
      - op: add
        path: /spec/ingress/0/from/-
        value: {ipBlock: {cidr: 192.0.2.0/24}}
      - op: add
        path: /spec/ingress/0/from/-
        value: {ipBlock: {cidr: 198.51.100.0/24}}
      - op: add
        path: /spec/ingress/0/from/-
        value: {ipBlock: {cidr: 203.0.113.0/24}}
      - op: add
        path: /spec/egress/0/to/-
        value: {ipBlock: {cidr: 192.0.2.0/24}}
      - op: add
        path: /spec/egress/0/to/-
        value: {ipBlock: {cidr: 198.51.100.0/24}}
      - op: add
        path: /spec/egress/0/to/-
        value: {ipBlock: {cidr: 203.0.113.0/24}}
