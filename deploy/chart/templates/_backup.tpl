{{- define "synod.backup" }}
  {{- $values := .Values.backup }}
  {{- $had := hasKey .objects "CronJob/synod-backup" }}
  {{- $wanted := or $had $values.schedule }}
  {{- if kindIs "bool" $values.enabled }}
    {{- $wanted = $values.enabled }}
  {{- else if and (not $wanted) (or $values.keyspaces $values.keep $values.size $values.class) }}
    {{- fail "backup: set backup.schedule or backup.enabled, or no backup is made" }}
  {{- end }}
  {{- if $wanted }}
    {{- if not $had }}
      {{- range list "backup/cronjob.yaml" "backup/claim.yaml" }}{{ include "synod.add" (list $ .) }}{{ end }}
    {{- end }}
    {{- if eq ($values.keyspaces | default (ternary "" "all" $had)) "all" }}{{ include "synod.backup.keyspaces" . }}{{ end }}
    {{- include "synod.backup.job" . }}
    {{- include "synod.backup.claim" (list . $had) }}
  {{- else }}
    {{- range list "CronJob/synod-backup" "PersistentVolumeClaim/synod-backups" }}{{ $_ := unset $.objects . }}{{ end }}
  {{- end }}
{{- end }}

{{- define "synod.backup.keyspaces" }}
  {{- include "synod.token" . }}
  {{- include "synod.add" (list . "backup-keyspaces/cronjob.yaml") }}
  {{- if hasKey .objects "NetworkPolicy/synod" }}{{ include "synod.add" (list . "backup-keyspaces/networkpolicy.yaml") }}{{ end }}
{{- end }}

{{- define "synod.backup.job" }}
  {{- $job := (get .objects "CronJob/synod-backup").spec }}
  {{- with .Values.backup.schedule }}
    {{- if not (regexMatch "^(@[a-z]+|@every \\w+|[-0-9*/,?]+( +[-0-9*/,?]+){2}( +[-\\w*/,?]+){2})$" .) }}
      {{- fail (printf "backup.schedule: %q is not minute, hour, day, month and weekday, such as \"0 */6 * * *\"" .) }}
    {{- end }}
    {{- $_ := set $job "schedule" . }}
  {{- end }}
  {{- $pod := $job.jobTemplate.spec.template.spec }}
  {{- include "synod.merge" (list $pod (pick .pod "imagePullSecrets")) }}
  {{- with .Values.tolerations }}{{ $_ := set $pod "tolerations" . }}{{ end }}
  {{- range $container := concat $pod.initContainers $pod.containers }}
    {{- if has .name (list "save" "verify") }}{{ $_ := set . "image" $.container.image }}{{ end }}
    {{- if and $.Values.backup.keep .args }}
      {{- $arguments := list }}
      {{- range .args }}{{ $arguments = append $arguments (regexReplaceAll "^--keep=.*" . (printf "--keep=%d" (int $.Values.backup.keep))) }}{{ end }}
      {{- $_ := set $container "args" $arguments }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /* Arguments: store, whether the topology has the claim. */ -}}
{{- define "synod.backup.claim" }}
  {{- $store := first . }}
  {{- $storage := $store.Values.storage }}
  {{- with $claim := get $store.objects "PersistentVolumeClaim/synod-backups" }}
    {{- /* Backups outlive the release, as the disks of the nodes do. */}}
    {{- include "synod.merge" (list .metadata (dict "annotations" (dict "helm.sh/resource-policy" "keep"))) }}
    {{- if or (not (last $)) $storage.preset $storage.class }}
      {{- $local := eq (dig "StorageClass/synod" "provisioner" "" $store.objects) "kubernetes.io/no-provisioner" }}
      {{- $class := ternary nil (first $store.set.spec.volumeClaimTemplates).spec.storageClassName $local }}
      {{- include "synod.merge" (list .spec (dict "storageClassName" $class)) }}
    {{- end }}
    {{- with $store.Values.backup.class }}{{ $_ := set $claim.spec "storageClassName" . }}{{ end }}
    {{- with $store.Values.backup.size }}{{ $_ := set $claim.spec.resources.requests "storage" . }}{{ end }}
    {{- with $storage.accessMode }}{{ $_ := set $claim.spec "accessModes" (list .) }}{{ end }}
  {{- end }}
{{- end }}
