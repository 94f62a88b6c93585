{{- /* Rejects the values of an installation that has skipped the upgrade step for installations from 0.7.0. */ -}}

{{- define "synod.upgradeStep" }}See "Installations from 0.7.0" in docs/upgrading.md{{ end }}

{{- /* The schema accepts the removed values, because --reuse-values carries empty ones over. Argument: the values. */ -}}
{{- define "synod.rejectOldNames" }}
  {{- $old := list }}
  {{- range $name, $value := pick . "manifests" "founding" "joined" "legacyRollingUpdate" "turn" }}
    {{- if $value }}{{ $old = append $old $name }}{{ end }}
  {{- end }}
  {{- $variables := "CERTIFICATES_(AUTHORITY|CERTIFICATE|KEY)|OPERATORS_TOKEN_FILE|HAND_BACK|SCRUB_REST" }}
  {{- $variables = print $variables "|TIMING_(TOKEN_LIFE|WATCH_PROGRESS)|LIMITS_SHARES|READS_FARTHEST" }}
  {{- $pattern := printf "^(SYNOD_(%s)|--leave|--patience|synod-security|synod-renewal|default-token)$" $variables }}
  {{- range regexFindAll `[-\w]+` (toJson (list .settings .patches)) -1 }}
    {{- if regexMatch $pattern . }}{{ $old = append $old . }}{{ end }}
  {{- end }}
  {{- with uniq $old }}
    {{- fail (printf "these names are no longer supported: %s. %s" (join ", " .) (include "synod.upgradeStep" $)) }}
  {{- end }}
{{- end }}

{{- /*
The defaults would lock out the clients of such an installation, and compact its history. So its values must decide
each of them. Sets .assumesDefaults for the preflight Job, which finds the installation where `lookup` cannot.
Arguments: root context, configuration.
*/ -}}
{{- define "synod.config.upgradeStep" }}
  {{- $values := (first .).Values }}
  {{- $config := last . }}
  {{- $version := $values.compatibilityVersion | default "" | toString }}
  {{- $undecided := include "synod.undecidedValues" . | fromJson }}
  {{- $_ := set $config "assumesDefaults" (not (and $version (empty $undecided))) }}

  {{- $region := lookup "v1" "ConfigMap" $config.namespace "synod-region" }}
  {{- $recorded := dig "data" "compatibilityVersion" "" $region }}
  {{- /* An uninstall leaves these two objects. */}}
  {{- $wasUninstalled := and (not $region) (not $version) (lookup "v1" "ConfigMap" $config.namespace "synod-security")
      (lookup "v1" "PersistentVolumeClaim" $config.namespace "data-synod-0") }}
  {{- $problem := "" }}
  {{- if or (and $region (not $recorded)) $wasUninstalled }}
    {{- $problem = "this installation is from 0.7.0 or earlier. First give it the chart of 0.8.0, without `manifests`" }}
  {{- else if and (eq $recorded "0.7") (not $version) }}
    {{- $problem = "this release has the defaults of 0.7. First add the values that `helm get notes` lists" }}
  {{- else if or (eq $version "0.7") (and (eq $recorded "0.7") $undecided) }}
    {{- $step := set $undecided "compatibilityVersion" "0.8" | toJson }}
    {{- $problem = print "the defaults of 0.7 are removed. To keep their behaviour, add these values: " $step }}
  {{- end }}
  {{- with $problem }}{{ fail (printf "compatibilityVersion: %s. %s" . (include "synod.upgradeStep" $)) }}{{ end }}
{{- end }}

{{- /* The values that are left to a default that 0.7 lacked, as JSON. Arguments: root context, configuration. */ -}}
{{- define "synod.undecidedValues" }}
  {{- $values := (first .).Values }}
  {{- $config := last . }}
  {{- $given := $values.tls | default dict }}
  {{- $tls := dict }}
  {{- if not (or (kindIs "bool" $given.enabled) $given.secret $given.issuerRef $given.files) }}
    {{- $running := lookup "apps/v1" "StatefulSet" $config.namespace "synod" }}
    {{- $_ := set $tls "enabled" (toJson $running.spec | contains "/etc/synod/tls/tls.crt") }}
  {{- end }}
  {{- $isPlain := has false (list $given.enabled $tls.enabled) }}
  {{- $hasCa := hasKey $config.settings "client_tls.trusted_ca_file" }}
  {{- if not (or $isPlain $hasCa (kindIs "bool" $given.requireClientCertificates)) }}
    {{- $_ := set $tls "requireClientCertificates" false }}
  {{- end }}

  {{- $undecided := ternary dict (dict "tls" $tls) (empty $tls) }}
  {{- if eq $config.initialNodes (len $config.members) }}
    {{- range $key, $value := dict "mode" "off" "early" false }}
      {{- if not (include "synod.isSet" (list $values $config (print "compaction." $key))) }}
        {{- $_ := mergeOverwrite $undecided (dict "settings" (dict "compaction" (dict $key $value))) }}
      {{- end }}
    {{- end }}
    {{- $mayCreateCa := and (eq (toString $values.certificates) "cert-manager") (eq $config.certificates.source "secret") }}
    {{- if and $mayCreateCa (not $values.existingCA) (not (kindIs "bool" $values.certManagerCA)) }}
      {{- $_ := set $undecided "certManagerCA" true }}
    {{- end }}
  {{- end }}
  {{- toJson $undecided }}
{{- end }}
