# Puts a backup onto the empty disk of one pod, while its StatefulSet has none. The commands in docs/restore.md fill in the pod's
# INDEX and the IMAGE of the StatefulSet.
apiVersion: v1
kind: Pod
metadata:
  name: synod-restore-INDEX
  labels:
    app.kubernetes.io/name: synod-restore
spec:
  restartPolicy: OnFailure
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
  initContainers:
    # The program's own image has no shell and no tar, which kubectl cp needs.
    - name: receive
      image: docker.io/library/busybox:1.37.0
      command: ["sh", "-c", "until [ -e /restore/backup.snap ]; do sleep 1; done"]
      securityContext: &security
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities:
          drop:
            - ALL
      volumeMounts:
        - name: restore
          mountPath: /restore
  containers:
    - name: restore
      image: IMAGE
      args:
        - snapshot
        - restore
        - /restore/backup.snap
        - --settings=/etc/synod/settings/synod.toml
        # Clients that watch get an error and read again, instead of missing changes.
        - --bump-revision=1000000000
        - --mark-compacted
        - --node=$(REGION)-INDEX
      env:
        - name: REGION
          valueFrom:
            configMapKeyRef:
              name: synod-region
              key: region
        # Settings are judged whole; these files need not be there yet.
        - name: SYNOD_CERTIFICATES_CERTIFICATE
          value: /etc/synod/certificates/node-INDEX.pem
        - name: SYNOD_CERTIFICATES_KEY
          value: /etc/synod/certificates/node-INDEX.key
      securityContext: *security
      volumeMounts:
        - name: data
          mountPath: /var/lib/synod
        - name: settings
          mountPath: /etc/synod/settings
          readOnly: true
        - name: restore
          mountPath: /restore
          readOnly: true
  volumes:
    - name: data
      persistentVolumeClaim:
        claimName: data-synod-INDEX
    - name: settings
      configMap:
        name: synod-settings
    - name: restore
      emptyDir: {}
