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
            # CLI commands in the pod read this variable too.
            - name: SYNOD_OPERATORS_TOKEN_FILE
              value: /etc/synod/operators/token
          volumeMounts:
            - name: operators
              mountPath: /etc/synod/operators
              readOnly: true
      volumes:
        - name: operators
          secret:
            secretName: synod-operators
            defaultMode: 0440
