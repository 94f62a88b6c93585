{{- /* The parts of the configuration that decide how clients and administrators reach the nodes. Arguments: root context, configuration. */ -}}

{{- define "synod.config.tls" }}
  {{- $values := (first .).Values }}
  {{- $config := last . }}
  {{- $settings := $config.settings }}
  {{- $given := $values.tls | default dict }}
  {{- $patches := $values.patches | default dict }}
  {{- $savesAsClient := and $config.backup.enabled (not $config.backup.allKeyspaces) }}
  {{- $running := lookup "apps/v1" "StatefulSet" $config.namespace "synod" }}
  {{- /* An upgrade without tls.files keeps their Secret, and does not turn TLS off. */}}
  {{- $hasStoredFiles := lookup "v1" "Secret" $config.namespace "synod-tls" | dig "metadata" "annotations" "synod.dev/applied-files" "" }}
  {{- $usesStoredFiles := and $hasStoredFiles (contains "synod-tls" (toJson $running.spec)) }}
  {{- if ternary $given.enabled (or $given.secret $given.issuerRef $given.files $usesStoredFiles) (kindIs "bool" $given.enabled) }}
    {{- $tls := dict "secret" ($given.secret | default "synod-tls") "extraNames" $given.extraNames }}
    {{- $_ := set $tls "caSecret" ($given.caSecret | default $tls.secret) }}
    {{- if $given.issuerRef }}
      {{- $_ := set $tls "issuerRef" $given.issuerRef }}
    {{- else if and (not $given.secret) (or $given.files $hasStoredFiles $config.certificates.fromValues) }}
      {{- $_ := set $tls "fromValues" true }}
    {{- else if not $given.secret }}
      {{- if ne $config.certificates.source "cert-manager" }}
        {{- fail "tls: give tls.files, name your own Secret in tls.secret, or use cert-manager with tls.issuerRef or certificates=cert-manager" }}
      {{- end }}
      {{- $_ := set $tls "issuerRef" (dict "kind" "Issuer" "name" "synod-ca") }}
    {{- end }}
    {{- range $key, $file := dict "client_tls.cert_file" "crt" "client_tls.key_file" "key" "http_tls.cert_file" "crt" "http_tls.key_file" "key" }}
      {{- if hasKey $settings $key }}{{ fail (printf "settings: %s is set by the value tls; remove one of them" $key) }}{{ end }}
      {{- $_ := set $settings $key (print "/etc/synod/tls/tls." $file) }}
    {{- end }}
    {{- if and $savesAsClient (hasKey $settings "client_tls.trusted_ca_file") (ne (get $settings "client_tls.client_cert_auth") "false") }}
      {{- fail "backup: the Job has no client certificate, so set backup.keyspaces=all, which uses the admin port" }}
    {{- end }}
    {{- $_ := set $config "tls" $tls }}
  {{- else if and (hasKey $settings "http_tls.cert_file") (not $patches) (or $config.backup.allKeyspaces $config.restore $config.monitoring.enabled) }}
    {{- fail "settings: with http_tls.cert_file, Jobs and Prometheus would not know the CA; use the value tls instead" }}
  {{- end }}

  {{- /* The settings file gives only the first client URLs. The variable also corrects them when TLS is turned on or off later. */}}
  {{- if or $config.tls $config.addedPod (contains "SYNOD_ADVERTISE_CLIENT_URL" (toJson $running.spec)) }}
    {{- $address := printf "synod.%s.svc:2379" $config.namespace }}
    {{- if eq $config.network "host-network" }}{{ $address = printf "synod-$(POD_INDEX).%s.%s:2379" $config.region $config.domain }}{{ end }}
    {{- range $config.members }}
      {{- if and .client_url (eq .name (print $config.region "-0")) }}
        {{- $address = (urlParse .client_url).host | replace "synod-0." "synod-$(POD_INDEX)." | replace (printf ".%s.svc" $config.origin) (printf ".%s.svc" $config.namespace) }}
      {{- end }}
    {{- end }}
    {{- if not (or (hasKey $settings "advertise.client_url") (contains "SYNOD_ADVERTISE_CLIENT_URL" $values.manifests)) }}
      {{- $_ := set $settings "advertise.client_url" (print (ternary "https://" "http://" (hasKey $settings "client_tls.cert_file")) $address) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /*
A new cluster gets its token through the ConfigMap synod-security, so that the pod template stays the same once the cluster
is no longer new. .token puts the token into the pod template itself.
*/ -}}
{{- define "synod.config.token" }}
  {{- $values := (first .).Values }}
  {{- $config := last . }}
  {{- $given := $values.adminToken | default dict }}
  {{- $existing := lookup "v1" "Secret" $config.namespace "synod-operators" }}
  {{- $isOwn := or $given.existingSecret (and $existing (not (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $existing))) }}
  {{- $manifests := dict }}
  {{- include "synod.parse" (list $manifests $values.manifests) }}
  {{- $manifestFile := get (include "synod.findSettings" (list (first .) $manifests) | fromJson) "admin.token_file" }}
  {{- $defaultFile := "/etc/synod/default-token/token" }}
  {{- $requiredFile := "/etc/synod/operators/token" }}
  {{- $hasOwnFile := or (hasKey $config.settings "admin.token_file")
      (regexMatch "SYNOD_\\w+_TOKEN_FILE" (toJson $values.patches))
      (not (has $manifestFile (list "" $defaultFile $requiredFile))) }}
  {{- /* An existing ConfigMap keeps its name of the variable, because pods of the previous template may read it. */}}
  {{- $variable := ternary "SYNOD_OPERATORS_TOKEN_FILE" "SYNOD_ADMIN_TOKEN_FILE"
      (hasKey ($config.security | default dict) "SYNOD_OPERATORS_TOKEN_FILE") }}
  {{- $isOff := and (kindIs "bool" $given.enabled) (not $given.enabled) }}
  {{- if and $isOwn $given.value }}{{ fail "adminToken.value: the Secret synod-operators is your own, so put the token there" }}{{ end }}
  {{- if $isOff }}
    {{- if $config.token }}{{ fail "adminToken.enabled: the operator, restores, drills and backups of all keyspaces need the token" }}{{ end }}
    {{- with $config.security }}{{ $_ := unset . $variable }}{{ end }}
  {{- else }}
    {{- if and $config.isNew (not $hasOwnFile) }}{{ $_ := set $config.security $variable $defaultFile }}{{ end }}
    {{- $mayLackEnvFrom := or $values.manifests (contains "envFrom" (toJson $values.patches)) }}
    {{- /* adminToken.value is in the same file as certificateFiles, and an upgrade without that file must restart no pod. */}}
    {{- $staysMounted := and $config.certificates.fromValues
        (lookup "apps/v1" "StatefulSet" $config.namespace "synod" | dig "spec" dict | toJson | contains "/etc/synod/operators") }}
    {{- $needsVariable := and $mayLackEnvFrom (get ($config.security | default dict) $variable) }}
    {{- if or $given.enabled $given.value $given.existingSecret $staysMounted $needsVariable }}
      {{- $_ := set $config "token" true }}
    {{- end }}
  {{- end }}
  {{- $_ := set $config "optionalToken" (not (or $isOff $hasOwnFile $values.manifests)) }}
  {{- /* The ConfigMap may set the default path under the variable's other name, and the two must be equal. */}}
  {{- $usesDefaultFile := or $config.optionalToken
      (and (contains (dir $defaultFile) $values.manifests) (ne $manifestFile $requiredFile)) }}
  {{- $_ := set $config "tokenFile" (ternary $defaultFile $requiredFile $usesDefaultFile) }}
  {{- if and (or $config.token (get ($config.security | default dict) $variable)) (not $isOwn) }}
    {{- $token := randAlphaNum 32 }}
    {{- $_ := set $config "spansClusters" (ne $config.initialNodes (len $config.members)) }}
    {{- /* The CA's key is the only secret that regions share. */}}
    {{- with and $config.spansClusters (lookup "v1" "Secret" $config.namespace "synod-ca" | dig "data" "tls.key" "") }}
      {{- $_ := set $config "derivedToken" (printf "admin token of %s: %s" $config.cluster (b64dec . | nospace) | sha256sum) }}
    {{- end }}
    {{- if and $config.spansClusters (not (or $existing $given.value)) }}
      {{- /* Deriving the token again would bring back one that was deleted. */}}
      {{- $wasDeleted := list (lookup "apps/v1" "StatefulSet" $config.namespace "synod").spec (lookup "v1" "ConfigMap" $config.namespace "synod-security").data
          | toJson | regexMatch "SYNOD_(ADMIN|OPERATORS)_TOKEN_FILE" }}
      {{- with and (not $wasDeleted) $config.derivedToken }}
        {{- $token = . }}
      {{- else }}
        {{- $_ := set $config "hasRegionalToken" true }}
      {{- end }}
    {{- end }}
    {{- $_ := set $config "hasTokenSecret" true }}
    {{- $_ := set $config "tokenData" (dict "token" ($given.value | default $token | b64enc)) }}
    {{- if $config.seesCluster }}{{ include "synod.config.tokenHook" (append . $existing) }}{{ end }}
  {{- end }}
{{- end }}

