# DNS names for individual pods. Peers must be able to reach an unready node, or it never becomes ready.
apiVersion: v1
kind: Service
metadata:
  name: synod-peers
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: synod
  ports:
    - name: peers
      port: 7400
      targetPort: peers
      protocol: UDP
    - name: http
      port: 7480
      targetPort: http
      protocol: TCP
---
# The Service for this region's clients. It routes to any ready node, and every node forwards to the leader.
apiVersion: v1
kind: Service
metadata:
  name: synod
spec:
  selector:
    app.kubernetes.io/name: synod
  ports:
    - name: clients
      port: 2379
      targetPort: clients
      protocol: TCP
      appProtocol: kubernetes.io/h2c
