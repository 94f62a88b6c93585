{{- /* Computes .config once: the defaults of the topology, overridden by the values. */ -}}
{{- define "synod.configure" }}
  {{- if not .config }}
    {{- include "synod.rejectOldNames" .Values }}
    {{- $config := include "synod.defaults" . | fromYaml }}
    {{- include "synod.config.layout" (list . $config) }}
    {{- /* Even an empty list has fields, unless there is no API server, as in `helm template` and Argo CD. Helm itself lists Secrets. */}}
    {{- $_ := set $config "seesCluster" (not (empty (lookup "v1" "Secret" $config.namespace ""))) }}
    {{- range list "pods" "settings" "upgradeStep" "storage" "certificates" "renewal" "backup" "bucket" "drill"
        "monitoring" "defaults" "running" "zones" "certificateFiles" "tls" "tlsFiles" "token" "ports" }}
      {{- include (print "synod.config." .) (list $ $config) }}
    {{- end }}
    {{- $_ := set . "config" (set $config "Files" .Files) }}
    {{- if and $config.networkPolicy $config.keyspacePorts }}{{ include "synod.config.keyspacePolicy" (list . $config) }}{{ end }}
  {{- end }}
{{- end }}

{{- define "synod.defaults" }}
namespace: {{ quote .Release.Namespace }}
# StorageClasses and PriorityClasses are cluster-scoped, so an installation in another namespace gets its own.
classSuffix: {{ ternary "" (print "-" .Release.Namespace) (eq .Release.Namespace "synod") | quote }}
cluster: example
domain: synod.example.com
network: ""
image: registry.example.com/synod:{{ .Chart.AppVersion }}
cpu: "1"
memory: 2Gi
spread: zones
terminationGracePeriodSeconds: 604800
settings: {}
storage: {size: 50Gi, preset: "", class: "", accessMode: ReadWriteOncePod}
certificates: {source: secret}
backup: {schedule: 23 */6 * * *, keep: 28, size: 100Gi, class: "", accessMode: ReadWriteOncePod}
bucket: {}
tls: {}
fileSecrets: {}
ignoredFiles: []
keyspacePorts: []
monitoring: {labels: {}, namespace: monitoring, runbookUrl: dashboards/runbooks}
{{- end }}

{{- /* Arguments: configuration, preset. Only CSI drivers support ReadWriteOncePod. */ -}}
{{- define "synod.usePreset" }}
  {{- $mode := ternary "ReadWriteOnce" "ReadWriteOncePod" (eq (last .) "local") }}
  {{- $_ := mergeOverwrite (first .).storage (dict "preset" (last .) "class" "synod" "accessMode" $mode) }}
{{- end }}

