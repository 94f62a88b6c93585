# For IPv6-only and dual-stack pods: the ports listen on both families, and so do the Services where the cluster has both.
# Write the ports of keyspaces as `orders=[::]:2479`, and add your IPv6 ranges to the NetworkPolicy.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target: {kind: StatefulSet, name: synod}
    patch: |-
      - op: add
        path: /spec/template/spec/containers/0/env/-
        value: {name: SYNOD_LISTEN_CLIENTS, value: "[::]:2379"}
      - op: add
        path: /spec/template/spec/containers/0/env/-
        value: {name: SYNOD_LISTEN_HTTP, value: "[::]:7480"}
      - op: add
        path: /spec/template/spec/containers/0/env/-
        value: {name: SYNOD_LISTEN_PEERS, value: "[::]:7400"}
  - target: {kind: Service, name: synod|synod-peers}
    patch: |-
      - op: add
        path: /spec/ipFamilyPolicy
        value: PreferDualStack
