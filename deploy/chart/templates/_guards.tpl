{{- /* Compares with what runs. `helm template` sees no cluster, and so is never refused here. */ -}}
{{- define "synod.guards" }}
  {{- range $name := list "synod-settings" "synod-region" }}
    {{- with lookup "v1" "ConfigMap" $.Release.Namespace $name }}
      {{- $identities := list }}
      {{- range list .data (get $.objects (print "ConfigMap/" $name)).data }}
        {{- $identities = append $identities (merge (pick . "region") (pick (get . "synod.toml" | fromToml) "cluster" "member")) }}
      {{- end }}
      {{- with include "synod.difference" (prepend $identities "") }}
        {{- $advice := "Give the topology, cluster, regions and domain of the founding; helm upgrade needs --reuse-values or all values" }}
        {{- fail (printf "these values are of another store than the one that runs here: %s. %s" . $advice) }}
      {{- end }}
    {{- end }}
  {{- end }}
  {{- with lookup "apps/v1" "StatefulSet" .Release.Namespace "synod" }}
    {{- if and $.Release.IsInstall (not (dig "metadata" "annotations" "meta.helm.sh/release-name" "" .)) }}
      {{- with include "synod.difference" (list "spec" .spec $.set.spec) }}
        {{- fail (printf "adoption must not change the StatefulSet that runs: %s. Give values that match it (for pods that do not ask for leave: turn=true or turn=false), and upgrade afterwards" .) }}
      {{- end }}
    {{- end }}
    {{- $claims := list (first .spec.volumeClaimTemplates).spec (first $.set.spec.volumeClaimTemplates).spec }}
    {{- with include "synod.difference" (prepend $claims "") }}
      {{- fail (printf "storage: Kubernetes cannot change the disks of a StatefulSet: %s. See \"Larger disks\" in the chart's README" .) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /* The first value that is not as wanted; fields that only the server has are its defaults. Arguments: path, found, wanted. */ -}}
{{- define "synod.difference" }}
  {{- $path := index . 0 }}
  {{- $found := index . 1 }}
  {{- $wanted := index . 2 }}
  {{- $difference := "" }}
  {{- if and (kindIs "map" $found) (kindIs "map" $wanted) }}
    {{- range $key, $value := $wanted }}
      {{- $difference = or $difference (include "synod.difference" (list (print $path "." $key | trimPrefix ".") (get $found $key) $value)) }}
    {{- end }}
  {{- else if and (kindIs "slice" $found) (kindIs "slice" $wanted) }}
    {{- if ne (len $found) (len $wanted) }}{{ $difference = printf "%s has %d items, not %d" $path (len $found) (len $wanted) }}{{ end }}
    {{- range $index, $value := $wanted }}
      {{- $difference = or $difference (include "synod.difference" (list (printf "%s[%d]" $path $index) (index $found $index) $value)) }}
    {{- end }}
  {{- else if and (or $found $wanted) (ne (toJson $found) (toJson $wanted)) }}
    {{- $difference = printf "%s is %s, not %s" $path (toJson $found) (toJson $wanted) }}
  {{- end }}
  {{- $difference }}
{{- end }}
