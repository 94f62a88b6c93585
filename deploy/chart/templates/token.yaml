{{- define "synod.token" }}
{{- if .token }}
{{- $running := lookup "v1" "Secret" .namespace "synod-operators" }}
{{- /* An existing token stays, and one that the user has created is not part of the release. */}}
{{- if or (not $running) (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $running) }}
apiVersion: v1
kind: Secret
metadata:
  name: synod-operators
  namespace: {{ quote .namespace }}
  annotations:
    helm.sh/resource-policy: keep
data:
  {{- $running.data | default (dict "token" (randAlphaNum 32 | b64enc)) | toYaml | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}
{{- include "synod.output" (list . "synod.token") }}
