apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../../base
transformers:
  - ../../../base/cluster-name
components:
  - ../cluster
  - ../../../regions/ap-northeast-1
  - ../../../components/host-network
  - ../../../components/static-tls
  - ../../../components/storage-local
patches:
  - target:
      kind: StatefulSet
      name: synod
    patch: |-
      - op: replace
        path: /spec/replicas
        value: 1
      - op: replace
        path: /spec/template/spec/topologySpreadConstraints/0/minDomains
        value: 1
