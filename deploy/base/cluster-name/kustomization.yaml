# Copies the cluster's name from the line `cluster = "NAME"` of synod.toml into the nodes' Certificates and the PodMonitor.
# A region lists this directory under `transformers`, which run after all its components.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - transformers.yaml
