apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../../base
  - certificates.yaml
transformers:
  - ../../../base/cluster-name
components:
  - ../cluster
  - ../../../regions/ap-northeast-1
  - ../../../components/mcs-gke
  - ../../../components/cert-manager
  - ../../../components/storage-gcp
  - ../../../components/backup
  - ../../../components/monitoring
patches:
  # Google Cloud's default StorageClass creates disks that the machine types of components/storage-gcp do not support.
  - target:
      kind: PersistentVolumeClaim
      name: synod-backups
    patch: |-
      - op: add
        path: /spec/storageClassName
        value: synod
