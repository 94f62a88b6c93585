{{- /*
Each template file defines its objects and ends with "synod.output", which applies the value `patches`. Templates read the
configuration of _config.tpl: the values, with the topology's defaults for those that are empty.
*/ -}}

{{- /* Arguments: root context, name of the template. */ -}}
{{- define "synod.output" }}
  {{- $root := first . }}
  {{- include "synod.configure" $root }}
  {{- if $root.Values.patches }}
    {{- $objects := dict }}
    {{- include "synod.parse" (list $objects (include (last .) $root.config)) }}
    {{- include "synod.applyPatches" (list $root $objects) }}
    {{- include "synod.print" $objects }}
  {{- else }}
    {{- include (last .) $root.config }}
  {{- end }}
{{- end }}

{{- /* The objects of all templates, without patches. Argument: a configuration. */ -}}
{{- define "synod.all" }}
  {{- range list "serviceaccount" "priorityclass" "storageclass" "configmaps" "token" "secrets" "services" "statefulset" "poddisruptionbudget"
      "networkpolicy" "certificates" "certifier" "tls" "zones" "backup" "drill" "restore" "monitoring" "dashboards" }}
---
    {{- include (print "synod." .) $ }}
  {{- end }}
{{- end }}

{{- /* Fills a dictionary with the objects as they are installed. Arguments: root context, dictionary. */ -}}
{{- define "synod.objects" }}
  {{- include "synod.parse" (list (last .) (include "synod.all" (first .).config)) }}
  {{- include "synod.applyPatches" . }}
{{- end }}

{{- define "synod.labels" -}}
app.kubernetes.io/name: synod
app.kubernetes.io/part-of: synod
{{- end }}

{{- define "synod.podSecurityContext" -}}
runAsNonRoot: true
runAsUser: 65532
runAsGroup: 65532
fsGroup: 65532
fsGroupChangePolicy: OnRootMismatch
seccompProfile:
  type: RuntimeDefault
{{- end }}

{{- define "synod.containerSecurityContext" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities:
  drop: [ALL]
{{- end }}

{{- /* The part of the pod's spec that the Jobs for backups, drills and restores share. */ -}}
{{- define "synod.backupPod" -}}
restartPolicy: Never
serviceAccountName: synod
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  {{- include "synod.podSecurityContext" . | nindent 2 }}
{{- with .imagePullSecrets }}
imagePullSecrets:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .tolerations }}
tolerations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{- /* Arguments: configuration, memory. */ -}}
{{- define "synod.backupContainer" -}}
image: {{ quote (first .).image }}
imagePullPolicy: IfNotPresent
resources:
  requests:
    cpu: 100m
    memory: {{ last . }}
  limits:
    memory: {{ last . }}
securityContext:
  {{- include "synod.containerSecurityContext" . | nindent 2 }}
{{- end }}

{{- /* The name of a StorageClass. Arguments: configuration, class. */ -}}
{{- define "synod.storageClassName" }}
  {{- $config := first . }}
  {{- if and (eq (last .) "synod") $config.storage.preset }}{{ print "synod" $config.classSuffix | quote }}{{ else }}{{ quote (last .) }}{{ end }}
{{- end }}

{{- /* The nodes' container, as JSON. Argument: a dictionary of objects or of patches. */ -}}
{{- define "synod.nodeContainer" }}
  {{- $found := dict }}
  {{- range dig "StatefulSet/synod" "spec" "template" "spec" "containers" list . }}{{ if eq .name "synod" }}{{ $found = . }}{{ end }}{{ end }}
  {{- toJson $found }}
{{- end }}

{{- /* The environment variable of a setting. */ -}}
{{- define "synod.variable" }}SYNOD_{{ replace "." "_" . | upper }}{{ end }}

{{- /* The settings in the file and the environment, as JSON. Arguments: root context, dictionary of objects or of patches. */ -}}
{{- define "synod.findSettings" }}
  {{- $file := dig "ConfigMap/synod-settings" "data" "synod.toml" "" (last .) | fromToml }}
  {{- $environment := dict }}
  {{- range (include "synod.nodeContainer" (last .) | fromJson).env }}
    {{- $_ := set $environment .name (ternary (toString .value) (printf "$(%s)" .name) (hasKey . "value")) }}
  {{- end }}
  {{- $found := dict }}
  {{- range $key, $_ := (first .).Files.Get "files/setting-types.yaml" | fromYaml }}
    {{- $value := $file }}
    {{- range splitList "." $key }}{{ $value = get ($value | default dict) . }}{{ end }}
    {{- with join "," $value }}{{ $_ := set $found $key . }}{{ end }}
    {{- $variable := include "synod.variable" $key }}
    {{- if hasKey $environment $variable }}{{ $_ := set $found $key (get $environment $variable) }}{{ end }}
  {{- end }}
  {{- toJson $found }}
{{- end }}

{{- /* The peer host of a member. Arguments: configuration, member. */ -}}
{{- define "synod.peerHost" }}
  {{- $config := first . }}
  {{- with last . }}
    {{- if eq $config.network "mcs-gke" }}synod-{{ .pod }}.{{ .region }}.{{ .location }}.synod-peers.{{ $config.namespace }}.svc.clusterset.local
    {{- else if eq $config.network "mcs" }}synod-{{ .pod }}.{{ .region }}.synod-peers.{{ $config.namespace }}.svc.clusterset.local
    {{- else if $config.network }}synod-{{ .pod }}.{{ .region }}.{{ $config.domain }}
    {{- else }}synod-{{ .pod }}.synod-peers.{{ $config.namespace }}.svc
    {{- end }}
  {{- end }}
{{- end }}

{{- /* The volume from which a Job verifies the nodes. It lacks their private key. */ -}}
{{- define "synod.caVolume" -}}
- name: tls
  secret:
    secretName: {{ quote .tls.caSecret }}
    items:
      - {key: ca.crt, path: ca.crt}
{{- end }}
