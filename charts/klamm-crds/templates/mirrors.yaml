# Generated from crds/src; hint: KLAMM_UPDATE=1 cargo test -p crds --test generated
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
  name: mirrors.klamm.io
spec:
  group: klamm.io
  names:
    categories:
    - klamm
    kind: Mirror
    plural: mirrors
    shortNames:
    - klm
    singular: mirror
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterRef.name
      name: Cluster
      type: string
    - jsonPath: .status.state
      name: State
      type: string
    - jsonPath: .status.topics
      name: Topics
      type: integer
    - jsonPath: .status.lag.records
      name: Lag
      type: integer
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Status
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          A copy of another cluster's topics with the same offsets. Deleting it keeps the
          topics.
        properties:
          spec:
            description: Desired state of a Mirror.
            properties:
              accept:
                description: >-
                  What a cut-over may do to groups and records. It waits for any other, which the
                  status names with its count.
                items:
                  description: Something that a cut-over would move, repeat or leave behind.
                  enum:
                  - GroupMoves
                  - GroupNotMirrored
                  - JobsRepeat
                  - RecordsLeftBehind
                  - UnreadRecords
                  type: string
                maxItems: 16
                type: array
              acls:
                default: false
                description: |-
                  Whether to copy the ACLs of the topics and groups, and those of transactional ids. Only allowed
                  in the Cluster's namespace.
                type: boolean
              adoptExisting:
                default: false
                description: "An older spelling: true means `existing: Adopt`."
                type: boolean
              clusterRef:
                description: The Cluster that receives the copy. Immutable once the mirror exists.
                properties:
                  name:
                    description: The Cluster's name.
                    maxLength: 253
                    minLength: 1
                    type: string
                  namespace:
                    description: The Cluster's namespace. Defaults to the namespace of this resource.
                    maxLength: 63
                    minLength: 1
                    type: string
                required:
                - name
                type: object
              cutOver:
                description: |-
                  Topics and groups to cut over while the others go on, in the state `Mirroring`. Each change of the
                  patterns cuts over what they match then. Removing a pattern does not undo that.
                properties:
                  groups:
                    description: >-
                      Regular expressions for the groups that are no longer copied, so that they can
                      run here.
                    items:
                      maxLength: 1024
                      minLength: 1
                      pattern: >-
                        ^[^
                        \x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}]( *[^ \x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}])*$
                      type: string
                    maxItems: 100
                    type: array
                  topics:
                    description: Regular expressions for the topics that become writable.
                    items:
                      maxLength: 1024
                      minLength: 1
                      pattern: >-
                        ^[^
                        \x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}]( *[^ \x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}])*$
                      type: string
                    maxItems: 100
                    type: array
                type: object
              excludeTopics:
                description: Regular expressions for topics to leave out.
                items:
                  maxLength: 1024
                  minLength: 1
                  pattern: >-
                    ^[^
                    \x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}]( *[^ \x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}])*$
                  type: string
                maxItems: 100
                type: array
              existing:
                description: |-
                  What to do with topics that already have records. `Adopt` makes them read-only and continues from
                  the source, which reverses a mirror. `Fail`, the default, reports them. Empty topics are always adopted.
                enum:
                - Adopt
                - Fail
                type: string
              followLogStart:
                default: false
                description: |-
                  Whether records that the source deletes are deleted here too. Otherwise only this cluster's
                  retention applies, except in the repartition topics of Kafka Streams.
                type: boolean
              groups:
                description: >-
                  Regular expressions for the groups whose offsets and settings are copied. If
                  omitted, none are.
                items:
                  maxLength: 1024
                  minLength: 1
                  pattern: >-
                    ^[^
                    \x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}]( *[^ \x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}])*$
                  type: string
                maxItems: 100
                type: array
              rateLimit:
                description: The bytes per second that each broker may read from the source.
                maxLength: 24
                maximum: 999999999999999
                minimum: 0
                pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                x-kubernetes-int-or-string: true
              replicas:
                description: >-
                  The replication factor of new topics. Defaults to the source's or the
                  Cluster's, whichever is higher.
                format: int32
                maximum: 32
                minimum: 1
                type: integer
              source:
                description: "The cluster to read from: Kafka 2.8 or later, or Klamm."
                properties:
                  bootstrap:
                    description: The bootstrap servers as `HOST:PORT`, separated by commas.
                    maxLength: 4096
                    minLength: 3
                    type: string
                  schemaRegistry:
                    description: |-
                      The URL of the source's schema registry, to copy its schemas with their ids. This Cluster's
                      registry accepts no others meanwhile. Only allowed in the Cluster's namespace.
                    maxLength: 1024
                    minLength: 1
                    type: string
                  secretName:
                    description: |-
                      A Secret in this namespace with the TLS and SASL settings. It has the keys of a User's Secret,
                      and its `bootstrap.servers` must list the servers above.
                    maxLength: 253
                    minLength: 1
                    type: string
                required:
                - bootstrap
                type: object
              state:
                default: Mirroring
                description: |-
                  `Mirroring` copies, and `Paused` does not. `CutOver` makes the topics writable once the source
                  is idle and nothing is missing. `FailedOver` does so at once, without the source. Neither can be undone.
                enum:
                - Mirroring
                - Paused
                - CutOver
                - FailedOver
                type: string
              topics:
                description: >-
                  Regular expressions that match the whole names of the topics to copy. New
                  matches are picked up.
                items:
                  maxLength: 1024
                  minLength: 1
                  pattern: >-
                    ^[^
                    \x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}]( *[^ \x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}])*$
                  type: string
                maxItems: 100
                minItems: 1
                type: array
            required:
            - clusterRef
            - source
            - topics
            type: object
            x-kubernetes-validations:
            - fieldPath: .existing
              message: "contradicts adoptExisting; hint: remove adoptExisting"
              rule: "!has(self.existing) || self.existing == 'Adopt' || !has(self.adoptExisting) || !self.adoptExisting"
          status:
            default:
              observedGeneration: -1
            description: Observed state of a Mirror.
            nullable: true
            properties:
              abortedTransactions:
                description: The number of transactions, counted per partition, that a failover aborted.
                format: int32
                type: integer
              conditions:
                description: Current conditions of the Mirror. The resource reference lists their reasons.
                items:
                  description: One aspect of the resource's current state.
                  properties:
                    lastTransitionTime:
                      description: When the status last changed, RFC 3339.
                      format: date-time
                      maxLength: 40
                      type: string
                    message:
                      default: ""
                      description: Human-readable details, with a hint if action is needed.
                      maxLength: 4096
                      type: string
                    observedGeneration:
                      description: The `metadata.generation` that this condition reflects.
                      format: int64
                      type: integer
                    reason:
                      description: Machine-readable reason for the status.
                      maxLength: 64
                      minLength: 1
                      type: string
                    status:
                      description: "Status of the condition: `True`, `False`, or `Unknown` if it cannot be determined."
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: Type of the condition, for example `Ready`.
                      maxLength: 64
                      minLength: 1
                      type: string
                  required:
                  - lastTransitionTime
                  - reason
                  - status
                  - type
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              lag:
                description: How far the copy is behind.
                properties:
                  records:
                    description: The offsets that only the source has.
                    format: int64
                    type: integer
                  seconds:
                    description: How long ago the source had nothing that is missing here.
                    format: int64
                    type: integer
                  secondsRemaining:
                    description: The estimated time to catch up, if the lag is shrinking.
                    format: int64
                    type: integer
                required:
                - records
                - seconds
                type: object
              name:
                description: "The name in `klamm mirror`: the resource's, or `NAMESPACE_NAME` outside the Cluster's namespace."
                maxLength: 320
                type: string
              observedGeneration:
                description: The `metadata.generation` that this status reflects.
                format: int64
                type: integer
              partitions:
                description: The number of partitions.
                format: int32
                type: integer
              state:
                description: A value of `spec.state`, or `CuttingOver` or `FailingOver` on the way there.
                maxLength: 32
                type: string
              stoppedPartitions:
                description: The number of partitions that are no longer copied.
                format: int32
                type: integer
              topics:
                description: The number of topics.
                format: int32
                type: integer
            type: object
        required:
        - spec
        title: Mirror
        type: object
        x-kubernetes-validations:
        - fieldPath: .spec.clusterRef
          message: "is immutable once the mirror exists; hint: add a second Mirror"
          rule: "!(has(oldSelf.status) && has(oldSelf.status.state)) || (self.spec.clusterRef.name == oldSelf.spec.clusterRef.name && (!has(self.spec.clusterRef.__namespace__) || !has(oldSelf.spec.clusterRef.__namespace__) || self.spec.clusterRef.__namespace__ == oldSelf.spec.clusterRef.__namespace__))"
        - fieldPath: .spec.state
          message: cannot leave FailedOver
          rule: "!(has(oldSelf.status) && has(oldSelf.status.state)) || (oldSelf.spec.state != 'FailedOver' || self.spec.state == 'FailedOver')"
    selectableFields:
    - jsonPath: .spec.clusterRef.name
    served: true
    storage: true
    subresources:
      status: {}
