{{- /* Leaves to the operator what it decides: when pods restart, how many there are, and their image. */ -}}
{{- define "synod.operator" }}
  {{- if .Values.operator }}
    {{- include "synod.token" . }}
    {{- $_ := set .set.spec "updateStrategy" (dict "type" "OnDelete") }}
    {{- with lookup "apps/v1" "StatefulSet" .Release.Namespace "synod" }}
      {{- $_ := set $.set.spec "replicas" .spec.replicas }}
      {{- range .spec.template.spec.containers }}{{ if eq .name "synod" }}{{ $_ := set $.container "image" .image }}{{ end }}{{ end }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /* Gives the nodes a token, with which other pods may change the cluster and save every keyspace. */ -}}
{{- define "synod.token" }}
  {{- include "synod.add" (list . "backup-keyspaces/statefulset.yaml") }}
  {{- /* A token that exists stays, and one that the user has made is not the release's. */}}
  {{- $running := lookup "v1" "Secret" .Release.Namespace "synod-operators" }}
  {{- if or (not $running) (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $running) }}
    {{- $metadata := dict "name" "synod-operators" "namespace" .Release.Namespace "annotations" (dict "helm.sh/resource-policy" "keep") }}
    {{- $data := $running.data | default (dict "token" (randAlphaNum 32 | b64enc)) }}
    {{- $_ := set .objects "Secret/synod-operators" (dict "apiVersion" "v1" "kind" "Secret" "metadata" $metadata "data" $data) }}
  {{- end }}
{{- end }}
