# Extends the policy of base/. Omit it with `host-network`.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: synod-backup
  namespace: synod
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: synod
  policyTypes:
    - Ingress
  ingress:
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: synod-backup
      ports:
        - port: 7480
          protocol: TCP
