# Kubernetes counts per cluster, quorums count over all of them: three clusters with a budget of 1 may evict three nodes
# at once. So this budget only keeps a region's clients near a node. The quorums are kept by each pod's `synod drain --leave`.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: synod
spec:
  maxUnavailable: 1
  # A pod that is not ready may always be evicted. With two of them, IfHealthyBudget would keep both, and their
  # machines could not be drained.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: synod
