# A volume is created in its pod's zone. It is retained when its claim is deleted, because it holds promises that other nodes rely
# on.
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: synod
provisioner: ebs.csi.aws.com
volumeBindingMode: WaitForFirstConsumer
reclaimPolicy: Retain
allowVolumeExpansion: true
parameters:
  type: gp3
  iops: "6000"
  # In MiB/s; the default is 125. A node limits its background writes to 256 MiB/s, so that votes do not queue behind them.
  throughput: "400"
  csi.storage.k8s.io/fstype: ext4
  encrypted: "true"
