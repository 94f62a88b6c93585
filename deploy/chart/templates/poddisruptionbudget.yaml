{{- define "synod.poddisruptionbudget" }}
# Keeps local nodes available to a region's clients. Quorums span Kubernetes clusters, so each pod's preStop hook protects them.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: synod
  namespace: {{ quote .namespace }}
  labels:
    {{- include "synod.labels" . | nindent 4 }}
spec:
  maxUnavailable: {{ if and (eq .podRelease "0.1.0") (not .legacyRollingUpdate) }}0{{ else }}1{{ end }}
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: synod
{{- end }}
{{- include "synod.output" (list . "synod.poddisruptionbudget") }}
