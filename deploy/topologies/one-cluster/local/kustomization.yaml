# Needs nothing but Kubernetes: disks of the default StorageClass, and the names of its own DNS.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../../base
components:
  - ../cluster
  - ../../../regions/local
  - ../../../components/static-tls
