# Disks: Google Cloud SSD persistent disks, for machine types without Hyperdisk support (N1, N2, N2D, E2). Their performance
# scales with their size.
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
