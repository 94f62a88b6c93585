apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: synod-zones-synod
rules:
  - {apiGroups: [""], resources: [nodes], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: synod-zones-synod
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: synod-zones-synod}
subjects:
  - {kind: ServiceAccount, name: synod, namespace: synod}
---
# No selector matches the API server, and its address can change.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: synod-zones
  namespace: synod
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: synod
  policyTypes: [Egress]
  egress:
    - ports:
        - {port: 443, protocol: TCP}
        - {port: 6443, protocol: TCP}
