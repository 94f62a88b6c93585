# cert-manager issues and renews the Secret of the component `tls`, with the Issuer of the component `cert-manager`.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - certificate.yaml
