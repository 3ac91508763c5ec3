# Generated from crds/src; hint: KLAMM_UPDATE=1 cargo test -p crds --test generated
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: consumergroups.klamm.io
spec:
  group: klamm.io
  names:
    categories:
    - klamm
    kind: ConsumerGroup
    plural: consumergroups
    shortNames:
    - klg
    singular: consumergroup
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterRef.name
      name: Cluster
      type: string
    - jsonPath: .status.state
      name: State
      type: string
    - jsonPath: .status.members
      name: Members
      type: integer
    - jsonPath: .status.lag.total
      name: Lag
      type: integer
    - jsonPath: .status.lag.behindSince
      name: Behind
      type: date
    - jsonPath: .status.lag.uncommitted
      name: Uncommitted
      type: integer
    - jsonPath: .status.lastReset.phase
      name: Reset
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .spec.groupId
      name: Group
      priority: 1
      type: string
    - jsonPath: .status.type
      name: Type
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: Reports the state and lag of a group, resets its offsets, and declares a queue.
        properties:
          spec:
            description: Desired state of a ConsumerGroup.
            properties:
              clusterRef:
                description: The Cluster that the group belongs to. Immutable once the group exists.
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
              deletionPolicy:
                default: Retain
                description: |-
                  What happens when this resource is deleted. `Retain` keeps the group and its offsets.
                  `DeleteGroup` deletes them once the group has no members.
                enum:
                - Retain
                - DeleteGroup
                type: string
              deletionProtection:
                description: |-
                  If true, the API server rejects deletion of this resource, and the operator never deletes
                  the group. If omitted or `Inherit`, the Cluster's `deletionProtection` decides: the resource can be deleted,
                  but a protected Cluster keeps the group. False lifts the Cluster's protection.
                enum:
                - true
                - false
                - Inherit
                x-kubernetes-preserve-unknown-fields: true
              groupId:
                description: >-
                  The Kafka group id. Defaults to the resource's name. Immutable once the group
                  exists.
                maxLength: 255
                minLength: 1
                pattern: >-
                  ^[^
                  \x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}]( *[^ \x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}])*$
                type: string
              lag:
                description: Thresholds for the `LagHealthy` condition.
                properties:
                  critical:
                    description: Lag in records at which `LagHealthy` becomes false.
                    format: int64
                    minimum: 0
                    type: integer
                  stallAfter:
                    description: |-
                      A group with lag counts as stalled if its committed offsets do not advance for this long.
                      Defaults to `10m`.
                    maxLength: 32
                    pattern: ^([0-9]{1,9}(ms|s|m|h|d|w))+$
                    type: string
                  warn:
                    description: Lag in records at which `LagHealthy` has the reason `Warning`.
                    format: int64
                    minimum: 0
                    type: integer
                type: object
              paused:
                default: false
                description: If true, the operator makes no changes but still updates the status.
                type: boolean
              queue:
                description: |-
                  Declares the group as a queue (a share group), and creates it. Omitted fields use the brokers'
                  defaults.
                properties:
                  deadLetterTopic:
                    description: |-
                      The topic that receives copies of rejected and undeliverable records. Its name must start with
                      `dlq.` by default, and it needs the setting `errors.deadletterqueue.group.enable: "true"`.
                    maxLength: 249
                    minLength: 1
                    pattern: ^[a-zA-Z0-9._-]+$
                    type: string
                  delay:
                    description: |-
                      The age at which a job is first delivered, for example `30m`; at most `365d`. The topics need
                      the setting `message.timestamp.type: LogAppendTime`.
                    maxLength: 32
                    pattern: ^([0-9]{1,9}(ms|s|m|h|d|w))+$
                    type: string
                  deliveryLimit:
                    description: >-
                      The maximum number of delivery attempts for a record. By default, brokers allow
                      up to 10.
                    format: int32
                    maximum: 25
                    minimum: 2
                    type: integer
                  lockDuration:
                    description: |-
                      How long a worker may hold a record before it is redelivered, for example `45s`. By default,
                      brokers allow `15s` to `12h`.
                    maxLength: 32
                    pattern: ^([0-9]{1,9}(ms|s|m|h|d|w))+$
                    type: string
                  paused:
                    description: If true, no jobs are delivered. Workers can finish those that they have.
                    type: boolean
                  retry:
                    description: The wait between delivery attempts. By default, there is none.
                    properties:
                      after:
                        description: >-
                          The wait after the first failed attempt, for example `5s`. It doubles with each
                          further one.
                        maxLength: 32
                        pattern: ^([0-9]{1,9}(ms|s|m|h|d|w))+$
                        type: string
                      max:
                        description: The longest wait. The default and the limit are `15m`.
                        maxLength: 32
                        pattern: ^([0-9]{1,9}(ms|s|m|h|d|w))+$
                        type: string
                    required:
                    - after
                    type: object
                  startFrom:
                    description: >-
                      Where the queue starts in a partition that it has not read yet. Defaults to
                      `Latest`.
                    enum:
                    - Earliest
                    - Latest
                    type: string
                  suspended:
                    description: An older name of `paused`.
                    type: boolean
                  topics:
                    description: |-
                      The topics with the queue's jobs. The start in each is fixed before the queue is `Ready`. In
                      other topics, it is fixed when the first worker fetches. Removing a topic keeps its offsets.
                    items:
                      maxLength: 249
                      minLength: 1
                      pattern: ^[a-zA-Z0-9._-]+$
                      type: string
                    maxItems: 128
                    type: array
                    x-kubernetes-list-type: set
                type: object
              reset:
                description: Resets the group's committed offsets, once per token.
                properties:
                  deadline:
                    description: "How long `whenActive: Wait` waits for the members to leave. Defaults to `1h`."
                    maxLength: 32
                    pattern: ^([0-9]{1,9}(ms|s|m|h|d|w))+$
                    type: string
                  dryRun:
                    default: false
                    description: If true, the plan is reported in the status and no offsets are changed.
                    type: boolean
                  mustExist:
                    default: true
                    description: |-
                      Whether the group must already exist. If false, offsets can be set for a new group, and
                      `topics` is required.
                    type: boolean
                  outOfRange:
                    default: Clamp
                    description: |-
                      What to do if the target is out of range. `Clamp` uses the nearest valid offset. `Fail`
                      rejects the reset.
                    enum:
                    - Clamp
                    - Fail
                    type: string
                  to:
                    description: Target of the reset. Set exactly one field.
                    maxProperties: 1
                    minProperties: 1
                    properties:
                      ago:
                        description: |-
                          The first record no older than this duration, for example `2h`, measured from when the
                          operator first saw the reset.
                        maxLength: 32
                        pattern: ^([0-9]{1,9}(ms|s|m|h|d|w))+$
                        type: string
                      offset:
                        description: This offset, in every partition.
                        format: int64
                        minimum: 0
                        type: integer
                      position:
                        description: "`Earliest`: the oldest retained record. `Latest`: the end of the log."
                        enum:
                        - Earliest
                        - Latest
                        type: string
                      shiftBy:
                        description: Shifts the committed offsets by this number. Negative values rewind.
                        format: int64
                        type: integer
                      snapshot:
                        description: Token of an earlier reset to undo. Restores the offsets from before that reset.
                        maxLength: 64
                        minLength: 1
                        type: string
                      timestamp:
                        description: >-
                          The first record at or after this time, RFC 3339, for example
                          `2026-11-21T09:00:00Z`.
                        format: date-time
                        maxLength: 40
                        pattern: >-
                          ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}(\.[0-9]{1,9})?(Z|[+-][0-9]{2}:[0-9]{2})$
                        type: string
                    type: object
                  token:
                    description: |-
                      An arbitrary string that identifies the reset. A token runs at most once, even on a standby or in
                      a recreated resource. Changing any other field of the reset requires a new token.
                    maxLength: 64
                    minLength: 1
                    type: string
                  topics:
                    description: >-
                      Topics to reset. Defaults to all topics for which the group has committed
                      offsets.
                    items:
                      description: A topic whose offsets are reset.
                      properties:
                        name:
                          description: The topic's name in Kafka.
                          maxLength: 249
                          minLength: 1
                          type: string
                        partitions:
                          description: Partitions to reset. Defaults to all.
                          items:
                            format: int32
                            minimum: 0
                            type: integer
                          maxItems: 1024
                          type: array
                          x-kubernetes-list-type: set
                      required:
                      - name
                      type: object
                    maxItems: 128
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                  whenActive:
                    default: Wait
                    description: |-
                      What to do if the group has members. `Wait`: wait until they leave or `deadline` passes.
                      `Fail`: reject the reset. `Fence`: reset immediately, force the members to rejoin, and
                      reject their late commits.
                    enum:
                    - Wait
                    - Fail
                    - Fence
                    type: string
                required:
                - to
                - token
                type: object
            required:
            - clusterRef
            type: object
            x-kubernetes-validations:
            - fieldPath: .queue.paused
              message: "contradicts suspended; hint: remove suspended"
              rule: "!has(self.queue) || !has(self.queue.paused) || !has(self.queue.suspended) || self.queue.paused == self.queue.suspended"
            - fieldPath: .reset
              message: "cannot be changed without a new token; hint: give reset.token a new value"
              rule: "!has(self.reset) || !has(oldSelf.reset) || self.reset == oldSelf.reset || self.reset.token != oldSelf.reset.token"
            - fieldPath: .reset.to.snapshot
              message: "must not be this reset's own token; hint: use the token of the reset to undo"
              rule: "!has(self.reset) || !has(self.reset.to.snapshot) || self.reset.to.snapshot != self.reset.token"
            - fieldPath: .reset.topics
              message: "is required with mustExist: false, because a new group has no committed offsets"
              rule: "!has(self.reset) || !has(self.reset.mustExist) || self.reset.mustExist || (has(self.reset.topics) && size(self.reset.topics) > 0)"
            - fieldPath: .lag.warn
              message: may not exceed lag.critical
              rule: "!has(self.lag) || !has(self.lag.warn) || !has(self.lag.critical) || self.lag.warn <= self.lag.critical"
          status:
            default:
              observedGeneration: -1
            description: Observed state of a ConsumerGroup.
            nullable: true
            properties:
              conditions:
                description: Current conditions of the group. The resource reference lists their reasons.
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
              coordinator:
                description: The broker that coordinates the group.
                format: int32
                type: integer
              jobs:
                description: >-
                  The jobs of a queue by state. Omitted while a partition's leader cannot count
                  them.
                properties:
                  accepted:
                    description: All jobs that workers have accepted.
                    format: int64
                    type: integer
                  dead:
                    description: >-
                      All jobs that were sent to the dead-letter topic, including those that were
                      redriven.
                    format: int64
                    type: integer
                  discarded:
                    description: All jobs that failed without a dead-letter topic.
                    format: int64
                    type: integer
                  expired:
                    description: All jobs that were removed from their topic before they were finished.
                    format: int64
                    type: integer
                  ready:
                    description: Jobs that are due, and that no worker has taken.
                    format: int64
                    type: integer
                  running:
                    description: Jobs that a worker has locked.
                    format: int64
                    type: integer
                  waiting:
                    description: Jobs that wait for a retry, for their delay, or for the queue to be resumed.
                    format: int64
                    type: integer
                required:
                - accepted
                - dead
                - discarded
                - expired
                - ready
                - running
                - waiting
                type: object
              lag:
                description: Consumer lag of the group.
                properties:
                  behindSince:
                    description: >-
                      Timestamp of the oldest unconsumed record (RFC 3339). Set only if the group has
                      lag.
                    format: date-time
                    maxLength: 40
                    type: string
                  max:
                    description: The largest lag of any partition.
                    format: int64
                    type: integer
                  maxPartition:
                    description: The partition with the largest lag, as `topic-partition`.
                    maxLength: 264
                    type: string
                  progressedAt:
                    description: When a committed offset last moved, RFC 3339.
                    format: date-time
                    maxLength: 40
                    type: string
                  total:
                    description: Lag in records, summed over the partitions with a committed offset.
                    format: int64
                    type: integer
                  trend:
                    description: "`Growing`: lag is increasing. `Draining`: lag is decreasing. `Flat`: lag is steady."
                    enum:
                    - Growing
                    - Draining
                    - Flat
                    type: string
                  uncommitted:
                    description: Partitions of the group's topics without a committed offset.
                    format: int64
                    type: integer
                required:
                - max
                - total
                - trend
                - uncommitted
                type: object
              lastReset:
                description: The most recent offset reset.
                properties:
                  finishedAt:
                    description: When the reset finished (RFC 3339).
                    format: date-time
                    maxLength: 40
                    type: string
                  message:
                    description: Why the reset is pending or was rejected.
                    maxLength: 4096
                    type: string
                  partitions:
                    default: 0
                    description: Number of partitions that the reset changes.
                    format: int32
                    type: integer
                  phase:
                    description: |-
                      `Pending`: waiting for members to leave. `Planned`: dry run finished. `Applying`: in
                      progress. `Complete`: applied and verified. `Rejected`: nothing changed; retry with a new
                      token. `Overwritten`: applied, but a member then committed its old offsets.
                    enum:
                    - Pending
                    - Planned
                    - Applying
                    - Complete
                    - Rejected
                    - Overwritten
                    type: string
                  plan:
                    description: Offset changes for the first 64 partitions.
                    items:
                      description: The offset change for one partition.
                      properties:
                        from:
                          description: The committed offset before the reset, if any.
                          format: int64
                          type: integer
                        partition:
                          description: The partition.
                          format: int32
                          type: integer
                        to:
                          description: |-
                            The committed offset after the reset. Omitted if the status was rebuilt from the broker's
                            reset journal, which stores only the previous offsets.
                          format: int64
                          type: integer
                        topic:
                          description: The topic's name in Kafka.
                          maxLength: 249
                          type: string
                      required:
                      - partition
                      - topic
                      type: object
                    maxItems: 64
                    type: array
                  startedAt:
                    description: |-
                      When the operator first saw the reset (RFC 3339). `ago` and `deadline` are measured from
                      this time.
                    format: date-time
                    maxLength: 40
                    type: string
                  token:
                    description: The reset's token.
                    maxLength: 64
                    type: string
                required:
                - phase
                - startedAt
                - token
                type: object
              members:
                default: 0
                description: Number of members.
                format: int32
                type: integer
              observedGeneration:
                description: The `metadata.generation` that this status reflects.
                format: int64
                type: integer
              protocol:
                description: Protocol type of the group, for example `consumer`.
                maxLength: 256
                type: string
              queue:
                description: The queue settings that were last applied.
                properties:
                  deadLetterTopic:
                    description: |-
                      The topic that receives copies of rejected and undeliverable records. Its name must start with
                      `dlq.` by default, and it needs the setting `errors.deadletterqueue.group.enable: "true"`.
                    maxLength: 249
                    minLength: 1
                    pattern: ^[a-zA-Z0-9._-]+$
                    type: string
                  delay:
                    description: |-
                      The age at which a job is first delivered, for example `30m`; at most `365d`. The topics need
                      the setting `message.timestamp.type: LogAppendTime`.
                    maxLength: 32
                    pattern: ^([0-9]{1,9}(ms|s|m|h|d|w))+$
                    type: string
                  deliveryLimit:
                    description: >-
                      The maximum number of delivery attempts for a record. By default, brokers allow
                      up to 10.
                    format: int32
                    maximum: 25
                    minimum: 2
                    type: integer
                  lockDuration:
                    description: |-
                      How long a worker may hold a record before it is redelivered, for example `45s`. By default,
                      brokers allow `15s` to `12h`.
                    maxLength: 32
                    pattern: ^([0-9]{1,9}(ms|s|m|h|d|w))+$
                    type: string
                  paused:
                    description: If true, no jobs are delivered. Workers can finish those that they have.
                    type: boolean
                  retry:
                    description: The wait between delivery attempts. By default, there is none.
                    properties:
                      after:
                        description: >-
                          The wait after the first failed attempt, for example `5s`. It doubles with each
                          further one.
                        maxLength: 32
                        pattern: ^([0-9]{1,9}(ms|s|m|h|d|w))+$
                        type: string
                      max:
                        description: The longest wait. The default and the limit are `15m`.
                        maxLength: 32
                        pattern: ^([0-9]{1,9}(ms|s|m|h|d|w))+$
                        type: string
                    required:
                    - after
                    type: object
                  startFrom:
                    description: >-
                      Where the queue starts in a partition that it has not read yet. Defaults to
                      `Latest`.
                    enum:
                    - Earliest
                    - Latest
                    type: string
                  suspended:
                    description: An older name of `paused`.
                    type: boolean
                  topics:
                    description: |-
                      The topics with the queue's jobs. The start in each is fixed before the queue is `Ready`. In
                      other topics, it is fixed when the first worker fetches. Removing a topic keeps its offsets.
                    items:
                      maxLength: 249
                      minLength: 1
                      pattern: ^[a-zA-Z0-9._-]+$
                      type: string
                    maxItems: 128
                    type: array
                    x-kubernetes-list-type: set
                type: object
              state:
                description: |-
                  `Empty`: no members. `PreparingRebalance`: members are joining. `CompletingRebalance`:
                  partitions are being assigned. `Stable`: members have their assignments. `Dead`: being
                  deleted. `NotFound`: the group does not exist. `Assigning`, `Reconciling`: an incremental
                  rebalance is in progress. `NotReady`: the topics of a streams group are missing or mismatched.
                enum:
                - Empty
                - PreparingRebalance
                - CompletingRebalance
                - Stable
                - Dead
                - NotFound
                - Assigning
                - Reconciling
                - NotReady
                type: string
              topics:
                description: The topics with the largest lag; at most 32.
                items:
                  description: One topic of the group.
                  properties:
                    committedPartitions:
                      description: Number of partitions with a committed offset.
                      format: int32
                      type: integer
                    lag:
                      description: Lag in records of the partitions with a committed offset.
                      format: int64
                      type: integer
                    name:
                      description: The topic's name in Kafka.
                      maxLength: 249
                      type: string
                    partitions:
                      description: Number of partitions.
                      format: int32
                      type: integer
                  required:
                  - committedPartitions
                  - lag
                  - name
                  - partitions
                  type: object
                maxItems: 32
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              type:
                description: The type of the group. A queue has the type `Share`.
                enum:
                - Classic
                - Consumer
                - Share
                - Streams
                type: string
            type: object
        required:
        - spec
        title: ConsumerGroup
        type: object
        x-kubernetes-validations:
        - fieldPath: .spec.clusterRef
          message: "is immutable once the group exists; hint: add a second ConsumerGroup for the other Cluster"
          rule: "!(has(oldSelf.status) && has(oldSelf.status.state) && oldSelf.status.state != 'NotFound') || (self.spec.clusterRef.name == oldSelf.spec.clusterRef.name && (!has(self.spec.clusterRef.__namespace__) || !has(oldSelf.spec.clusterRef.__namespace__) || self.spec.clusterRef.__namespace__ == oldSelf.spec.clusterRef.__namespace__))"
        - fieldPath: .spec.groupId
          message: "is immutable once the group exists; hint: add a second ConsumerGroup"
          rule: "!(has(oldSelf.status) && has(oldSelf.status.state) && oldSelf.status.state != 'NotFound') || ((has(self.spec.groupId) ? self.spec.groupId : self.metadata.name) == (has(oldSelf.spec.groupId) ? oldSelf.spec.groupId : self.metadata.name))"
    selectableFields:
    - jsonPath: .spec.clusterRef.name
    served: true
    storage: true
    subresources:
      status: {}
