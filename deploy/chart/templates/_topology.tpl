{{- /* Fills the store with the objects of a topology, or with the user's own. */ -}}
{{- define "synod.topology" }}
  {{- $text := .Values.manifests }}
  {{- if not $text }}
    {{- $text = include "synod.rendered" . }}
  {{- else if or .Values.cluster .Values.regions .Values.domain (ne .Values.topology "one-cluster") }}
    {{- fail "manifests: they have their own names, so leave out topology, cluster, regions and domain" }}
  {{- end }}
  {{- $given := dict }}
  {{- include "synod.read" (list $given $text) }}
  {{- range list "StatefulSet/synod" "PodDisruptionBudget/synod" "ConfigMap/synod-settings" "ConfigMap/synod-region" }}
    {{- if not (hasKey $given .) }}{{ fail (printf "manifests: there is no %s; build them on deploy/base" .) }}{{ end }}
  {{- end }}
  {{- $_ := set . "origin" (get $given "StatefulSet/synod").metadata.namespace }}
  {{- include "synod.read" (list .objects ($text | replace (printf ".%s.svc" .origin) (printf ".%s.svc" .Release.Namespace))) }}

  {{- $_ := set . "set" (get .objects "StatefulSet/synod") }}
  {{- $_ := set . "pod" .set.spec.template.spec }}
  {{- range .pod.containers }}{{ if eq .name "synod" }}{{ $_ := set $ "container" . }}{{ end }}{{ end }}
  {{- $_ := set . "region" (get .objects "ConfigMap/synod-region").data.region }}
  {{- $settings := get (get .objects "ConfigMap/synod-settings").data "synod.toml" | fromToml }}
  {{- $_ := set . "cluster" $settings.cluster }}
  {{- $nodes := list }}
  {{- range $settings.member }}
    {{- if eq .region $.region }}{{ $nodes = append $nodes (int .node) }}{{ end }}
  {{- end }}
  {{- $_ := set . "alone" (eq (len $nodes) (len $settings.member)) }}
  {{- range $node := .Values.joined }}
    {{- range $settings.member }}
      {{- if eq (int .node) (int $node) }}{{ fail (printf "joined: node %v is the founding member %s" .node .name) }}{{ end }}
    {{- end }}
    {{- $nodes = append $nodes (int $node) }}
  {{- end }}
  {{- $_ := set . "nodes" $nodes }}
  {{- include "synod.ranges" . }}
{{- end }}

{{- /* The text of the file in rendered/ that `topology` names, with the user's names in the place of the example's. */ -}}
{{- define "synod.rendered" }}
  {{- $topology := splitList "/" .Values.topology | first }}
  {{- $files := dict }}
  {{- $topologies := list }}
  {{- range $path, $_ := .Files.Glob "rendered/*/*.yaml" }}
    {{- $topologies = append $topologies (dir $path | base) | uniq }}
    {{- if eq (dir $path | base) $topology }}{{ $_ := set $files (base $path | trimSuffix ".yaml") ($.Files.Get $path) }}{{ end }}
  {{- end }}
  {{- if not $files }}{{ fail (printf "topology: there is no %s, only %s" $topology (join ", " $topologies)) }}{{ end }}

  {{- $examples := list }}
  {{- range regexFindAll "region = \"[^\"]+" (values $files | first) -1 }}
    {{- $examples = append $examples (trimPrefix "region = \"" .) | uniq }}
  {{- end }}
  {{- $regions := .Values.regions | default $examples }}
  {{- if ne (len $regions) (len $examples) }}
    {{- fail (printf "regions: %s needs %d, in the place of %s" $topology (len $examples) (join ", " $examples)) }}
  {{- end }}
  {{- $text := "" }}
  {{- range $index, $region := $regions }}
    {{- if or (eq $.Values.topology (print $topology "/" $region)) (and (eq $.Values.topology $topology) (eq (len $regions) 1)) }}
      {{- $text = get $files (index $examples $index) }}
    {{- end }}
  {{- end }}
  {{- if not $text }}
    {{- fail (printf "topology: name the region of this Kubernetes cluster, as %s/REGION with one of %s" $topology (join ", " $regions)) }}
  {{- end }}

  {{- /* By way of marks, because a new name may be another region's old one. GKE's location follows a region's new name. */}}
  {{- range $index, $example := $examples }}
    {{- if ne $example (index $regions $index) }}
      {{- $text = regexReplaceAll (printf "\\b%s\\b" $example) $text (printf "<%d>" $index) }}
    {{- end }}
  {{- end }}
  {{- $text = regexReplaceAll "(<\\d>)\\.[a-z0-9-]+\\.synod-peers" $text "${1}.${1}.synod-peers" }}
  {{- range $index, $region := $regions }}
    {{- $text = regexReplaceAll (printf "(?m): <%d>$" $index) $text (print ": " (quote $region)) | replace (printf "<%d>" $index) $region }}
  {{- end }}
  {{- with .Values.cluster }}
    {{- $text = $text | replace "cluster = \"example\"" (printf "cluster = %q" .) | replace "replacement: example" (printf "replacement: %q" .) }}
    {{- $text = $text | replace ".example.synod" (printf ".%s.synod" .) | replace "spiffe://example/" (printf "spiffe://%s/" .) }}
  {{- end }}
  {{- with .Values.domain }}
    {{- if not (contains ".synod.example.com" $text) }}{{ fail (printf "domain: the nodes of %s have no names in one" $topology) }}{{ end }}
    {{- $text = replace ".synod.example.com" (print "." .) $text }}
  {{- end }}
  {{- $text }}
{{- end }}

{{- define "synod.ranges" }}
  {{- if .Values.peerRanges }}
    {{- $policy := get .objects "NetworkPolicy/synod" | required "peerRanges: there is no NetworkPolicy, use the machines' firewall" }}
    {{- range $way, $rule := dict "from" (first $policy.spec.ingress) "to" (first $policy.spec.egress) }}
      {{- $peers := list }}
      {{- range get $rule $way }}{{ if not .ipBlock }}{{ $peers = append $peers . }}{{ end }}{{ end }}
      {{- range $.Values.peerRanges }}{{ $peers = append $peers (dict "ipBlock" (dict "cidr" .)) }}{{ end }}
      {{- $_ := set $rule $way $peers }}
    {{- end }}
  {{- end }}
{{- end }}
