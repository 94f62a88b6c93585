# Archives every keyspace to object storage (docs/operating/backup.md). List it in every region. The nodes restart
# once, and read the URL and the credentials from a Secret that you create first:
#
#     kubectl -n synod create secret generic synod-bucket --from-literal=SYNOD_BACKUP_URL=s3://backups/synod \
#         --from-literal=SYNOD_BACKUP_REGION=eu-west-1 --from-literal=AWS_ACCESS_KEY_ID=ID \
#         --from-literal=AWS_SECRET_ACCESS_KEY=KEY
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - networkpolicy.yaml
patches:
  - path: statefulset.yaml
