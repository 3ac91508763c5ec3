# Generated from crds/src; hint: KLAMM_UPDATE=1 cargo test -p crds --test generated
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
  name: connectors.klamm.io
spec:
  group: klamm.io
  names:
    categories:
    - klamm
    kind: Connector
    plural: connectors
    shortNames:
    - klcr
    singular: connector
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.connectRef.name
      name: Connect
      type: string
    - jsonPath: .status.type
      name: Type
      type: string
    - jsonPath: .status.runningTasks
      name: Tasks
      type: integer
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Status
      type: string
    - jsonPath: .status.progress.lag
      name: Lag
      priority: 1
      type: integer
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A Kafka Connect source or sink. Deleting it keeps its offsets by default.
        properties:
          spec:
            description: Desired state of a Connector.
            properties:
              autoRestart:
                description: >-
                  How failed tasks are restarted. A restart can repeat records, such as a whole
                  snapshot.
                properties:
                  enabled:
                    description: Whether the operator restarts what has failed. Defaults to true.
                    type: boolean
                  maxBackoff:
                    description: The longest wait before a restart. Defaults to `30m`.
                    maxLength: 32
                    pattern: ^([0-9]{1,9}(ms|s|m|h|d|w))+$
                    type: string
                  maxRestarts:
                    description: The most restarts while one failure repeats. By default there is no limit.
                    format: int32
                    minimum: 0
                    type: integer
                type: object
              class:
                description: The connector's class. The Connect's status lists the available ones.
                maxLength: 256
                minLength: 1
                pattern: ^[A-Za-z0-9_.$]+$
                type: string
              config:
                additionalProperties:
                  maxLength: 262144
                  x-kubernetes-preserve-unknown-fields: true
                description: |-
                  The connector's settings. In a value, `${secret:NAME:KEY}` is a key of a Secret that the Connect
                  lists, and `${klamm:KEY}` is a key of the workers' client settings.
                maxProperties: 2048
                type: object
              connectRef:
                description: >-
                  The Connect in this namespace that runs the connector. Immutable once the
                  connector has run.
                properties:
                  name:
                    description: The Connect's name.
                    maxLength: 253
                    minLength: 1
                    type: string
                required:
                - name
                type: object
              connectorName:
                description: |-
                  The connector's name in the workers, under which its offsets are stored. Defaults to `metadata.name`.
                  Immutable once the connector has run.
                maxLength: 255
                minLength: 1
                pattern: ^[^\x00-\x20/\\%{}.]([^\x00-\x1f/\\%{}]*[^\x00-\x20/\\%{}])?$
                type: string
              deletionPolicy:
                default: Retain
                description: What deleting the resource does to the offsets.
                enum:
                - Retain
                - DeleteOffsets
                type: string
              reset:
                description: |-
                  Deletes the connector's offsets once for each new token. A token that is present when the
                  resource is created deletes nothing.
                properties:
                  token:
                    description: Any value that differs from the last 32, such as a date or a ticket.
                    maxLength: 64
                    minLength: 1
                    pattern: ^[a-zA-Z0-9._:-]+$
                    type: string
                required:
                - token
                type: object
              stallAfter:
                description: |-
                  How long the offsets may stand still until `Progressing` is false. For a sink that has unread records, the
                  default is `1h`. A source may have nothing to send, so it has no default.
                maxLength: 32
                pattern: ^([0-9]{1,9}(ms|s|m|h|d|w))+$
                type: string
              state:
                default: Running
                description: "`Paused` keeps the tasks and their connections. `Stopped` ends them."
                enum:
                - Running
                - Paused
                - Stopped
                type: string
              tasks:
                default: 1
                description: The maximum number of tasks.
                format: int32
                maximum: 256
                minimum: 1
                type: integer
            required:
            - class
            - connectRef
            type: object
          status:
            default:
              observedGeneration: -1
            description: Observed state of a Connector.
            nullable: true
            properties:
              conditions:
                description: Current conditions of the Connector. The resource reference lists their reasons.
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
              failure:
                description: The last failure, for as long as another one would count as its repetition.
                properties:
                  cause:
                    description: What failed, and why.
                    maxLength: 512
                    type: string
                  failedAt:
                    description: When it last failed.
                    format: date-time
                    maxLength: 40
                    type: string
                  lastRunSeconds:
                    default: 0
                    description: How long the previous attempt ran.
                    format: int64
                    type: integer
                  nextRestartAt:
                    description: When the operator will restart it.
                    format: date-time
                    maxLength: 40
                    type: string
                  restartedAt:
                    description: When it started to run again. Absent while it is failed.
                    format: date-time
                    maxLength: 40
                    type: string
                  restarts:
                    default: 0
                    description: The operator's restarts since it first failed.
                    format: int32
                    type: integer
                required:
                - cause
                - failedAt
                type: object
              group:
                description: A sink's consumer group.
                maxLength: 1024
                type: string
              initialReset:
                description: The token that the resource was created with, which resets nothing.
                maxLength: 64
                type: string
              lastReset:
                description: The token of the last reset.
                maxLength: 64
                type: string
              observedGeneration:
                description: The `metadata.generation` that this status reflects.
                format: int64
                type: integer
              progress:
                description: How far the connector has come.
                properties:
                  lag:
                    description: The records that a sink has yet to commit. Absent if that is unknown.
                    format: int64
                    type: integer
                  offsets:
                    description: >-
                      Up to 16 of them; for a sink, those with the most lag. `klamm connector
                      offsets` shows all.
                    items:
                      description: The position in one partition of a topic, or of a source system.
                      properties:
                        lag:
                          description: The records that a sink has yet to commit.
                          format: int64
                          type: integer
                        offset:
                          description: A number for a sink, and JSON for a source. Absent if none is committed.
                          maxLength: 512
                          type: string
                        partition:
                          description: "`TOPIC-INDEX` for a sink, and JSON for a source."
                          maxLength: 512
                          type: string
                      required:
                      - partition
                      type: object
                    maxItems: 16
                    type: array
                  partitions:
                    default: 0
                    description: The number of partitions.
                    format: int32
                    type: integer
                  unchangedSince:
                    description: >-
                      Since when a running source's offsets, or those of a sink's partition with
                      unread records, have been the same.
                    format: date-time
                    maxLength: 40
                    type: string
                type: object
              restarts:
                default: 0
                description: How often the operator has restarted the connector or its tasks after a failure.
                format: int64
                type: integer
              runningTasks:
                default: 0
                description: The number of tasks that are running.
                format: int32
                type: integer
              state:
                description: The connector's state as the workers report it, such as `RUNNING` or `FAILED`.
                maxLength: 32
                type: string
              tasks:
                description: The tasks.
                items:
                  description: One task of a connector.
                  properties:
                    error:
                      description: Why the task failed. The worker's log has the stack trace.
                      maxLength: 512
                      type: string
                    id:
                      description: The task's number.
                      format: int32
                      type: integer
                    state:
                      description: The task's state as the workers report it.
                      maxLength: 32
                      type: string
                    worker:
                      description: The worker that has the task.
                      maxLength: 320
                      type: string
                  required:
                  - id
                  - state
                  - worker
                  type: object
                maxItems: 256
                type: array
              type:
                description: "`source` or `sink`."
                maxLength: 32
                type: string
            type: object
        required:
        - spec
        title: Connector
        type: object
        x-kubernetes-validations:
        - fieldPath: .spec.connectorName
          message: "is immutable once the connector has run, because the offsets are stored under it; hint: create a new Connector"
          rule: "!(has(oldSelf.status) && has(oldSelf.status.type)) || ((has(self.spec.connectorName) ? self.spec.connectorName : self.metadata.name) == (has(oldSelf.spec.connectorName) ? oldSelf.spec.connectorName : self.metadata.name))"
        - fieldPath: .spec.connectRef
          message: "is immutable once the connector has run, because the offsets stay with the Connect; hint: create a new Connector"
          rule: "!(has(oldSelf.status) && has(oldSelf.status.type)) || (self.spec.connectRef == oldSelf.spec.connectRef)"
    selectableFields:
    - jsonPath: .spec.connectRef.name
    served: true
    storage: true
    subresources:
      status: {}
