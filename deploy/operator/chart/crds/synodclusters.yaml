apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: synodclusters.synod.dev
spec:
  group: synod.dev
  scope: Namespaced
  names: {kind: SynodCluster, singular: synodcluster, plural: synodclusters, categories: [synod]}
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources: {status: {}}
      additionalPrinterColumns:
        - {name: Ready, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].status'}
        - {name: Writes, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].reason'}
        - {name: Spare, type: integer, jsonPath: .status.spare}
        - {name: Leader, type: string, jsonPath: .status.leader}
        - {name: Doing, type: string, jsonPath: .status.doing}
      schema:
        openAPIV3Schema:
          description: The Synod nodes of this namespace and of their other regions. Apply the same resource in every region.
          type: object
          required: [spec]
          properties:
            spec:
              type: object
              required: [regions]
              properties:
                image:
                  description: The image of the nodes. Without one, each StatefulSet keeps its own.
                  type: string
                  maxLength: 500
                  x-kubernetes-validations:
                    - rule: "self.matches('^[^ ]+(:[A-Za-z0-9_][A-Za-z0-9_.-]*)$') && !self.endsWith(':latest')"
                      message: name the image with a version or a digest, so that all nodes run the same build
                paused:
                  description: The operator only reports, and judges evictions.
                  type: boolean
                storage:
                  description: The least size of a node's disk, such as 100Gi.
                  type: string
                  maxLength: 10
                  pattern: ^[1-9][0-9]*[MGT]i$
                  x-kubernetes-validations:
                    - rule: "!quantity(self).isLessThan(quantity(oldSelf))"
                      message: disks can only grow
                quorums:
                  description: The quorums of the keyspace default.
                  type: object
                  properties:
                    system:
                      description: As for synod quorum apply --system. Without one, the system stays.
                      type: string
                      minLength: 1
                      maxLength: 2000
                    acceptRisks:
                      description: The risks that a change may add, as --accept-risk of synod names them.
                      type: array
                      maxItems: 7
                      items:
                        type: string
                        enum: [behind, one-disk, one-zone, one-region, one-node-stops, one-zone-stops, one-region-stops]
                regions:
                  description: All regions, in the order of upgrades. The nodes of a region that is left out leave the cluster.
                  type: array
                  minItems: 1
                  maxItems: 64
                  items:
                    type: object
                    required: [name, nodes]
                    properties:
                      name: {type: string, minLength: 1, maxLength: 63}
                      nodes: {type: integer, minimum: 1, maximum: 64}
                  x-kubernetes-validations:
                    - rule: self.all(a, self.exists_one(b, a.name == b.name))
                      message: name each region once
                    - rule: self.map(region, region.nodes).sum() <= 64
                      message: a cluster has at most 64 nodes
            status:
              type: object
              # Until the operator has reported, tools for GitOps must not take the resource for finished.
              default: {observedGeneration: -1}
              properties:
                observedGeneration: {type: integer, format: int64}
                doing: {type: string, description: What is under way or in the way.}
                leader: {type: string}
                conditions:
                  type: array
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [type]
                  items:
                    type: object
                    required: [type, status]
                    properties:
                      type: {type: string}
                      status: {type: string}
                      reason: {type: string}
                      message: {type: string}
                      observedGeneration: {type: integer, format: int64}
                      lastTransitionTime: {type: string, format: date-time}
                spare: {type: integer, description: How many more nodes every keyspace can lose.}
                image: {type: string, description: The last image with which all pods of this region were ready.}
