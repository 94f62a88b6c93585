apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../../base
  - certificates.yaml
transformers:
  - ../../../base/cluster-name
components:
  - ../cluster
  - ../../../regions/eu-west-1
  - ../../../components/mcs-gke
  - ../../../components/cert-manager
  - ../../../components/storage-gcp
  - ../../../components/monitoring
