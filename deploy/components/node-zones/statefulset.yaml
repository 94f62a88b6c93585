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
            - name: SYNOD_ADVERTISE_KUBERNETES_NODE
              valueFrom:
                fieldRef: {fieldPath: spec.nodeName}
          volumeMounts:
            - {name: kubernetes, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
      volumes:
        - name: kubernetes
          projected:
            sources:
              - serviceAccountToken: {path: token}
              - configMap:
                  name: kube-root-ca.crt
                  items:
                    - {key: ca.crt, path: ca.crt}
