{{- define "synod.monitoring" }}
  {{- $values := .Values.monitoring }}
  {{- $had := hasKey .objects "PodMonitor/synod" }}
  {{- $wanted := or $had (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1/PodMonitor") }}
  {{- if kindIs "bool" $values.enabled }}{{ $wanted = $values.enabled }}{{ end }}
  {{- if and $wanted (not $had) }}
    {{- range list "monitoring/podmonitor.yaml" "monitoring/prometheusrule.yaml" }}{{ include "synod.add" (list $ .) }}{{ end }}
    {{- range (first (get .objects "PodMonitor/synod").spec.podMetricsEndpoints).relabelings }}
      {{- if has .targetLabel (list "cluster" "region") }}{{ $_ := set . "replacement" (get $ .targetLabel) }}{{ end }}
    {{- end }}
  {{- end }}
  {{- range $name, $object := pick .objects "PodMonitor/synod" "PrometheusRule/synod" }}
    {{- include "synod.merge" (list .metadata (dict "labels" ($values.labels | default dict))) }}
    {{- if not $wanted }}{{ $_ := unset $.objects $name }}{{ end }}
  {{- end }}
  {{- if $values.namespace }}
    {{- range dig "NetworkPolicy/synod" "spec" "ingress" list .objects }}
      {{- range .from }}
        {{- if eq (dig "namespaceSelector" "matchLabels" "kubernetes.io/metadata.name" "" .) "monitoring" }}
          {{- $_ := set .namespaceSelector.matchLabels "kubernetes.io/metadata.name" $values.namespace }}
        {{- end }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
