{{- /*
A Job that runs `synod preflight` in a pod like the new ones, before an upgrade or a rollback changes anything. A rollback runs the
hooks of the old revision, so the command decides at run time. For Argo CD, the Job is a hook in the wave before the StatefulSet.
*/ -}}

{{- /* Arguments: configuration, name, wave. */ -}}
{{- define "synod.preflight.metadata" -}}
metadata:
  name: {{ index . 1 }}
  namespace: {{ quote (first .).namespace }}
  labels: {app.kubernetes.io/name: synod-preflight}
  annotations:
    helm.sh/hook: {{ ternary "pre-rollback" "pre-upgrade,pre-rollback" (first .).hasNoPods }}
    {{- /* After the hooks that write Secrets. */}}
    helm.sh/hook-weight: "{{ add 10 (last .) }}"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-succeeded,hook-failed
    argocd.argoproj.io/hook: Sync
    argocd.argoproj.io/sync-wave: "{{ last . }}"
{{- end }}

{{- /*
Makes the Secrets of the volumes optional, so that the command can name a missing one at once, and accept one that is issued later.
Arguments: the pod's spec, its container, the names of the Secrets that the release issues.
*/ -}}
{{- define "synod.preflight.secrets" }}
  {{- $container := index . 1 }}
  {{- $issued := last . }}
  {{- range $volume := (first .).volumes }}
    {{- $sources := list .secret }}
    {{- range (.projected).sources }}{{ $sources = append $sources (or .secret .configMap) }}{{ end }}
    {{- range $source := compact $sources }}
      {{- $name := or .secretName .name }}
      {{- range $mount := $container.volumeMounts }}
        {{- range ternary ($source.items | default (list dict)) list (eq .name $volume.name) }}
          {{- $path := ternary $mount.mountPath (print $mount.mountPath "/" .path) (or (not .path) (hasKey $mount "subPath")) }}
          {{- if has $name $issued }}
            {{- $_ := set $container "args" (append $container.args (print "--issued=" $path)) }}
          {{- else if not $source.optional }}
            {{- $object := ternary (print "the Secret " $name) (print .key " in " $name) (not .key) }}
            {{- $_ := set $container "args" (append $container.args (print "--requires=" $path "=" $object)) }}
          {{- end }}
        {{- end }}
      {{- end }}
      {{- $_ := set . "optional" true }}
      {{- range $container.envFrom }}{{ if eq (dig "secretRef" "name" "" .) $name }}{{ $_ := set .secretRef "optional" true }}{{ end }}{{ end }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /* Arguments: root context, dictionary of the release's objects. */ -}}
{{- define "synod.preflight" }}
{{- $root := first . }}
{{- $objects := last . }}
{{- $running := lookup "apps/v1" "StatefulSet" $root.config.namespace "synod" }}
{{- $config := dict "namespace" $root.config.namespace "hasNoPods" (and (not (empty $running)) (not ($running.status).replicas)) }}
{{- $set := (get $objects "StatefulSet/synod").spec }}
{{- $template := toJson $set.template }}
{{- $issued := list }}
{{- if or $root.config.certificates.job $root.config.certificates.renewal }}{{ $issued = append $issued "synod-certificates" }}{{ end }}
{{- if $root.config.certificates.trustSecret }}{{ $issued = append $issued "synod-ca" }}{{ end }}
{{- if and $root.config.certificates.job $root.config.tls.withCertificates }}{{ $issued = append $issued "synod-tls" }}{{ end }}
{{- if $root.config.createsToken }}{{ $issued = append $issued "synod-operators" }}{{ end }}
{{- $nodes := dig "NetworkPolicy/synod" "spec" "podSelector" dict $objects }}
{{- $ingress := list }}
{{- $peers := list }}
{{- range $objects }}
  {{- $reference := printf `("configMap\w*":\{(?:[^{}]|\{[^{}]*\})*?"name":"%s)"` (regexQuoteMeta .metadata.name) }}
  {{- if and (eq .kind "ConfigMap") (regexMatch $reference $template) }}
    {{- /* The release's own ConfigMap changes only after the hooks. */}}
    {{- $template = regexReplaceAll $reference $template `${1}-preflight"` }}
---
{{ omit . "metadata" | toYaml }}
{{ include "synod.preflight.metadata" (list $config (print .metadata.name "-preflight") -2) }}
  {{- else if eq .kind "Certificate" }}
    {{- $issued = append $issued .spec.secretName }}
  {{- else if and (eq .kind "NetworkPolicy") (deepEqual .spec.podSelector $nodes) }}
    {{- $ingress = concat $ingress (.spec.ingress | default list) }}
    {{- range .spec.egress }}
      {{- if or (not .ports) (has (dict "port" 7400.0 "protocol" "UDP") .ports) }}{{ $peers = concat $peers (.to | default (list dict)) }}{{ end }}
    {{- end }}
  {{- end }}
{{- end }}

{{- $template = fromJson $template }}
{{- $pod := omit $template.spec "topologySpreadConstraints" "priorityClassName" "priority" "readinessGates" "resources" }}
{{- with $pod.affinity }}{{ $_ := set $pod "affinity" (pick . "nodeAffinity") }}{{ end }}
{{- $container := dict }}
{{- range $pod.containers }}
  {{- if eq .name "synod" }}{{ $container = omit . "ports" "lifecycle" "startupProbe" "livenessProbe" "readinessProbe" }}{{ end }}
{{- end }}
{{- range $container.env }}
  {{- if contains "apps.kubernetes.io/pod-index" (toJson .valueFrom) }}{{ $_ := set (unset . "valueFrom") "value" "{index}" }}{{ end }}
{{- end }}

