# Disks: local disks, in a cloud or on your own machines. They have the fastest fsync, but are lost with their machine. Create the
# PersistentVolumes yourself, as storageclass.yaml shows, or use a static local volume provisioner.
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
      # Only CSI drivers support ReadWriteOncePod, so such a claim is never bound to a local volume. The data directory's lock
      # file keeps out a second process.
      - op: replace
        path: /spec/volumeClaimTemplates/0/spec/accessModes
        value: [ReadWriteOnce]