{{- /*
A rollback restores every object of a revision, so a hook writes the token's Secret, and only if it has to change. The Secret keeps
the hashes of the values that it has had, because --reuse-values repeats a value after its token was replaced.
Arguments: root context, configuration, the existing Secret.
*/ -}}
{{- define "synod.config.tokenHook" }}
  {{- $root := first . }}
  {{- $config := index . 1 }}
  {{- $existing := last . }}
  {{- $data := $existing.data | default $config.tokenData | deepCopy }}
  {{- with ($root.Values.adminToken).value }}
    {{- $used := get $data "used-values" | b64dec }}
    {{- if not (contains (trim . | sha256sum) $used) }}
      {{- $_ := set (set $data "token" (b64enc .)) "used-values" (print $used (trim . | sha256sum) "\n" | b64enc) }}
    {{- end }}
  {{- end }}
  {{- include "synod.config.derivedToken" (list $config $data $existing) }}
  {{- with ($root.Values.adminToken).value }}
    {{- $_ := set $config "ignoresTokenValue" (ne (get $data "token" | b64dec | trim) (trim .)) }}
  {{- end }}
  {{- $_ := set $config "tokenData" $data }}
  {{- if and $existing (not (dig "metadata" "annotations" "helm.sh/hook" "" $existing)) (semverCompare "<4.2.0-0" $root.Capabilities.HelmVersion.Version) }}
    {{- /* The Secret is part of the release, and this Helm cannot roll back an upgrade that takes it out. */}}
    {{- $_ := set $config "isTokenInRelease" true }}
  {{- else if and (deepEqual $data $existing.data) (not (hasKey ($root.Values.patches | default dict) "Secret/synod-operators")) }}
    {{- $_ := unset $config "tokenData" }}
  {{- else }}
    {{- $annotations := dict "helm.sh/hook" "pre-install,pre-upgrade" "helm.sh/resource-policy" "keep"
        "meta.helm.sh/release-name" $root.Release.Name "meta.helm.sh/release-namespace" $config.namespace }}
    {{- $metadata := dict "annotations" $annotations "labels" (dict "app.kubernetes.io/managed-by" "Helm") }}
    {{- $_ := set $config "tokenHook" (merge $metadata (pick ($existing.metadata | default dict) "annotations" "labels")) }}
  {{- end }}
{{- end }}

