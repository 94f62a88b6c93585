{{- /* The parts of the configuration that decide how clients and administrators reach the nodes. Arguments: root context, configuration. */ -}}

{{- define "synod.config.tls" }}
  {{- $values := (first .).Values }}
  {{- $config := last . }}
  {{- $settings := $config.settings }}
  {{- $given := $values.tls | default dict }}
  {{- if ternary $given.enabled true (kindIs "bool" $given.enabled) }}
    {{- $tls := dict "secret" ($given.secret | default "synod-tls") "extraNames" $given.extraNames }}
    {{- $_ := set $tls "caSecret" ($given.caSecret | default $tls.secret) }}
    {{- if $given.issuerRef }}
      {{- $_ := set $tls "issuerRef" $given.issuerRef }}
    {{- else if $given.secret }}
    {{- else if or $given.files $config.certificates.fromValues }}
      {{- $_ := set $tls "fromValues" true }}
    {{- else if eq $config.certificates.source "cert-manager" }}
      {{- $_ := set $tls "issuerRef" (dict "kind" "Issuer" "name" "synod-ca") }}
    {{- else }}
      {{- /* The certifier creates synod-tls, or else the user. */}}
      {{- $_ := set $tls "withCertificates" true }}
    {{- end }}
    {{- range $key := list "client_tls.cert_file" "client_tls.key_file" "http_tls.cert_file" "http_tls.key_file" }}
      {{- if hasKey $settings $key }}
        {{- fail (printf "settings: %s is set by the value tls; remove it, or set tls.enabled to false" $key) }}
      {{- end }}
      {{- $_ := set $settings $key (print "/etc/synod/tls/tls." (ternary "crt" "key" (contains "cert" $key))) }}
    {{- end }}

    {{- $isChosen := kindIs "bool" $given.requireClientCertificates }}
    {{- if ternary $given.requireClientCertificates true $isChosen }}
      {{- $_ := merge $settings (dict "client_tls.trusted_ca_file" "/etc/synod/certificates/ca.pem") }}
    {{- end }}
    {{- $isOptional := eq (get $settings "client_tls.client_cert_auth") "false" }}
    {{- $isRequired := and (hasKey $settings "client_tls.trusted_ca_file") (not $isOptional) }}
    {{- if and $isChosen (ne $isRequired $given.requireClientCertificates) }}
      {{- fail "tls.requireClientCertificates: trusted_ca_file or client_cert_auth in settings.client_tls contradicts it" }}
    {{- end }}
    {{- $_ := set $config "tls" (set $tls "requiresClientCertificates" $isRequired) }}
    {{- /* The backup Job has no client certificate. */}}
    {{- if and $isRequired $config.backup.enabled }}
      {{- $_ := set $config.backup "usesAdminPort" true }}
      {{- $_ := set $config "token" true }}
    {{- end }}
  {{- else if $given.requireClientCertificates }}
    {{- fail "tls.requireClientCertificates: client certificates need tls.enabled" }}
  {{- else if and (hasKey $settings "http_tls.cert_file") (not $values.patches)
      (or $config.backup.allKeyspaces $config.restore $config.monitoring.enabled) }}
    {{- fail "settings: with http_tls.cert_file, Jobs and Prometheus would not know the CA; use the value tls instead" }}
  {{- end }}

  {{- /* The settings file gives only the first client URLs. The variable corrects them when TLS is turned on or off. */}}
  {{- if not (hasKey $settings "advertise.client_url") }}
    {{- $address := printf "synod.%s.svc:2379" $config.namespace }}
    {{- if eq $config.network "host-network" }}{{ $address = printf "synod-$(POD_INDEX).%s.%s:2379" $config.region $config.domain }}{{ end }}
    {{- $scheme := ternary "https://" "http://" (hasKey $settings "client_tls.cert_file") }}
    {{- $_ := set $settings "advertise.client_url" (print $scheme $address) }}
  {{- end }}
{{- end }}

