{{- /*
A Job that makes the Secrets synod-ca and synod-certificates; the pods wait for the second. Helm's own functions cannot put a node's
URI into a certificate. It may only create Secrets, so it never replaces an authority, and the next upgrade removes it with its role.
*/ -}}
{{- define "synod.certifier" }}
{{- $common := pick .container "securityContext" }}
{{- $_ := set $common "resources" (dict "requests" (dict "cpu" "50m" "memory" "128Mi") "limits" (dict "memory" "128Mi")) }}
{{- $_ := set $common "volumeMounts" (list (dict "name" "certs" "mountPath" "/certs")) }}
{{- $synod := merge (pick .container "image") $common }}
{{- $kubectl := merge (dict "image" "registry.k8s.io/kubectl:v1.33.0") $common }}
apiVersion: v1
kind: ServiceAccount
metadata: {name: synod-certifier, namespace: synod}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: synod-certifier, namespace: synod}
rules:
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: synod-certifier, namespace: synod}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: synod-certifier}
subjects:
  - {kind: ServiceAccount, name: synod-certifier, namespace: {{ quote .Release.Namespace }}}
---
apiVersion: batch/v1
kind: Job
{{- /* The pod of a Job cannot be changed: an upgrade that mends the image makes another Job. */}}
metadata: {name: synod-certifier-{{ toJson .pod | sha256sum | trunc 8 }}, namespace: synod}
spec:
  template:
    metadata:
      labels: {app.kubernetes.io/name: synod-certifier}
    spec:
      {{- pick .pod "securityContext" "enableServiceLinks" "imagePullSecrets" "nodeSelector" "tolerations" | toYaml | nindent 6 }}
      restartPolicy: OnFailure
      serviceAccountName: synod-certifier
      volumes:
        - {name: certs, emptyDir: {medium: Memory, sizeLimit: 1Mi}}
      initContainers:
        - name: authority
          {{- toYaml $synod | nindent 10 }}
          args: [certs, ca, --dir=/certs, --cluster={{ .cluster }}]
        {{- range .nodes }}
        - name: node-{{ . }}
          {{- toYaml $synod | nindent 10 }}
          args: [certs, node, --dir=/certs, --cluster={{ $.cluster }}, --region={{ $.region }}, --node={{ . }}]
        {{- end }}
        - name: keep-authority
          {{- toYaml $kubectl | nindent 10 }}
          args: [create, secret, tls, synod-ca, --cert=/certs/ca.pem, --key=/certs/ca.key]
      containers:
        - name: keep-certificates
          {{- toYaml $kubectl | nindent 10 }}
          args:
            - create
            - secret
            - generic
            - synod-certificates
            - --from-file=/certs/ca.pem
            {{- range $index, $node := .nodes }}
            - --from-file=node-{{ $index }}.pem=/certs/node-{{ $node }}.pem
            - --from-file=node-{{ $index }}.key=/certs/node-{{ $node }}.key
            {{- end }}
{{- end }}
