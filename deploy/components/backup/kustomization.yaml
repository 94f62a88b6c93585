# Backs up the keyspace `default` to a separate volume. One region with this component is enough. Choose one without the leader,
# so that a disaster in the leader's region does not destroy the backups. `backup-keyspaces` adds the other keyspaces.
# docs/reference/behaviour/backups.md explains how to upload backups elsewhere, and docs/operating/restore.md how to
# restore them.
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
