# A volume is created in its pod's zone. It is retained when its claim is deleted, because it holds promises that other nodes rely
# on.
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: synod
provisioner: pd.csi.storage.gke.io
volumeBindingMode: WaitForFirstConsumer
reclaimPolicy: Retain
allowVolumeExpansion: true
parameters:
  type: pd-ssd
  csi.storage.k8s.io/fstype: ext4
