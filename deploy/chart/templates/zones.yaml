{{- define "synod.zones" }}
{{- if eq .zones "node" }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: synod-zones-{{ .namespace }}
rules:
  - {apiGroups: [""], resources: [nodes], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: synod-zones-{{ .namespace }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: synod-zones-{{ .namespace }} }
subjects:
  - {kind: ServiceAccount, name: synod, namespace: {{ quote .namespace }}}
---
# For the record of `synod bootstrap`. With a name, `create` allows only a server-side apply.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: synod-bootstrap
  namespace: {{ quote .namespace }}
rules:
  - {apiGroups: [""], resources: [configmaps], verbs: [get, create, patch], resourceNames: [synod-bootstrap]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: synod-bootstrap
  namespace: {{ quote .namespace }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: synod-bootstrap}
subjects:
  - {kind: ServiceAccount, name: synod, namespace: {{ quote .namespace }}}
{{- if .networkPolicy }}
---
# No selector matches the API server, and its address can change.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: synod-zones
  namespace: {{ quote .namespace }}
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: synod
  policyTypes: [Egress]
  egress:
    - ports:
        - {port: 443, protocol: TCP}
        - {port: 6443, protocol: TCP}
{{- end }}
{{- end }}
{{- end }}
{{- include "synod.output" (list . "synod.zones") }}
