apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: synodkeyspaces.synod.dev
spec:
  group: synod.dev
  scope: Namespaced
  names: {kind: SynodKeyspace, singular: synodkeyspace, plural: synodkeyspaces, categories: [synod]}
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources: {status: {}}
      additionalPrinterColumns:
        - {name: Ready, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].status'}
        - {name: Home, type: string, jsonPath: .spec.home}
        - {name: URL, type: string, jsonPath: .status.url}
        - {name: Regions, type: string, jsonPath: .status.regions, priority: 1}
        - {name: Goal, type: string, jsonPath: .status.goal, priority: 1}
        - {name: Doing, type: string, jsonPath: .status.doing}
      schema:
        openAPIV3Schema:
          description: A keyspace with the name of this resource.
          type: object
          required: [spec]
          x-kubernetes-validations:
            - rule: "self.metadata.name.matches('^[a-z0-9-]{1,63}$') && self.metadata.name != 'default'"
              message: the name of a keyspace has up to 63 lower-case letters, digits and -, and is not default
          properties:
            spec:
              type: object
              required: [cluster, home]
              x-kubernetes-validations:
                - rule: "!(has(self.survive) && has(self.system))"
                  message: set survive or system, not both, because a survival goal derives the quorum system
                - rule: has(self.survive) || !has(self.adapt) || !self.adapt
                  message: adapt needs survive
                - rule: "!(has(self.regions) && has(self.allNodes) && self.allNodes)"
                  message: set regions or allNodes, not both
                - rule: "!has(self.regions) || self.home in self.regions"
                  message: home must be one of regions
                - rule: "!has(self.regions) || has(self.backup)"
                  message: regions needs backup, which is the URL of a bucket in those regions, cluster or none
                - rule: "!has(self.backup) || has(self.regions) || has(self.allNodes) && self.allNodes"
                  message: backup needs regions or allNodes
              properties:
                cluster:
                  description: NAMESPACE/NAME of the SynodCluster.
                  type: string
                  maxLength: 317
                  pattern: ^[a-z0-9-]+/[a-z0-9.-]+$
                  x-kubernetes-validations:
                    - rule: self == oldSelf
                      message: a keyspace cannot move to another cluster
                home:
                  description: The home region, where the keyspace's leader runs.
                  type: string
                  minLength: 1
                  maxLength: 63
                regions:
                  description: The only regions whose nodes store and serve the keyspace. If unset, the current placement is kept.
                  type: array
                  minItems: 1
                  maxItems: 64
                  x-kubernetes-list-type: set
                  items: {type: string, minLength: 1, maxLength: 63, pattern: '^[^, ]+$'}
                allNodes:
                  description: If true, the keyspace is on all nodes again. A new keyspace without regions is on all nodes anyway.
                  type: boolean
                backup:
                  description: >-
                    Where the continuous backup goes: cluster (the nodes' backup.url), none, or a URL from backupUrls of the
                    SynodCluster.
                  type: string
                  maxLength: 1024
                  pattern: ^(cluster|none|[a-z0-9]+://[^ ]+)$
                system:
                  description: The quorum system. If unset, Synod chooses one when it creates the keyspace.
                  type: string
                  minLength: 1
                  maxLength: 2000
                survive:
                  description: The survival goal, from which the quorum system is derived. If unset, the current one is kept.
                  type: string
                  enum: [zone, region]
                adapt:
                  description: Whether the weights change when nodes are lost, so that the next loss is survived too.
                  type: boolean
                sizeLimit:
                  description: The maximum size of each replica's store, such as 2Gi, or none. If unset, the current one is kept.
                  type: string
                  maxLength: 8
                  pattern: ^(none|[1-9][0-9]{0,5}Mi|[1-9][0-9]{0,2}Gi)$
                acceptRisks:
                  description: The risks that a change may introduce, as values of the flag --accept-risk.
                  type: array
                  maxItems: 7
                  items:
                    type: string
                    enum: [behind, one-disk, one-zone, one-region, one-node-stops, one-zone-stops, one-region-stops]
                noAuth:
                  description: Allows a new keyspace without a login, although the keyspace default requires one.
                  type: boolean
                secret:
                  description: >-
                    Enables authentication in the keyspace, and writes a Secret with the keys endpoint, username, password and,
                    with TLS, ca.crt. Clients without credentials are rejected from then on.
                  type: object
                  required: [name]
                  properties:
                    name:
                      description: The name of the Secret, in this namespace.
                      type: string
                      maxLength: 253
                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                    passwordVersion:
                      description: Raise it by one in all regions to change the password.
                      type: integer
                      minimum: 0
                      maximum: 1000000
                      default: 0
                      x-kubernetes-validations:
                        - rule: self <= oldSelf + 1
                          message: raise passwordVersion by one at a time
                whenDeleted:
                  description: Whether the keyspace is deleted with its last resource. The deletion can be undone for a day.
                  type: string
                  enum: [Keep, Delete]
                  default: Keep
            status:
              type: object
              # Until the operator has reported, GitOps tools must not consider the resource reconciled.
              default: {observedGeneration: -1}
              properties:
                observedGeneration: {type: integer, format: int64}
                doing: {type: string, description: The change that is in progress or blocked.}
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
                goal: {type: string, description: 'The current survival goal, and the nodes that count as lost.'}
                url: {type: string, description: 'The URL for clients, if the nodes have a replica and a domain or port.'}
                secret: {type: string, description: The Secret that the operator has written.}
                regions: {type: string, description: 'The regions of the placement, if the keyspace has one.'}
                backup: {type: string, description: 'The backup choice of the placement: cluster, none or a URL.'}
                members: {type: array, items: {type: string}, description: The nodes that have a replica.}
                system: {type: string, description: The current quorum system.}
