# Disks: Google Cloud Hyperdisks. Newer machine types (such as N4 and C4) support nothing else. N1, N2, N2D and E2 need
# components/storage-gcp-pd instead, and C3 supports both.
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
