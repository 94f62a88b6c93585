# A volume is retained when its claim is deleted, because it holds promises that other nodes rely on. Kubernetes does not reuse
# it; docs/operating/replace-node.md shows how to replace it. Create one PersistentVolume per machine, on an ext4 file system:
#
#     apiVersion: v1
#     kind: PersistentVolume
#     metadata: {name: synod-machine-1}
#     spec:
#       storageClassName: synod
#       accessModes: [ReadWriteOnce]
#       capacity: {storage: 50Gi}
#       persistentVolumeReclaimPolicy: Retain
#       local: {path: /mnt/synod}
#       nodeAffinity:
#         required:
#           nodeSelectorTerms:
#             - matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [machine-1]}]
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: synod
provisioner: kubernetes.io/no-provisioner
volumeBindingMode: WaitForFirstConsumer
reclaimPolicy: Retain
allowVolumeExpansion: false
