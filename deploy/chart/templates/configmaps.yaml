{{- define "synod.configmaps" }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: synod-region
  namespace: {{ quote .namespace }}
data:
  region: {{ quote .region }}
  reluctance: "{{ .reluctance | default 0 }}"
  compatibilityVersion: "0.8"
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: synod-settings
  namespace: {{ quote .namespace }}
data:
  synod.toml: |
    {{- .header | default "" | nindent 4 }}
    #
    # The settings of every node; the others are variables of the pods. deploy/synod.toml has all keys and their defaults.
    cluster = {{ quote .cluster }}
    data_dir = "/var/lib/synod/node"
{{ .system | default "" | nindent 4 }}
    {{- with .goal }}

    [initial_goal]
    survive = {{ quote .survive }}
    home = {{ quote .home }}
    {{- end }}

    [listen]
    peers = "0.0.0.0:7400"
    clients = "0.0.0.0:2379"
    http = "0.0.0.0:7480"

    [certificates]
    ca_file = "/etc/synod/certificates/ca.pem"
    # `cert_file` and `key_file` are each pod's own: the environment names them.

    [canary]
    interval = "1s"

    [log]
    format = "json"
    {{- range $index, $_ := .members }}
    {{- $host := include "synod.peerHost" (list $ .) }}
{{ if and (eq $index 0) $.membersComment }}{{ nindent 4 $.membersComment }}{{ end }}
    [[member]]
    node = {{ .node }}
    name = {{ quote .name }}
    region = {{ quote .region }}
    address = "{{ $host }}:7400"
    client_url = "http{{ if $.tls }}s{{ end }}://{{ ternary $host (printf "synod.%s.svc" $.namespace) (eq $.network "host-network") }}:2379"
    {{- end }}
{{- with .bootstrapUntil }}
---
# Pods read this ConfigMap when they start, so adding or removing it restarts none.
apiVersion: v1
kind: ConfigMap
metadata:
  name: synod-founding
  namespace: {{ quote $.namespace }}
data:
  bootstrap: {{ quote . }}
{{- end }}
{{- end }}
{{- include "synod.output" (list . "synod.configmaps") }}
