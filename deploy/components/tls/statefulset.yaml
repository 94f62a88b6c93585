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
            - {name: SYNOD_CLIENT_TLS_CERT_FILE, value: /etc/synod/tls/tls.crt}
            - {name: SYNOD_CLIENT_TLS_KEY_FILE, value: /etc/synod/tls/tls.key}
            - {name: SYNOD_HTTP_TLS_CERT_FILE, value: /etc/synod/tls/tls.crt}
            - {name: SYNOD_HTTP_TLS_KEY_FILE, value: /etc/synod/tls/tls.key}
            # For the preStop hook, other commands in the pod, and the console.
            - {name: ETCDCTL_CACERT, value: /etc/synod/tls/ca.crt}
          startupProbe:
            httpGet: {scheme: HTTPS}
          livenessProbe:
            httpGet: {scheme: HTTPS}
          readinessProbe:
            httpGet: {scheme: HTTPS}
          volumeMounts:
            - {name: tls, mountPath: /etc/synod/tls, readOnly: true}
      volumes:
        - name: tls
          secret: {secretName: synod-tls, defaultMode: 0440}
