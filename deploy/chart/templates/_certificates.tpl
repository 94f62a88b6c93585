{{- /* Where the nodes' certificates come from. `lookup` only rejects values here. Arguments: root context, configuration. */ -}}
{{- define "synod.config.certificates" }}
  {{- $values := (first .).Values }}
  {{- $config := last . }}
  {{- $certificates := $config.certificates }}
  {{- $_ := set $certificates "patch" (get ($values.patches | default dict) "Job/synod-certifier") }}
  {{- if or (eq ($values.certificates | default "") "values") (and $values.certificateFiles (not $values.certificates)) }}
    {{- /* The pods read the same Secret as with `secret`. */}}
    {{- $_ := set (set $certificates "source" "secret") "fromValues" true }}
  {{- else if and (eq $config.initialNodes (len $config.members)) (eq $certificates.source "secret") }}
    {{- $_ := set $certificates "job" (not $values.certificates) }}
    {{- if eq ($values.certificates | default "") "cert-manager" }}
      {{- $_ := set $certificates "trustSecret" (not $values.existingCA) }}
      {{- $_ := set $certificates "createCA" (and $values.certManagerCA $certificates.trustSecret) }}
      {{- include "synod.validateCa" $config }}
    {{- end }}
  {{- end }}
  {{- if and $values.certificates (not $certificates.fromValues) }}
    {{- $_ := set $certificates "source" $values.certificates }}
  {{- end }}
{{- end }}

{{- /* Rejects values for cert-manager that would take their CA from the running nodes. Argument: the configuration. */ -}}
{{- define "synod.validateCa" }}
  {{- $ca := lookup "v1" "Secret" .namespace "synod-ca" }}
  {{- $isFromCertManager := dig "metadata" "annotations" "cert-manager.io/certificate-name" "" $ca }}
  {{- $running := lookup "apps/v1" "StatefulSet" .namespace "synod" }}
  {{- if not $ca }}
    {{- if lookup "v1" "Secret" .namespace "synod-certificates" }}{{ include "synod.failWithoutCa" "certificates" }}{{ end }}
  {{- else if .certificates.createCA }}
    {{- if not $isFromCertManager }}
      {{- fail "certManagerCA: set it to false, or cert-manager replaces the CA in the Secret synod-ca" }}
    {{- end }}
  {{- else }}
    {{- if not (or .certificates.trustSecret (contains "synod-authority" (toJson $running.spec))) }}
      {{- $bundle := lookup "v1" "ConfigMap" .namespace "synod-authority" | dig "data" "ca.pem" "" }}
      {{- if not (contains (dig "data" "tls.crt" "" $ca | b64dec | nospace) (nospace $bundle)) }}
        {{- fail "existingCA: ca.pem in the ConfigMap synod-authority must contain tls.crt of the Secret synod-ca" }}
      {{- end }}
    {{- end }}
    {{- if and $isFromCertManager $ca.metadata.ownerReferences }}
      {{- $command := "kubectl delete certificate synod-ca --cascade=orphan" }}
      {{- fail (print "certificates: the Secret synod-ca would be deleted with its Certificate. First run: " $command) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- define "synod.failWithoutCa" }}
  {{- $command := "kubectl create secret tls synod-ca --cert ca.pem --key ca.key" }}
  {{- fail (print . ": put the CA of the running nodes into a Secret first: " $command) }}
{{- end }}

{{- /* Arguments: root context, configuration. */ -}}
{{- define "synod.config.renewal" }}
  {{- $config := last . }}
  {{- $certificates := $config.certificates }}
  {{- $issued := lookup "v1" "Secret" $config.namespace "synod-certificates" }}
  {{- if lookup "apps/v1" "StatefulSet" $config.namespace "synod" | dig "spec" dict | toJson | contains "synod-certificates" }}
    {{- range $index, $_ := $config.nodes }}
      {{- if dig "data" (printf "node-%d.pem" $index) "" $issued | b64dec | include "synod.hasExpired" }}
        {{- $_ := set $certificates "hasExpired" true }}
      {{- end }}
    {{- end }}
  {{- end }}
  {{- if and $certificates.hasExpired (ne $certificates.source "secret") }}
    {{- $advice := "First upgrade with only a new renewCertificates" }}
    {{- fail (print "certificates: the change restarts the pods, which get no maintenance permit with expired certificates. " $advice) }}
  {{- end }}
  {{- with (first .).Values.renewCertificates }}
    {{- $last := dig "metadata" "annotations" "synod.dev/renewal" "" $issued }}
    {{- if $certificates.fromValues }}
      {{- if ne . $last }}
        {{- $advice := "Run `synod certs renew` on the directory of `synod init`, and upgrade with -f secrets.yaml" }}
        {{- fail (print "renewCertificates: with certificates=values, the CA's key is not in Kubernetes. " $advice) }}
      {{- end }}
    {{- else if ne $certificates.source "secret" }}
      {{- $_ := set $certificates "ignoresRenewal" (ne . $last) }}
    {{- else }}
      {{- $_ := set $certificates "renewal" . }}
      {{- if and $issued (ne . $last) (not (lookup "v1" "Secret" $config.namespace "synod-ca")) }}
        {{- include "synod.failWithoutCa" "renewCertificates" }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /* The names and addresses in synod-tls, as JSON. Argument: the configuration. */ -}}
{{- define "synod.tlsNames" }}
  {{- $service := printf "synod.%s.svc" .namespace }}
  {{- $peers := printf "*.synod-peers.%s.svc" .namespace }}
  {{- $names := list $service (print $service ".cluster.local") (print "synod." .namespace) "synod" $peers "localhost" }}
  {{- range append (.members | default list) .addedPod | compact }}
    {{- if eq .region $.region }}
      {{- $names = append $names (regexReplaceAll "^synod-[^.]+\\." (include "synod.peerHost" (list $ .)) "*.") }}
    {{- end }}
  {{- end }}
  {{- with get .settings "listen.domain" }}{{ $names = append $names (print "*." (trimAll "." .)) }}{{ end }}
  {{- concat $names (list "127.0.0.1") (.tls.extraNames | default list) | uniq | toJson }}
{{- end }}

{{- /* The bytes of the first certificate in a PEM text. */ -}}
{{- define "synod.der" }}{{ regexFind "BEGIN CERTIFICATE-----[^-]+" . | splitList "-" | last | nospace | b64dec }}{{ end }}

{{- /*
Prints something if a PEM certificate has expired. Helm has no parser for it, but until 2049 the validity is a DER sequence of two
times in ASCII.
*/ -}}
{{- define "synod.hasExpired" }}
  {{- with regexFind `\x30\x1e(\x17\x0d\d{12}Z){2}` (include "synod.der" .) }}
    {{- if (trunc -13 . | toDate "060102150405Z07").Before now }}true{{ end }}
  {{- end }}
{{- end }}
