# Network: the host network. It is the fastest, and needs dedicated node pools with routable addresses. Nodes dial
# synod-<n>.<region>.synod.example.com. external-dns publishes one record per pod from the headless Service, with the machine's
# internal address; the endpoints type NodeExternalIP selects the external one. external-dns reads the annotations under
# external-dns.kubernetes.io from v0.22 on, and the others in earlier versions.
#
# Works with any provider, and on your own machines. Without external-dns, create the records yourself.
#
# Disadvantages: NetworkPolicies do not apply, so the firewall of the node pool must allow 7400/udp and 7400/tcp only from the
# nodes of all regions, 7480/tcp only from them and from monitoring, and 2379/tcp only from clients. The namespace needs the Pod
# Security level "privileged". Unless admin.token_file is set, every process on a machine has admin access to its node, because it
# connects over loopback.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
replacements:
  - source:
      kind: ConfigMap
      name: synod-region
      fieldPath: data.region
    targets:
      - select:
          kind: Service
          name: synod-peers
        fieldPaths:
          - metadata.annotations.[external-dns.kubernetes.io/hostname]
          - metadata.annotations.[external-dns.alpha.kubernetes.io/hostname]
        options:
          delimiter: "."
          index: 0
patches:
  - patch: |-
      apiVersion: networking.k8s.io/v1
      kind: NetworkPolicy
      metadata:
        name: synod
        namespace: synod
      $patch: delete
  - patch: |-
      apiVersion: v1
      kind: Namespace
      metadata:
        name: synod
        labels:
          pod-security.kubernetes.io/enforce: privileged
          pod-security.kubernetes.io/audit: privileged
          pod-security.kubernetes.io/warn: privileged
  - patch: |-
      apiVersion: v1
      kind: Service
      metadata:
        name: synod-peers
        namespace: synod
        annotations:
          external-dns.kubernetes.io/hostname: REGION.synod.example.com
          external-dns.kubernetes.io/endpoints-type: HostIP
          external-dns.alpha.kubernetes.io/hostname: REGION.synod.example.com
          external-dns.alpha.kubernetes.io/endpoints-type: HostIP
  - patch: |-
      apiVersion: apps/v1
      kind: StatefulSet
      metadata:
        name: synod
        namespace: synod
      spec:
        template:
          spec:
            hostNetwork: true
            dnsPolicy: ClusterFirstWithHostNet
            tolerations:
              - key: synod.dev/dedicated
                operator: Exists
                effect: NoSchedule
            nodeSelector:
              synod.dev/dedicated: "true"
