{{- define "synod.poddisruptionbudget" }}
# Keeps a region's clients near a node. Quorums span Kubernetes clusters: each pod's `synod drain --leave` protects them.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: synod
  namespace: {{ quote .namespace }}
  labels:
    {{- include "synod.labels" . | nindent 4 }}
spec:
  maxUnavailable: {{ if and (eq .podRelease "0.1.0") (not .turn) }}0{{ else }}1{{ end }}
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: synod
{{- end }}
{{- include "synod.output" (list . "synod.poddisruptionbudget") }}
