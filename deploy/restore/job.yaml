# Restores one keyspace of a running cluster from the claim of the backup CronJob. It needs the component `backup-keyspaces`.
# The commands in docs/reference/behaviour/restore.md fill in the KEYSPACE, the BACKUP in the claim, and the IMAGE of
# the StatefulSet.
apiVersion: batch/v1
kind: Job
metadata:
  name: synod-restore
  labels:
    app.kubernetes.io/name: synod-restore
    app.kubernetes.io/part-of: synod
spec:
  # A retry resumes the previous attempt.
  backoffLimit: 10
  template:
    metadata:
      labels:
        # The NetworkPolicy admits pods with this label to the admin port.
        app.kubernetes.io/name: synod-backup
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
      containers:
        - name: restore
          image: IMAGE
          imagePullPolicy: IfNotPresent
          args:
            - snapshot
            - restore
            - /backups/BACKUP
            - --keyspace=KEYSPACE
            - --token-file=/etc/synod/operators/token
            - --endpoints=synod-0.synod-peers.$(NAMESPACE).svc:7480
            - --endpoints=synod-1.synod-peers.$(NAMESPACE).svc:7480
            - --endpoints=synod-2.synod-peers.$(NAMESPACE).svc:7480
            # With TLS:
            # - --cacert=/etc/synod/tls/ca.crt
          env:
            - name: NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
          resources:
            requests:
              cpu: 100m
              memory: 512Mi
            limits:
              memory: 512Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop:
                - ALL
          volumeMounts:
            - name: backups
              mountPath: /backups
              readOnly: true
            - name: operators
              mountPath: /etc/synod/operators
              readOnly: true
            - name: tls
              mountPath: /etc/synod/tls
              readOnly: true
      volumes:
        - name: tls
          secret:
            secretName: synod-tls
            optional: true
            items:
              - {key: ca.crt, path: ca.crt}
        - name: backups
          persistentVolumeClaim:
            claimName: synod-backups
        - name: operators
          secret:
            secretName: synod-operators
            defaultMode: 0440
