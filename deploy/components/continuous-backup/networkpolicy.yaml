# Extends the policy of base/. A provider's storage has no fixed addresses; if yours has, add them as `to`. Change the port if the
# bucket's endpoint has another one. Omit this policy with `host-network`.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: synod-bucket
  namespace: synod
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: synod
  policyTypes:
    - Egress
  egress:
    - ports:
        - port: 443
          protocol: TCP
