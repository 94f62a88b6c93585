# Prometheus for nodes that run without Kubernetes. Rules and dashboards use the labels cluster, region and node.
# `synod init` writes the scrape_configs of your own cluster into its directory, as prometheus.yaml.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files:
  - ../rules/recording.yaml
  - ../rules/alerts.yaml
alerting:
  alertmanagers:
    - static_configs:
        - targets: ["127.0.0.1:9093"]
scrape_configs:
  - job_name: synod
    # For a cluster of `synod init` with TLS: copy its ca/ca.pem into the directory of this file.
    # Without TLS, delete the next three lines.
    scheme: https
    tls_config:
      ca_file: ca.pem
    static_configs:
      - targets: ["10.1.0.1:7480"]
        labels: {cluster: example, region: us-east-1, node: n1}
      - targets: ["10.1.0.2:7480"]
        labels: {cluster: example, region: us-east-1, node: n2}
      - targets: ["10.2.0.1:7480"]
        labels: {cluster: example, region: eu-west-1, node: n3}
      - targets: ["10.2.0.2:7480"]
        labels: {cluster: example, region: eu-west-1, node: n4}
      - targets: ["10.3.0.1:7480"]
        labels: {cluster: example, region: ap-northeast-1, node: n5}
