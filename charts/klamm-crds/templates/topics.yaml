# Generated from crds/src; hint: KLAMM_UPDATE=1 cargo test -p crds --test generated
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
  name: topics.klamm.io
spec:
  group: klamm.io
  names:
    categories:
    - klamm
    kind: Topic
    plural: topics
    shortNames:
    - klt
    singular: topic
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterRef.name
      name: Cluster
      type: string
    - jsonPath: .status.partitions
      name: Partitions
      type: integer
    - jsonPath: .status.replicas
      name: Replicas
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
    - jsonPath: .status.topicId
      name: TopicId
      priority: 1
      type: string
    - jsonPath: .spec.deletionPolicy
      name: Policy
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: "One Kafka topic: partitions, replicas and settings."
        properties:
          spec:
            description: Desired state of a Topic.
            properties:
              cleanupPolicy:
                description: |-
                  How old records are removed (`cleanup.policy`). `Delete`: by `retention`. `Compact`: only the
                  latest record of each key is kept. `CompactAndDelete`: both.
                enum:
                - Delete
                - Compact
                - CompactAndDelete
                type: string
              clusterRef:
                description: The Cluster that the topic belongs to. Immutable once the topic exists.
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
              compression:
                description: |-
                  Compression of stored batches (`compression.type`). `Producer` keeps the producer's codec.
                  `Uncompressed` stores them without compression. `Gzip`, `Snappy`, `Lz4` and `Zstd`
                  recompress with that codec. Kafka's lowercase names work too.
                enum:
                - Producer
                - Uncompressed
                - Gzip
                - Snappy
                - Lz4
                - Zstd
                - producer
                - uncompressed
                - gzip
                - snappy
                - lz4
                - zstd
                type: string
              config:
                additionalProperties:
                  maxItems: 0
                  maxLength: 4096
                  maxProperties: 0
                  x-kubernetes-preserve-unknown-fields: true
                description: |-
                  Topic settings by their Kafka names, for example `segment.bytes`. Values are strings,
                  numbers or booleans. A
                  setting that has its own field must not be set in both places.
                maxProperties: 128
                type: object
              configPolicy:
                default: Merge
                description: |-
                  How to treat topic settings that this resource does not list. `Merge` leaves them unchanged,
                  even those that it listed before; see `status.leftoverConfig`.
                  `Strict` resets them to their defaults.
                enum:
                - Merge
                - Strict
                type: string
              deletionPolicy:
                default: Delete
                description: |-
                  What happens when this resource is deleted. `Delete` deletes the topic and its records,
                  unless it is protected, another resource declares it, or the Cluster no longer exists.
                  `Retain` keeps the topic.
                enum:
                - Delete
                - Retain
                type: string
              deletionProtection:
                description: |-
                  If true, the API server rejects deletion of this resource, and the operator never deletes
                  the topic. If omitted or `Inherit`, the Cluster's `deletionProtection` decides: the resource can be deleted,
                  but a protected Cluster keeps the topic. False lifts the Cluster's protection.
                enum:
                - true
                - false
                - Inherit
                x-kubernetes-preserve-unknown-fields: true
              durability:
                description: |-
                  When a write is acknowledged (`klamm.durability`). `Fsync`, the default: once it survives a
                  power loss of all machines. `Replicated`: once the in-sync replicas have it in memory.
                enum:
                - Replicated
                - Fsync
                type: string
              existing:
                default: Adopt
                description: |-
                  What to do if the topic already exists. `Adopt` manages it and updates it to match the spec.
                  `Fail` leaves it unchanged and reports `Conflict`.
                enum:
                - Adopt
                - Fail
                type: string
              leaderRack:
                description: >-
                  The rack whose brokers lead the partitions whenever they can
                  (`klamm.leader.rack`).
                maxLength: 255
                minLength: 1
                type: string
              maxMessageBytes:
                description: Maximum size of a record batch, for example `1Mi` (`max.message.bytes`).
                maxLength: 24
                maximum: 999999999999999
                minimum: 0
                pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                x-kubernetes-int-or-string: true
              minInSyncReplicas:
                description: How many in-sync replicas `acks=all` needs (`min.insync.replicas`).
                format: int32
                maximum: 15
                minimum: 1
                type: integer
              partitions:
                description: |-
                  Number of partitions. Cannot be less than the topic has. Defaults to the brokers'
                  `num.partitions`.
                format: int32
                maximum: 100000
                minimum: 1
                type: integer
              paused:
                default: false
                description: If true, the operator makes no changes but still updates the status.
                type: boolean
              protectFromClients:
                description: |-
                  If true, brokers also refuse Kafka clients and the command line that would delete the topic or
                  its records, or shorten its retention. Sets `klamm.deletion.protection`, which outlives this resource.
                type: boolean
              replicas:
                description: Replication factor. Defaults to the brokers' `default.replication.factor`.
                format: int32
                maximum: 15
                minimum: 1
                type: integer
              replicationPath:
                description: |-
                  `Bucket` replicates to other racks through the Cluster's bucket, which avoids charges for traffic
                  between zones and adds about half a second to each write (`klamm.replication.path`).
                enum:
                - Direct
                - Bucket
                type: string
              retention:
                description: Retention limits by time and size.
                properties:
                  bytes:
                    description: >-
                      How much of each partition is kept, for example `50Gi` (`retention.bytes`), or
                      `-1` for no limit.
                    maxLength: 24
                    maximum: 999999999999999
                    minimum: -1
                    pattern: ^-1$|^[0-9]{1,15}(\.[0-9]{1,3})?(Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                    x-kubernetes-int-or-string: true
                  time:
                    description: >-
                      How long records are kept, for example `7d` (`retention.ms`), or `-1` for no
                      limit.
                    maxLength: 32
                    maximum: -1
                    minimum: -1
                    pattern: ^-1$|^([0-9]{1,9}(ms|s|m|h|d|w))+$
                    x-kubernetes-int-or-string: true
                type: object
              tiering:
                description: >-
                  Tiered storage for this topic. Defaults to the Cluster's
                  `tieredStorage.enabledByDefault`.
                properties:
                  enabled:
                    default: true
                    description: |-
                      Whether closed segments are uploaded to the bucket (`remote.storage.enable`). They stay
                      readable and expire according to `retention`.
                    type: boolean
                  localBytes:
                    description: |-
                      Local size per partition above which uploaded segments are deleted from disk, for example
                      `5Gi` (`local.retention.bytes`).
                    maxLength: 24
                    maximum: 999999999999999
                    minimum: 0
                    pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                    x-kubernetes-int-or-string: true
                  localTime:
                    description: |-
                      How long uploaded records are also kept on local disk, for example `6h`
                      (`local.retention.ms`). Defaults to the topic's retention.
                    maxLength: 32
                    pattern: ^([0-9]{1,9}(ms|s|m|h|d|w))+$
                    type: string
                type: object
              topicName:
                description: >-
                  The Kafka topic name. Defaults to the resource's name. Immutable once the topic
                  exists.
                maxLength: 249
                minLength: 1
                pattern: ^[a-zA-Z0-9._-]+$
                type: string
              undelete:
                description: |-
                  Whether a deleted topic of this name that the brokers still keep is brought back, if the topic is
                  missing or has never had a record. If omitted, the condition `RecordsKept` reports such a topic.
                  False lets it expire without a report.
                type: boolean
              unmanagedConfig:
                description: Names of settings that the operator never changes.
                items:
                  maxLength: 128
                  minLength: 1
                  type: string
                maxItems: 128
                type: array
                x-kubernetes-list-type: set
              validation:
                description: Validates produced records against the Cluster's schema registry.
                properties:
                  key:
                    default: None
                    description: The check for keys, with the same choices as `value`.
                    enum:
                    - None
                    - ID
                    - Full
                    - JSON
                    type: string
                  keySubject:
                    description: The subject for keys, or a prefix followed by `*`. Defaults to `TOPIC-key`.
                    maxLength: 512
                    minLength: 1
                    pattern: >-
                      ^[^
                      \x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}]( *[^ \x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}])*$
                    type: string
                  mode:
                    default: Enforce
                    description: "`Enforce` rejects a batch with an invalid record. `Audit` stores it and counts the violation."
                    enum:
                    - Enforce
                    - Audit
                    type: string
                  value:
                    default: None
                    description: |-
                      `ID`: the schema id belongs to the subject. `Full`: the payload also matches that schema.
                      `JSON`: plain JSON matches the subject's declared version, or else its latest.
                    enum:
                    - None
                    - ID
                    - Full
                    - JSON
                    type: string
                  valueSubject:
                    description: The subject for values, or a prefix followed by `*`. Defaults to `TOPIC-value`.
                    maxLength: 512
                    minLength: 1
                    pattern: >-
                      ^[^
                      \x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}]( *[^ \x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}])*$
                    type: string
                type: object
            required:
            - clusterRef
            type: object
            x-kubernetes-validations:
            - fieldPath: .topicName
              message: may not be . or .. or the name of an internal topic
              rule: "!has(self.topicName) || !(self.topicName in ['.', '..', '__cluster_metadata', '__consumer_offsets', '__schema_registry', '__share_group_state', '__transaction_state'])"
            - fieldPath: .minInSyncReplicas
              message: "may not exceed replicas: nothing could be produced with acks=all"
              rule: "!has(self.minInSyncReplicas) || !has(self.replicas) || self.minInSyncReplicas <= self.replicas"
          status:
            default:
              observedGeneration: -1
            description: Observed state of a Topic.
            nullable: true
            properties:
              clusterId:
                description: Id of the cluster that holds the topic.
                maxLength: 64
                type: string
              conditions:
                description: Current conditions of the Topic. The resource reference lists their reasons.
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
              createdBy:
                description: |-
                  Who created the topic: `Resource`, `Other` if it was adopted, or `Helm/RELEASE`. Deleting a resource of a Helm
                  release keeps a topic that the release did not create.
                maxLength: 320
                type: string
              creating:
                description: |-
                  With `existing: Fail`, true while the operator creates the topic, so that it recognizes the
                  topic as its own after a crash.
                type: boolean
              drift:
                description: External changes that the operator reverted.
                properties:
                  count:
                    default: 0
                    description: Number of corrections since the resource was created.
                    format: int64
                    type: integer
                  keys:
                    default: []
                    description: Settings reverted by the last correction; at most ten.
                    items:
                      maxLength: 256
                      type: string
                    maxItems: 10
                    type: array
                  lastAt:
                    description: Time of the last correction (RFC 3339).
                    format: date-time
                    maxLength: 40
                    type: string
                required:
                - lastAt
                type: object
              leftoverConfig:
                description: Names of the settings that were removed from the spec and are still in effect.
                items:
                  maxLength: 256
                  type: string
                maxItems: 256
                type: array
              managedConfig:
                description: Names of the settings that the spec has put in effect.
                items:
                  maxLength: 256
                  type: string
                maxItems: 256
                type: array
              movingPartitions:
                description: |-
                  Number of partitions being reassigned to reach the requested replication factor. Omitted if
                  zero.
                format: int32
                type: integer
              observedGeneration:
                description: The `metadata.generation` that this status reflects.
                format: int64
                type: integer
              partitions:
                description: Current number of partitions.
                format: int32
                type: integer
              replicas:
                description: Current replication factor.
                format: int32
                type: integer
              topicId:
                description: |-
                  Id of the topic that this resource manages. A topic with the same name but a different id is
                  not modified.
                maxLength: 64
                type: string
            type: object
        required:
        - spec
        title: Topic
        type: object
        x-kubernetes-validations:
        - fieldPath: .spec.clusterRef
          message: "is immutable once the topic exists; hint: add a second Topic for the other Cluster and copy the records to it"
          rule: "!(has(oldSelf.status) && has(oldSelf.status.topicId)) || (self.spec.clusterRef.name == oldSelf.spec.clusterRef.name && (!has(self.spec.clusterRef.__namespace__) || !has(oldSelf.spec.clusterRef.__namespace__) || self.spec.clusterRef.__namespace__ == oldSelf.spec.clusterRef.__namespace__))"
        - fieldPath: .spec.topicName
          message: "is immutable once the topic exists; hint: add a second Topic and copy the records to it"
          rule: "!(has(oldSelf.status) && has(oldSelf.status.topicId)) || ((has(self.spec.topicName) ? self.spec.topicName : self.metadata.name) == (has(oldSelf.spec.topicName) ? oldSelf.spec.topicName : self.metadata.name))"
        - fieldPath: .spec.partitions
          message: "cannot shrink below the topic's partitions: records would be lost; hint: add a second Topic with another topic name and copy the records to it"
          rule: "!has(self.spec.partitions) || !has(oldSelf.status) || !has(oldSelf.status.partitions) || self.spec.partitions >= oldSelf.status.partitions || (has(oldSelf.spec.partitions) && self.spec.partitions >= oldSelf.spec.partitions)"
    selectableFields:
    - jsonPath: .spec.clusterRef.name
    served: true
    storage: true
    subresources:
      status: {}
