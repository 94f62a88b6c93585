{{- define "synod.serviceaccount" }}
# A node does not use the Kubernetes API, so it gets no token.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: synod
  namespace: {{ quote .namespace }}
  labels:
    {{- include "synod.labels" . | nindent 4 }}
  {{- with .bucket.serviceAccountAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
{{- end }}
{{- include "synod.output" (list . "synod.serviceaccount") }}