{{- /* This template and the following ones take the root context and the configuration, which they modify. */ -}}
{{- define "synod.config.pods" }}
  {{- $values := (first .).Values }}
  {{- $config := last . }}
  {{- with $values.image }}
    {{- if or (not (regexMatch "^\\S+(:[\\w][\\w.-]*|@sha256:[0-9a-f]{64})$" .)) (hasSuffix ":latest" .) }}
      {{- fail (printf "image: %s needs a version or a digest, so that all nodes run the same build" .) }}
    {{- end }}
  {{- end }}
  {{- if and $values.peerRanges (not $config.networkPolicy) }}
    {{- fail "peerRanges: no NetworkPolicy applies to these pods; use the machines' firewall" }}
  {{- end }}
  {{- with $values.bootstrapUntil }}
    {{- $form := "2006-01-02T15:04:05Z07:00" }}
    {{- $end := toDate $form . }}
    {{- if or (ne (dateInZone $form $end "UTC") .) ($end.After (dateModify "24h" now)) }}
      {{- fail (printf "bootstrapUntil: %s is not a time in UTC, at most a day ahead, as from: date -u -d '+15 min' +%%FT%%TZ" .) }}
    {{- end }}
  {{- end }}
  {{- $given := pick $values "image" "spread" "nodeSelector" "tolerations" "peerRanges" "bootstrapUntil" "operator" "trafficDistribution"
      "terminationGracePeriodSeconds" }}
  {{- range $key, $value := merge $given (pick $values.resources "cpu" "memory") }}
    {{- if $value }}{{ $_ := set $config $key $value }}{{ end }}
  {{- end }}
  {{- range $values.imagePullSecrets }}
    {{- $_ := set $config "imagePullSecrets" (append ($config.imagePullSecrets | default list) (dict "name" .) | uniq) }}
  {{- end }}

  {{- $_ := set $config "initialNodes" (len $config.nodes) }}
  {{- with $values.removedNodes }}
    {{- $left := sub (len $config.nodes) (len .) | int }}
    {{- $nodes := toJson $config.nodes }}
    {{- if $config.addedPod }}
      {{- fail "removedNodes: an added region has no initial pods; shorten addedNodes instead" }}
    {{- else if $values.addedNodes }}
      {{- fail "removedNodes: addedNodes must be empty. Added pods go first, and removed pods come back first" }}
    {{- end }}
    {{- range slice $config.nodes (max $left 0) }}
      {{- if or (lt $left 0) (not (has (toJson .) (toJson $values.removedNodes | trimAll "[]" | splitList ","))) }}
        {{- fail (printf "removedNodes: only the last pods of %s can go. Its nodes are %s" $config.region $nodes) }}
      {{- end }}
    {{- end }}
    {{- if eq $left 0 }}
      {{- fail "removedNodes: to remove all nodes of a region, uninstall its release, and leave it in regions" }}
    {{- end }}
    {{- $_ := set (set $config "nodes" (slice $config.nodes 0 $left)) "replicas" $left }}
  {{- end }}
  {{- range $node := $values.addedNodes }}
    {{- range $config.members }}
      {{- if eq (int .node) (int $node) }}{{ fail (printf "addedNodes: node %v is the initial member %s" .node .name) }}{{ end }}
    {{- end }}
    {{- $_ := set $config "nodes" (append $config.nodes (int $node)) }}
    {{- $_ := set $config "replicas" (len $config.nodes) }}
  {{- end }}
{{- end }}

{{- /* Settings become environment variables, because a changed ConfigMap would restart no pod. */ -}}
{{- define "synod.config.settings" }}
  {{- $root := first . }}
  {{- $config := last . }}
  {{- $settings := dict }}
  {{- range $name, $value := $root.Values.settings }}
    {{- if kindIs "map" $value }}
      {{- range $key, $value := $value }}{{ $_ := set $settings (print $name "." $key) $value }}{{ end }}
    {{- else }}
      {{- $_ := set $settings $name $value }}
    {{- end }}
  {{- end }}
  {{- $ports := dict "listen.peers" "7400" "listen.clients" "2379" "listen.http" "7480" }}
  {{- if $root.Values.ipv6 }}
    {{- $_ := set $config "ipv6" true }}
    {{- range $key, $port := $ports }}{{ $_ := set $config.settings $key (print "[::]:" $port) }}{{ end }}
  {{- end }}
  {{- range $key, $value := $settings }}
    {{- $port := get $ports $key }}
    {{- if and $port (not (has $value (list (print "0.0.0.0:" $port) (print "[::]:" $port)))) }}
      {{- fail (printf "settings: the port of %s is set by the topology, so it must be 0.0.0.0:%s or [::]:%s; see the value ipv6" $key $port $port) }}
    {{- else if eq $key "system" }}
      {{- fail "settings: system is set by the value quorumSystem" }}
    {{- else if regexMatch "^(cluster|node|data_dir|join|alpha|(member|certificates)\\..*)$" $key }}
      {{- fail (printf "settings: %s is set by the topology" $key) }}
    {{- else if has $key (list "advertise.zone" "advertise.kubernetes_node") }}
      {{- fail (printf "settings: %s is set by the value zones" $key) }}
    {{- else if not (has $key ($root.Files.Get "files/settings.yaml" | fromYamlArray)) }}
      {{- fail (printf "settings: there is no %s; deploy/synod.toml has all keys, and docs/upgrading.md renamed ones" $key) }}
    {{- end }}
    {{- $_ := set $config.settings $key (ternary (toString $value) (toJson $value) (kindIs "string" $value)) }}
  {{- end }}
{{- end }}

