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
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: synod
{{- end }}
{{- include "synod.output" (list . "synod.poddisruptionbudget") }}
