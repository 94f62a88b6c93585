# List this after the component `backup`. It makes the Job save every keyspace, each into its own directory. That needs admin
# access, so the nodes and the Job read an admin token from the Secret `synod-operators`, which you create. The nodes restart
# once.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - networkpolicy.yaml
patches:
  - path: statefulset.yaml
  - path: cronjob.yaml
