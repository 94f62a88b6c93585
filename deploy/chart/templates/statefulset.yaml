{{- define "synod.statefulset" }}
{{- $gracePeriod := int .terminationGracePeriodSeconds }}
{{- /* After the wait for a maintenance permit, at least 45 s remain to drain and stop. */}}
{{- $permitWait := min (div (mul $gracePeriod 5) 6) (sub $gracePeriod 45) }}
{{- $settings := deepCopy .settings }}
{{- if .token }}{{ $_ := unset $settings "admin.token_file" }}{{ end }}
{{- $tokenItems := ternary ", items: [{key: token-hash, path: token}]" "" (not (empty .mountsTokenHash)) }}
{{- $scheme := ternary ", scheme: HTTPS" "" (hasKey $settings "http_tls.cert_file") }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: synod
  namespace: {{ quote .namespace }}
  labels:
    {{- include "synod.labels" . | nindent 4 }}
spec:
  serviceName: synod-peers
  replicas: {{ .replicas }}
  {{- /* With OrderedReady, the first pod would never become ready, because it needs a quorum. */}}
  podManagementPolicy: Parallel
  minReadySeconds: 10
  updateStrategy:
    {{- if .operator }}
    type: OnDelete
    {{- else }}
    type: RollingUpdate
    rollingUpdate:
      partition: 0
    {{- end }}
  {{- /* A volume holds Paxos promises that other nodes rely on. */}}
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  selector:
    matchLabels:
      app.kubernetes.io/name: synod
  template:
    metadata:
      labels:
        {{- include "synod.labels" . | nindent 8 }}
    spec:
      serviceAccountName: synod
      automountServiceAccountToken: false
      enableServiceLinks: false
      priorityClassName: synod-critical{{ .classSuffix }}
      terminationGracePeriodSeconds: {{ $gracePeriod }}
      securityContext:
        {{- include "synod.podSecurityContext" . | nindent 8 }}
      {{- with .imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- $nodeSelector := .nodeSelector | default dict }}
      {{- $tolerations := .tolerations | default list }}
      {{- if eq .network "host-network" }}
      {{- $nodeSelector = merge dict $nodeSelector (dict "synod.dev/dedicated" "true") }}
      {{- $tolerations = prepend $tolerations (dict "key" "synod.dev/dedicated" "operator" "Exists" "effect" "NoSchedule") }}
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      {{- end }}
      {{- with $nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- if ne .spread "none" }}
      topologySpreadConstraints:
        {{- if eq .spread "zones" }}
        {{- /* Without minDomains, the pods would share the zones that exist, and one zone could take a majority. */}}
        - maxSkew: 1
          minDomains: {{ .minDomains }}
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: synod
        {{- end }}
        - maxSkew: 1
          {{- if eq .spread "machines" }}
          minDomains: {{ .initialNodes | default .minDomains }}
          {{- end }}
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: synod
      {{- end }}
      containers:
        - name: synod
          image: {{ quote .image }}
          imagePullPolicy: IfNotPresent
          args:
            - start
            - --settings=/etc/synod/settings/synod.toml
          env:
            - name: REGION
              valueFrom:
                configMapKeyRef: {name: synod-region, key: region}
            - name: POD_INDEX
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            - name: SYNOD_NODE
              value: $(REGION)-$(POD_INDEX)
            - name: SYNOD_RELUCTANCE
              {{- if hasKey $settings "reluctance" }}
              value: {{ quote $settings.reluctance }}
              {{- $_ := unset $settings "reluctance" }}
              {{- else }}
              valueFrom:
                configMapKeyRef: {name: synod-region, key: reluctance}
              {{- end }}
            - name: SYNOD_CERTIFICATES_CERT_FILE
              value: /etc/synod/certificates/node-$(POD_INDEX).pem
            - name: SYNOD_CERTIFICATES_KEY_FILE
              value: /etc/synod/certificates/node-$(POD_INDEX).key
            {{- /* Only for bootstrapUntil. As a reference, it restarts no pod when it changes. */}}
            - name: SYNOD_BOOTSTRAP
              valueFrom:
                configMapKeyRef: {name: synod-founding, key: bootstrap, optional: true}
            {{- /* Join documents for pods that you add manually: REGION-N.toml in the ConfigMap synod-join. */}}
            - name: SYNOD_JOIN
              value: /etc/synod/join
            {{- /* A pod with an empty disk asks its peers to admit it, and is promoted once it has caught up. */}}
            - name: SYNOD_SELF_JOIN_ROLE
              value: {{ dig "self_join.role" "voter" $settings | quote }}
              {{- $_ := unset $settings "self_join.role" }}
            {{- /* Deleting this Service signals an uninstall, so `synod drain` stops waiting for a permit. */}}
            - name: PEERS_SERVICE
              value: synod-peers
            {{- if ne .zones "none" }}
            {{- /* Kubernetes 1.35 copies this label from the Node. */}}
            - name: SYNOD_ADVERTISE_ZONE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
            {{- end }}
            {{- if eq .zones "node" }}
            - name: SYNOD_ADVERTISE_KUBERNETES_NODE
              valueFrom:
                fieldRef: {fieldPath: spec.nodeName}
            - name: SYNOD_CLI_BOOTSTRAP_RECORD
              value: synod-bootstrap
            {{- end }}
            {{- if .tls }}
            - name: ETCDCTL_CACERT
              value: /etc/synod/tls/ca.crt
            {{- end }}
            {{- if .tls.requiresClientCertificates }}
            {{- /* Commands in the pod have no client certificate, so all of them use the admin port. */}}
            - name: SYNOD_ENDPOINTS
              value: 127.0.0.1:7480
            {{- end }}
            {{- range $key, $value := $settings }}
            - name: {{ include "synod.variable" $key }}
              value: {{ quote $value }}
            {{- end }}
            {{- if .token }}
            - name: SYNOD_ADMIN_TOKEN_FILE
              value: /etc/synod/operators/token
            {{- end }}
            {{- if hasKey $settings "backup.url" }}
            {{- /* `synod backup restore` and `verify` in the pod need more scratch space than /tmp has. */}}
            - name: TMPDIR
              value: /var/lib/synod
            {{- end }}
          {{- with .bucket.secret }}
          envFrom:
            - secretRef: {name: {{ quote . }}}
          {{- end }}
          ports:
            - {name: peers, containerPort: 7400, protocol: UDP}
            - {name: clients, containerPort: 2379, protocol: TCP}
            - {name: http, containerPort: 7480, protocol: TCP}
          {{- /* Allows ten minutes to replay the journal. */}}
          startupProbe:
            httpGet: {path: /livez, port: http{{ $scheme }}}
            periodSeconds: 5
            timeoutSeconds: 3
            failureThreshold: 120
            terminationGracePeriodSeconds: 20
          {{- /* Independent of peers: a restart repairs no network. A hung node gets a short grace period. */}}
          livenessProbe:
            httpGet: {path: /livez, port: http{{ $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 3
            failureThreshold: 6
            terminationGracePeriodSeconds: 20
          {{- /* Independent of the quorum: in a partition, the node still serves stale reads. */}}
          readinessProbe:
            httpGet: {path: /readyz, port: http{{ $scheme }}}
            periodSeconds: 5
            timeoutSeconds: 3
            failureThreshold: 2
          lifecycle:
            {{- /* Waits until all quorums tolerate the loss of this node, and then drains it. */}}
            preStop:
              exec:
                command:
                  - /usr/bin/synod
                  - drain
                  - --linger=5s
                  - --timeout=20s
                  - --wait={{ ternary (printf "%dm" (div $permitWait 60)) (printf "%ds" $permitWait) (eq (mod $permitWait 60) 0) }}
          {{- /* No CPU limit: throttling causes slow fsyncs and leader elections. */}}
          resources:
            requests:
              cpu: {{ quote .cpu }}
              memory: {{ quote .memory }}
            limits:
              memory: {{ quote .memory }}
          securityContext:
            {{- include "synod.containerSecurityContext" . | nindent 12 }}
          volumeMounts:
            {{- /* The whole directory, because Kubernetes does not update subPath mounts. */}}
            - {name: certificates, mountPath: /etc/synod/certificates, readOnly: true}
            - {name: data, mountPath: /var/lib/synod}
            - {name: settings, mountPath: /etc/synod/settings, readOnly: true}
            - {name: join, mountPath: /etc/synod/join, readOnly: true}
            - {name: tmp, mountPath: /tmp}
            {{- if .token }}
            - {name: operators, mountPath: /etc/synod/operators, readOnly: true}
            {{- end }}
            {{- if .bucket.secret }}
            - {name: bucket, mountPath: /etc/synod/bucket, readOnly: true}
            {{- end }}
            {{- if .tls }}
            - {name: tls, mountPath: /etc/synod/tls, readOnly: true}
            {{- end }}
            {{- if eq .zones "node" }}
            - {name: kubernetes, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
            {{- end }}
      volumes:
        - name: certificates
          {{- if eq .certificates.source "secret" }}
          secret: {secretName: synod-certificates, defaultMode: 0440}
          {{- else }}
          projected:
            defaultMode: 0440
            sources:
              {{- if .certificates.trustSecret }}
              - secret:
                  name: synod-ca
                  items:
                    - {key: tls.crt, path: ca.pem}
              {{- else }}
              - configMap:
                  name: synod-authority
                  items:
                    - {key: ca.pem, path: ca.pem}
              {{- end }}
              {{- range $index, $_ := .nodes }}
              - secret:
                  name: synod-{{ $index }}-certificate
                  items:
                    - {key: tls.crt, path: node-{{ $index }}.pem}
                    - {key: tls.key, path: node-{{ $index }}.key}
              {{- end }}
          {{- end }}
        - name: settings
          configMap: {name: synod-settings}
        - name: join
          configMap: {name: synod-join, optional: true}
        - name: tmp
          emptyDir: {sizeLimit: 64Mi}
        {{- if .token }}
        - name: operators
          secret: {secretName: synod-operators, defaultMode: 0440{{ $tokenItems }}}
        {{- end }}
        {{- with .bucket.secret }}
        - name: bucket
          secret: {secretName: {{ quote . }}, defaultMode: 0440}
        {{- end }}
        {{- with .tls.secret }}
        - name: tls
          {{- if eq . $.tls.caSecret }}
          secret: {secretName: {{ quote . }}, defaultMode: 0440}
          {{- else }}
          projected:
            defaultMode: 0440
            sources:
              - secret:
                  name: {{ quote . }}
                  items:
                    - {key: tls.crt, path: tls.crt}
                    - {key: tls.key, path: tls.key}
              - secret:
                  name: {{ quote $.tls.caSecret }}
                  items:
                    - {key: ca.crt, path: ca.crt}
          {{- end }}
        {{- end }}
        {{- if eq .zones "node" }}
        - name: kubernetes
          projected:
            sources:
              - serviceAccountToken: {path: token}
              - downwardAPI:
                  items:
                    - {path: namespace, fieldRef: {fieldPath: metadata.namespace}}
              - configMap:
                  name: kube-root-ca.crt
                  items:
                    - {key: ca.crt, path: ca.crt}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
        labels:
          {{- include "synod.labels" . | nindent 10 }}
      spec:
        accessModes: [{{ .storage.accessMode }}]
        {{- with .storage.class }}
        storageClassName: {{ include "synod.storageClassName" (list $ .) }}
        {{- end }}
        resources:
          requests:
            storage: {{ quote .storage.size }}
{{- end }}
{{- include "synod.output" (list . "synod.statefulset") }}
