apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: synod-tls
  namespace: synod
spec:
  secretName: synod-tls
  issuerRef: {kind: Issuer, name: synod-ca}
  commonName: synod
  dnsNames:
    - synod.synod.svc
    - synod.synod.svc.cluster.local
    - synod.synod
    - synod
    - "*.synod-peers.synod.svc"
    - localhost
    # The peer hosts of nested-3x3. Replace them with yours, and add *.DOMAIN if you set listen.domain.
    - "*.us-east-1.us-east1.synod-peers.synod.svc.clusterset.local"
    - "*.eu-west-1.europe-west1.synod-peers.synod.svc.clusterset.local"
    - "*.ap-northeast-1.asia-northeast1.synod-peers.synod.svc.clusterset.local"
  ipAddresses: [127.0.0.1]
  usages: [digital signature, server auth]
  privateKey: {algorithm: ECDSA, size: 256, encoding: PKCS8}
  duration: 2160h0m0s
