{{- define "synod.serviceaccount" }}
# Only nodes that read their zone from the Kubernetes API mount a token.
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
