apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: synod
spec:
  serviceName: synod-peers
  replicas: 3
  # With the default, OrderedReady, the first pod would never become ready, because it needs a quorum.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      partition: 0
  # Never delete a volume with its pod: it holds Paxos promises that other nodes rely on.
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  selector:
    matchLabels:
      app.kubernetes.io/name: synod
  template:
    metadata:
      labels:
        app.kubernetes.io/name: synod
    spec:
      serviceAccountName: synod
      automountServiceAccountToken: false
      enableServiceLinks: false
      priorityClassName: synod-critical
      # A pod waits up to 50 minutes for a maintenance permit. Draining then takes up to 20 s, and stopping 10 s.
      terminationGracePeriodSeconds: 3600
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        # A zone holds at most one node of a region, so there must be as many zones as pods.
        - maxSkew: 1
          minDomains: 3
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: synod
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: synod
      containers:
        - name: synod
          image: synod
          imagePullPolicy: IfNotPresent
          args:
            - start
            - --settings=/etc/synod/settings/synod.toml
          env:
            - name: REGION
              valueFrom:
                configMapKeyRef:
                  name: synod-region
                  key: region
            - name: POD_INDEX
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            # The name of this pod's member in the settings.
            - name: SYNOD_NODE
              value: $(REGION)-$(POD_INDEX)
            - name: SYNOD_RELUCTANCE
              valueFrom:
                configMapKeyRef:
                  name: synod-region
                  key: reluctance
            # This pod's certificate. The whole directory is mounted, because Kubernetes does not update subPath mounts in a
            # running pod.
            - name: SYNOD_CERTIFICATES_CERT_FILE
              value: /etc/synod/certificates/node-$(POD_INDEX).pem
            - name: SYNOD_CERTIFICATES_KEY_FILE
              value: /etc/synod/certificates/node-$(POD_INDEX).key
            # A new cluster waits for `synod bootstrap`. Tests and unattended set-ups can instead put a deadline into this
            # ConfigMap: until then, nodes with empty disks create a cluster by themselves.
            - name: SYNOD_BOOTSTRAP
              valueFrom:
                configMapKeyRef:
                  name: synod-founding
                  key: bootstrap
                  optional: true
            # For a pod that you add manually: its join document, as <region>-<n>.toml in the ConfigMap `synod-join`. Delete the
            # entry once the pod runs; the node keeps a copy on its disk.
            - name: SYNOD_JOIN
              value: /etc/synod/join
            # A pod with an empty disk requests a new incarnation from its peers. A new pod joins as a learner, and is then
            # promoted to voter.
            - name: SYNOD_SELF_JOIN_ROLE
              value: voter
            # Deleting this Service signals an uninstall, so `synod drain` stops waiting for a maintenance permit.
            - name: PEERS_SERVICE
              value: synod-peers
            # Kubernetes 1.35 copies this label from the Node. Earlier versions need the component `node-zones`.
            - name: SYNOD_ADVERTISE_ZONE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
            # New installations create this ConfigMap, which closes membership changes on the client port.
            - name: SYNOD_ADMIN_CLIENT_PORT_OPERATIONS
              valueFrom:
                configMapKeyRef:
                  name: synod-security
                  key: client_port_operations
                  optional: true
          # In a new installation this sets SYNOD_ADMIN_TOKEN_FILE, for the node and for commands in the pod. A patch of
          # `envFrom` replaces the list, so it must repeat this entry.
          envFrom:
            - configMapRef: {name: synod-security, optional: true}
          ports:
            - name: peers
              containerPort: 7400
              protocol: UDP
            - name: clients
              containerPort: 2379
              protocol: TCP
            - name: http
              containerPort: 7480
              protocol: TCP
          # Allows ten minutes to replay the journal.
          startupProbe:
            httpGet:
              path: /livez
              port: http
            periodSeconds: 5
            timeoutSeconds: 3
            failureThreshold: 120
            terminationGracePeriodSeconds: 20
          # Does not depend on peers, because a restart does not repair the network.
          livenessProbe:
            httpGet:
              path: /livez
              port: http
            periodSeconds: 10
            timeoutSeconds: 3
            failureThreshold: 6
            # Without this, the kubelet would give a hung node the pod's grace period of one hour.
            terminationGracePeriodSeconds: 20
          # Does not depend on the quorum either: in a partition, the node still serves stale reads.
          readinessProbe:
            httpGet:
              path: /readyz
              port: http
            periodSeconds: 5
            timeoutSeconds: 3
            failureThreshold: 2
          lifecycle:
            preStop:
              # Waits until all quorums can tolerate the loss of this node, then transfers leadership and sends clients to other
              # nodes.
              exec:
                command:
                  - /usr/bin/synod
                  - drain
                  - --linger=5s
                  - --timeout=20s
                  - --wait=50m
          # No CPU limit: throttling causes slow fsyncs and leader elections.
          resources:
            requests:
              cpu: "1"
              memory: 2Gi
            limits:
              memory: 2Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop:
                - ALL
          volumeMounts:
            - name: data
              mountPath: /var/lib/synod
            - name: settings
              mountPath: /etc/synod/settings
              readOnly: true
            - name: join
              mountPath: /etc/synod/join
              readOnly: true
            - name: tmp
              mountPath: /tmp
            - name: default-token
              mountPath: /etc/synod/default-token
              readOnly: true
      volumes:
        - name: settings
          configMap:
            name: synod-settings
        - name: join
          configMap:
            name: synod-join
            optional: true
        - name: tmp
          emptyDir:
            sizeLimit: 64Mi
        - name: default-token
          secret:
            secretName: synod-operators
            defaultMode: 0440
            optional: true
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes:
          - ReadWriteOncePod
        resources:
          requests:
            storage: 50Gi
