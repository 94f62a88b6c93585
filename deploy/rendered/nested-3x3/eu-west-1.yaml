apiVersion: v1
kind: Namespace
metadata:
  labels:
    app.kubernetes.io/name: synod
    app.kubernetes.io/part-of: synod
    pod-security.kubernetes.io/audit: restricted
    pod-security.kubernetes.io/enforce: restricted
    pod-security.kubernetes.io/warn: restricted
  name: synod
---
allowVolumeExpansion: true
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: synod
parameters:
  csi.storage.k8s.io/fstype: ext4
  provisioned-iops-on-create: "6000"
  provisioned-throughput-on-create: 400Mi
  type: hyperdisk-balanced
provisioner: pd.csi.storage.gke.io
reclaimPolicy: Retain
volumeBindingMode: WaitForFirstConsumer
---
apiVersion: v1
automountServiceAccountToken: false
kind: ServiceAccount
metadata:
  labels:
    app.kubernetes.io/name: synod
    app.kubernetes.io/part-of: synod
  name: synod
  namespace: synod
---
apiVersion: v1
data:
  region: eu-west-1
  reluctance: "1"
kind: ConfigMap
metadata:
  name: synod-region
  namespace: synod
---
apiVersion: v1
data:
  synod.toml: |
    # Nine nodes in three regions; both phases need two nodes in each of two regions. Any region may be lost, any three nodes may
    # be lost, and one node of every region may be away at once: the default for production. A write waits for the nearest
    # other region.
    #
    # The settings of every node; their differences come from the environment (base/statefulset.yaml). All other keys, with
    # their defaults, are in deploy/synod.toml.
    cluster = "example"
    data_dir = "/var/lib/synod/node"

    # The rule names regions, so it holds whichever zones the members have.
    system = "2 of (majority@us-east-1, majority@eu-west-1, majority@ap-northeast-1)"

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

    # Peers are dialled as GKE names pods of its fleet: pod, membership, location of the membership (components/mcs-gke).
    # Clients get `client_url` from the call MemberList: for every member the Service of the region where they ask.
    [[member]]
    node = 1
    name = "us-east-1-0"
    region = "us-east-1"
    address = "synod-0.us-east-1.us-east1.synod-peers.synod.svc.clusterset.local:7400"
    client_url = "http://synod.synod.svc:2379"

    [[member]]
    node = 2
    name = "us-east-1-1"
    region = "us-east-1"
    address = "synod-1.us-east-1.us-east1.synod-peers.synod.svc.clusterset.local:7400"
    client_url = "http://synod.synod.svc:2379"

    [[member]]
    node = 3
    name = "us-east-1-2"
    region = "us-east-1"
    address = "synod-2.us-east-1.us-east1.synod-peers.synod.svc.clusterset.local:7400"
    client_url = "http://synod.synod.svc:2379"

    [[member]]
    node = 4
    name = "eu-west-1-0"
    region = "eu-west-1"
    address = "synod-0.eu-west-1.europe-west1.synod-peers.synod.svc.clusterset.local:7400"
    client_url = "http://synod.synod.svc:2379"

    [[member]]
    node = 5
    name = "eu-west-1-1"
    region = "eu-west-1"
    address = "synod-1.eu-west-1.europe-west1.synod-peers.synod.svc.clusterset.local:7400"
    client_url = "http://synod.synod.svc:2379"

    [[member]]
    node = 6
    name = "eu-west-1-2"
    region = "eu-west-1"
    address = "synod-2.eu-west-1.europe-west1.synod-peers.synod.svc.clusterset.local:7400"
    client_url = "http://synod.synod.svc:2379"

    [[member]]
    node = 7
    name = "ap-northeast-1-0"
    region = "ap-northeast-1"
    address = "synod-0.ap-northeast-1.asia-northeast1.synod-peers.synod.svc.clusterset.local:7400"
    client_url = "http://synod.synod.svc:2379"

    [[member]]
    node = 8
    name = "ap-northeast-1-1"
    region = "ap-northeast-1"
    address = "synod-1.ap-northeast-1.asia-northeast1.synod-peers.synod.svc.clusterset.local:7400"
    client_url = "http://synod.synod.svc:2379"

    [[member]]
    node = 9
    name = "ap-northeast-1-2"
    region = "ap-northeast-1"
    address = "synod-2.ap-northeast-1.asia-northeast1.synod-peers.synod.svc.clusterset.local:7400"
    client_url = "http://synod.synod.svc:2379"
kind: ConfigMap
metadata:
  name: synod-settings
  namespace: synod
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/name: synod
    app.kubernetes.io/part-of: synod
  name: synod
  namespace: synod
spec:
  ports:
  - appProtocol: kubernetes.io/h2c
    name: clients
    port: 2379
    protocol: TCP
    targetPort: clients
  selector:
    app.kubernetes.io/name: synod
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/name: synod
    app.kubernetes.io/part-of: synod
  name: synod-peers
  namespace: synod
spec:
  clusterIP: None
  ports:
  - name: peers
    port: 7400
    protocol: UDP
    targetPort: peers
  - name: http
    port: 7480
    protocol: TCP
    targetPort: http
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: synod
---
apiVersion: scheduling.k8s.io/v1
description: Members of a consensus group, whose number is fixed and small.
globalDefault: false
kind: PriorityClass
metadata:
  labels:
    app.kubernetes.io/name: synod
    app.kubernetes.io/part-of: synod
  name: synod-critical
preemptionPolicy: PreemptLowerPriority
value: 1000000
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  labels:
    app.kubernetes.io/name: synod
    app.kubernetes.io/part-of: synod
  name: synod
  namespace: synod
