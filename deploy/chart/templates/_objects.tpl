{{- /* Adds the objects of a YAML text to a dictionary, by KIND/NAME. Arguments: dictionary, text. */ -}}
{{- define "synod.read" }}
  {{- $objects := first . }}
  {{- range regexSplit "(?m)^---\\s*$" (last .) -1 }}
    {{- with fromYaml . }}
      {{- if not (and .kind (.metadata).name) }}
        {{- fail (print "manifests: give the output of kubectl kustomize with --set-file; this is no object: " (toJson . | trunc 200)) }}
      {{- end }}
      {{- $_ := set $objects (print .kind "/" .metadata.name) . }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /* Adds the objects of a file of components/, or merges them into those of the same names. Arguments: store, path. */ -}}
{{- define "synod.add" }}
  {{- $store := first . }}
  {{- $text := $store.Files.Get (print "components/" (last .)) | replace ".synod.svc" (printf ".%s.svc" $store.Release.Namespace) }}
  {{- $added := dict }}
  {{- include "synod.read" (list $added $text) }}
  {{- include "synod.merge" (list $store.objects $added) }}
{{- end }}

{{- /* Merges a patch into a dictionary: lists of items with names by name; null and `$patch: delete` remove. Arguments: dictionary, patch. */ -}}
{{- define "synod.merge" }}
  {{- $target := first . }}
  {{- range $key, $new := last . }}
    {{- $old := get $target $key }}
    {{- $named := and (kindIs "slice" $old) (kindIs "slice" $new) $new }}
    {{- if $named }}
      {{- range $new }}{{ $named = and $named (kindIs "map" .) (hasKey . "name") }}{{ end }}
    {{- end }}
    {{- if kindIs "invalid" $new }}
      {{- $_ := unset $target $key }}
    {{- else if and (kindIs "map" $old) (kindIs "map" $new) }}
      {{- include "synod.merge" (list $old $new) }}
    {{- else if $named }}
      {{- range $item := $new }}
        {{- $found := dict }}
        {{- range $old }}{{ if eq (get . "name") $item.name }}{{ $found = . }}{{ end }}{{ end }}
        {{- if eq (get $item "$patch") "delete" }}
          {{- $old = without $old $found }}
        {{- else if $found }}
          {{- include "synod.merge" (list $found $item) }}
        {{- else }}
          {{- $old = append $old (deepCopy $item) }}
        {{- end }}
      {{- end }}
      {{- $_ := set $target $key $old }}
    {{- else }}
      {{- $_ := set $target $key (deepCopy $new) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- define "synod.patches" }}
  {{- range $name, $patch := .Values.patches }}
    {{- if not (hasKey $.objects $name) }}
      {{- fail (printf "patches: there is no %s, only %s" $name (keys $.objects | sortAlpha | join ", ")) }}
    {{- end }}
    {{- include "synod.merge" (list (get $.objects $name) $patch) }}
  {{- end }}
{{- end }}

{{- /* Moves the objects to the release's namespace. Classes are in none: they get its name, so that a second store has its own. */ -}}
{{- define "synod.namespace" }}
  {{- $namespace := .Release.Namespace }}
  {{- $classes := dict }}
  {{- range $name, $object := .objects }}
    {{- if eq .kind "Namespace" }}
      {{- $_ := unset $.objects $name }}
    {{- else if .metadata.namespace }}
      {{- $_ := set .metadata "namespace" $namespace }}
    {{- else if and (has .kind (list "PriorityClass" "StorageClass")) (ne $namespace $.origin) }}
      {{- $_ := set .metadata "name" (print .metadata.name "-" $namespace) }}
      {{- $_ := set $classes $name .metadata.name }}
    {{- end }}
  {{- end }}
  {{- with get $classes (print "PriorityClass/" .pod.priorityClassName) }}{{ $_ := set $.pod "priorityClassName" . }}{{ end }}
  {{- range $claim := append .set.spec.volumeClaimTemplates (get .objects "PersistentVolumeClaim/synod-backups") | compact }}
    {{- with get $classes (print "StorageClass/" .spec.storageClassName) }}{{ $_ := set $claim.spec "storageClassName" . }}{{ end }}
  {{- end }}
{{- end }}
