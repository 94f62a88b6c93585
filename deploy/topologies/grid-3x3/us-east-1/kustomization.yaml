apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../../base
transformers:
  - ../../../base/cluster-name
components:
  - ../cluster
  - ../../../regions/us-east-1
  - ../../../components/lb-per-pod
  - ../../../components/static-tls
  - ../../../components/storage-aws