spec:
  minReadySeconds: 10
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  podManagementPolicy: Parallel
  replicas: 3
  selector:
    matchLabels:
      app.kubernetes.io/name: synod
  serviceName: synod-peers
  template:
    metadata:
      labels:
        app.kubernetes.io/name: synod
        app.kubernetes.io/part-of: synod
    spec:
      automountServiceAccountToken: false
      containers:
      - args:
        - start
        - --settings=/etc/synod/settings/synod.toml
        env:
        - name: REGION
          valueFrom:
            configMapKeyRef:
              key: region
              name: synod-region
        - name: POD_INDEX
          valueFrom:
            fieldRef:
              fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
        - name: SYNOD_NODE
          value: $(REGION)-$(POD_INDEX)
        - name: SYNOD_RELUCTANCE
          valueFrom:
            configMapKeyRef:
              key: reluctance
              name: synod-region
        - name: SYNOD_CERTIFICATES_CERT_FILE
          value: /etc/synod/certificates/node-$(POD_INDEX).pem
        - name: SYNOD_CERTIFICATES_KEY_FILE
          value: /etc/synod/certificates/node-$(POD_INDEX).key
        - name: SYNOD_BOOTSTRAP
          valueFrom:
            configMapKeyRef:
              key: bootstrap
              name: synod-founding
              optional: true
        - name: SYNOD_JOIN
          value: /etc/synod/join
        - name: SYNOD_SELF_JOIN_ROLE
          value: voter
        - name: PEERS_SERVICE
          value: synod-peers
        - name: SYNOD_ADVERTISE_ZONE
          valueFrom:
            fieldRef:
              fieldPath: metadata.labels['topology.kubernetes.io/zone']
        - name: SYNOD_ADMIN_CLIENT_PORT_OPERATIONS
          valueFrom:
            configMapKeyRef:
              key: client_port_operations
              name: synod-security
              optional: true
        envFrom:
        - configMapRef:
            name: synod-security
            optional: true
        image: registry.example.com/synod:0.7.0
        imagePullPolicy: IfNotPresent
        lifecycle:
          preStop:
            exec:
              command:
              - /usr/bin/synod
              - drain
              - --linger=5s
              - --timeout=20s
              - --wait=50m
        livenessProbe:
          failureThreshold: 6
          httpGet:
            path: /livez
            port: http
          periodSeconds: 10
          terminationGracePeriodSeconds: 20
          timeoutSeconds: 3
        name: synod
        ports:
        - containerPort: 7400
          name: peers
          protocol: UDP
        - containerPort: 2379
          name: clients
          protocol: TCP
        - containerPort: 7480
          name: http
          protocol: TCP
        readinessProbe:
          failureThreshold: 2
          httpGet:
            path: /readyz
            port: http
          periodSeconds: 5
          timeoutSeconds: 3
        resources:
          limits:
            memory: 2Gi
          requests:
            cpu: "1"
            memory: 2Gi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        startupProbe:
          failureThreshold: 120
          httpGet:
            path: /livez
            port: http
          periodSeconds: 5
          terminationGracePeriodSeconds: 20
          timeoutSeconds: 3
        volumeMounts:
        - mountPath: /etc/synod/certificates
          name: certificates
          readOnly: true
        - mountPath: /var/lib/synod
          name: data
        - mountPath: /etc/synod/settings
          name: settings
          readOnly: true
        - mountPath: /etc/synod/join
          name: join
          readOnly: true
        - mountPath: /tmp
          name: tmp
        - mountPath: /etc/synod/default-token
          name: default-token
          readOnly: true
      enableServiceLinks: false
      priorityClassName: synod-critical
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: synod
      terminationGracePeriodSeconds: 3600
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/name: synod
        maxSkew: 1
        minDomains: 3
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: DoNotSchedule
      - labelSelector:
          matchLabels:
            app.kubernetes.io/name: synod
        maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: DoNotSchedule
      volumes:
      - name: certificates
        projected:
          defaultMode: 288
          sources:
          - configMap:
              items:
              - key: ca.pem
                path: ca.pem
              name: synod-authority
          - secret:
              items:
              - key: tls.crt
                path: node-0.pem
              - key: tls.key
                path: node-0.key
              name: synod-0-certificate
          - secret:
              items:
              - key: tls.crt
                path: node-1.pem
              - key: tls.key
                path: node-1.key
              name: synod-1-certificate
          - secret:
              items:
              - key: tls.crt
                path: node-2.pem
              - key: tls.key
                path: node-2.key
              name: synod-2-certificate
      - configMap:
          name: synod-settings
        name: settings
      - configMap:
          name: synod-join
          optional: true
        name: join
      - emptyDir:
          sizeLimit: 64Mi
        name: tmp
      - name: default-token
        secret:
          defaultMode: 288
          optional: true
          secretName: synod-operators
  updateStrategy:
    rollingUpdate:
      partition: 0
    type: RollingUpdate
  volumeClaimTemplates:
  - metadata:
      labels:
        app.kubernetes.io/name: synod
        app.kubernetes.io/part-of: synod
      name: data
    spec:
      accessModes:
      - ReadWriteOncePod
      resources:
        requests:
          storage: 50Gi
      storageClassName: synod
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  labels:
    app.kubernetes.io/name: synod
    app.kubernetes.io/part-of: synod
  name: synod
  namespace: synod
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: synod
  unhealthyPodEvictionPolicy: AlwaysAllow
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: synod-0
  namespace: synod
spec:
  commonName: node-4.example.synod
  dnsNames:
  - node-4.example.synod
  duration: 2160h0m0s
  issuerRef:
    kind: Issuer
    name: synod-ca
  privateKey:
    algorithm: ECDSA
    encoding: PKCS8
    size: 256
  secretName: synod-0-certificate
  uris:
  - spiffe://example/region/eu-west-1/node/4
  usages:
  - digital signature
  - server auth
  - client auth
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: synod-1
  namespace: synod
spec:
  commonName: node-5.example.synod
  dnsNames:
  - node-5.example.synod
  duration: 2160h0m0s
  issuerRef:
    kind: Issuer
    name: synod-ca
  privateKey:
    algorithm: ECDSA
    encoding: PKCS8
    size: 256
  secretName: synod-1-certificate
  uris:
  - spiffe://example/region/eu-west-1/node/5
  usages:
  - digital signature
  - server auth
  - client auth
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: synod-2
  namespace: synod
spec:
  commonName: node-6.example.synod
  dnsNames:
  - node-6.example.synod
  duration: 2160h0m0s
  issuerRef:
    kind: Issuer
    name: synod-ca
  privateKey:
    algorithm: ECDSA
    encoding: PKCS8
    size: 256
  secretName: synod-2-certificate
  uris:
  - spiffe://example/region/eu-west-1/node/6
  usages:
  - digital signature
  - server auth
  - client auth
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: synod-ca
  namespace: synod
spec:
  ca:
    secretName: synod-ca
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  labels:
    app.kubernetes.io/name: synod
    app.kubernetes.io/part-of: synod
  name: synod
  namespace: synod
spec:
  podMetricsEndpoints:
  - interval: 15s
    path: /metrics
    port: http
    relabelings:
    - replacement: synod
      targetLabel: job
    - replacement: example
      targetLabel: cluster
    - replacement: eu-west-1
      targetLabel: region
    - separator: '-'
      sourceLabels:
      - region
      - __meta_kubernetes_pod_label_apps_kubernetes_io_pod_index
      targetLabel: node
  selector:
    matchLabels:
      app.kubernetes.io/name: synod
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  labels:
    app.kubernetes.io/name: synod
    app.kubernetes.io/part-of: synod
  name: synod
  namespace: synod
