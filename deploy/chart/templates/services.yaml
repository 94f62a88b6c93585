{{- define "synod.services" }}
# DNS names for individual pods. A node that is not ready must still reach its peers.
apiVersion: v1
kind: Service
metadata:
  name: synod-peers
  namespace: {{ quote .namespace }}
  labels:
    {{- include "synod.labels" . | nindent 4 }}
  {{- if eq .network "host-network" }}
  annotations:
    external-dns.kubernetes.io/hostname: {{ .region }}.{{ .domain }}
    external-dns.kubernetes.io/endpoints-type: HostIP
    external-dns.alpha.kubernetes.io/hostname: {{ .region }}.{{ .domain }}
    external-dns.alpha.kubernetes.io/endpoints-type: HostIP
  {{- end }}
spec:
  clusterIP: None
  {{- if .ipv6 }}
  ipFamilyPolicy: PreferDualStack
  {{- end }}
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: synod
  ports:
    - {name: peers, port: 7400, targetPort: peers, protocol: UDP}
    - {name: http, port: 7480, targetPort: http, protocol: TCP}
---
# For the clients of this region.
apiVersion: v1
kind: Service
metadata:
  name: synod
  namespace: {{ quote .namespace }}
  labels:
    {{- include "synod.labels" . | nindent 4 }}
spec:
  {{- if .ipv6 }}
  ipFamilyPolicy: PreferDualStack
  {{- end }}
  {{- with .trafficDistribution }}
  trafficDistribution: {{ . }}
  {{- end }}
  selector:
    app.kubernetes.io/name: synod
  ports:
    - {name: clients, port: 2379, targetPort: clients, protocol: TCP, appProtocol: {{ if .tls }}https{{ else }}kubernetes.io/h2c{{ end }}}
    {{- range .keyspacePorts }}
    {{- if not .isInService }}
    - {name: keyspace-{{ .port }}, port: {{ .port }}, targetPort: {{ .port }}, protocol: TCP}
    {{- end }}
    {{- end }}
{{- if hasPrefix "mcs" .network }}
---
apiVersion: {{ ternary "net.gke.io/v1" "multicluster.x-k8s.io/v1alpha1" (eq .network "mcs-gke") }}
kind: ServiceExport
metadata:
  name: synod-peers
  namespace: {{ quote .namespace }}
{{- else if eq .network "lb-per-pod" }}
{{- range $index, $_ := .nodes }}
---
apiVersion: v1
kind: Service
metadata:
  name: synod-{{ $index }}
  namespace: {{ quote $.namespace }}
  labels:
    {{- include "synod.labels" $ | nindent 4 }}
    synod.dev/per-pod: "true"
  annotations:
    external-dns.kubernetes.io/hostname: synod-{{ $index }}.{{ $.region }}.{{ $.domain }}
    external-dns.alpha.kubernetes.io/hostname: synod-{{ $index }}.{{ $.region }}.{{ $.domain }}
    service.beta.kubernetes.io/aws-load-balancer-type: external
    service.beta.kubernetes.io/aws-load-balancer-nlb-target-type: instance
    service.beta.kubernetes.io/aws-load-balancer-scheme: internet-facing
spec:
  type: LoadBalancer
  externalTrafficPolicy: Local
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: synod
    statefulset.kubernetes.io/pod-name: synod-{{ $index }}
  ports:
    - {name: peers, port: 7400, targetPort: peers, protocol: UDP}
{{- end }}
{{- end }}
{{- end }}
{{- include "synod.output" (list . "synod.services") }}
