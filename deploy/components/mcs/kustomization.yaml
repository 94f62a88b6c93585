# Network: the standard Multi-Cluster Services API, for Cilium ClusterMesh, Submariner and AWS. Nodes dial synod-<n>.<cluster
# id>.synod-peers.synod.svc.clusterset.local; use the region's name as the cluster ID. Requires pod networks that reach each
# other, and support for headless Services. On GKE, use mcs-gke.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - serviceexport.yaml
