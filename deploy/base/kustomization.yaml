# The objects that all regions share. A topology completes them with settings, a region, a network and certificates.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: synod
labels:
  - pairs:
      app.kubernetes.io/name: synod
      app.kubernetes.io/part-of: synod
    includeSelectors: false
    includeTemplates: true
resources:
  - namespace.yaml
  - serviceaccount.yaml
  - priorityclass.yaml
  - statefulset.yaml
  - services.yaml
  - poddisruptionbudget.yaml
  - networkpolicy.yaml
images:
  # Replace by a digest of your registry: `kustomize edit set image synod=REGISTRY/synod@sha256:…` in your overlay.
  - name: synod
    newName: registry.example.com/synod
    newTag: 0.7.0
