{{- /*
Computes the NetworkPolicy synod-keyspaces, by the operator's rule: a keyspace's port admits the clients of the client port. Policies
add up, so a port that another policy of the release lists is left to that one. A policy outside the release needs a patch.
Arguments: root context, complete configuration.
*/ -}}
{{- define "synod.config.keyspacePolicy" }}
  {{- $root := first . }}
  {{- $config := last . }}
  {{- $objects := dict }}
  {{- include "synod.objects" (list $root $objects) }}
  {{- $ingress := include "synod.keyspaceRules" (list $config $objects) | fromJsonArray }}
  {{- range (lookup "networking.k8s.io/v1" "NetworkPolicy" $config.namespace "").items }}
    {{- $key := print "NetworkPolicy/" .metadata.name }}
    {{- $isReplaced := or (hasKey $objects $key) (eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" .) $root.Release.Name) }}
    {{- if not (or $isReplaced (has .metadata.name (list "synod-keyspaces" "synod-keyspace-ports"))) }}{{ $_ := set $objects $key . }}{{ end }}
  {{- end }}
  {{- $limited := include "synod.keyspaceRules" (list $config $objects) | fromJsonArray }}
  {{- $name := "NetworkPolicy/synod-keyspaces" }}
  {{- $isPatched := hasKey ($root.Values.patches | default dict) $name }}
  {{- if not (or $isPatched (deepEqual $limited $ingress)) }}
    {{- $patches := dict $name (dict "spec" (dict "ingress" $limited)) }}
    {{- $problem := "keyspaces: another NetworkPolicy limits a keyspace's port, which the chart would open to all clients" }}
    {{- fail (printf "%s. Add these values: %s" $problem (toJson (dict "patches" $patches))) }}
  {{- end }}
  {{- if or $ingress $isPatched }}{{ $_ := set $config "keyspacePolicy" (dict "ingress" $ingress) }}{{ end }}
{{- end }}

{{- /* The rules of synod-keyspaces, as JSON. Arguments: configuration, dictionary of objects. */ -}}
{{- define "synod.keyspaceRules" }}
  {{- $config := first . }}
  {{- $objects := last . }}
  {{- $named := dict }}
  {{- range (include "synod.nodeContainer" $objects | fromJson).ports }}{{ $_ := set $named (toString .name) .containerPort }}{{ end }}
  {{- $labels := (get $objects "StatefulSet/synod").spec.template.metadata.labels }}

  {{- $rules := list }}
  {{- range $key, $policy := $objects }}
    {{- if hasPrefix "NetworkPolicy/" $key }}
      {{- $maySelectNodes := true }}
      {{- range $label, $value := (.spec.podSelector).matchLabels }}
        {{- /* Kubernetes adds the labels pod-name and pod-index. */}}
        {{- $maySelectNodes = and $maySelectNodes (or (eq (get $labels $label) $value) (contains "kubernetes.io/pod-" $label)) }}
      {{- end }}
      {{- if $maySelectNodes }}{{ $rules = concat $rules (.spec.ingress | default list) }}{{ end }}
    {{- end }}
  {{- end }}
  {{- $ports := list }}
  {{- range $config.keyspacePorts }}
    {{- if not (include "synod.listsPort" (list $rules .port $named)) }}{{ $ports = append $ports (dict "port" .port "protocol" "TCP") }}{{ end }}
  {{- end }}

  {{- $ingress := list }}
  {{- range (get $objects "NetworkPolicy/synod").spec.ingress }}
    {{- /* A rule without ports would open all of them. */}}
    {{- if and $ports (include "synod.listsPort" (list (list .) 2379 $named)) }}{{ $ingress = append $ingress (set (pick . "from") "ports" $ports) }}{{ end }}
  {{- end }}
  {{- toJson $ingress }}
{{- end }}

{{- /* Prints something if a rule lists a TCP port by number, name or range. Arguments: rules, port, the numbers of named ports. */ -}}
{{- define "synod.listsPort" }}
  {{- $port := index . 1 }}
  {{- range first . }}
    {{- range .ports }}
      {{- $first := get (last $) (toString .port) | default .port | int }}
      {{- if and (eq (.protocol | default "TCP") "TCP") (le $first $port) (le $port (.endPort | default $first | int)) }}true{{ end }}
    {{- end }}
  {{- end }}
{{- end }}