{{- define "synod.config.storage" }}
  {{- $values := (first .).Values.storage }}
  {{- $config := last . }}
  {{- if and $values.preset $values.class }}{{ fail "storage: give a preset or a class, not both" }}{{ end }}
  {{- with $values.preset }}{{ include "synod.usePreset" (list $config .) }}{{ end }}
  {{- if and $values.class (ne $values.class $config.storage.class) }}{{ $_ := set $config.storage "preset" "" }}{{ end }}
  {{- range $key, $value := pick $values "size" "class" "accessMode" }}{{ if $value }}{{ $_ := set $config.storage $key $value }}{{ end }}{{ end }}
{{- end }}

{{- define "synod.config.backup" }}
  {{- $values := (first .).Values }}
  {{- $config := last . }}
  {{- $backup := $config.backup }}
  {{- $given := $values.backup }}
  {{- $byDefault := $backup.enabled }}
  {{- with $given.tokenSecret }}{{ $_ := set $backup "tokenSecret" . }}{{ end }}
  {{- $_ := set $backup "enabled" (ternary $given.enabled (or $byDefault $given.schedule) (kindIs "bool" $given.enabled)) }}
  {{- if and (not $backup.enabled) (not (kindIs "bool" $given.enabled)) (or $given.keyspaces $given.keep $given.size $given.class) }}
    {{- fail "backup: set backup.schedule or backup.enabled, or no backup is taken" }}
  {{- end }}
  {{- if $backup.enabled }}
    {{- if and $given.schedule (not (regexMatch "^(@[a-z]+|@every \\w+|[-0-9*/,?]+( +[-0-9*/,?]+){2}( +[-\\w*/,?]+){2})$" $given.schedule)) }}
      {{- fail (printf "backup.schedule: %q is not minute, hour, day, month and weekday, such as \"0 */6 * * *\"" $given.schedule) }}
    {{- end }}
    {{- $_ := set $backup "keepClaim" true }}
    {{- $keyspaces := $given.keyspaces | default (ternary "all" "" (not $byDefault)) }}
    {{- if has $keyspaces (list "all" "region") }}{{ $_ := set (set $backup "allKeyspaces" true) "usesAdminPort" true }}{{ end }}
    {{- if eq $keyspaces "region" }}{{ $_ := set $backup "onlyRegion" true }}{{ end }}
    {{- if or (not $byDefault) $values.storage.preset $values.storage.class }}
      {{- $_ := set $backup "class" (ternary "" $config.storage.class (eq $config.storage.preset "local")) }}
    {{- end }}
    {{- range $key, $value := merge (pick $given "schedule" "keep" "size" "class") (pick $values.storage "accessMode") }}
      {{- if $value }}{{ $_ := set $backup $key $value }}{{ end }}
    {{- end }}
  {{- end }}
  {{- range $keyspace, $path := $values.restore }}
    {{- if $path }}{{ $_ := set $config "restore" (set ($config.restore | default dict) $keyspace $path) }}{{ end }}
  {{- end }}
  {{- with $values.bootstrapFrom }}
    {{- if $config.restore }}{{ fail "bootstrapFrom restores all keyspaces: remove restore" }}{{ end }}
    {{- $_ := set $config "restore" (dict "default" .) }}{{ $_ := set $config "bootstraps" true }}
  {{- end }}
  {{- with $values.restoreFlags }}{{ $_ := set $config "restoreFlags" . }}{{ end }}
  {{- with $values.restoreIdentitySecret }}{{ $_ := set $config "restoreIdentitySecret" . }}{{ end }}
  {{- $_ := set $config "token" (or $config.operator $backup.allKeyspaces $config.restore) }}
{{- end }}

