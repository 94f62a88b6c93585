{{- define "synod.restore" }}
{{- if .restore }}
apiVersion: batch/v1
kind: Job
metadata:
  # A Job's pod template is immutable, so the name changes with the values.
  name: synod-restore-{{ pick . "restore" "bootstraps" "restoreFlags" "restoreIdentitySecret" "image" "imagePullSecrets" "tolerations" | merge (pick .tls "secret") | toJson | sha256sum | trunc 8 }}
  namespace: {{ quote .namespace }}
  labels:
    app.kubernetes.io/name: synod-restore
    app.kubernetes.io/part-of: synod
spec:
  # A retry resumes the previous attempt. The first attempts may start before the nodes run.
  backoffLimit: 10
  template:
    metadata:
      labels:
        # The NetworkPolicy admits pods with this label to the admin port.
        app.kubernetes.io/name: synod-backup
    spec:
      {{- include "synod.backupPod" . | nindent 6 }}
      {{- /* Init containers run one after the other. */}}
      {{- range $index, $keyspace := keys .restore | sortAlpha }}
      {{- if eq (add1 $index) (len $.restore) }}
      containers:
      {{- else if eq $index 0 }}
      initContainers:
      {{- end }}
        - name: {{ quote $keyspace }}
          {{- include "synod.backupContainer" (list $ "512Mi") | nindent 10 }}
          args:
            {{- if $.bootstraps }}
            - bootstrap
            - --from=/backups/{{ get $.restore $keyspace }}
            {{- else }}
            - snapshot
            - restore
            - /backups/{{ get $.restore $keyspace }}
            - --keyspace={{ $keyspace }}
            {{- end }}
            - --token-file=/etc/synod/operators/token
            {{- if $.tls }}
            - --cacert=/etc/synod/tls/ca.crt
            {{- end }}
            {{- /* `bootstrap` waits for every endpoint. */}}
            {{- range until (ternary (max 3 $.initialNodes | int) 1 (not $.bootstraps)) }}
            - --endpoints=synod-{{ . }}.synod-peers{{ if $.tls }}.{{ $.namespace }}.svc{{ end }}:7480
            {{- end }}
            {{- if $.restoreIdentitySecret }}
            - --identity=/etc/synod/identity/identity
            {{- end }}
            {{- range get ($.restoreFlags | default dict) $keyspace | default list }}
            - {{ quote . }}
            {{- end }}
          volumeMounts:
            - {name: backups, mountPath: /backups, readOnly: true}
            - {name: operators, mountPath: /etc/synod/operators, readOnly: true}
            {{- if $.tls }}
            - {name: tls, mountPath: /etc/synod/tls, readOnly: true}
            {{- end }}
            {{- if $.restoreIdentitySecret }}
            - {name: identity, mountPath: /etc/synod/identity, readOnly: true}
            {{- end }}
      {{- end }}
      volumes:
        - name: backups
          persistentVolumeClaim: {claimName: synod-backups}
        {{- if $.tls }}
        {{- include "synod.caVolume" . | nindent 8 }}
        {{- end }}
        - name: operators
          secret: {secretName: synod-operators, defaultMode: 0440}
        {{- with .restoreIdentitySecret }}
        - name: identity
          secret: {secretName: {{ quote . }}, defaultMode: 0440}
        {{- end }}
{{- end }}
{{- end }}
{{- include "synod.output" (list . "synod.restore") }}
