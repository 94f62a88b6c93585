{{- /*
The chart describes no object that the manifests have: it reads a topology from rendered/ and optional parts from components/, and
changes what the values name. Every step gets $store, and changes its objects in place:

  objects    by KIND/NAME
  set, pod, container    the StatefulSet, its pod's spec, and the node's container
  cluster, region        their names
  nodes      the node number of each pod
  alone      whether all members are in this Kubernetes cluster
*/ -}}
{{- $store := dict "Values" .Values "Files" .Files "Release" .Release "Capabilities" .Capabilities "objects" dict }}
{{- range list "topology" "nodes" "settings" "storage" "certificates" "operator" "backup" "monitoring" "founding" "namespace" "patches" "guards" }}
  {{- $_ := include (print "synod." .) $store }}
{{- end }}
{{- range $store.objects }}
---
{{ toYaml . }}
{{- end }}
