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
            # CLI commands in the pod read this variable too. The ConfigMap synod-security may have it under its other
            # name, and then the two paths must be equal.
            - name: SYNOD_ADMIN_TOKEN_FILE
              value: /etc/synod/default-token/token
          volumeMounts:
            - name: operators
              mountPath: /etc/synod/operators
              readOnly: true
      volumes:
        # The pods wait for this Secret, which the volume default-token does not require.
        - name: operators
          secret:
            secretName: synod-operators
            defaultMode: 0440
