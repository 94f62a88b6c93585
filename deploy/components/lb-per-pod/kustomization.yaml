# Network: one load balancer per pod, for clusters whose pod networks cannot reach each other. Nodes dial
# synod-<n>.<region>.synod.example.com, which external-dns publishes; replace the domain in your overlay and in the settings.
# external-dns reads the first of its two annotations from v0.22 on, and the second in earlier versions.
#
# Configured for the AWS Load Balancer Controller (2.2 or newer). Its default is internal load balancers, which other regions
# cannot reach. If your regions are peered, set the scheme `internal` and let external-dns write a private zone. Other providers
# ignore these three annotations: Google Cloud and Azure create external load balancers by default. The controller must support
# UDP. Health checks use TCP: with `externalTrafficPolicy: Local`, Kubernetes serves them on a node port, so only QUIC is exposed.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - services.yaml
replacements:
  - source:
      kind: ConfigMap
      name: synod-region
      fieldPath: data.region
    targets:
      - select:
          kind: Service
          labelSelector: synod.dev/per-pod=true
        fieldPaths:
          - metadata.annotations.[external-dns.kubernetes.io/hostname]
          - metadata.annotations.[external-dns.alpha.kubernetes.io/hostname]
        options:
          delimiter: "."
          index: 1