{{- /* Prints the field manager other than Helm that has written the token. Argument: the Secret. */ -}}
{{- define "synod.tokenEditor" }}
  {{- $editor := "" }}
  {{- range dig "metadata" "managedFields" list . }}
    {{- $ownsToken := hasKey (dig "fieldsV1" "f:data" dict .) "f:token" }}
    {{- if and $ownsToken (not (contains "helm" .manager)) }}{{ $editor = .manager }}{{ end }}
  {{- end }}
  {{- $editor }}
{{- end }}

{{- /*
A token that is derived from the CA's key must not outlive that key. The Secret keeps the hash of such a token, so that the
first upgrade after a rotation can replace it. Sets .tokenOrigin for the notes.
Arguments: configuration, the Secret's new data, the existing Secret.
*/ -}}
{{- define "synod.config.derivedToken" }}
  {{- $config := first . }}
  {{- $data := index . 1 }}
  {{- $token := get $data "token" | b64dec | trim }}
  {{- $wasDerived := eq (get $data "derived-hash" | b64dec) (sha256sum $token) }}
  {{- $derived := $config.derivedToken | default "" }}
  {{- if and $derived (or $wasDerived (eq $token $derived)) }}
    {{- $_ := set $config "tokenOrigin" (ternary "current-key" "new-key" (eq $token $derived)) }}
    {{- $_ := set (set $data "token" (b64enc $derived)) "derived-hash" (sha256sum $derived | b64enc) }}
  {{- else if $wasDerived }}
    {{- $_ := set $config "tokenOrigin" "earlier-key" }}
  {{- else if and $config.spansClusters (regexMatch "^[0-9a-f]{64}$" $token) }}
    {{- /* The Secret may lack the hash of a derived token. The chart generates no other token of this form. */}}
    {{- $isChosen := or (contains (sha256sum $token) (get $data "used-values" | b64dec)) (include "synod.tokenEditor" (last .)) }}
    {{- if not $isChosen }}{{ $_ := set $config "tokenOrigin" "earlier-key" }}{{ end }}
  {{- end }}
{{- end }}

{{- /* Finds the ports of keyspaces, wherever they are set. Ports that the user has added to the Service are not added again. */ -}}
{{- define "synod.config.ports" }}
  {{- $root := first . }}
  {{- $config := last . }}
  {{- $manifests := dict }}
  {{- include "synod.parse" (list $manifests $root.Values.manifests) }}
  {{- $patches := $root.Values.patches | default dict }}
  {{- $key := "listen.keyspaces" }}
  {{- $text := dig $key (get (include "synod.findSettings" (list $root $manifests) | fromJson) $key) $config.settings }}
  {{- $patched := get (include "synod.findSettings" (list $root $patches) | fromJson) $key }}
  {{- range $name, $keyspace := $root.Values.keyspaces }}
    {{- with ($keyspace).port }}
      {{- if $patched }}{{ fail "keyspaces: a patch sets listen.keyspaces too; remove one of them" }}{{ end }}
      {{- $text = list $text (printf "%s=%s:%d" $name (ternary "0.0.0.0" "[::]" (not $config.ipv6)) (int .)) | compact | join "," }}
      {{- $_ := set $config.settings $key $text }}
    {{- end }}
  {{- end }}
  {{- $own := list }}
  {{- range list $manifests $patches }}{{ range dig "Service/synod" "spec" "ports" list . }}{{ $own = append $own (int .port) }}{{ end }}{{ end }}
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
