{{- /* Prints nothing. Rejects patches for unknown objects, and values that would harm the running cluster. `helm template` cannot check the latter. */ -}}

{{- /* Describes the first difference. Fields that only the live object has are server defaults, and are ignored. Arguments: path, found, wanted. */ -}}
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

{{- include "synod.configure" . }}
{{- $objects := dict }}
{{- include "synod.objects" (list . $objects) }}

{{- $names := list "Job/synod-preflight" }}
{{- range keys $objects }}{{ $names = append $names (include "synod.patchKey" (list $ .)) }}{{ end }}
{{- range $name, $_ := .Values.patches }}
  {{- if not (has $name $names) }}{{ fail (printf "patches: there is no %s, only %s" $name (sortAlpha $names | join ", ")) }}{{ end }}
{{- end }}

{{- include "synod.validateSettings" (list . $objects) }}

{{- range $name := list "synod-settings" "synod-region" }}
  {{- with lookup "v1" "ConfigMap" $.Release.Namespace $name }}
    {{- $identities := list }}
    {{- range list .data (get $objects (print "ConfigMap/" $name)).data }}
      {{- $identities = append $identities (merge (pick . "region") (pick (get . "synod.toml" | fromToml) "cluster" "member")) }}
    {{- end }}
    {{- $found := first $identities }}
    {{- $wanted := last $identities }}
    {{- range $wanted.member }}{{ $_ := unset . "client_url" }}{{ end }}
    {{- if and $found.member (gt (len $wanted.member) (len $found.member)) }}
      {{- $advice := "Add a region with addedRegions and addedNodes in its own values, and a node with addedNodes" }}
      {{- fail (printf "regions: the bootstrap had %d nodes, and this value never changes. %s" (len $found.member) $advice) }}
    {{- end }}
    {{- with include "synod.difference" (prepend $identities "") }}
      {{- $advice := "Keep the topology, cluster, regions, network and domain of the bootstrap, and change the members with addedNodes and removedNodes" }}
      {{- fail (printf "these values describe a different cluster from the one that runs here: %s. %s" . $advice) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /* A node reads these only for the bootstrap. Until a pod is ready, they can be corrected. */}}
{{- $file := lookup "v1" "ConfigMap" .Release.Namespace "synod-settings" | dig "data" "synod.toml" "" | fromToml }}
{{- if and $file.member (lookup "apps/v1" "StatefulSet" .Release.Namespace "synod" | dig "status" "readyReplicas" 0) }}
  {{- $system := $file.system | default "majority" }}
  {{- $goal := dig "initial_goal" "survive" "" $file }}
  {{- $problem := "the value applies only to the bootstrap, where it was" }}
  {{- if and .config.goal (ne .config.goal.survive $goal) }}
    {{- fail (printf "survive: %s %q. Keep that, and use `synod keyspace goal default`" $problem $goal) }}
  {{- else if and .config.quorumSystem (ne .config.quorumSystem $system) }}
    {{- fail (printf "quorumSystem: %s %q. Keep that, and use `synod quorum apply`" $problem $system) }}
  {{- end }}
{{- end }}

{{- with .config.missingSecret }}{{ fail . }}{{ end }}

{{- $wanted := (get $objects "StatefulSet/synod").spec }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace "synod" }}
  {{- if $.config.adopting }}
    {{- with include "synod.difference" (list "spec" .spec $wanted) }}
      {{- $advice := "Give values that match it, and upgrade afterwards" }}
      {{- fail (printf "adoption must not change the running StatefulSet: %s. %s" . $advice) }}
    {{- end }}
  {{- end }}
  {{- with include "synod.difference" (list "" (first .spec.volumeClaimTemplates).spec (first $wanted.volumeClaimTemplates).spec) }}
    {{- fail (printf "storage: Kubernetes cannot change the volume claim template of a StatefulSet: %s. See \"Larger disks\" in the chart's README" .) }}
  {{- end }}
{{- end }}

{{- $canIssue := and .config.certificates.job (lookup "v1" "Secret" .Release.Namespace "synod-ca") }}
{{- if and .config.tls.withCertificates (not $canIssue) }}
  {{- /* Both Secrets may also follow the installation. */}}
  {{- $hasNodes := lookup "v1" "Secret" .Release.Namespace "synod-certificates" }}
  {{- if and $hasNodes (not (lookup "v1" "Secret" .Release.Namespace "synod-tls")) }}
    {{- fail "tls: create the Secret synod-tls, as under \"TLS\" in the chart's README, or set tls.enabled to false" }}
  {{- end }}
{{- end }}

{{- if and .config.restore (not .config.backup.enabled) (not (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "synod-backups")) }}
  {{- fail "restore: this namespace has no claim synod-backups. Set it in the region that takes the backups" }}
{{- end }}
