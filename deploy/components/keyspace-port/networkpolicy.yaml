# Extends the policy of base/. Omit it with `host-network`.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: synod-keyspaces
  namespace: synod
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: synod
  policyTypes: [Ingress]
  ingress:
    - from:
        - namespaceSelector: {}
          podSelector:
            matchLabels:
              synod.dev/client: "true"
      ports:
        - {port: 2479, protocol: TCP}