{{- $args := list "preflight" (printf "--pods=%v" $set.replicas) (printf "--running=%s:7480" $set.serviceName) "--installed=/etc/synod/installed" }}
{{- /* The operator sets the number of pods, and Argo CD is told to ignore it. */}}
{{- if and $root.config.operator (not $root.config.seesCluster) }}{{ $args = append $args "--keeps-pods" }}{{ end }}
{{- range rest $container.args }}{{ if not (regexMatch "^--(bootstrap|trust-join-document)" .) }}{{ $args = append $args . }}{{ end }}{{ end }}
{{- if not (has dict $peers) }}
  {{- range uniq $peers }}{{ with .ipBlock }}{{ $args = append $args (print "--peer-range=" .cidr) }}{{ end }}{{ end }}
{{- end }}
{{- if $root.config.assumesDefaults }}{{ $args = append $args "--assumed-compatibility=0.8" }}{{ end }}
{{- $_ := set $container "args" $args }}
{{- if or $root.config.certificates.job (eq $root.config.certificates.source "cert-manager") }}
  {{- $_ := set $container "env" (append $container.env (dict "name" "SYNOD_PREFLIGHT_NODES" "value" (join "," $root.config.nodes))) }}
{{- end }}
{{- include "synod.preflight.secrets" (list $pod $container $issued) }}

{{- range $pod.volumes }}{{ if .persistentVolumeClaim }}{{ $_ := set (unset . "persistentVolumeClaim") "emptyDir" dict }}{{ end }}{{ end }}
{{- $live := list }}
{{- range list "synod-settings" "synod-region" }}
  {{- $live = append $live (dict "configMap" (dict "name" . "optional" true)) }}
{{- end }}
{{- $volumes := append $pod.volumes (dict "name" "installed" "projected" (dict "sources" $live)) }}
{{- range $set.volumeClaimTemplates }}{{ $volumes = append $volumes (dict "name" .metadata.name "emptyDir" dict) }}{{ end }}
{{- $_ := set $container "volumeMounts" (append $container.volumeMounts (dict "name" "installed" "mountPath" "/etc/synod/installed" "readOnly" true)) }}
{{- /* With a smaller CPU request, a busy machine leaves the check too little time. */}}
{{- $_ := set $container "resources" (dict "requests" (dict "cpu" "100m" "memory" "64Mi") "limits" (dict "memory" "128Mi")) }}
{{- $_ := set $container "terminationMessagePolicy" "FallbackToLogsOnError" }}
{{- /* Unlike the Job's deadline, that of the pod keeps it for `kubectl describe`. It does not apply to an unscheduled pod. */}}
{{- $own := dict "containers" (list $container) "volumes" $volumes "restartPolicy" "Never" "activeDeadlineSeconds" 110 "terminationGracePeriodSeconds" 1 }}
{{- range $key, $value := $own }}{{ $_ := set $pod $key $value }}{{ end }}
{{- /* Services, the disruption budget, spread constraints, the PodMonitor and the operator select the nodes by this label. */}}
{{- $_ := set $template.metadata.labels "app.kubernetes.io/name" "synod-preflight" }}
{{- /* A service mesh's sidecar would keep the pod from completing. */}}
{{- $_ := set $template.metadata.labels "sidecar.istio.io/inject" "false" }}
{{- $_ := set $template.metadata "annotations" (merge (dict "linkerd.io/inject" "disabled") ($template.metadata.annotations | default dict)) }}
{{- $job := dict "spec" (dict "backoffLimit" 0 "activeDeadlineSeconds" 150 "ttlSecondsAfterFinished" 3600 "template" (set $template "spec" $pod)) }}
{{- include "synod.merge" (list $job (get $root.Values.patches "Job/synod-preflight" | default dict)) }}
---
apiVersion: batch/v1
kind: Job
{{- /* A Job's pod template is immutable, and kubectl may apply this one as an ordinary object. */}}
{{ include "synod.preflight.metadata" (list $config (print "synod-preflight-" (toJson $job | sha256sum | trunc 8)) -1) }}
spec:
  {{- toYaml $job.spec | nindent 2 }}
{{- if $ingress }}
{{- $port := list (dict "port" 7480 "protocol" "TCP") }}
{{- $self := dict "matchLabels" (dict "app.kubernetes.io/name" "synod-preflight") }}
---
# If the nodes' own policies were deleted, a policy with only the Job's rule would cut them off from peers and clients.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
{{ include "synod.preflight.metadata" (list $config "synod-preflight-nodes" -2) }}
spec:
  podSelector: {{ toJson $nodes }}
  policyTypes: [Ingress]
  ingress: {{ append $ingress (dict "from" (list (dict "podSelector" $self)) "ports" $port) | toJson }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
{{ include "synod.preflight.metadata" (list $config "synod-preflight" -2) }}
spec:
  podSelector: {{ toJson $self }}
  policyTypes: [Ingress, Egress]
  egress:
    - to: [{podSelector: {{ toJson $nodes }}}]
      ports: {{ toJson $port }}
    - ports: [{port: 53, protocol: UDP}, {port: 53, protocol: TCP}]
{{- end }}
{{- end }}

{{- include "synod.configure" . }}
{{- $objects := dict }}
{{- include "synod.objects" (list . $objects) }}
{{- include "synod.preflight" (list . $objects) }}
