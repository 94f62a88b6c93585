# TLS for the client port and the admin port, from the Secret `synod-tls` with tls.crt, tls.key and ca.crt. Create it as
# chart/README.md describes, or add `tls-cert-manager`. List this after the components for backups and monitoring.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - path: statefulset.yaml
  # With `host-network`, use https://synod-$(POD_INDEX).$(REGION).DOMAIN:2379.
  - target: {kind: StatefulSet, name: synod}
    patch: |-
      - op: add
        path: /spec/template/spec/containers/0/env/-
        value: {name: SYNOD_ADVERTISE_CLIENT_URL, value: "https://synod.synod.svc:2379"}
  - target: {kind: Service, name: synod}
    patch: |-
      - {op: replace, path: /spec/ports/0/appProtocol, value: https}
  - target: {kind: PodMonitor, name: synod}
    patch: |-
      - {op: add, path: /spec/podMetricsEndpoints/0/scheme, value: https}
      - op: add
        path: /spec/podMetricsEndpoints/0/tlsConfig
        value: {serverName: synod.synod.svc, ca: {secret: {name: synod-tls, key: ca.crt}}}
  - target: {kind: CronJob, name: synod-backup}
    patch: |-
      - op: add
        path: /spec/jobTemplate/spec/template/spec/initContainers/0/args/4
        value: --cacert=/etc/synod/tls/ca.crt
      - op: add
        path: /spec/jobTemplate/spec/template/spec/initContainers/0/volumeMounts/-
        value: {name: tls, mountPath: /etc/synod/tls, readOnly: true}
      - op: add
        path: /spec/jobTemplate/spec/template/spec/volumes/-
        value: {name: tls, secret: {secretName: synod-tls, items: [{key: ca.crt, path: ca.crt}]}}