spec:
  groups:
  - name: synod-recording
    rules:
    - expr: histogram_quantile(0.5, sum by (cluster, region, le) (rate(synod_consensus_duration_seconds_bucket{keyspace=""}[5m])))
      record: cluster_region:synod_consensus_duration_seconds:p50_rate5m
    - expr: histogram_quantile(0.99, sum by (cluster, region, le) (rate(synod_consensus_duration_seconds_bucket{keyspace=""}[5m])))
      record: cluster_region:synod_consensus_duration_seconds:p99_rate5m
    - expr: 1000 * cluster_region:synod_consensus_duration_seconds:p50_rate5m
      labels:
        quantile: "0.5"
      record: consensus_latency_ms
    - expr: 1000 * cluster_region:synod_consensus_duration_seconds:p99_rate5m
      labels:
        quantile: "0.99"
      record: consensus_latency_ms
    - expr: sum by (cluster) (rate(synod_proposals_total{outcome="rejected",keyspace=""}[5m]))
        / clamp_min(sum by (cluster) (rate(synod_proposals_total{keyspace=""}[5m])),
        1e-9)
      record: cluster:synod_proposals:rejection_ratio_rate5m
    - expr: cluster:synod_proposals:rejection_ratio_rate5m
      record: proposal_rejection_rate
    - expr: sum by (cluster, region) (rate(synod_client_requests_total{code="ok",keyspace=""}[5m]))
      record: cluster_region:synod_client_requests:rate5m
    - expr: cluster_region:synod_client_requests:rate5m
      record: throughput_rps
    - expr: sum by (cluster) (rate(synod_client_requests_total{code=~"unavailable|timeout|overloaded",keyspace=""}[5m]))
        / clamp_min(sum by (cluster) (rate(synod_client_requests_total{code!="invalid",keyspace=""}[5m])),
        1e-9)
      record: cluster:synod_errors:ratio_rate5m
    - expr: sum by (cluster) (rate(synod_client_requests_total{code=~"unavailable|timeout|overloaded",keyspace=""}[30m]))
        / clamp_min(sum by (cluster) (rate(synod_client_requests_total{code!="invalid",keyspace=""}[30m])),
        1e-9)
      record: cluster:synod_errors:ratio_rate30m
    - expr: sum by (cluster) (rate(synod_client_requests_total{code=~"unavailable|timeout|overloaded",keyspace=""}[1h]))
        / clamp_min(sum by (cluster) (rate(synod_client_requests_total{code!="invalid",keyspace=""}[1h])),
        1e-9)
      record: cluster:synod_errors:ratio_rate1h
    - expr: sum by (cluster) (rate(synod_client_requests_total{code=~"unavailable|timeout|overloaded",keyspace=""}[2h]))
        / clamp_min(sum by (cluster) (rate(synod_client_requests_total{code!="invalid",keyspace=""}[2h])),
        1e-9)
      record: cluster:synod_errors:ratio_rate2h
    - expr: sum by (cluster) (rate(synod_client_requests_total{code=~"unavailable|timeout|overloaded",keyspace=""}[6h]))
        / clamp_min(sum by (cluster) (rate(synod_client_requests_total{code!="invalid",keyspace=""}[6h])),
        1e-9)
      record: cluster:synod_errors:ratio_rate6h
    - expr: sum by (cluster) (rate(synod_client_requests_total{code=~"unavailable|timeout|overloaded",keyspace=""}[1d]))
        / clamp_min(sum by (cluster) (rate(synod_client_requests_total{code!="invalid",keyspace=""}[1d])),
        1e-9)
      record: cluster:synod_errors:ratio_rate1d
    - expr: sum by (cluster) (rate(synod_client_requests_total{code=~"unavailable|timeout|overloaded",keyspace=""}[3d]))
        / clamp_min(sum by (cluster) (rate(synod_client_requests_total{code!="invalid",keyspace=""}[3d])),
        1e-9)
      record: cluster:synod_errors:ratio_rate3d
    - expr: sum by (cluster) (rate(synod_client_requests_total{code=~"unavailable|timeout|overloaded",keyspace=""}[30d]))
        / clamp_min(sum by (cluster) (rate(synod_client_requests_total{code!="invalid",keyspace=""}[30d])),
        1e-9)
      record: cluster:synod_errors:ratio_rate30d
    - expr: 1 - cluster:synod_errors:ratio_rate5m
      record: cluster:synod_availability:ratio_rate5m
    - expr: 1 - cluster:synod_errors:ratio_rate30d
      record: cluster:synod_availability:ratio_30d
    - expr: 100 * cluster:synod_availability:ratio_rate5m
      record: availability_pct
    - expr: histogram_quantile(0.99, sum by (cluster, region, node, le) (rate(synod_journal_sync_seconds_bucket[5m])))
      record: node:synod_journal_sync_seconds:p99_rate5m
    - expr: histogram_quantile(0.99, sum by (cluster, region, node, le) (rate(synod_phase_duration_seconds_bucket{phase="2"}[5m])))
      record: node:synod_phase2_duration_seconds:p99_rate5m
    - expr: sum by (cluster) (rate(synod_probe_requests_total{result="fail",keyspace=""}[5m]))
        / clamp_min(sum by (cluster) (rate(synod_probe_requests_total{keyspace=""}[5m])),
        1e-9)
      record: cluster:synod_probe_failures:ratio_rate5m
    - expr: max by (cluster) (synod_quorum_available{phase="2",keyspace=""})
      record: cluster:synod_quorum_available:max
    - expr: sum by (cluster, region) (rate(synod_probe_requests_total{result="fail",keyspace=""}[5m]))
        / clamp_min(sum by (cluster, region) (rate(synod_probe_requests_total{keyspace=""}[5m])),
        1e-9)
      record: cluster_region:synod_probe_failures:ratio_rate5m
    - expr: sum by (cluster, region, keyspace) (rate(synod_probe_requests_total{result="fail",keyspace!=""}[5m]))
        / clamp_min(sum by (cluster, region, keyspace) (rate(synod_probe_requests_total{keyspace!=""}[5m])),
        1e-9)
      record: cluster_region_keyspace:synod_probe_failures:ratio_rate5m
    - expr: sum by (cluster, keyspace) (rate(synod_client_requests_total{code=~"unavailable|timeout|overloaded"}[5m]))
        / clamp_min(sum by (cluster, keyspace) (rate(synod_client_requests_total{code!="invalid"}[5m])),
        1e-9)
      record: cluster_keyspace:synod_errors:ratio_rate5m
    - expr: sum by (cluster, keyspace) (rate(synod_client_requests_total{code=~"unavailable|timeout|overloaded"}[30m]))
        / clamp_min(sum by (cluster, keyspace) (rate(synod_client_requests_total{code!="invalid"}[30m])),
        1e-9)
      record: cluster_keyspace:synod_errors:ratio_rate30m
    - expr: sum by (cluster, keyspace) (rate(synod_client_requests_total{code=~"unavailable|timeout|overloaded"}[1h]))
        / clamp_min(sum by (cluster, keyspace) (rate(synod_client_requests_total{code!="invalid"}[1h])),
        1e-9)
      record: cluster_keyspace:synod_errors:ratio_rate1h
    - expr: sum by (cluster, keyspace) (rate(synod_client_requests_total{code=~"unavailable|timeout|overloaded"}[2h]))
        / clamp_min(sum by (cluster, keyspace) (rate(synod_client_requests_total{code!="invalid"}[2h])),
        1e-9)
      record: cluster_keyspace:synod_errors:ratio_rate2h
    - expr: sum by (cluster, keyspace) (rate(synod_client_requests_total{code=~"unavailable|timeout|overloaded"}[6h]))
        / clamp_min(sum by (cluster, keyspace) (rate(synod_client_requests_total{code!="invalid"}[6h])),
        1e-9)
      record: cluster_keyspace:synod_errors:ratio_rate6h
    - expr: sum by (cluster, keyspace) (rate(synod_client_requests_total{code=~"unavailable|timeout|overloaded"}[1d]))
        / clamp_min(sum by (cluster, keyspace) (rate(synod_client_requests_total{code!="invalid"}[1d])),
        1e-9)
      record: cluster_keyspace:synod_errors:ratio_rate1d
    - expr: sum by (cluster, keyspace) (rate(synod_client_requests_total{code=~"unavailable|timeout|overloaded"}[3d]))
        / clamp_min(sum by (cluster, keyspace) (rate(synod_client_requests_total{code!="invalid"}[3d])),
        1e-9)
      record: cluster_keyspace:synod_errors:ratio_rate3d
    - expr: sum by (cluster, keyspace) (rate(synod_proposals_total{outcome="rejected"}[5m]))
        / clamp_min(sum by (cluster, keyspace) (rate(synod_proposals_total[5m])),
        1e-9)
      record: cluster_keyspace:synod_proposals:rejection_ratio_rate5m
    - expr: histogram_quantile(0.99, sum by (cluster, region, keyspace, le) (rate(synod_consensus_duration_seconds_bucket[5m])))
      record: cluster_region_keyspace:synod_consensus_duration_seconds:p99_rate5m
    - expr: max by (cluster, keyspace) (synod_quorum_available{phase="2"})
      record: cluster_keyspace:synod_quorum_available:max
  - name: synod-alerts
    rules:
    - alert: SynodWritesStopped
      annotations:
        runbook_url: dashboards/runbooks/SynodWritesStopped.md
        summary: 'No node in {{ $labels.region }} has a leader of {{ with $labels.keyspace
          }}keyspace {{ . }} of {{ end }}{{ $labels.cluster }} with a quorum: writes
          from that region fail.'
      expr: max by (cluster, region, keyspace) (synod_quorum_available{phase="2"})
        == 0
      for: 30s
      labels:
        severity: critical
    - alert: SynodNoLeader
      annotations:
        runbook_url: dashboards/runbooks/SynodNoLeader.md
        summary: No node in {{ $labels.region }} has a leader of {{ with $labels.keyspace
          }}keyspace {{ . }} of {{ end }}{{ $labels.cluster }}.
      expr: max by (cluster, region, keyspace) (synod_leader_known) == 0
      for: 30s
      labels:
        severity: critical
    - alert: SynodKeyspaceStopped
      annotations:
        runbook_url: dashboards/runbooks/SynodKeyspaceStopped.md
        summary: '{{ with $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster
          }} has stopped: too few of its replicas are reachable, or they have no leader.'
      expr: group by (cluster, keyspace) (synod_keyspace_state{reason=~"no_quorum|no_leader"})
        unless on (cluster, keyspace) synod_keyspace_state{state="working"} unless
        on (cluster, keyspace) synod_quorum_available{phase="2"}
      for: 30s
      labels:
        severity: critical
    - alert: SynodKeyspaceUnknown
      annotations:
        runbook_url: dashboards/runbooks/SynodKeyspaceUnknown.md
        summary: No node can tell whether {{ with $labels.keyspace }}keyspace {{ .
          }} of {{ end }}{{ $labels.cluster }} works.
      expr: group by (cluster, keyspace) (synod_keyspace_state{state="unknown"}) unless
        on (cluster, keyspace) synod_keyspace_state{state!="unknown"} unless on (cluster,
        keyspace) synod_quorum_available{phase="2"}
      for: 15m
      labels:
        severity: warning
    - alert: SynodElectionsStopped
      annotations:
        runbook_url: dashboards/runbooks/SynodElectionsStopped.md
        summary: 'No node of {{ with $labels.keyspace }}keyspace {{ . }} of {{ end
          }}{{ $labels.cluster }} reaches an election quorum: if the current leader
          stops, failover is impossible.'
      expr: max by (cluster, keyspace) (synod_quorum_reachable{phase="1"}) == 0 and
        on (cluster, keyspace) max by (cluster, keyspace) (synod_leader_known) ==
        1
      for: 1m
      labels:
        severity: critical
    - alert: SynodSlackExhausted
      annotations:
        runbook_url: dashboards/runbooks/SynodSlackExhausted.md
        summary: '{{ with $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster
          }} cannot tolerate another node failure in phase {{ $labels.phase }}: after
          one more, {{ if eq $labels.phase "1" }}no leader can be elected{{ else }}writes
          stop{{ end }}.'
      expr: max by (cluster, keyspace, phase) (synod_quorum_slack{scope="node"}) <=
        0 and on (cluster, keyspace, phase) max by (cluster, keyspace, phase) (synod_quorum_slack_of_all{scope="node"})
        > 0 unless on (cluster, keyspace) max by (cluster, keyspace) (synod_quorum_available{phase="2"})
        == 0
      for: 5m
      labels:
        severity: critical
    - alert: SynodRegionSlackExhausted
      annotations:
        runbook_url: dashboards/runbooks/SynodRegionSlackExhausted.md
        summary: '{{ with $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster
          }} would not survive the loss of a region in phase {{ $labels.phase }},
          although its quorum system is designed to.'
      expr: max by (cluster, keyspace, phase) (synod_quorum_slack{scope="region"})
        <= 0 and on (cluster, keyspace, phase) max by (cluster, keyspace, phase) (synod_quorum_slack_of_all{scope="region"})
        > 0 unless on (cluster, keyspace) max by (cluster, keyspace) (synod_quorum_available{phase="2"})
        == 0
      for: 10m
      labels:
        severity: warning
    - alert: SynodTwoLeaders
      annotations:
        runbook_url: dashboards/runbooks/SynodTwoLeaders.md
        summary: Nodes of {{ with $labels.keyspace }}keyspace {{ . }} of {{ end }}{{
          $labels.cluster }} follow {{ $value }} leaders. Data is safe; all but one
          are partitioned.
      expr: count by (cluster, keyspace) (count by (cluster, keyspace, leader) (synod_leader_info))
        > 1 or sum by (cluster, keyspace) (synod_leader) > 1
      for: 2m
      labels:
        severity: warning
    - alert: SynodAvailabilityBurnFast
      annotations:
        runbook_url: dashboards/runbooks/SynodAvailabilityBurnFast.md
        summary: '{{ $value | humanizePercentage }} of the requests to {{ with $labels.keyspace
          }}keyspace {{ . }} of {{ end }}{{ $labels.cluster }} fail: the monthly error
          budget will be used up within days.'
      expr: ( (cluster_keyspace:synod_errors:ratio_rate1h > 14.4 * (1 - 0.9995) and
        cluster_keyspace:synod_errors:ratio_rate5m > 14.4 * (1 - 0.9995)) or (cluster_keyspace:synod_errors:ratio_rate6h
        > 6 * (1 - 0.9995) and cluster_keyspace:synod_errors:ratio_rate30m > 6 * (1
        - 0.9995)) ) unless on (cluster, keyspace) cluster_keyspace:synod_quorum_available:max
        == 0
      for: 2m
      labels:
        severity: critical
    - alert: SynodAvailabilityBurnSlow
      annotations:
        runbook_url: dashboards/runbooks/SynodAvailabilityBurnSlow.md
        summary: '{{ $value | humanizePercentage }} of the requests to {{ with $labels.keyspace
          }}keyspace {{ . }} of {{ end }}{{ $labels.cluster }} fail: more than the
          objective allows.'
      expr: ( (cluster_keyspace:synod_errors:ratio_rate1d > 3 * (1 - 0.9995) and cluster_keyspace:synod_errors:ratio_rate2h
        > 3 * (1 - 0.9995)) or (cluster_keyspace:synod_errors:ratio_rate3d > (1 -
        0.9995) and cluster_keyspace:synod_errors:ratio_rate6h > (1 - 0.9995)) ) unless
        on (cluster, keyspace) cluster_keyspace:synod_quorum_available:max == 0
      for: 15m
      labels:
        severity: warning
    - alert: SynodConsensusSlow
      annotations:
        runbook_url: dashboards/runbooks/SynodConsensusSlow.md
        summary: The p99 latency of proposals to {{ with $labels.keyspace }}keyspace
          {{ . }} of {{ end }}{{ $labels.cluster }} from {{ $labels.region }} is {{
          $value | humanizeDuration }}.
      expr: cluster_region_keyspace:synod_consensus_duration_seconds:p99_rate5m >
        0.5
      for: 10m
      labels:
        severity: warning
    - alert: SynodQuorumSlow
      annotations:
        runbook_url: dashboards/runbooks/SynodQuorumSlow.md
        summary: The p99 latency of quorums at the leader {{ $labels.node }} is {{
          $value | humanizeDuration }}, far more than the round trips explain.
      expr: node:synod_phase2_duration_seconds:p99_rate5m > on (cluster, region, node)
        2.5 * synod_quorum_round_trip_seconds{phase="2"} + 0.05
      for: 10m
      labels:
        severity: warning
    - alert: SynodCanaryFails
      annotations:
        runbook_url: dashboards/runbooks/SynodCanaryFails.md
        summary: '{{ $value | humanizePercentage }} of the canary writes by nodes
          of {{ with $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster
          }} in {{ $labels.region }} fail.'
      expr: cluster_region:synod_probe_failures:ratio_rate5m > 0.1 or cluster_region_keyspace:synod_probe_failures:ratio_rate5m
        > 0.1
      for: 5m
      labels:
        severity: critical
    - alert: SynodReconfigurationStuck
      annotations:
        runbook_url: dashboards/runbooks/SynodReconfigurationStuck.md
        summary: A reconfiguration of {{ with $labels.keyspace }}keyspace {{ . }}
          of {{ end }}{{ $labels.cluster }} has not finished.
      expr: max by (cluster, keyspace) (synod_reconfiguration_in_progress and on (cluster,
        region, node, keyspace) synod_leader_known == 1) == 1
      for: 15m
      labels:
        severity: warning
    - alert: SynodGoalNodesLost
      annotations:
        runbook_url: dashboards/runbooks/SynodGoalNodesLost.md
        summary: The survival goal of {{ with $labels.keyspace }}keyspace {{ . }}
          of {{ end }}{{ $labels.cluster }} counts {{ $value }} of its voters as lost.
          Once the quorum system has adapted, it depends on the remaining nodes.
      expr: max by (cluster, keyspace) (synod_goal_lost_nodes and on (cluster, region,
        node, keyspace) synod_leader_known == 1) > 0
      for: 2m
      labels:
        severity: warning
    - alert: SynodGoalNotInForce
      annotations:
        runbook_url: dashboards/runbooks/SynodGoalNotInForce.md
        summary: The quorum system of {{ with $labels.keyspace }}keyspace {{ . }}
          of {{ end }}{{ $labels.cluster }} was not derived from its survival goal,
          and may survive less.
      expr: max by (cluster, keyspace) (synod_goal_in_force and on (cluster, region,
        node, keyspace) synod_leader_known == 1) == 0
      for: 15m
      labels:
        severity: warning
    - alert: SynodGoalNotMet
      annotations:
        runbook_url: dashboards/runbooks/SynodGoalNotMet.md
        summary: '{{ with $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster
          }} does not meet its survival goal with the nodes'' current labels and disks.'
      expr: max by (cluster, keyspace) (synod_goal_met and on (cluster, region, node,
        keyspace) synod_keyspace_state{state="working"}) == 0 unless on (cluster,
        keyspace) max by (cluster, keyspace) (synod_goal_in_force) == 0
      for: 15m
      labels:
        severity: warning
    - alert: SynodNodeSlow
      annotations:
        runbook_url: dashboards/runbooks/SynodNodeSlow.md
        summary: '{{ $labels.node }} of {{ $labels.cluster }} avoids leadership, because
          its disk or CPU is much slower than a peer''s.'
      expr: synod_node_slow == 1
      for: 15m
      labels:
        severity: warning
    - alert: SynodLeaveRefused
      annotations:
        runbook_url: dashboards/runbooks/SynodLeaveRefused.md
        summary: A node of {{ $labels.cluster }} wants to stop, and has been waiting
          at {{ $labels.node }} for a maintenance permit for {{ $value | humanizeDuration
          }}.
      expr: synod_leave_wait_seconds > 600
      for: 10m
      labels:
        severity: warning
    - alert: SynodEpochSkew
      annotations:
        runbook_url: dashboards/runbooks/SynodEpochSkew.md
        summary: Nodes of {{ $labels.cluster }} use different configurations; the
          newest is {{ $value }}.
      expr: max by (cluster) (synod_config_epoch) > min by (cluster) (synod_config_epoch)
      for: 10m
      labels:
        severity: warning
    - alert: SynodRejections
      annotations:
        runbook_url: dashboards/runbooks/SynodRejections.md
        summary: '{{ $value | humanizePercentage }} of the proposals to {{ with $labels.keyspace
          }}keyspace {{ . }} of {{ end }}{{ $labels.cluster }} are rejected.'
      expr: cluster_keyspace:synod_proposals:rejection_ratio_rate5m > 0.02 unless
        on (cluster, keyspace) cluster_keyspace:synod_quorum_available:max == 0
      for: 10m
      labels:
        severity: warning
    - alert: SynodRejectionsMany
      annotations:
        runbook_url: dashboards/runbooks/SynodRejectionsMany.md
        summary: '{{ $value | humanizePercentage }} of the proposals to {{ with $labels.keyspace
          }}keyspace {{ . }} of {{ end }}{{ $labels.cluster }} are rejected.'
      expr: cluster_keyspace:synod_proposals:rejection_ratio_rate5m > 0.1 unless on
        (cluster, keyspace) cluster_keyspace:synod_quorum_available:max == 0
      for: 5m
      labels:
        severity: critical
    - alert: SynodLeaderFlapping
      annotations:
        runbook_url: dashboards/runbooks/SynodLeaderFlapping.md
        summary: '{{ with $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster
          }} has changed its leader {{ $value }} times in 15 minutes.'
      expr: max by (cluster, keyspace) (increase(synod_leader_changes_total{cause="election"}[15m]))
        >= 4
      for: 20m
      labels:
        severity: warning
    - alert: SynodReluctantLeader
      annotations:
        runbook_url: dashboards/runbooks/SynodReluctantLeader.md
        summary: '{{ $labels.node }} has led {{ with $labels.keyspace }}keyspace {{
          . }} of {{ end }}{{ $labels.cluster }} for an hour, although the settings
          prefer other nodes.'
      expr: max by (cluster, keyspace, node) (synod_leader_reluctance) > 0
      for: 1h
      labels:
        severity: warning
    - alert: SynodClockWrong
      annotations:
        runbook_url: dashboards/runbooks/SynodClockWrong.md
        summary: 'The clock rates of {{ $labels.node }} and of node {{ $labels.peer
          }} differ by {{ $value }} ppm: its leases are not used for reads.'
      expr: max by (cluster, node, peer) (abs(synod_peer_clock_difference_ppm)) >
        2000
      for: 1m
      labels:
        severity: warning
    - alert: SynodReadsAskLeader
      annotations:
        runbook_url: dashboards/runbooks/SynodReadsAskLeader.md
        summary: '{{ $value | humanizePercentage }} of the linearizable reads at {{
          $labels.node }} go to the leader, although {{ with $labels.keyspace }}keyspace
          {{ . }} of {{ end }}{{ $labels.cluster }} has local reads enabled.'
      expr: sum by (cluster, keyspace, node) (rate(synod_linearizable_reads_total{by="leader"}[5m]))
        / sum by (cluster, keyspace, node) (rate(synod_linearizable_reads_total[5m]))
        > 0.5
      for: 10m
      labels:
        severity: warning
    - alert: SynodRestarts
      annotations:
        runbook_url: dashboards/runbooks/SynodRestarts.md
        summary: '{{ $labels.node }} has restarted {{ $value }} times in half an hour.'
      expr: changes(process_start_time_seconds{job="synod"}[30m]) >= 3
      for: 0s
      labels:
        severity: warning
    - alert: SynodPeerDown
      annotations:
        runbook_url: dashboards/runbooks/SynodPeerDown.md
        summary: '{{ $labels.node }} cannot send to {{ if $labels.peer_name }}{{ $labels.peer_name
          }}{{ else }}peer {{ $labels.peer }}{{ end }}.'
      expr: (synod_peer_up == 0) * on (cluster, region, node, peer) group_left (peer_name,
        peer_region) synod_peer_info or on (cluster, region, node, peer) synod_peer_up
        == 0
      for: 2m
      labels:
        severity: warning
    - alert: SynodLinkDown
      annotations:
        runbook_url: dashboards/runbooks/SynodLinkDown.md
        summary: 'Links between running nodes of {{ $labels.cluster }} are down: {{
          $value }}.'
      expr: max by (cluster) (sum by (cluster, region, node) (synod_failed_links))
        > 0
      for: 2m
      labels:
        severity: warning
    - alert: SynodRegionDown
      annotations:
        runbook_url: dashboards/runbooks/SynodRegionDown.md
        summary: '{{ $labels.region }} is unreachable: no other region of {{ $labels.cluster
          }} can connect to it, or Prometheus cannot scrape any of its nodes.'
      expr: label_replace( max by (cluster, peer_region) ( synod_peer_up * on (cluster,
        region, node, peer) group_left (peer_region) synod_peer_info{way="between"}
        ) == 0, "region", "$1", "peer_region", "(.+)") unless on (cluster) cluster:synod_quorum_available:max
        == 0 or on (cluster, region) sum by (cluster, region) (up{job="synod"}) ==
        0
      for: 2m
      labels:
        severity: critical
    - alert: SynodTargetDown
      annotations:
        runbook_url: dashboards/runbooks/SynodTargetDown.md
        summary: Prometheus cannot scrape {{ $labels.node }}.
      expr: up{job="synod"} == 0
      for: 5m
      labels:
        severity: warning
    - alert: SynodMetricsAbsent
      annotations:
        runbook_url: dashboards/runbooks/SynodMetricsAbsent.md
        summary: 'Prometheus has no Synod target: no other alert can fire.'
      expr: absent(up{job="synod"})
      for: 5m
      labels:
        severity: critical
    - alert: SynodPeerSlower
      annotations:
        runbook_url: dashboards/runbooks/SynodPeerSlower.md
        summary: The round trip from {{ $labels.node }} to peer {{ $labels.peer }}
          is {{ $value | humanizeDuration }}, far more than yesterday.
      expr: synod_peer_rtt_seconds > 1.5 * avg_over_time((synod_peer_rtt_seconds >
        0)[1d:5m]) and synod_peer_rtt_seconds - avg_over_time((synod_peer_rtt_seconds
        > 0)[1d:5m]) > 0.02
      for: 15m
      labels:
        severity: warning
    - alert: SynodPeerRefused
      annotations:
        runbook_url: dashboards/runbooks/SynodPeerRefused.md
        summary: '{{ $labels.node }} has rejected peer connections: {{ $labels.reason
          }}.'
      expr: increase(synod_peer_rejections_total[10m]) > 0
      for: 0s
      labels:
        severity: warning
    - alert: SynodPeerFramesDropped
      annotations:
        runbook_url: dashboards/runbooks/SynodPeerFramesDropped.md
        summary: '{{ $labels.node }} drops {{ $value }} messages per second to peer
          {{ $labels.peer }}: the network or the peer is too slow.'
      expr: sum by (cluster, region, node, peer) (rate(synod_peer_dropped_frames_total{reason="full"}[5m]))
        > 1
      for: 10m
      labels:
        severity: warning
    - alert: SynodApplyLag
      annotations:
        runbook_url: dashboards/runbooks/SynodApplyLag.md
        summary: '{{ $labels.node }} is {{ $value }} slots behind{{ with $labels.keyspace
          }} in keyspace {{ . }}{{ end }}.'
      expr: synod_log_last_index - synod_applied_index > 10000
      for: 5m
      labels:
        severity: warning
    - alert: SynodSyncSlow
      annotations:
        runbook_url: dashboards/runbooks/SynodSyncSlow.md
        summary: The p99 latency of fsync on the disk of {{ $labels.node }} is {{
          $value | humanizeDuration }}. Every write waits for one.
      expr: node:synod_journal_sync_seconds:p99_rate5m > 0.05
      for: 10m
      labels:
        severity: warning
    - alert: SynodSyncVerySlow
      annotations:
        runbook_url: dashboards/runbooks/SynodSyncVerySlow.md
        summary: The p99 latency of fsync on the disk of {{ $labels.node }} is {{
          $value | humanizeDuration }}. Every write waits for one.
      expr: node:synod_journal_sync_seconds:p99_rate5m > 0.5
      for: 10m
      labels:
        severity: critical
    - alert: SynodDiskFillingUp
      annotations:
        runbook_url: dashboards/runbooks/SynodDiskFillingUp.md
        summary: The disk of {{ $labels.node }} will be full within a day at the current
          rate.
      expr: predict_linear(synod_disk_free_bytes[4h], 86400) < synod_disk_reserve_bytes
        and synod_disk_free_bytes < 0.25 * synod_disk_total_bytes
      for: 30m
      labels:
        severity: warning
    - alert: SynodDiskNearlyFull
      annotations:
        runbook_url: dashboards/runbooks/SynodDiskNearlyFull.md
        summary: The disk of {{ $labels.node }} has {{ $value | humanize1024 }}B left;
          the node will soon reject writes.
      expr: synod_disk_free_bytes < 2 * synod_disk_reserve_bytes
      for: 5m
      labels:
        severity: critical
    - alert: SynodNoSpace
      annotations:
        runbook_url: dashboards/runbooks/SynodNoSpace.md
        summary: '{{ if $labels.node }}{{ $labels.node }} rejects writes and does
          not vote: its disk is full.{{ else }}Clients cannot add data to {{ with
          $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster }}: a
          store has reached storage.quota_bytes, or an administrator raised the alarm.{{
          end }}'
      expr: synod_alarm{alarm="NOSPACE"} == 1 or max by (cluster, keyspace) (synod_store_alarm{alarm="NOSPACE"})
        == 1
      for: 1m
      labels:
        severity: critical
    - alert: SynodCorrupt
      annotations:
        runbook_url: dashboards/runbooks/SynodCorrupt.md
        summary: 'Clients cannot write to {{ with $labels.keyspace }}keyspace {{ .
          }} of {{ end }}{{ $labels.cluster }}: the alarm CORRUPT is raised.'
      expr: max by (cluster, keyspace) (synod_store_alarm{alarm="CORRUPT"}) == 1
      for: 0s
      labels:
        severity: critical
    - alert: SynodQuotaNearlyUsed
      annotations:
        runbook_url: dashboards/runbooks/SynodQuotaNearlyUsed.md
        summary: '{{ with $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster
          }} has used {{ $value | humanizePercentage }} of storage.quota_bytes; at
          100 % clients cannot add data.'
      expr: max by (cluster, keyspace) (synod_store_size_bytes{kind="total"} / ignoring
        (kind) (synod_store_quota_bytes > 0)) > 0.8
      for: 10m
      labels:
        severity: warning
    - alert: SynodKeyspaceUnserved
      annotations:
        runbook_url: dashboards/runbooks/SynodKeyspaceUnserved.md
        summary: '{{ $labels.node }} does not serve {{ with $labels.keyspace }}keyspace
          {{ . }} of {{ end }}{{ $labels.cluster }}, of which it is a member.'
      expr: synod_keyspace_served == 0
      for: 5m
      labels:
        severity: warning
    - alert: SynodPlacementNotMet
      annotations:
        runbook_url: dashboards/runbooks/SynodPlacementNotMet.md
        summary: The move of {{ with $labels.keyspace }}keyspace {{ . }} of {{ end
          }}{{ $labels.cluster }} to its regions has not finished for an hour.
      expr: max by (cluster, keyspace) (synod_placement_met{keyspace!=""} and on (cluster,
        region, node) synod_leader_known{keyspace=""} == 1) == 0
      for: 1h
      labels:
        severity: warning
    - alert: SynodPlacementCopiesRemain
      annotations:
        runbook_url: dashboards/runbooks/SynodPlacementCopiesRemain.md
        summary: '{{ with $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster
          }} still has a copy on {{ $value }} of the nodes outside its regions.'
      expr: min by (cluster, keyspace) (synod_placement_unerased_copies{keyspace!=""}
        and on (cluster, region, node) synod_leader_known{keyspace=""} == 1) > 0
      for: 30m
      labels:
        severity: warning
    - alert: SynodDiskRots
      annotations:
        runbook_url: dashboards/runbooks/SynodDiskRots.md
        summary: The disk of {{ $labels.node }} has corrupt data ({{ $labels.store
          }}{{ with $labels.keyspace }} of keyspace {{ . }}{{ end }}).
      expr: increase(synod_scrub_faults_total[1h]) > 0 or synod_scrub_faults_total
        > 0 and ignoring (store, keyspace) time() - process_start_time_seconds{job="synod"}
        < 3600
      for: 0s
      labels:
        severity: critical
    - alert: SynodReplicasDiverged
      annotations:
        runbook_url: dashboards/runbooks/SynodReplicasDiverged.md
        summary: Replicas{{ with $labels.keyspace }} of keyspace {{ . }}{{ end }}
          have different data, or had within the last hour.
      expr: max by (cluster, keyspace) ( synod_replica_mismatch > 0 or time() - (synod_replica_mismatch_timestamp_seconds
        > 0) < 3600 )
      for: 0s
      labels:
        severity: critical
    - alert: SynodReplicasNotCompared
      annotations:
        runbook_url: dashboards/runbooks/SynodReplicasNotCompared.md
        summary: The replicas{{ with $labels.keyspace }} of keyspace {{ . }}{{ end
          }} have not all been found equal for two days.
      expr: time() - max by (cluster, keyspace) (synod_replica_agreement_timestamp_seconds{kind="rows"})
        > 86400
      for: 24h
      labels:
        severity: warning
    - alert: SynodJournalGrows
      annotations:
        runbook_url: dashboards/runbooks/SynodJournalGrows.md
        summary: The journal of {{ $labels.node }}{{ with $labels.keyspace }} in keyspace
          {{ . }}{{ end }} holds {{ $value | humanize1024 }}B, more than its limit.
      expr: synod_journal_log_bytes > 1610612736
      for: 30m
      labels:
        severity: warning
    - alert: SynodStateFetchStuck
      annotations:
        runbook_url: dashboards/runbooks/SynodStateFetchStuck.md
        summary: '{{ $labels.node }} has been fetching a peer''s snapshot{{ with $labels.keyspace
          }} in keyspace {{ . }}{{ end }} for an hour.'
      expr: synod_snapshot_fetched_ratio < 1
      for: 1h
      labels:
        severity: warning
    - alert: SynodRequestsWait
      annotations:
        runbook_url: dashboards/runbooks/SynodRequestsWait.md
        summary: '{{ $value }} requests wait at {{ $labels.node }}{{ with $labels.keyspace
          }} in keyspace {{ . }}{{ end }}; the queue is nearly full.'
      expr: synod_queue_length{queue="requests"} > 12288
      for: 2m
      labels:
        severity: warning
    - alert: SynodCertificateExpiring
      annotations:
        runbook_url: dashboards/runbooks/SynodCertificateExpiring.md
        summary: A certificate ({{ $labels.cert }}) of {{ $labels.node }} is due for
          renewal. `synod status` shows when it expires.
      expr: synod_tls_certificate_expiry_level >= 1
      for: 5m
      labels:
        severity: warning
    - alert: SynodCertificateExpiringSoon
      annotations:
        runbook_url: dashboards/runbooks/SynodCertificateExpiringSoon.md
        summary: A certificate ({{ $labels.cert }}) of {{ $labels.node }} is about
          to expire, or has expired. Without it the node is cut off from peers, clients
          or administrators.
      expr: synod_tls_certificate_expiry_level{cert!="client"} >= 2
      for: 2m
      labels:
        severity: critical
    - alert: SynodCertificateStale
      annotations:
        runbook_url: dashboards/runbooks/SynodCertificateStale.md
        summary: The certificate files of {{ $labels.node }} have changed and cannot
          be used. The node continues with the old ones, but would not start with
          the new ones.
      expr: synod_tls_certificate_stale == 1
      for: 5m
      labels:
        severity: warning
    - alert: SynodAuditLogFailing
      annotations:
        runbook_url: dashboards/runbooks/SynodAuditLogFailing.md
        summary: '{{ $labels.node }} cannot write its audit log.'
      expr: synod_audit_file_failing == 1 or increase(synod_audit_events_dropped_total[15m])
        > 0
      for: 5m
      labels:
        severity: warning
    - alert: SynodBackupStale
      annotations:
        runbook_url: dashboards/runbooks/SynodBackupStale.md
        summary: The newest verified backup of {{ $labels.cronjob }} in {{ $labels.namespace
          }} is {{ $value | humanizeDuration }} old.
      expr: time() - (kube_cronjob_status_last_successful_time{cronjob="synod-backup"}
        or kube_cronjob_created{cronjob="synod-backup"}) > 26 * 3600
      for: 10m
      labels:
        severity: warning
    - alert: SynodMemoryHigh
      annotations:
        runbook_url: dashboards/runbooks/SynodMemoryHigh.md
        summary: '{{ $labels.node }} uses {{ $value | humanize1024 }}B of memory,
          which is far above its budget or close to its limit.'
      expr: process_resident_memory_bytes{job="synod"} > 1.5 * synod_memory_budget_bytes
        or process_resident_memory_bytes{job="synod"} > 0.9 * synod_memory_limit_bytes
      for: 5m
      labels:
        severity: warning
    - alert: SynodClientMemory
      annotations:
        runbook_url: dashboards/runbooks/SynodClientMemory.md
        summary: '{{ $labels.node }} has used {{ $value | humanizePercentage }} of
          its memory for connections and watches, and may reject new ones.'
      expr: synod_client_memory_used_bytes / synod_client_memory_limit_bytes > 0.75
      for: 5m
      labels:
        severity: warning
    - alert: SynodOpenFiles
      annotations:
        runbook_url: dashboards/runbooks/SynodOpenFiles.md
        summary: '{{ $labels.node }} has used {{ $value | humanizePercentage }} of
          its open file limit.'
      expr: process_open_fds{job="synod"} / process_max_fds{job="synod"} > 0.8
      for: 10m
      labels:
        severity: warning
    - alert: SynodVersionSkew
      annotations:
        runbook_url: dashboards/runbooks/SynodVersionSkew.md
        summary: '{{ $labels.cluster }} has run {{ $value }} versions for hours: an
          upgrade was not finished.'
      expr: count by (cluster) (count by (cluster, version) (synod_build_info)) >
        1
      for: 4h
      labels:
        severity: warning
    - alert: SynodContinuousBackupLagging
      annotations:
        runbook_url: dashboards/runbooks/SynodContinuousBackupLagging.md
        summary: The changes of the last {{ $value | humanizeDuration }} in {{ with
          $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster }} are
          not in the continuous backup.
      expr: max by (cluster, keyspace) (synod_backup_lag_seconds) > 300
      for: 5m
      labels:
        severity: warning
    - alert: SynodContinuousBackupFailing
      annotations:
        runbook_url: dashboards/runbooks/SynodContinuousBackupFailing.md
        summary: A node cannot archive {{ with $labels.keyspace }}keyspace {{ . }}
          of {{ end }}{{ $labels.cluster }}; synod status shows the error.
      expr: max by (cluster, keyspace) (synod_backup_failing) == 1
      for: 10m
      labels:
        severity: warning
    - alert: SynodContinuousBackupExcluded
      annotations:
        runbook_url: dashboards/runbooks/SynodContinuousBackupExcluded.md
        summary: The cluster has a continuous backup, but the placement of {{ with
          $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster }} excludes
          it from that.
      expr: max by (cluster, keyspace) (synod_backup_excluded) == 1
      for: 15m
      labels:
        severity: warning
    - alert: SynodContinuousBackupGap
      annotations:
        runbook_url: dashboards/runbooks/SynodContinuousBackupGap.md
        summary: 'The continuous backup of {{ with $labels.keyspace }}keyspace {{
          . }} of {{ end }}{{ $labels.cluster }} has a new gap: a period cannot be
          restored.'
      expr: sum by (cluster, keyspace) (increase(synod_backup_gaps_total[1h])) > 0
      for: 1m
      labels:
        severity: warning
    - alert: SynodRestoreDrillStale
      annotations:
        runbook_url: dashboards/runbooks/SynodRestoreDrillStale.md
        summary: The last successful restore drill of {{ with $labels.keyspace }}keyspace
          {{ . }} of {{ end }}{{ $labels.cluster }} was {{ $value | humanizeDuration
          }} ago.
      expr: time() - max by (cluster, keyspace) (synod_backup_drill_success_timestamp_seconds
        != 0) > 26 * 3600
      for: 10m
      labels:
        severity: warning
    - alert: SynodRestoreDrillMissing
      annotations:
        runbook_url: dashboards/runbooks/SynodRestoreDrillMissing.md
        summary: No restore drill of {{ with $labels.keyspace }}keyspace {{ . }} of
          {{ end }}{{ $labels.cluster }} has succeeded, so nothing shows that its
          archive can be restored.
      expr: max by (cluster, keyspace) (last_over_time(synod_backup_drill_success_timestamp_seconds[1h]))
        == 0
      for: 26h
      labels:
        severity: warning