{{- /*
Sets .token if the pods mount the Secret synod-operators. That Secret comes from adminToken.value (.tokenData), from the
certifier (.createsToken), or from the user. With .mountsTokenHash, the nodes get only its key token-hash.
*/ -}}
{{- define "synod.config.token" }}
  {{- $values := (first .).Values }}
  {{- $config := last . }}
  {{- $given := $values.adminToken | default dict }}
  {{- $patches := toJson $values.patches }}
  {{- if and $given.existingSecret $given.value }}
    {{- fail "adminToken.value: with existingSecret, put the token into the Secret synod-operators instead" }}
  {{- end }}
  {{- $hasOwnFile := or (hasKey $config.settings "admin.token_file") (regexMatch "SYNOD_\\w+_TOKEN_FILE" $patches) }}
  {{- if and (kindIs "bool" $given.enabled) (not $given.enabled) }}
    {{- if $config.token }}
      {{- fail "adminToken.enabled: the operator, restores, drills and backups through the admin port need the token" }}
    {{- end }}
  {{- else if or $config.token (not $hasOwnFile) $given.enabled $given.value $given.existingSecret }}
    {{- $_ := set $config "token" true }}
    {{- $existing := lookup "v1" "Secret" $config.namespace "synod-operators" }}
    {{- /* A node before 0.9.0 takes a hash for a token, so an installation that may have one must ask for this. */}}
    {{- $hasHash := hasKey ($existing.data | default dict) "token-hash" }}
    {{- $byDefault := or $hasHash (and $config.seesCluster (not $existing) (not $given.existingSecret)) }}
    {{- with lookup "apps/v1" "StatefulSet" $config.namespace "synod" }}
      {{- $byDefault = contains `"key":"token-hash"` (toJson .spec) }}
    {{- end }}
    {{- $_ := set $config "mountsTokenHash" (ternary $given.hashOnly $byDefault (kindIs "bool" $given.hashOnly)) }}
    {{- if and $config.mountsTokenHash $existing (not $hasHash) (not $given.value) }}
      {{- fail "adminToken.hashOnly: the Secret synod-operators has no key token-hash. Add it, or set adminToken.value" }}
    {{- end }}
    {{- /* With certificates=values the token is in secrets.yaml, and no object may depend on whether that is given. */}}
    {{- if $given.value }}
      {{- include "synod.config.tokenData" (append . $existing) }}
    {{- else if $given.existingSecret }}
    {{- else if and (eq $config.initialNodes (len $config.members)) (not $config.certificates.fromValues) }}
      {{- $_ := set $config "createsToken" true }}
    {{- else if and $config.seesCluster (not $existing) }}
      {{- $advice := "Give all regions the same adminToken.value, as in the secrets.yaml of `synod init`, or set existingSecret" }}
      {{- $_ := set $config "missingSecret" (print "adminToken: there is no Secret synod-operators. " $advice) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /*
Under Helm a hook writes the token's Secret, and only if it has to change, because a rollback restores every other object.
The Secret keeps the hashes of its values, so that an old file does not bring back a token that was replaced.
Arguments: root context, configuration, the existing Secret.
*/ -}}
{{- define "synod.config.tokenData" }}
  {{- $values := (first .).Values }}
  {{- $config := index . 1 }}
  {{- $existing := last . }}
  {{- $value := $values.adminToken.value }}
  {{- $data := $existing.data | default dict | deepCopy }}
  {{- $used := get $data "used-values" | b64dec }}
  {{- if not (contains (trim $value | sha256sum) $used) }}
    {{- $_ := set (set $data "token" (b64enc $value)) "used-values" (print $used (trim $value | sha256sum) "\n" | b64enc) }}
  {{- end }}
  {{- if or $config.mountsTokenHash (hasKey $data "token-hash") }}
    {{- /* The key may have several lines, each of which starts with a token. */}}
    {{- $hashes := "" }}
    {{- range regexFindAll "(?m)^[ \t]*[^#\\s].*" (get $data "token" | b64dec) -1 }}
      {{- $token := regexFind "\\S+" . }}
      {{- $hashes = print $hashes "sha256:" (sha256sum $token) (trim . | trimPrefix $token) "\n" }}
    {{- end }}
    {{- $_ := set $data "token-hash" (b64enc $hashes) }}
  {{- end }}
  {{- $_ := set $config "ignoresTokenValue" (ne (get $data "token" | b64dec | trim) (trim $value)) }}
  {{- if not $config.seesCluster }}
    {{- $_ := set $config "tokenData" (pick $data "token" "token-hash") }}
  {{- else if or (not (deepEqual $data $existing.data)) (hasKey ($values.patches | default dict) "Secret/synod-operators") }}
    {{- $metadata := dict "annotations" (dict "helm.sh/hook" "pre-install,pre-upgrade" "helm.sh/resource-policy" "keep"
        "meta.helm.sh/release-name" (first .).Release.Name "meta.helm.sh/release-namespace" $config.namespace) }}
    {{- $_ := set $metadata "labels" (dict "app.kubernetes.io/managed-by" "Helm") }}
    {{- $_ := merge $metadata (pick ($existing.metadata | default dict) "annotations" "labels") }}
    {{- $_ := set (set $config "tokenData" $data) "tokenHook" $metadata }}
  {{- end }}
{{- end }}

{{- /* Finds the ports of keyspaces, wherever they are set. Ports that the user has added to the Service are not added again. */ -}}
{{- define "synod.config.ports" }}
  {{- $root := first . }}
  {{- $config := last . }}
  {{- $patches := $root.Values.patches | default dict }}
  {{- $key := "listen.keyspaces" }}
  {{- $text := get $config.settings $key }}
  {{- $patched := get (include "synod.findSettings" (list $root $patches) | fromJson) $key }}
  {{- range $name, $keyspace := $root.Values.keyspaces }}
    {{- with ($keyspace).port }}
      {{- if $patched }}{{ fail "keyspaces: a patch sets listen.keyspaces too; remove one of them" }}{{ end }}
      {{- $text = list $text (printf "%s=%s:%d" $name (ternary "0.0.0.0" "[::]" (not $config.ipv6)) (int .)) | compact | join "," }}
      {{- $_ := set $config.settings $key $text }}
    {{- end }}
  {{- end }}
  {{- $own := list }}
  {{- range dig "Service/synod" "spec" "ports" list $patches }}{{ $own = append $own (int .port) }}{{ end }}
  {{- $owners := dict "2379" "the client port" "7480" "the admin port" }}
  {{- range regexFindAll "[^,=]+=[^,]+:\\d+" ($patched | default $text | nospace) -1 }}
    {{- $name := splitList "=" . | first }}
    {{- $port := splitList ":" . | last | atoi }}
    {{- if eq $name "default" }}
      {{- fail "keyspaces: default uses the client port" }}
    {{- else if gt $port 65535 }}
      {{- fail (printf "keyspaces: the port of %s is above 65535" $name) }}
    {{- else if hasKey $owners (toString $port) }}
      {{- fail (printf "keyspaces: port %d of %s is already %s" $port $name (get $owners (toString $port))) }}
    {{- else if and $port (not (regexMatch "[=/](127\\.|localhost|\\[::1\\])" .)) }}
      {{- $_ := set $owners (toString $port) (print "that of " $name) }}
      {{- $_ := set $config "keyspacePorts" (append $config.keyspacePorts (dict "port" $port "isInService" (has $port $own))) }}
    {{- end }}
  {{- end }}
{{- end }}
