{{- define "synod.tls" }}
{{- if .tls.issuerRef }}
{{- $service := printf "synod.%s.svc" .namespace }}
{{- $names := list $service (print $service ".cluster.local") (print "synod." .namespace) "synod" (printf "*.synod-peers.%s.svc" .namespace) "localhost" }}
{{- range append (.members | default list) .addedPod | compact }}
  {{- if eq .region $.region }}{{ $names = append $names (regexReplaceAll "^synod-[^.]+\\." (include "synod.peerHost" (list $ .)) "*.") }}{{ end }}
{{- end }}
{{- with get .settings "listen.domain" }}{{ $names = append $names (print "*." (trimAll "." .)) }}{{ end }}
{{- $names = concat $names (.tls.extraNames | default list) | uniq }}
{{- $addresses := list "127.0.0.1" }}
{{- range $names }}{{ if regexMatch "^[\\d.]+$|:" . }}{{ $addresses = append $addresses . }}{{ $names = without $names . }}{{ end }}{{ end }}
# For the client port and the admin port. It has no node identity, so peers do not accept it.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: synod-tls
  namespace: {{ quote .namespace }}
spec:
  secretName: {{ quote .tls.secret }}
  issuerRef: {{ toJson .tls.issuerRef }}
  commonName: synod
  dnsNames: {{ toJson $names }}
  ipAddresses: {{ uniq $addresses | toJson }}
  usages: [digital signature, server auth]
  privateKey: {algorithm: ECDSA, size: 256, encoding: PKCS8}
  duration: 2160h0m0s
{{- end }}
{{- end }}
{{- include "synod.output" (list . "synod.tls") }}
