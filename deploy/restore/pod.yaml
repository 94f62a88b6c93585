# Restores a backup onto the empty volume of one pod, while the StatefulSet is scaled to zero. The commands in
# docs/reference/behaviour/restore.md fill in the pod's INDEX, the StatefulSet's IMAGE and the RESTORE_TIME.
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
    # Synod's image has no shell and no tar, which kubectl cp needs.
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
        # Sets the new revision, so all pods need the same value.
        - --restore-time=RESTORE_TIME
        - --node=$(REGION)-INDEX
        # Confirms that the data needs neither a login nor a client certificate.
        # - --no-auth
      env:
        - name: REGION
          valueFrom:
            configMapKeyRef:
              name: synod-region
              key: region
        # The settings are validated as a whole, but these files need not exist yet.
        - name: SYNOD_CERTIFICATES_CERT_FILE
          value: /etc/synod/certificates/node-INDEX.pem
        - name: SYNOD_CERTIFICATES_KEY_FILE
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