{{- /* Continuous backup. It is also enabled by the setting backup.url, which then gets the same NetworkPolicy. */ -}}
{{- define "synod.config.bucket" }}
  {{- $values := (first .).Values }}
  {{- $config := last . }}
  {{- /* After an upgrade with --reuse-values, the defaults of newer values are missing. */}}
  {{- $given := $values.continuousBackup | default dict }}
  {{- range $key, $value := set (pick $given "url" "endpoint" "region" "keep") "recipients" (join "," $given.recipients) }}
    {{- if $value }}
      {{- $setting := print "backup." $key }}
      {{- if ne (get $config.settings $setting | default $value) $value }}
        {{- fail (printf "continuousBackup.%s differs from settings.%s; remove one of them" $key $setting) }}
      {{- end }}
      {{- $_ := set $config.settings $setting $value }}
    {{- end }}
  {{- end }}
  {{- /* The CronJob's snapshots are encrypted to the same keys, also without a URL. */}}
  {{- with regexFindAll "(?i)age1[0-9a-z]+" (get $config.settings "backup.recipients") -1 }}{{ $_ := set $config.backup "recipients" . }}{{ end }}
  {{- $url := get $config.settings "backup.url" }}
  {{- $endpoint := get $config.settings "backup.endpoint" }}
  {{- if not $url }}
    {{- /* An empty URL turns the backup off, even if the other values remain. */}}
    {{- range keys $config.settings }}{{ if hasPrefix "backup." . }}{{ $_ := unset $config.settings . }}{{ end }}{{ end }}
  {{- else if hasPrefix "file:///" $url }}
    {{- if not (hasKey ($values.patches | default dict) "StatefulSet/synod") }}
      {{- fail "continuousBackup.url: file:// needs a volume that the nodes of all regions share. Mount it with patches, or use a bucket" }}
    {{- end }}
  {{- else if not (regexMatch "^(s3|gs|az)://[^/@:?#\\s]+(/[^?#]*)?$" $url) }}
    {{- fail "continuousBackup.url: give s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX, without credentials" }}
  {{- else if and $endpoint (not (regexMatch "^https?://[-\\w.:\\[\\]]+(/[-\\w.~/]*)?$" $endpoint)) }}
    {{- fail "continuousBackup.endpoint: give a URL such as https://minio.example.com:9000, without credentials" }}
  {{- else }}
    {{- $port := ternary 80 443 (hasPrefix "http://" $endpoint) }}
    {{- with regexFind ":\\d+$" (urlParse $endpoint).host }}{{ $port = trimPrefix ":" . | atoi }}{{ end }}
    {{- $egress := $given.egress | default (list (dict "ports" (list (dict "port" $port "protocol" "TCP")))) }}
    {{- $_ := set $config "bucket" (merge (dict "egress" $egress) (pick $given "secret" "serviceAccountAnnotations")) }}
  {{- end }}
{{- end }}

{{- /* The restore drill. An empty URL turns it off with the continuous backup. */ -}}
{{- define "synod.config.drill" }}
  {{- $values := (first .).Values }}
  {{- $config := last . }}
  {{- $drill := ($values.continuousBackup).drill | default dict }}
  {{- $url := get $config.settings "backup.url" }}
  {{- if and $url $drill.schedule }}
    {{- if not (regexMatch "^(@\\w+|\\S+( +\\S+){4})$" $drill.schedule) }}
      {{- fail (printf "continuousBackup.drill.schedule: %q is not minute, hour, day, month and weekday, such as \"0 3 * * *\"" $drill.schedule) }}
    {{- else if and (get $config.settings "backup.recipients") (not $drill.identitySecret) }}
      {{- fail "continuousBackup.drill.identitySecret: the archive is encrypted, so name a Secret with a private key" }}
    {{- else if and (hasPrefix "file:" $url) (not (hasKey ($values.patches | default dict) "CronJob/synod-drill")) }}
      {{- fail "continuousBackup.drill: mount the volume of a file:// archive in CronJob/synod-drill with patches" }}
    {{- end }}
    {{- $_ := set (set $config "drill" $drill) "token" true }}
  {{- end }}
{{- end }}

