# Monitoring with the Prometheus operator: a PodMonitor, and the rules from dashboards/. dashboards/README.md explains how to load
# the dashboards into Grafana.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - podmonitor.yaml
  - prometheusrule.yaml
replacements:
  - source:
      kind: ConfigMap
      name: synod-region
      fieldPath: data.region
    targets:
      - select:
          kind: PodMonitor
          name: synod
        fieldPaths:
          - spec.podMetricsEndpoints.0.relabelings.[targetLabel=region].replacement
