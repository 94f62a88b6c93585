{{- /* The pods of the nodes. */ -}}
{{- define "synod.nodes" }}
  {{- with .Values.image }}
    {{- if or (not (regexMatch "^\\S+(:[\\w][\\w.-]*|@sha256:[0-9a-f]{64})$" .)) (hasSuffix ":latest" .) }}
      {{- fail (printf "image: name %s with a version or a digest, so that all nodes run the same build" .) }}
    {{- end }}
    {{- $_ := set $.container "image" . }}
  {{- end }}
  {{- range .Values.imagePullSecrets }}
    {{- include "synod.merge" (list $.pod (dict "imagePullSecrets" (list (dict "name" .)))) }}
  {{- end }}
  {{- with .Values.resources.cpu }}{{ $_ := set $.container.resources.requests "cpu" (toString .) }}{{ end }}
  {{- with .Values.resources.memory }}
    {{- include "synod.merge" (list $.container.resources (dict "requests" (dict "memory" .) "limits" (dict "memory" .))) }}
  {{- end }}
  {{- with .Values.nodeSelector }}{{ include "synod.merge" (list $.pod (dict "nodeSelector" .)) }}{{ end }}
  {{- with .Values.tolerations }}{{ $_ := set $.pod "tolerations" (concat ($.pod.tolerations | default list) .) }}{{ end }}

  {{- if eq .Values.spread "none" }}
    {{- $_ := unset .pod "topologySpreadConstraints" }}
  {{- else if eq .Values.spread "machines" }}
    {{- range .pod.topologySpreadConstraints }}
      {{- if eq .topologyKey "kubernetes.io/hostname" }}
        {{- $_ := set $.pod "topologySpreadConstraints" (list (set . "minDomains" (sub (len $.nodes) (len $.Values.joined)))) }}
      {{- end }}
    {{- end }}
  {{- end }}

  {{- /* Pods as the manifests had them before nodes asked for leave. Only budget and partition keep their quorums. */}}
  {{- if kindIs "bool" .Values.turn }}
    {{- $_ := set .pod "terminationGracePeriodSeconds" 45 }}
    {{- $_ := set .container.lifecycle.preStop.exec "command" (without .container.lifecycle.preStop.exec.command "--leave=50m") }}
    {{- include "synod.merge" (list .container (dict "env" (list (dict "name" "SYNOD_SELF_JOIN_ROLE" "$patch" "delete")))) }}
    {{- $_ := set (get .objects "PodDisruptionBudget/synod").spec "maxUnavailable" (ternary 1 0 .Values.turn) }}
    {{- $_ := set .set.spec.updateStrategy.rollingUpdate "partition" (ternary 0 100 .Values.turn) }}
  {{- end }}

  {{- if .Values.joined }}{{ $_ := set .set.spec "replicas" (len .nodes) }}{{ end }}
  {{- /* With a load balancer for each pod, one that has joined needs its own. */}}
  {{- with $first := get .objects "Service/synod-0" }}
    {{- range $index, $_ := $.nodes }}
      {{- if not (hasKey $.objects (printf "Service/synod-%d" $index)) }}
        {{- include "synod.read" (list $.objects (toYaml $first | replace "synod-0" (printf "synod-%d" $index))) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /* Settings become variables: a changed ConfigMap would restart no pod. synod.toml, which documents all keys, says which exist. */ -}}
{{- define "synod.settings" }}
  {{- $settings := dict }}
  {{- range $name, $value := .Values.settings }}
    {{- if kindIs "map" $value }}
      {{- range $key, $value := $value }}{{ $_ := set $settings (print $name "." $key) $value }}{{ end }}
    {{- else }}
      {{- $_ := set $settings $name $value }}
    {{- end }}
  {{- end }}
  {{- $known := list }}
  {{- $section := "" }}
  {{- range .Files.Lines "synod.toml" }}
    {{- if hasPrefix "[" . }}{{ $section = print (trimAll "[]" .) "." }}{{ end }}
    {{- with regexFind "^(# )?[a-z_]+ = " . }}{{ $known = append $known (print $section (trimAll "# =" .)) }}{{ end }}
  {{- end }}
  {{- range $key, $value := $settings }}
    {{- if regexMatch "^(cluster|node|data_dir|join|system|alpha|(member|certificates)\\..*|listen\\.(peers|clients|http))$" $key }}
      {{- fail (printf "settings: %s belongs to the topology" $key) }}
    {{- else if not (has $key $known) }}
      {{- fail (printf "settings: there is no %s; deploy/synod.toml has all keys" $key) }}
    {{- end }}
    {{- $name := print "SYNOD_" (replace "." "_" $key | upper) }}
    {{- $variable := dict "name" $name "value" (ternary (toString $value) (toJson $value) (kindIs "string" $value)) }}
    {{- range $.container.env }}{{ if eq .name $name }}{{ $_ := unset . "valueFrom" }}{{ end }}{{ end }}
    {{- include "synod.merge" (list $.container (dict "env" (list $variable))) }}
  {{- end }}
{{- end }}

{{- define "synod.storage" }}
  {{- $claim := (first .set.spec.volumeClaimTemplates).spec }}
  {{- with .Values.storage }}
    {{- if and .preset .class }}{{ fail "storage: give a preset or a class, not both" }}{{ end }}
    {{- with .size }}{{ $_ := set $claim.resources.requests "storage" . }}{{ end }}
    {{- with .class }}
      {{- if ne . ($claim.storageClassName | default "") }}{{ $_ := unset $.objects "StorageClass/synod" }}{{ end }}
      {{- $_ := set $claim "storageClassName" . }}
    {{- end }}
    {{- with .preset }}
      {{- $_ := unset $.objects "StorageClass/synod" }}
      {{- include "synod.add" (list $ (printf "storage-%s/storageclass.yaml" .)) }}
      {{- $_ := set $claim "storageClassName" "synod" }}
      {{- $_ := set $claim "accessModes" (list (ternary "ReadWriteOnce" "ReadWriteOncePod" (eq . "local"))) }}
    {{- end }}
    {{- with .accessMode }}{{ $_ := set $claim "accessModes" (list .) }}{{ end }}
  {{- end }}
{{- end }}

{{- /* The pods read this ConfigMap when they start, so it comes and goes without a restart. */ -}}
{{- define "synod.founding" }}
  {{- with .Values.founding }}
    {{- $form := "2006-01-02T15:04:05Z07:00" }}
    {{- $end := toDate $form . }}
    {{- if or (ne (dateInZone $form $end "UTC") .) ($end.After (dateModify "24h" now)) }}
      {{- fail (printf "founding: %s is not a time in UTC, at most a day ahead. Use --set founding=$(date -u -d '+15 min' +%%FT%%TZ)" .) }}
    {{- end }}
    {{- $metadata := dict "name" "synod-founding" "namespace" $.Release.Namespace }}
    {{- $_ := set $.objects "ConfigMap/synod-founding" (dict "apiVersion" "v1" "kind" "ConfigMap" "metadata" $metadata "data" (dict "bootstrap" .)) }}
  {{- end }}
{{- end }}
