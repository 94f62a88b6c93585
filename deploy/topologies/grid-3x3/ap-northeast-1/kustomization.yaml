apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../../base
transformers:
  - ../../../base/cluster-name
components:
  - ../cluster
  - ../../../regions/ap-northeast-1
  - ../../../components/lb-per-pod
  - ../../../components/static-tls
  - ../../../components/storage-aws
