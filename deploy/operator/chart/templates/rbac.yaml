apiVersion: v1
kind: ServiceAccount
metadata:
  name: synod-operator
  namespace: {{ .Release.Namespace }}
---
# The operator can delete neither a claim nor the StatefulSet, and reads no Secret of this namespace through the API.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: synod-operator
  namespace: {{ .Release.Namespace }}
rules:
  - {apiGroups: [synod.dev], resources: [synodclusters], verbs: [list]}
  - {apiGroups: [synod.dev], resources: [synodclusters/status], verbs: [patch]}
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [synod], verbs: [get, patch]}
  - {apiGroups: [""], resources: [pods], verbs: [list, delete]}
  - {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [list, patch]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [synod-region], verbs: [get]}
  - {apiGroups: [batch], resources: [cronjobs], resourceNames: [synod-backup], verbs: [get]}
  - {apiGroups: [""], resources: [services], resourceNames: [synod], verbs: [get, patch]}
  - {apiGroups: [networking.k8s.io], resources: [networkpolicies], verbs: [list]}
  - {apiGroups: [networking.k8s.io], resources: [networkpolicies], resourceNames: [synod-keyspace-ports], verbs: [create, patch, delete]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: synod-operator
  namespace: {{ .Release.Namespace }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: synod-operator}
subjects:
  - {kind: ServiceAccount, name: synod-operator, namespace: {{ quote .Release.Namespace }}}
---
# Not bound here: a namespace whose SynodKeyspaces need Secrets grants this role with a RoleBinding.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: synod-secrets-{{ .Release.Namespace }}
rules:
  - {apiGroups: [""], resources: [secrets], verbs: [get, create, update, delete]}
---
# Tenants create SynodKeyspaces in their own namespaces.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: synod-operator-{{ .Release.Namespace }}
rules:
  - {apiGroups: [synod.dev], resources: [synodkeyspaces], verbs: [list, patch]}
  - {apiGroups: [synod.dev], resources: [synodkeyspaces/status], verbs: [patch]}
  {{- if .Values.webhook }}
  - apiGroups: [admissionregistration.k8s.io]
    resources: [validatingwebhookconfigurations]
    resourceNames: [synod-operator-{{ .Release.Namespace }}]
    verbs: [get, patch]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: synod-operator-{{ .Release.Namespace }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: synod-operator-{{ .Release.Namespace }}}
subjects:
  - {kind: ServiceAccount, name: synod-operator, namespace: {{ quote .Release.Namespace }}}
