{{- if .Values.networkPolicy }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: synod-operator
  namespace: {{ .Release.Namespace }}
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: synod
  policyTypes: [Ingress]
  ingress:
    # All ports, because the operator sets a keyspace's password through that keyspace's port.
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: synod-operator
{{- end }}
