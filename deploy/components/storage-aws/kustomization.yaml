# Disks: AWS gp3 volumes, with more IOPS and throughput than the minimum, because every write waits for an fsync.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - storageclass.yaml
patches:
  - target:
      kind: StatefulSet
      name: synod
    patch: |-
      - op: add
        path: /spec/volumeClaimTemplates/0/spec/storageClassName
        value: synod
