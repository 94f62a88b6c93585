# All Kubernetes clusters use the same CA: a Secret `synod-ca` with the tls.crt and tls.key that `synod certs ca` generates.
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: synod-ca
  namespace: synod
spec:
  ca:
    secretName: synod-ca
