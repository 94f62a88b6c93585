# Needs only Kubernetes: it uses the default StorageClass and the cluster's DNS.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../../base
transformers:
  - ../../../base/cluster-name
components:
  - ../cluster
  - ../../../regions/local
  - ../../../components/static-tls
