{{- define "synod.certifier" }}
{{- /*
A Job that creates the Secrets synod-ca and synod-certificates: Helm's own functions cannot put a node's URI into a certificate.
It may only create Secrets, so it never replaces a CA. The next upgrade removes it with its role.
*/}}
{{- if .certificates.job }}
{{- $kubectl := include "synod.kubectlImage" . }}
{{- $pod := pick . "imagePullSecrets" "nodeSelector" "tolerations" }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: synod-certifier
  namespace: {{ quote .namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: synod-certifier
  namespace: {{ quote .namespace }}
rules:
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: synod-certifier
  namespace: {{ quote .namespace }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: synod-certifier}
subjects:
  - {kind: ServiceAccount, name: synod-certifier, namespace: {{ quote .namespace }}}
---
apiVersion: batch/v1
kind: Job
metadata:
  # A Job's pod template is immutable, so the name changes with the values.
  name: synod-certifier-{{ list $pod .image .cluster .region .nodes | toJson | sha256sum | trunc 8 }}
  namespace: {{ quote .namespace }}
spec:
  template:
    metadata:
      labels:
        app.kubernetes.io/name: synod-certifier
    spec:
      restartPolicy: OnFailure
      serviceAccountName: synod-certifier
      enableServiceLinks: false
      securityContext:
        {{- include "synod.podSecurityContext" . | nindent 8 }}
      {{- with $pod }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
      volumes:
        - name: certs
          emptyDir: {medium: Memory, sizeLimit: 1Mi}
      initContainers:
        - name: authority
          {{- include "synod.certifierContainer" .image | nindent 10 }}
          args: [certs, ca, --dir=/certs, --cluster={{ .cluster }}]
        {{- range .nodes }}
        - name: node-{{ . }}
          {{- include "synod.certifierContainer" $.image | nindent 10 }}
          args: [certs, node, --dir=/certs, --cluster={{ $.cluster }}, --region={{ $.region }}, --node={{ . }}]
        {{- end }}
        - name: keep-authority
          {{- include "synod.certifierContainer" $kubectl | nindent 10 }}
          args: [create, secret, tls, synod-ca, --cert=/certs/ca.pem, --key=/certs/ca.key]
      containers:
        - name: keep-certificates
          {{- include "synod.certifierContainer" $kubectl | nindent 10 }}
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
{{- end }}

{{- define "synod.kubectlImage" }}{{ "registry.k8s.io/kubectl:v1.33.0" }}{{ end }}

{{- /* Ends with the list of volume mounts. Argument: the image. */}}
{{- define "synod.certifierContainer" -}}
image: {{ quote . }}
resources:
  requests: {cpu: 50m, memory: 128Mi}
  limits: {memory: 128Mi}
securityContext:
  {{- include "synod.containerSecurityContext" . | nindent 2 }}
volumeMounts:
  - {name: certs, mountPath: /certs}
{{- end }}
{{- include "synod.output" (list . "synod.certifier") }}
