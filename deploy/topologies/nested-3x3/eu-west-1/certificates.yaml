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
  commonName: node-4.example.synod
  dnsNames:
    - node-4.example.synod
  uris:
    - spiffe://example/region/eu-west-1/node/4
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
  commonName: node-5.example.synod
  dnsNames:
    - node-5.example.synod
  uris:
    - spiffe://example/region/eu-west-1/node/5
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
  commonName: node-6.example.synod
  dnsNames:
    - node-6.example.synod
  uris:
    - spiffe://example/region/eu-west-1/node/6
  usages:
    - digital signature
    - server auth
    - client auth
  privateKey:
    algorithm: ECDSA
    size: 256
    encoding: PKCS8
  duration: 2160h0m0s
