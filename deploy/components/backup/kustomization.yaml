# Backups of the keyspace `default`, on their own claim. One region with this component is enough: choose one without the
# leader, so that a disaster in the leader's region does not destroy the backups. `backup-keyspaces` adds the other keyspaces.
# docs/backup.md says how to send backups elsewhere, and docs/restore.md how to restore.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - claim.yaml
  - cronjob.yaml
replacements:
  # The same image as the pods of the nodes.
  - source:
      kind: StatefulSet
      name: synod
      fieldPath: spec.template.spec.containers.[name=synod].image
    targets:
      - select:
          kind: CronJob
          name: synod-backup
        fieldPaths:
          - spec.jobTemplate.spec.template.spec.initContainers.[name=save].image
          - spec.jobTemplate.spec.template.spec.containers.[name=verify].image
