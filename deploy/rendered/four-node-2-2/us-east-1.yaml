apiVersion: v1
kind: Namespace
metadata:
  labels:
    app.kubernetes.io/name: synod
    app.kubernetes.io/part-of: synod
    pod-security.kubernetes.io/audit: privileged
    pod-security.kubernetes.io/enforce: privileged
    pod-security.kubernetes.io/warn: privileged
  name: synod
---
allowVolumeExpansion: false
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: synod
provisioner: kubernetes.io/no-provisioner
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
  region: us-east-1
  reluctance: "0"
kind: ConfigMap
metadata:
  name: synod-region
  namespace: synod
---
apiVersion: v1
data:
  synod.toml: |
    # Four nodes in two datacentres, majorities: any node may be lost, and every acknowledged write is in both datacentres. Losing
    # either stops the cluster until `synod recover` (docs/install/two-datacentres.md).
    #
    # The settings of every node; their differences come from the environment (base/statefulset.yaml). All other keys, with
    # their defaults, are in deploy/synod.toml.
    cluster = "example"
    data_dir = "/var/lib/synod/node"

    system = "majority"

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

    # The call MemberList tells clients the `client_url` of each node: here the machine's own name.
    [[member]]
    node = 1
    name = "us-east-1-0"
    region = "us-east-1"
    address = "synod-0.us-east-1.synod.example.com:7400"
    client_url = "http://synod-0.us-east-1.synod.example.com:2379"

    [[member]]
    node = 2
    name = "us-east-1-1"
    region = "us-east-1"
    address = "synod-1.us-east-1.synod.example.com:7400"
    client_url = "http://synod-1.us-east-1.synod.example.com:2379"

    [[member]]
    node = 3
    name = "eu-west-1-0"
    region = "eu-west-1"
    address = "synod-0.eu-west-1.synod.example.com:7400"
    client_url = "http://synod-0.eu-west-1.synod.example.com:2379"

    [[member]]
    node = 4
    name = "eu-west-1-1"
    region = "eu-west-1"
    address = "synod-1.eu-west-1.synod.example.com:7400"
    client_url = "http://synod-1.eu-west-1.synod.example.com:2379"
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
  annotations:
    external-dns.alpha.kubernetes.io/endpoints-type: HostIP
    external-dns.alpha.kubernetes.io/hostname: us-east-1.synod.example.com
    external-dns.kubernetes.io/endpoints-type: HostIP
    external-dns.kubernetes.io/hostname: us-east-1.synod.example.com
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
  replicas: 2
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
      dnsPolicy: ClusterFirstWithHostNet
      enableServiceLinks: false
      hostNetwork: true
      nodeSelector:
        synod.dev/dedicated: "true"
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
      tolerations:
      - effect: NoSchedule
        key: synod.dev/dedicated
        operator: Exists
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/name: synod
        maxSkew: 1
        minDomains: 2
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
        secret:
          defaultMode: 288
          secretName: synod-certificates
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
      - ReadWriteOnce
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
