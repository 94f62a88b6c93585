{{- /* Adds the objects of a YAML text to a dictionary, by KIND/NAME. Arguments: dictionary, text. */ -}}
{{- define "synod.parse" }}
  {{- $objects := first . }}
  {{- range regexSplit "(?m)^---\\s*$" (last .) -1 }}
    {{- with fromYaml (print . "\n") }}
      {{- with .Error }}{{ fail (print "these values give invalid YAML: " .) }}{{ end }}
      {{- $_ := set $objects (print .kind "/" .metadata.name) . }}
    {{- end }}
  {{- end }}
{{- end }}

{{- define "synod.print" }}
  {{- range . }}
---
{{ toYaml . }}
  {{- end }}
{{- end }}

{{- /* The key of an object in `patches`: the names of classes lose their namespace suffix. Arguments: root context, KIND/NAME. */ -}}
{{- define "synod.patchKey" }}
  {{- if regexMatch "^(Priority|Storage)Class/" (last .) }}{{ trimSuffix (first .).config.classSuffix (last .) }}
  {{- else }}{{ regexReplaceAll "^(Job/synod-certifier)-.*" (last .) "${1}" }}
  {{- end }}
{{- end }}

{{- /* Arguments: root context, dictionary of objects. */ -}}
{{- define "synod.applyPatches" }}
  {{- $root := first . }}
  {{- range $name, $object := last . }}
    {{- with $patch := get $root.Values.patches (include "synod.patchKey" (list $root $name)) }}
      {{- include "synod.merge" (list $object $patch) }}
    {{- end }}
  {{- end }}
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