{{- define "synod.config.monitoring" }}
  {{- $root := first . }}
  {{- $given := $root.Values.monitoring }}
  {{- $monitoring := (last .).monitoring }}
  {{- $byDefault := or $monitoring.enabled ($root.Capabilities.APIVersions.Has "monitoring.coreos.com/v1/PodMonitor") }}
  {{- $_ := set $monitoring "enabled" (ternary $given.enabled $byDefault (kindIs "bool" $given.enabled)) }}
  {{- range $key, $value := pick $given "labels" "namespace" "runbookUrl" "dashboards" "dashboardLabels" "dashboardNamespace" }}
    {{- if $value }}{{ $_ := set $monitoring $key $value }}{{ end }}
  {{- end }}
{{- end }}

{{- /*
The default settings, unless the values have their own. A region of several may be joining a
cluster that keeps all history, so it gets no compaction; `synod init` writes that into the values.
*/ -}}
{{- define "synod.config.defaults" }}
  {{- $values := (first .).Values }}
  {{- $config := last . }}
  {{- $defaults := dict "admin.client_port_operations" "false" }}
  {{- if eq $config.initialNodes (len $config.members) }}
    {{- $_ := set (set $defaults "compaction.mode" "age") "compaction.early" "true" }}
    {{- /* A day is no valid `keep` for every mode. */}}
    {{- if not (include "synod.isSet" (list $values $config "compaction.mode")) }}
      {{- $_ := set $defaults "compaction.keep" "24h" }}
    {{- end }}
  {{- end }}
  {{- range $key, $value := $defaults }}
    {{- if not (include "synod.isSet" (list $values $config $key)) }}{{ $_ := set $config.settings $key $value }}{{ end }}
  {{- end }}
{{- end }}

{{- /* Prints something if `settings` or `patches` have a setting. Arguments: values, configuration, key. */ -}}
{{- define "synod.isSet" }}
  {{- $isPatched := contains (include "synod.variable" (last .)) (toJson (first .).patches) }}
  {{- if or $isPatched (hasKey (index . 1).settings (last .)) }}true{{ end }}
{{- end }}

{{- /* Keeps the image and replica count that the operator has set, and detects an adoption. */ -}}
{{- define "synod.config.running" }}
  {{- $root := first . }}
  {{- $config := last . }}
  {{- with $running := lookup "apps/v1" "StatefulSet" $config.namespace "synod" }}
    {{- $_ := set $config "adopting" (and $root.Release.IsInstall (not (dig "metadata" "annotations" "meta.helm.sh/release-name" "" .))) }}
    {{- range .spec.template.spec.containers }}
      {{- if eq .name "synod" }}
        {{- if $config.operator }}{{ $_ := set (set $config "image" .image) "replicas" $running.spec.replicas }}{{ end }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /* Not every installer may create a ClusterRole, so `node` is the default only for a goal that needs zones. */ -}}
{{- define "synod.config.zones" }}
  {{- $values := (first .).Values }}
  {{- $config := last . }}
  {{- $_ := set $config "zones" ($values.zones | default (ternary "pod" "node" (not $config.needsZones))) }}
  {{- if and $config.needsZones (eq $config.zones "none") }}{{ fail "zones: survive=zone needs the nodes' zones; set zones=node or pod" }}{{ end }}
{{- end }}
