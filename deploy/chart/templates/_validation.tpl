{{- /* Rejects settings with which a node would not start. The parsers print a number, or nothing for an invalid text. */ -}}

{{- define "synod.parse.integer" }}{{ regexFind "^[-+]?\\d+$" . }}{{ end }}

{{- /* In nanoseconds. */ -}}
{{- define "synod.parse.duration" }}
  {{- $units := dict "ns" 1 "us" 1e3 "µs" 1e3 "μs" 1e3 "ms" 1e6 "s" 1e9 "m" 60e9 "h" 3600e9 "d" 86400e9 "w" 604800e9 }}
  {{- $part := "(\\d+\\.?\\d*|\\.\\d+) *([nuµμm]?s|[mhdw]) *" }}
  {{- if regexMatch (printf "^(0|(%s)+)$" $part) . }}
    {{- $sum := 0 }}
    {{- range regexFindAll $part . -1 }}
      {{- $sum = mulf (regexFind "[\\d.]+" .) (get $units (regexFind "[^\\d. ]+" .)) | addf $sum }}
    {{- end }}
    {{- $sum }}
  {{- end }}
{{- end }}

{{- define "synod.parse.size" }}
  {{- if regexMatch "^(\\d+\\.?\\d*|\\.\\d+) *([KMGT]iB?|[kKMGT]?B)?$" . }}
    {{- include "synod.parse.quantity" (replace "KB" "k" . | trimSuffix "B") }}
  {{- end }}
{{- end }}

{{- /* A Kubernetes quantity, in bytes. */ -}}
{{- define "synod.parse.quantity" }}
  {{- $units := dict "" 1 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 }}
  {{- $unit := regexFind "[a-zA-Z]*$" . }}
  {{- with get $units $unit }}{{ mulf (trimSuffix $unit $ | trim) . }}{{ end }}
{{- end }}

{{- /* Prints what the value should be, if it is invalid. Arguments: an entry of setting-types.yaml, value. */ -}}
{{- define "synod.expectedValue" }}
  {{- $type := first . }}
  {{- $value := trim (last .) }}
  {{- if contains "$(" $value }}
    {{- /* Kubernetes replaces the reference when the pod starts. */}}
  {{- else if $type.oneOf }}
    {{- if not (has $value $type.oneOf) }}one of "{{ join "\", \"" $type.oneOf }}"{{ end }}
  {{- else if $type.pattern }}
    {{- if not (regexMatch (printf "^(%s)$" $type.pattern) $value) }}a value such as {{ $type.example }}{{ end }}
  {{- else if not (and $type.or (regexMatch (printf "^(%s)$" $type.or) $value)) }}
    {{- $parser := print "synod.parse." $type.unit }}
    {{- $number := include $parser $value }}
    {{- $isLow := and $type.min (lt (float64 $number) (include $parser $type.min | float64)) }}
    {{- $isHigh := and $type.max (gt (float64 $number) (include $parser $type.max | float64)) }}
    {{- if or (not $number) $isLow $isHigh }}
      {{- get (dict "integer" "a whole number" "duration" "a duration such as 30s" "size" "a size in bytes, KiB, MiB or GiB") $type.unit }}
      {{- with $type.min }}, at least {{ . }}{{ end }}{{ with $type.max }}, at most {{ . }}{{ end }}{{ with $type.example }}, or {{ . }}{{ end }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /* Checks what the node will read, after patches. Arguments: root context, dictionary of objects. */ -}}
{{- define "synod.validateSettings" }}
  {{- $root := first . }}
  {{- $node := include "synod.nodeContainer" (last .) | fromJson }}
  {{- $settings := include "synod.findSettings" . | fromJson }}
  {{- $types := $root.Files.Get "files/setting-types.yaml" | fromYaml }}
  {{- with get (dict "revisions" "limits.max_queued" "age" "reads.lease") (get $settings "compaction.mode") }}
    {{- $_ := set $types "compaction.keep" (get $types .) }}
  {{- end }}
  {{- $errors := list }}
  {{- range $key, $value := $settings }}
    {{- with include "synod.expectedValue" (list (get $types $key) $value) }}
      {{- $errors = append $errors (printf "%s is %q, but must be %s" $key $value .) }}
    {{- end }}
  {{- end }}
  {{- with $errors }}{{ fail (print "settings: " (join "; " .)) }}{{ end }}

  {{- $heartbeat := dig "timing.heartbeat_interval" "100ms" $settings | include "synod.parse.duration" }}
  {{- with dig "timing.election_timeout" "1s" $settings | include "synod.parse.duration" }}
    {{- if lt (float64 .) (mulf $heartbeat 3) }}
      {{- fail "settings: timing.election_timeout must be at least three times timing.heartbeat_interval" }}
    {{- end }}
  {{- end }}
  {{- $request := dig "limits.max_request_bytes" "1.5MiB" $settings | include "synod.parse.size" }}
  {{- range $key, $default := dict "limits.max_batch_bytes" "2MiB" "limits.max_inflight_bytes" "64MiB" "limits.max_queued_bytes" "64MiB" }}
    {{- with dig $key $default $settings | include "synod.parse.size" }}
      {{- if lt (float64 .) (mulf $request 1.25 | floor) }}
        {{- fail (printf "settings: %s must be at least 1.25 times limits.max_request_bytes" $key) }}
      {{- end }}
    {{- end }}
  {{- end }}
  {{- $budget := get $settings "limits.memory_budget" }}
  {{- with $limit := (($node.resources).limits).memory }}
    {{- if gt (include "synod.parse.size" $budget | float64) (toString . | include "synod.parse.quantity" | float64) }}
      {{- fail (printf "settings: limits.memory_budget is %s, above the memory limit of %v. Lower it, or raise resources.memory" $budget $limit) }}
    {{- end }}
  {{- end }}
  {{- if and (get $settings "backup.endpoint") (hasPrefix "file:" (get $settings "backup.url")) }}
    {{- fail "settings: backup.endpoint has no meaning for a file:// URL" }}
  {{- end }}
  {{- range list "client_tls" "http_tls" }}{{ include "synod.validateTls" (list . $settings $node) }}{{ end }}
{{- end }}

{{- /* Arguments: section, settings, container. */ -}}
{{- define "synod.validateTls" }}
  {{- $section := first . }}
  {{- $tls := dict }}
  {{- range $key, $value := index . 1 }}
    {{- if and (hasPrefix $section $key) (ne $value "TLS1.2") }}{{ $_ := set $tls (splitList "." $key | last) $value }}{{ end }}
  {{- end }}
  {{- $auth := get $tls "client_cert_auth" }}
  {{- if and $tls (not (and $tls.cert_file $tls.key_file)) }}
    {{- fail (printf "settings: %s needs a certificate and its key; set tls.enabled" $section) }}
  {{- else if and (or (eq $auth "true") $tls.client_crl_file) (not $tls.trusted_ca_file) }}
    {{- fail (printf "settings: %s.trusted_ca_file is needed to verify clients" $section) }}
  {{- else if and (eq $section "http_tls") $tls.trusted_ca_file (ne $auth "false") (has (((last .).startupProbe).httpGet).port (list "http")) }}
    {{- fail "settings: probes have no client certificate, so http_tls.trusted_ca_file needs http_tls.client_cert_auth=false" }}
  {{- end }}
{{- end }}
