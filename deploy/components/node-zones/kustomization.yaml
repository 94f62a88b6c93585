# Before Kubernetes 1.35, pods lack the zone label, so each node reads it from its Node.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - access.yaml
patches:
  - path: statefulset.yaml
