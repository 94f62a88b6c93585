# Certificates: issued by cert-manager from the Issuer `synod-ca`. The Certificate objects are part of the topology, because they
# contain node numbers. A renewed certificate reaches its pod within two minutes, and the node reloads it immediately. This
# component assumes three pods per region; with fewer, remove the sources of the missing pods.
#
# Create the ConfigMap `synod-authority` yourself, with the CA certificates that nodes trust: two during a CA rotation.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - issuer.yaml
patches:
  - patch: |-
      apiVersion: apps/v1
      kind: StatefulSet
      metadata:
        name: synod
        namespace: synod
      spec:
        template:
          spec:
            containers:
              - name: synod
                volumeMounts:
                  - name: certificates
                    mountPath: /etc/synod/certificates
                    readOnly: true
            volumes:
              - name: certificates
                projected:
                  defaultMode: 0440
                  sources:
                    - configMap:
                        name: synod-authority
                        items:
                          - {key: ca.pem, path: ca.pem}
                    - secret:
                        name: synod-0-certificate
                        items:
                          - {key: tls.crt, path: node-0.pem}
                          - {key: tls.key, path: node-0.key}
                    - secret:
                        name: synod-1-certificate
                        items:
                          - {key: tls.crt, path: node-1.pem}
                          - {key: tls.key, path: node-1.key}
                    - secret:
                        name: synod-2-certificate
                        items:
                          - {key: tls.crt, path: node-2.pem}
                          - {key: tls.key, path: node-2.key}
