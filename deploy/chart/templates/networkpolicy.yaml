{{- /*
Cilium applies no ipBlock to the pods of its cluster mesh, and a selector covers other clusters only if it names this label. With other
network plugins, no pod has the label, so such a selector adds nothing.
*/ -}}
{{- define "synod.anyCiliumCluster" -}}
matchExpressions: [{key: io.cilium.k8s.policy.cluster, operator: Exists}]
{{- end }}

{{- /* The nodes of all regions, as peers of a rule. */ -}}
{{- define "synod.peers" -}}
- podSelector:
    matchLabels:
      app.kubernetes.io/name: synod
{{- range .peerRanges }}
- ipBlock: {cidr: {{ quote . }}}
{{- end }}
{{- if eq .network "mcs" }}
- podSelector:
    matchLabels:
      app.kubernetes.io/name: synod
    {{ include "synod.anyCiliumCluster" . }}
{{- end }}
{{- end }}

{{- define "synod.networkpolicy" }}
{{- /* The rule for host probes would expose a keyspace that listens on their port. */}}
{{- $admitsProbes := true }}
{{- range .keyspacePorts }}{{ if eq (int .port) 7400 }}{{ $admitsProbes = false }}{{ end }}{{ end }}
{{- if .networkPolicy }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: synod
  namespace: {{ quote .namespace }}
  labels:
    {{- include "synod.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: synod
  policyTypes: [Ingress, Egress]
  ingress:
    # Nothing listens on TCP port 7400: followers probe it to detect the loss of the leader's machine.
    - from:
        {{- include "synod.peers" . | nindent 8 }}
      ports:
        - {port: 7400, protocol: UDP}
        {{- /* For `synod status` and the console. */}}
        - {port: 7480, protocol: TCP}
        {{- if $admitsProbes }}
        - {port: 7400, protocol: TCP}
        {{- end }}
    - from:
        - namespaceSelector: {}
          podSelector:
            matchLabels:
              synod.dev/client: "true"
      ports:
        - {port: 2379, protocol: TCP}
    - from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: {{ quote .monitoring.namespace }}
        {{- if eq .network "mcs" }}
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: {{ quote .monitoring.namespace }}
          podSelector:
            {{ include "synod.anyCiliumCluster" . }}
        {{- end }}
      ports:
        - {port: 7480, protocol: TCP}
  egress:
    - to:
        {{- include "synod.peers" . | nindent 8 }}
      ports:
        - {port: 7400, protocol: UDP}
        {{- /* For `synod status` and the console. */}}
        - {port: 7480, protocol: TCP}
        {{- if $admitsProbes }}
        - {port: 7400, protocol: TCP}
        {{- end }}
    # DNS may be in kube-system, on the machine, or the provider's.
    - ports:
        - {port: 53, protocol: UDP}
        - {port: 53, protocol: TCP}
{{- if .admitsAnyPeer }}
{{- $private := list }}
{{- range list "10.0.0.0/8" "172.16.0.0/12" "192.168.0.0/16" "100.64.0.0/10" (and .ipv6 "fc00::/7") | compact }}
  {{- $private = append $private (dict "ipBlock" (dict "cidr" .)) }}
{{- end }}
---
# Without peerRanges, the addresses of the other regions are unknown. The peer port accepts only the certificates of this cluster's
# nodes. Where pods reach each other, `synod status` also needs the admin port, whose changes need the token.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: synod-peers
  namespace: {{ quote .namespace }}
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: synod
  policyTypes: [Ingress, Egress]
  {{- range $direction, $peers := dict "ingress" "from" "egress" "to" }}
  {{ $direction }}:
    - ports:
        - {port: 7400, protocol: UDP}
        {{- if $admitsProbes }}
        - {port: 7400, protocol: TCP}
        {{- end }}
    {{- if hasPrefix "mcs" $.network }}
    - {{ $peers }}: {{ toJson $private }}
      ports:
        - {port: 7480, protocol: TCP}
    {{- end }}
  {{- end }}
{{- end }}
{{- with .keyspacePolicy }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: synod-keyspaces
  namespace: {{ quote $.namespace }}
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: synod
  policyTypes: [Ingress]
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .bucket.egress }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: synod-bucket
  namespace: {{ quote $.namespace }}
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: synod
  policyTypes: [Egress]
  egress:
    {{- toYaml . | nindent 4 }}
{{- end }}
{{- with get .settings "trace.otlp_endpoint" }}
{{- $port := ternary 80 443 (hasPrefix "http://" .) }}
{{- with regexFind ":\\d+$" (regexFind "//[^/]*" .) }}{{ $port = trimPrefix ":" . | atoi }}{{ end }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: synod-tracing
  namespace: {{ quote $.namespace }}
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: synod
  policyTypes: [Egress]
  egress:
    - ports:
        - {port: {{ $port }}, protocol: TCP}
{{- end }}
{{- if or .backup.usesAdminPort .restore }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: synod-backup
  namespace: {{ quote .namespace }}
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: synod
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: synod-backup
      ports:
        - {port: 7480, protocol: TCP}
{{- end }}
{{- end }}
{{- end }}
{{- include "synod.output" (list . "synod.networkpolicy") }}
