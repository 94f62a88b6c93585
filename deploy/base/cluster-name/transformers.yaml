# Kustomize cannot parse TOML, so these steps cut the name out of the text, in a temporary annotation.
apiVersion: builtin
kind: PatchTransformer
metadata:
  name: add-annotation-to-settings
target: {kind: ConfigMap, name: synod-settings}
patch: |-
  {apiVersion: v1, kind: ConfigMap, metadata: {name: any, annotations: {synod-cluster-name: "#"}}}
---
# Unlike a patch, a replacement cannot select objects by a pattern of names.
apiVersion: builtin
kind: PatchTransformer
metadata:
  name: add-annotation-to-node-certificates
target: {kind: Certificate, name: "synod-[0-9]+"}
patch: |-
  {apiVersion: cert-manager.io/v1, kind: Certificate, metadata: {name: any, annotations: {synod-cluster-name: wanted}}}
---
apiVersion: builtin
kind: ReplacementTransformer
metadata:
  name: copy-name
replacements:
  # The whole file, after a line break, so that the key may be in its first line.
  - source: {kind: ConfigMap, name: synod-settings, fieldPath: "data.[synod.toml]"}
    targets:
      - select: {kind: ConfigMap, name: synod-settings}
        fieldPaths: [metadata.annotations.synod-cluster-name]
        options: {delimiter: "\n", index: 1}
  # The text after the key, then the rest of that line, then the name between its double quotes.
  - source:
      kind: ConfigMap
      name: synod-settings
      fieldPath: metadata.annotations.synod-cluster-name
      options: {delimiter: "\ncluster", index: 1}
    targets:
      - {select: {kind: ConfigMap, name: synod-settings}, fieldPaths: [metadata.annotations.synod-cluster-name]}
  - source:
      kind: ConfigMap
      name: synod-settings
      fieldPath: metadata.annotations.synod-cluster-name
      options: {delimiter: "\n", index: 0}
    targets:
      - {select: {kind: ConfigMap, name: synod-settings}, fieldPaths: [metadata.annotations.synod-cluster-name]}
  - source:
      kind: ConfigMap
      name: synod-settings
      fieldPath: metadata.annotations.synod-cluster-name
      options: {delimiter: '"', index: 1}
    targets:
      # node-N.NAME.synod
      - select: {kind: Certificate, annotationSelector: synod-cluster-name}
        fieldPaths: [spec.commonName, spec.dnsNames.0]
        options: {delimiter: ".", index: 1}
      # spiffe://NAME/region/REGION/node/N
      - select: {kind: Certificate, annotationSelector: synod-cluster-name}
        fieldPaths: [spec.uris.0]
        options: {delimiter: "/", index: 2}
      - select: {kind: PodMonitor, name: synod}
        fieldPaths: ["spec.podMetricsEndpoints.0.relabelings.[targetLabel=cluster].replacement"]
---
apiVersion: builtin
kind: PatchTransformer
metadata:
  name: remove-annotation
target: {annotationSelector: synod-cluster-name}
patch: |-
  - {op: remove, path: /metadata/annotations/synod-cluster-name}
