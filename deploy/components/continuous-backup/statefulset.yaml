apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: synod
  namespace: synod
spec:
  template:
    spec:
      containers:
        - name: synod
          env:
            # `synod backup restore` needs scratch space. If it filled the small volume at /tmp, Kubernetes would evict the pod.
            - name: TMPDIR
              value: /var/lib/synod
          envFrom:
            - configMapRef: {name: synod-security, optional: true}
            - secretRef:
                name: synod-bucket
          # For credentials that must be files, such as the key that GOOGLE_APPLICATION_CREDENTIALS names.
          volumeMounts:
            - name: bucket
              mountPath: /etc/synod/bucket
              readOnly: true
      volumes:
        - name: bucket
          secret:
            secretName: synod-bucket
            defaultMode: 0440
