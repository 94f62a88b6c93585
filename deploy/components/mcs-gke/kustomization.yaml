# Network: GKE's multi-cluster Services, which have their own API. Nodes dial
# synod-<n>.<membership>.<location>.synod-peers.synod.svc.clusterset.local, with the cluster's membership name and location in the
# fleet (`gcloud container fleet memberships list`). Name the membership after the region. For a global membership, omit the
# location. The clusters must be in one VPC network, or in peered ones.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../mcs
patches:
  - target:
      kind: ServiceExport
      name: synod-peers
    patch: |-
      - op: replace
        path: /apiVersion
        value: net.gke.io/v1
