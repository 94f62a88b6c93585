# Tells every pod of this Kubernetes cluster where it is. The name is the one the members of the settings carry.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
configMapGenerator:
  - name: synod-region
    namespace: synod
    literals:
      - region=local
      - reluctance=0
    options:
      disableNameSuffixHash: true
