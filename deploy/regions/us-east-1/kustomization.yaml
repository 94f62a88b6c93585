# Sets the region of this Kubernetes cluster's pods. The name must match the members' `region` in the settings.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
configMapGenerator:
  - name: synod-region
    namespace: synod
    literals:
      - region=us-east-1
      # The region with the lowest number is preferred for the leader. Use 0 where most writes come from.
      - reluctance=0
    options:
      disableNameSuffixHash: true
