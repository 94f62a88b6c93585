# The allowed ingress and egress of a node. The topology adds the address ranges of the other regions. Nodes also connect to each
# other's admin port, for `synod status` and the console; without an admin token, a node accepts changes only from its own pod.
# Nothing listens on TCP port 7400: followers probe it to detect the loss of the leader's machine.
# Until authentication is enabled, the label below is the only access control for clients, so give it to few pods.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: synod
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: synod
  policyTypes:
    - Ingress
    - Egress
  ingress:
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: synod
      ports:
        - port: 7400
          protocol: UDP
        - port: 7480
          protocol: TCP
        - port: 7400
          protocol: TCP
    - from:
        - namespaceSelector: {}
          podSelector:
            matchLabels:
              synod.dev/client: "true"
      ports:
        - port: 2379
          protocol: TCP
    - from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring
      ports:
        - port: 7480
          protocol: TCP
  egress:
    - to:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: synod
      ports:
        - port: 7400
          protocol: UDP
        - port: 7480
          protocol: TCP
        - port: 7400
          protocol: TCP
    # DNS may be in several places: pods of kube-system, a cache on the machine (NodeLocal DNSCache answers at a link-local
    # address or at that of the Service), or the provider's (Cloud DNS of GKE at 169.254.169.254). Nodes need DNS to find their
    # peers.
    - ports:
        - port: 53
          protocol: UDP
        - port: 53
          protocol: TCP
