# Peers identify a node by its number and region, never by its address.
# base/cluster-name replaces `example` with the name in synod.toml.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: synod-0
  namespace: synod
spec:
  secretName: synod-0-certificate
  issuerRef:
    kind: Issuer
    name: synod-ca
  commonName: node-1.example.synod
  dnsNames:
    - node-1.example.synod
  uris:
    - spiffe://example/region/us-east-1/node/1
  usages:
    - digital signature
    - server auth
    - client auth
  privateKey:
    algorithm: ECDSA
    size: 256
    encoding: PKCS8
  duration: 2160h0m0s
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: synod-1
  namespace: synod
spec:
  secretName: synod-1-certificate
  issuerRef:
    kind: Issuer
    name: synod-ca
  commonName: node-2.example.synod
  dnsNames:
    - node-2.example.synod
  uris:
    - spiffe://example/region/us-east-1/node/2
  usages:
    - digital signature
    - server auth
    - client auth
  privateKey:
    algorithm: ECDSA
    size: 256
    encoding: PKCS8
  duration: 2160h0m0s
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: synod-2
  namespace: synod
spec:
  secretName: synod-2-certificate
  issuerRef:
    kind: Issuer
    name: synod-ca
  commonName: node-3.example.synod
  dnsNames:
    - node-3.example.synod
  uris:
    - spiffe://example/region/us-east-1/node/3
  usages:
    - digital signature
    - server auth
    - client auth
  privateKey:
    algorithm: ECDSA
    size: 256
    encoding: PKCS8
  duration: 2160h0m0s
