# Clients connect to the node in their own zone, which saves traffic between zones. A zone has only one node: when its machine
# dies, the zone's clients reach no node until Kubernetes notices, after about 50 s.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - patch: |-
      apiVersion: v1
      kind: Service
      metadata:
        name: synod
        namespace: synod
      spec:
        trafficDistribution: PreferClose
