# Must hold one more backup than the CronJob keeps.
# Uses the default StorageClass unless the region sets another. nested-3x3 does, because Google Cloud's newer machine types
# support only Hyperdisks. If the class has no CSI driver, use ReadWriteOnce.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: synod-backups
  namespace: synod
spec:
  accessModes:
    - ReadWriteOncePod
  resources:
    requests:
      storage: 100Gi
