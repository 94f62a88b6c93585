# What all regions of this topology share: the settings file.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
configMapGenerator:
  - name: synod-settings
    namespace: synod
    files:
      - synod.toml
    options:
      # A hash in the name would restart every pod whenever a comment changes.
      disableNameSuffixHash: true