---
apiVersion: net.gke.io/v1
kind: ServiceExport
metadata:
  name: synod-peers
  namespace: synod
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  labels:
    app.kubernetes.io/name: synod
    app.kubernetes.io/part-of: synod
  name: synod
  namespace: synod
spec:
  egress:
  - ports:
    - port: 7400
      protocol: UDP
    - port: 7480
      protocol: TCP
    - port: 7400
      protocol: TCP
    to:
    - podSelector:
        matchLabels:
          app.kubernetes.io/name: synod
    - ipBlock:
        cidr: 10.1.0.0/16
    - ipBlock:
        cidr: 10.2.0.0/16
    - ipBlock:
        cidr: 10.3.0.0/16
  - ports:
    - port: 53
      protocol: UDP
    - port: 53
      protocol: TCP
  ingress:
  - from:
    - podSelector:
        matchLabels:
          app.kubernetes.io/name: synod
    - ipBlock:
        cidr: 10.1.0.0/16
    - ipBlock:
        cidr: 10.2.0.0/16
    - ipBlock:
        cidr: 10.3.0.0/16
    ports:
    - port: 7400
      protocol: UDP
    - port: 7480
      protocol: TCP
    - port: 7400
      protocol: TCP
  - from:
    - namespaceSelector: {}
      podSelector:
        matchLabels:
          synod.dev/client: "true"
    ports:
    - port: 2379
      protocol: TCP
  - from:
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: monitoring
    ports:
    - port: 7480
      protocol: TCP
  podSelector:
    matchLabels:
      app.kubernetes.io/name: synod
  policyTypes:
  - Ingress
  - Egress
