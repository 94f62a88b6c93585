apiVersion: batch/v1
kind: CronJob
metadata:
  name: synod-backup
  namespace: synod
spec:
  jobTemplate:
    spec:
      template:
        spec:
          initContainers:
            - name: save
              args:
                - snapshot
                - save
                - --out=/backups
                - --keep=28
                - --all-keyspaces
                - --token-file=/etc/synod/operators/token
                # The first node that has a quorum is used. A smaller region has only some of these pods.
                - --endpoints=synod-0.synod-peers.synod.svc:7480
                - --endpoints=synod-1.synod-peers.synod.svc:7480
                - --endpoints=synod-2.synod-peers.synod.svc:7480
              env:
                - name: ETCDCTL_USER
                  $patch: delete
              volumeMounts:
                - name: operators
                  mountPath: /etc/synod/operators
                  readOnly: true
          containers:
            # `save` has already verified each file, and fails unless it has saved all keyspaces.
            - name: verify
              args:
                - snapshot
                - status
                - /backups/default
                - --output=json
          volumes:
            - name: operators
              secret:
                secretName: synod-operators
                defaultMode: 0440
