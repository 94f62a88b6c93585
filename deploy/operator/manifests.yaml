# Generated from chart/ by deploy/test/operator_chart.py --write. Apply chart/crds/ first.
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: synod-operator
  namespace: synod
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: synod
  policyTypes: [Ingress]
  ingress:
    # All ports, because the operator sets a keyspace's password through that keyspace's port.
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: synod-operator
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: synod-operator
  namespace: synod
---
# Not bound here: a namespace whose SynodKeyspaces need Secrets grants this role with a RoleBinding.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: synod-secrets-synod
rules:
  - {apiGroups: [""], resources: [secrets], verbs: [get, create, update, delete]}
---
# Tenants create SynodKeyspaces in their own namespaces.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: synod-operator-synod
rules:
  - {apiGroups: [synod.dev], resources: [synodkeyspaces], verbs: [list, patch]}
  - {apiGroups: [synod.dev], resources: [synodkeyspaces/status], verbs: [patch]}
  - apiGroups: [admissionregistration.k8s.io]
    resources: [validatingwebhookconfigurations]
    resourceNames: [synod-operator-synod]
    verbs: [get, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: synod-operator-synod
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: synod-operator-synod}
subjects:
  - {kind: ServiceAccount, name: synod-operator, namespace: "synod"}
---
# The operator can delete neither a claim nor the StatefulSet, and reads no Secret of this namespace through the API.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: synod-operator
  namespace: synod
rules:
  - {apiGroups: [synod.dev], resources: [synodclusters], verbs: [list]}
  - {apiGroups: [synod.dev], resources: [synodclusters/status], verbs: [patch]}
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [synod], verbs: [get, patch]}
  - {apiGroups: [""], resources: [pods], verbs: [list, delete]}
  - {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [list, patch]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [synod-region], verbs: [get]}
  - {apiGroups: [batch], resources: [cronjobs], resourceNames: [synod-backup], verbs: [get]}
  - {apiGroups: [""], resources: [services], resourceNames: [synod], verbs: [get, patch]}
  - {apiGroups: [networking.k8s.io], resources: [networkpolicies], verbs: [list]}
  - {apiGroups: [networking.k8s.io], resources: [networkpolicies], resourceNames: [synod-keyspace-ports], verbs: [create, patch, delete]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: synod-operator
  namespace: synod
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: synod-operator}
subjects:
  - {kind: ServiceAccount, name: synod-operator, namespace: "synod"}
---
apiVersion: v1
kind: Service
metadata:
  name: synod-operator
  namespace: synod
spec:
  selector:
    app.kubernetes.io/name: synod-operator
  ports:
    - {name: webhook, port: 443, targetPort: webhook, appProtocol: https}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: synod-operator
  namespace: synod
spec:
  # One replica is enough: the nodes work without the operator, and each pod generates its own webhook certificate.
  replicas: 1
  strategy:
    type: Recreate
  selector:
    matchLabels:
      app.kubernetes.io/name: synod-operator
  template:
    metadata:
      labels:
        app.kubernetes.io/name: synod-operator
    spec:
      serviceAccountName: synod-operator
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: operator
          image: "registry.example.com/synod-operator:0.8.0"
          args:
            - --token-file=/etc/synod/operators/token
            - --user-file=/etc/synod/user/user
            - --password-key-file=/etc/synod/password-key/key
            - --cacert=/etc/synod/ca/ca.crt
            - --cert=/etc/synod/client/tls.crt
            - --key=/etc/synod/client/tls.key
            - --webhook=synod-operator-synod
          ports:
            - name: webhook
              containerPort: 9443
          readinessProbe:
            tcpSocket:
              port: webhook
          resources:
            limits:
              memory: 256Mi
            requests:
              cpu: 250m
              memory: 64Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: operators
              mountPath: /etc/synod/operators
              readOnly: true
            - name: user
              mountPath: /etc/synod/user
              readOnly: true
            - name: password-key
              mountPath: /etc/synod/password-key
              readOnly: true
            - name: ca
              mountPath: /etc/synod/ca
              readOnly: true
            - name: client
              mountPath: /etc/synod/client
              readOnly: true
      volumes:
        - name: operators
          secret:
            secretName: synod-operators
            optional: true
        - name: user
          secret:
            secretName: synod-operator-user
            optional: true
        - name: password-key
          secret:
            secretName: synod-password-key
            optional: true
        # Only the CA is mounted, because this Secret may also have the nodes' private key.
        - name: ca
          secret:
            secretName: synod-tls
            optional: true
            items:
              - {key: ca.crt, path: ca.crt}
        - name: client
          secret:
            secretName: synod-operator-client
            optional: true
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  name: synod-operator-synod
webhooks:
  - name: evictions.synod.dev
    admissionReviewVersions: [v1]
    # The operator adds its certificate as caBundle.
    clientConfig:
      service: {name: synod-operator, namespace: "synod"}
    rules:
      - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods/eviction]}
    namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: "synod"
    # An Eviction does not carry its pod's labels, so pods are matched by name.
    matchConditions:
      - {name: nodes, expression: "request.name.matches('^synod-[0-9]+$')"}
    # If the operator is down, a pod still waits for a maintenance permit before it stops.
    failurePolicy: Ignore
    sideEffects: NoneOnDryRun
    timeoutSeconds: 15
