apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../../base
transformers:
  - ../../../base/cluster-name
components:
  - ../cluster
  - ../../../regions/eu-west-1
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
        value: 2
      - op: replace
        path: /spec/template/spec/topologySpreadConstraints/0/minDomains
        value: 2
