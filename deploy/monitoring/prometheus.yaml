# A Prometheus that scrapes all regions, with the configuration of `synod init` and the rules. The ConfigMap's command
# is in docs/install/monitoring.md. It has no Alertmanager, and its history is lost with its pod.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: synod-prometheus
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: synod-prometheus
  template:
    metadata:
      labels:
        app.kubernetes.io/name: synod-prometheus
    spec:
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65534
        runAsGroup: 65534
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: prometheus
          image: quay.io/prometheus/prometheus:v3.5.0
          args:
            - --config.file=/etc/prometheus/prometheus.yaml
            - --storage.tsdb.path=/prometheus
          ports:
            - name: http
              containerPort: 9090
          readinessProbe:
            httpGet:
              path: /-/ready
              port: http
          resources:
            requests:
              cpu: 100m
              memory: 512Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop:
                - ALL
          volumeMounts:
            - name: configuration
              mountPath: /etc/prometheus
            - name: data
              mountPath: /prometheus
      volumes:
        - name: configuration
          configMap:
            name: synod-prometheus
            items:
              - {key: prometheus.yaml, path: prometheus.yaml}
              - {key: ca.pem, path: ca/ca.pem}
              - {key: recording.yaml, path: rules/recording.yaml}
              - {key: alerts.yaml, path: rules/alerts.yaml}
        - name: data
          emptyDir: {}
---
apiVersion: v1
kind: Service
metadata:
  name: synod-prometheus
spec:
  selector:
    app.kubernetes.io/name: synod-prometheus
  ports:
    - name: http
      port: 9090
      targetPort: http
