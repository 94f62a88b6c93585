apiVersion: batch/v1
kind: CronJob
metadata:
  name: synod-backup
  namespace: synod
  labels:
    app.kubernetes.io/name: synod-backup
    app.kubernetes.io/part-of: synod
spec:
  # Every six hours. The alert SynodBackupStale fires after four consecutive failures.
  schedule: "23 */6 * * *"
  timeZone: Etc/UTC
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 3600
  successfulJobsHistoryLimit: 3
  failedJobsHistoryLimit: 3
  jobTemplate:
    metadata:
      labels:
        app.kubernetes.io/name: synod-backup
    spec:
      backoffLimit: 3
      activeDeadlineSeconds: 7200
      template:
        metadata:
          labels:
            # Differs from the nodes' label, so that their Service, PodDisruptionBudget and NetworkPolicy do not select this pod.
            app.kubernetes.io/name: synod-backup
            synod.dev/client: "true"
        spec:
          restartPolicy: Never
          serviceAccountName: synod
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            runAsGroup: 65532
            fsGroup: 65532
            fsGroupChangePolicy: OnRootMismatch
            seccompProfile:
              type: RuntimeDefault
          # Init containers run in order. To upload backups elsewhere, append a container that copies /backups.
          initContainers:
            # Saves a snapshot from a local node, verifies the file, and only then removes old backups.
            - name: save
              image: synod
              imagePullPolicy: IfNotPresent
              args:
                - snapshot
                - save
                - --out=/backups
                - --keep=28
                - --endpoints=synod.synod.svc:2379
              env:
                # NAME:PASSWORD of a user with the role root, if authentication is enabled.
                - name: ETCDCTL_USER
                  valueFrom:
                    secretKeyRef:
                      name: synod-backup-user
                      key: user
                      optional: true
              resources: &resources
                requests:
                  cpu: 100m
                  memory: 256Mi
                limits:
                  memory: 256Mi
              securityContext: &security
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities:
                  drop:
                    - ALL
              volumeMounts:
                - name: backups
                  mountPath: /backups
          containers:
            # Verifies the whole newest backup. The Job, which the alert watches, succeeds only if the backup is intact.
            - name: verify
              image: synod
              imagePullPolicy: IfNotPresent
              args:
                - snapshot
                - status
                - /backups
                - --output=json
              resources: *resources
              securityContext: *security
              volumeMounts:
                - name: backups
                  mountPath: /backups
                  readOnly: true
          volumes:
            - name: backups
              persistentVolumeClaim:
                claimName: synod-backups
