{{- define "synod.certificates" }}
  {{- $volume := dict }}
  {{- range .pod.volumes }}{{ if eq .name "certificates" }}{{ $volume = . }}{{ end }}{{ end }}
  {{- $issued := hasKey .objects "Certificate/synod-0" }}
  {{- $authority := lookup "v1" "Secret" .Release.Namespace "synod-ca" }}
  {{- $made := lookup "v1" "Secret" .Release.Namespace "synod-certificates" }}
  {{- if eq .Values.certificates "secret" }}
    {{- if $issued }}
      {{- range $name, $_ := .objects }}
        {{- if regexMatch "^(Certificate/synod-\\d+|Issuer/synod-ca)$" $name }}{{ $_ := unset $.objects $name }}{{ end }}
      {{- end }}
      {{- include "synod.certificates.volume" (list . $volume "static-tls") }}
    {{- end }}
  {{- else if $issued }}
    {{- include "synod.certificates.issued" (list . $volume) }}
  {{- else if eq .Values.certificates "cert-manager" }}
    {{- include "synod.add" (list . "cert-manager/issuer.yaml") }}
    {{- include "synod.certificates.volume" (list . $volume "cert-manager") }}
    {{- $trusted := first $volume.projected.sources }}
    {{- if .alone }}
      {{- if and $made (not $authority) }}
        {{- fail "certificates: put the authority of the running nodes into a Secret first: kubectl create secret tls synod-ca --cert ca.pem --key ca.key" }}
      {{- end }}
      {{- $trusted = dict "secret" (dict "name" "synod-ca" "items" (list (dict "key" "tls.crt" "path" "ca.pem"))) }}
      {{- /* An authority that cert-manager has not made stays as it is: the running nodes trust no other. */}}
      {{- if or (not $authority) (dig "metadata" "annotations" "cert-manager.io/certificate-name" "" $authority) }}
        {{- include "synod.read" (list .objects (include "synod.authority" .)) }}
      {{- end }}
    {{- end }}
    {{- $_ := set $volume.projected "sources" (list $trusted) }}
    {{- include "synod.certificates.issued" (list . $volume) }}
  {{- else if and .alone (not .Values.manifests) (not $made) }}
    {{- if $authority }}
      {{- fail "certificates: the Secret synod-ca exists, but not synod-certificates. Make that one, or set certificates=cert-manager" }}
    {{- end }}
    {{- include "synod.read" (list .objects (include "synod.certifier" .)) }}
  {{- end }}
{{- end }}

{{- /* Makes the volume that of a component. Arguments: store, volume, component. */ -}}
{{- define "synod.certificates.volume" }}
  {{- $component := (first .).Files.Get (printf "components/%s/kustomization.yaml" (last .)) | fromYaml }}
  {{- $volume := unset (unset (index . 1) "secret") "projected" }}
  {{- include "synod.merge" (list $volume (first (fromYaml (first $component.patches).patch).spec.template.spec.volumes)) }}
{{- end }}

{{- /* Gives every pod that has none a Certificate, after the pattern of nested-3x3. Arguments: store, volume. */ -}}
{{- define "synod.certificates.issued" }}
  {{- $store := first . }}
  {{- $projected := (last .).projected }}
  {{- $example := dict }}
  {{- include "synod.read" (list $example ($store.Files.Get "rendered/nested-3x3/us-east-1.yaml")) }}
  {{- $pattern := get $store.objects "Certificate/synod-0" | default (get $example "Certificate/synod-0") }}
  {{- range $index, $node := $store.nodes }}
    {{- $name := printf "synod-%d" $index }}
    {{- if not (hasKey $store.objects (print "Certificate/" $name)) }}
      {{- $secret := print $name "-certificate" }}
      {{- $host := printf "node-%d.%s.synod" $node $store.cluster }}
      {{- $uri := printf "spiffe://%s/region/%s/node/%d" $store.cluster $store.region $node }}
      {{- $spec := dict "secretName" $secret "commonName" $host "dnsNames" (list $host) "uris" (list $uri) }}
      {{- $certificate := mergeOverwrite (deepCopy $pattern) (dict "metadata" (dict "name" $name) "spec" $spec) }}
      {{- $_ := set $store.objects (print "Certificate/" $name) $certificate }}
      {{- $items := list (dict "key" "tls.crt" "path" (printf "node-%d.pem" $index)) (dict "key" "tls.key" "path" (printf "node-%d.key" $index)) }}
      {{- $_ := set $projected "sources" (append $projected.sources (dict "secret" (dict "name" $secret "items" $items))) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /* An authority by cert-manager, for a store in one Kubernetes cluster. It keeps its key, so a renewal invalidates nothing. */ -}}
{{- define "synod.authority" }}
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {name: synod-self-signed, namespace: synod}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: synod-ca, namespace: synod}
spec:
  isCA: true
  commonName: Synod authority
  secretName: synod-ca
  issuerRef: {kind: Issuer, name: synod-self-signed}
  privateKey: {algorithm: ECDSA, size: 256, encoding: PKCS8, rotationPolicy: Never}
  duration: 87600h0m0s
  renewBefore: 8760h0m0s
{{- end }}
