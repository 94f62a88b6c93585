# After the component `backup`: its job saves every keyspace, each into a folder of its own. That is an operator's right, so nodes
# and job get the operators' token from the Secret `synod-operators`, which you make; the nodes restart for it.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - networkpolicy.yaml
patches:
  - path: statefulset.yaml
  - path: cronjob.yaml
