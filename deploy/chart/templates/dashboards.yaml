{{- define "synod.dashboards" }}
{{- if .monitoring.dashboards }}
{{- $labels := merge dict (.monitoring.dashboardLabels | default (dict "grafana_dashboard" "1")) (include "synod.labels" . | fromYaml) }}
{{- /* Several installations may share Grafana's namespace. */}}
{{- $suffix := ternary "" .classSuffix (empty .monitoring.dashboardNamespace) }}
{{- range $path, $_ := .Files.Glob "files/dashboards/*.json" }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: synod-dashboard-{{ base $path | trimPrefix "synod-" | trimSuffix ".json" }}{{ $suffix }}
  namespace: {{ $.monitoring.dashboardNamespace | default $.namespace | quote }}
  labels:
    {{- toYaml $labels | nindent 4 }}
data:
  {{ base $path }}: |
    {{- $.Files.Get $path | trim | nindent 4 }}
{{- end }}
{{- end }}
{{- end }}
{{- include "synod.output" (list . "synod.dashboards") }}
