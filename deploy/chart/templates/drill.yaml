{{- define "synod.drill" }}
{{- if .drill }}
{{- $secrets := dict "operators" (.backup.tokenSecret | default "synod-operators") "bucket" .bucket.secret "identity" .drill.identitySecret "tls" .drill.tlsSecret }}
{{- $mountsCa := and .tls (not .drill.tlsSecret) }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: synod-drill
  namespace: {{ quote .namespace }}
  labels:
    app.kubernetes.io/name: synod-drill
    app.kubernetes.io/part-of: synod
spec:
  schedule: {{ quote .drill.schedule }}
  timeZone: Etc/UTC
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 3600
  successfulJobsHistoryLimit: 3
  failedJobsHistoryLimit: 3
  jobTemplate:
    metadata:
      labels:
        app.kubernetes.io/name: synod-drill
    spec:
      backoffLimit: 2
      activeDeadlineSeconds: 21600
      template:
        metadata:
          labels:
            app.kubernetes.io/name: synod-drill
        spec:
          {{- include "synod.backupPod" . | nindent 10 }}
          containers:
            - name: drill
              {{- include "synod.backupContainer" (list . (.drill.memory | default "1Gi")) | nindent 14 }}
              args:
                - backup
                - drill
                - --local
                - --work-dir=/var/lib/synod
                - --token-file=/etc/synod/operators/token
                {{- range $index, $_ := .nodes }}
                - --endpoints={{ if hasKey $.settings "http_tls.cert_file" }}https://{{ end }}synod-{{ $index }}.synod-peers.{{ $.namespace }}.svc:7480
                {{- end }}
                {{- if .drill.identitySecret }}
                - --identity=/etc/synod/identity/identity
                {{- end }}
                {{- if or .tls .drill.tlsSecret }}
                - --cacert=/etc/synod/tls/ca.crt
                {{- if and .drill.tlsSecret (hasKey .settings "http_tls.trusted_ca_file") }}
                - --cert=/etc/synod/tls/tls.crt
                - --key=/etc/synod/tls/tls.key
                {{- end }}
                {{- end }}
                {{- range .drill.flags }}
                - {{ quote . }}
                {{- end }}
              {{- with .bucket.secret }}
              envFrom:
                - secretRef: {name: {{ quote . }}}
              {{- end }}
              volumeMounts:
                - {name: work, mountPath: /var/lib/synod}
                {{- if $mountsCa }}
                - {name: tls, mountPath: /etc/synod/tls, readOnly: true}
                {{- end }}
                {{- range $name, $secret := $secrets }}
                {{- if $secret }}
                - {name: {{ $name }}, mountPath: /etc/synod/{{ $name }}, readOnly: true}
                {{- end }}
                {{- end }}
          volumes:
            - name: work
              emptyDir: {sizeLimit: {{ .drill.size | default .storage.size | quote }}}
            {{- if $mountsCa }}
            {{- include "synod.caVolume" . | nindent 12 }}
            {{- end }}
            {{- range $name, $secret := $secrets }}
            {{- if $secret }}
            - name: {{ $name }}
              secret: {secretName: {{ quote $secret }}, defaultMode: 0440}
            {{- end }}
            {{- end }}
{{- if .networkPolicy }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: synod-drill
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
              app.kubernetes.io/name: synod-drill
      ports:
        - {port: 7480, protocol: TCP}
{{- end }}
{{- end }}
{{- end }}
{{- include "synod.output" (list . "synod.drill") }}
