# Serves the keyspace `orders` on port 2479. Copy this component, and list your keyspaces and ports in both files.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - networkpolicy.yaml
patches:
  - target: {kind: StatefulSet, name: synod}
    patch: |-
      - op: add
        path: /spec/template/spec/containers/0/env/-
        value: {name: SYNOD_LISTEN_KEYSPACES, value: "orders=0.0.0.0:2479"}
  - target: {kind: Service, name: synod}
    patch: |-
      - op: add
        path: /spec/ports/-
        value: {name: keyspace-2479, port: 2479, targetPort: 2479, protocol: TCP}
