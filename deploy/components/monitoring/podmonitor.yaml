# Rules and dashboards need the labels cluster, region and node.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: synod
  namespace: synod
  labels:
    app.kubernetes.io/name: synod
    app.kubernetes.io/part-of: synod
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: synod
  podMetricsEndpoints:
    - port: http
      path: /metrics
      interval: 15s
      relabelings:
        - targetLabel: job
          replacement: synod
        # base/cluster-name replaces this with the name in synod.toml.
        - targetLabel: cluster
          replacement: example
        - targetLabel: region
          replacement: REGION
        - sourceLabels: [region, __meta_kubernetes_pod_label_apps_kubernetes_io_pod_index]
          separator: "-"
          targetLabel: node
