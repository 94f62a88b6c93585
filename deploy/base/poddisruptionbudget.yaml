# A PodDisruptionBudget covers one Kubernetes cluster, but quorums span all of them: three clusters with a budget of 1 may evict
# three nodes at once. This budget therefore only keeps local nodes available to a region's clients. Each pod's preStop hook
# protects the quorums.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: synod
spec:
  maxUnavailable: 1
  # Unready pods can always be evicted. With IfHealthyBudget, two unready pods would block the drain of both their machines.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: synod
