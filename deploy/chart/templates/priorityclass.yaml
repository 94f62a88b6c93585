{{- define "synod.priorityclass" }}
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: synod-critical{{ .classSuffix }}
  labels:
    {{- include "synod.labels" . | nindent 4 }}
value: 1000000
globalDefault: false
preemptionPolicy: PreemptLowerPriority
description: Members of a consensus group, whose number is fixed and small.
{{- end }}
{{- include "synod.output" (list . "synod.priorityclass") }}
