# Generated from crds/src; hint: KLAMM_UPDATE=1 cargo test -p crds --test generated
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: connects.klamm.io
spec:
  group: klamm.io
  names:
    categories:
    - klamm
    kind: Connect
    plural: connects
    shortNames:
    - klcn
    singular: connect
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterRef.name
      name: Cluster
      type: string
    - jsonPath: .status.readyReplicas
      name: Workers
      type: integer
    - jsonPath: .spec.replicas
      name: Desired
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
          Apache Kafka Connect workers in distributed mode. Deleting it keeps their
          topics.
        properties:
          spec:
            description: Desired state of a Connect.
            properties:
              acls:
                description: Additional ACLs, as in a User.
                items:
                  description: Allows or denies operations on a resource.
                  properties:
                    deny:
                      default: false
                      description: If true, the operations are denied, even if another rule allows them.
                      type: boolean
                    host:
                      description: The client IP address that the rule applies to. Defaults to all.
                      maxLength: 64
                      pattern: ^(\*|[0-9a-fA-F.:/]+)$
                      type: string
                    name:
                      description: Name of the resource, or `*` for all. Must be omitted for `Cluster`.
                      maxLength: 255
                      minLength: 1
                      pattern: >-
                        ^[^
                        \x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}]( *[^ \x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}])*$
                      type: string
                    operations:
                      description: |-
                        Any of `All`, `Read`, `Write`, `Create`, `Delete`, `Alter`, `Describe`, `ClusterAction`,
                        `DescribeConfigs`, `AlterConfigs` and `IdempotentWrite`.
                      items:
                        description: Operations, with their codes in the Kafka protocol.
                        enum:
                        - All
                        - Read
                        - Write
                        - Create
                        - Delete
                        - Alter
                        - Describe
                        - ClusterAction
                        - DescribeConfigs
                        - AlterConfigs
                        - IdempotentWrite
                        type: string
                      maxItems: 11
                      minItems: 1
                      type: array
                    prefix:
                      default: false
                      description: If true, the rule applies to all names that begin with `name`.
                      type: boolean
                    resource:
                      description: Type of the resource.
                      enum:
                      - Topic
                      - Group
                      - Cluster
                      - TransactionalId
                      type: string
                  required:
                  - operations
                  - resource
                  type: object
                maxItems: 200
                type: array
              clusterRef:
                description: >-
                  The Cluster that the workers connect to. Immutable once the workers have a
                  group.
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
              config:
                additionalProperties:
                  maxLength: 262144
                  x-kubernetes-preserve-unknown-fields: true
                description: Worker settings. Values may refer to Secrets, as a Connector's do.
                maxProperties: 2048
                type: object
              consumer:
                description: What connectors may read, as in a User.
                properties:
                  groups:
                    description: Consumer group ids. A trailing `*` makes an id a prefix.
                    items:
                      maxLength: 255
                      minLength: 1
                      pattern: >-
                        ^[^
                        \x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}]( *[^ \x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}])*$
                      type: string
                    maxItems: 256
                    type: array
                  topics:
                    description: Topic names. A trailing `*` makes a name a prefix.
                    items:
                      maxLength: 250
                      minLength: 1
                      pattern: ^[a-zA-Z0-9._-]*\*?$
                      type: string
                    maxItems: 256
                    minItems: 1
                    type: array
                required:
                - topics
                type: object
              exactlyOnce:
                default: false
                description: |-
                  Whether source connectors write records and their positions in one transaction. A change
                  restarts the workers twice.
                type: boolean
              groupId:
                description: |-
                  The workers' group, and the prefix of their topics, sink groups and transactional ids. Defaults
                  to `NAMESPACE.connect-NAME`. Immutable once the workers have a group.
                maxLength: 200
                minLength: 1
                pattern: ^[a-zA-Z0-9._-]+$
                type: string
              image:
                description: |-
                  An image with `java`, `bash` and the jars of Kafka 3.9 or later in `/opt/kafka/libs`. Defaults to
                  `apache/kafka:4.4.0`, and then stays the same when the operator is upgraded.
                maxLength: 512
                minLength: 1
                type: string
              listener:
                description: >-
                  The listener to connect to. Defaults to an internal one that takes SCRAM,
                  certificates or no login.
                maxLength: 15
                minLength: 1
                type: string
              plugins:
                description: Connectors, converters and transformations to add to the image.
                items:
                  description: The jars of one plugin, which get their own class loader.
                  properties:
                    image:
                      description: An image with `cp` and the jars. An init container copies them.
                      maxLength: 512
                      minLength: 1
                      type: string
                    localPath:
                      description: The directory with the jars under `klamm up`, relative to its working directory.
                      maxLength: 1024
                      minLength: 1
                      type: string
                    name:
                      description: A name for the plugin's directory.
                      maxLength: 40
                      minLength: 1
                      pattern: ^[a-z0-9]([a-z0-9-]*[a-z0-9])?$
                      type: string
                    path:
                      description: >-
                        The directory with the jars. Defaults to `/plugins` in an image, and to the
                        root of a volume.
                      maxLength: 512
                      minLength: 1
                      pattern: ^/
                      type: string
                    volume:
                      description: >-
                        A volume source with the jars, as in a Pod spec, for example `image` or
                        `persistentVolumeClaim`.
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                  required:
                  - name
                  type: object
                maxItems: 32
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              producer:
                description: What connectors may write, as in a User.
                properties:
                  topics:
                    description: Topic names. A trailing `*` makes a name a prefix.
                    items:
                      maxLength: 250
                      minLength: 1
                      pattern: ^[a-zA-Z0-9._-]*\*?$
                      type: string
                    maxItems: 256
                    minItems: 1
                    type: array
                  transactionalIds:
                    description: Transactional ids. A trailing `*` makes an id a prefix.
                    items:
                      maxLength: 255
                      minLength: 1
                      pattern: >-
                        ^[^
                        \x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}]( *[^ \x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}])*$
                      type: string
                    maxItems: 256
                    type: array
                required:
                - topics
                type: object
              quotas:
                description: Limits per broker, shared by all workers.
                properties:
                  consumerByteRate:
                    description: Bytes fetched per second, for example `10Mi`.
                    maxLength: 24
                    maximum: 999999999999999
                    minimum: 0
                    pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                    x-kubernetes-int-or-string: true
                  producerByteRate:
                    description: Bytes produced per second, for example `10Mi`.
                    maxLength: 24
                    maximum: 999999999999999
                    minimum: 0
                    pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                    x-kubernetes-int-or-string: true
                  requestPercentage:
                    description: Request handling time, as a percentage of one thread.
                    format: int32
                    maximum: 100000
                    minimum: 1
                    type: integer
                type: object
              replicas:
                default: 1
                description: The number of workers. `klamm up` runs at most one.
                format: int32
                maximum: 100
                minimum: 0
                type: integer
              restAuthentication:
                description: |-
                  The login for the workers' REST port. The default, `Basic`, needs the password in the Secret
                  `NAME-connect-rest`. With `None`, whoever reaches the port can run connectors and read their Secrets.
                enum:
                - Basic
                - None
                - null
                type: string
              secrets:
                description: >-
                  The Secrets in this namespace that Connectors may refer to. A trailing `*`
                  makes a name a prefix.
                items:
                  maxLength: 253
                  minLength: 1
                  pattern: ^[a-z0-9.-]*\*?$
                  type: string
                maxItems: 64
                type: array
              storageTopics:
                description: >-
                  Other names for the workers' topics, to take over those of an existing
                  installation. Immutable once the workers have a group.
                properties:
                  configs:
                    description: Connector configurations.
                    maxLength: 249
                    minLength: 1
                    pattern: ^[a-zA-Z0-9._-]+$
                    type: string
                  offsets:
                    description: The positions of source connectors.
                    maxLength: 249
                    minLength: 1
                    pattern: ^[a-zA-Z0-9._-]+$
                    type: string
                  status:
                    description: The state of connectors and tasks.
                    maxLength: 249
                    minLength: 1
                    pattern: ^[a-zA-Z0-9._-]+$
                    type: string
                required:
                - configs
                - offsets
                - status
                type: object
              template:
                description: Overrides for the workers' pods, as in a Cluster. Memory defaults to 1Gi.
                properties:
                  affinity:
                    description: |-
                      Affinity rules, as in a Pod spec. By default, brokers prefer nodes without another broker of
                      this Cluster.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  annotations:
                    additionalProperties:
                      maxLength: 4096
                      type: string
                    description: Additional pod annotations. Klamm's own annotations take precedence.
                    maxProperties: 64
                    type: object
                  containerSecurityContext:
                    description: Merged into the main container's default security context.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  env:
                    description: Additional environment variables of the main container.
                    items:
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 128
                    type: array
                  envFrom:
                    description: Sources of environment variables of the main container.
                    items:
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 16
                    type: array
                  imagePullPolicy:
                    description: Pull policy of the image.
                    enum:
                    - Always
                    - IfNotPresent
                    - Never
                    - null
                    type: string
                  imagePullSecrets:
                    description: |-
                      Image pull Secrets, each as `NAME` or `{name: NAME}`. Defaults to the operator's at the time
                      the Cluster was created.
                    items:
                      maxLength: 253
                      minLength: 1
                      properties:
                        name:
                          description: Name of the Secret.
                          maxLength: 253
                          minLength: 1
                          type: string
                      required:
                      - name
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 8
                    type: array
                  initContainers:
                    description: Init containers, as in a Pod spec.
                    items:
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 8
                    type: array
                  labels:
                    additionalProperties:
                      maxLength: 4096
                      type: string
                    description: Additional pod labels. Klamm's own labels take precedence.
                    maxProperties: 64
                    type: object
                  logLevel:
                    description: >-
                      Log filter of brokers and the console, for example `debug` or
                      `broker=debug,info`. Defaults to `info`.
                    maxLength: 512
                    pattern: >-
                      ^([a-z0-9_:]+=)?(off|error|warn|info|debug|trace)(,([a-z0-9_:]+=)?(off|error|warn|info|debug|trace))*$
                    type: string
                  nodeSelector:
                    additionalProperties:
                      maxLength: 4096
                      type: string
                    description: Labels of the nodes on which the pods may run.
                    maxProperties: 32
                    type: object
                  priorityClassName:
                    description: Name of the PriorityClass of the pods.
                    maxLength: 253
                    minLength: 1
                    type: string
                  resources:
                    description: |-
                      Compute resources. Brokers default to requests of 250m CPU and 512Mi memory, and a memory limit of
                      2Gi.
                    properties:
                      limits:
                        additionalProperties:
                          maxLength: 64
                          minimum: 0
                          pattern: >-
                            ^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)(Ki|Mi|Gi|Ti|Pi|Ei|[numkMGTPE]|[eE][+-]?[0-9]+)?$
                          x-kubernetes-preserve-unknown-fields: true
                        description: Resource limits. Brokers size their buffers and caches from the memory limit.
                        maxProperties: 16
                        type: object
                      requests:
                        additionalProperties:
                          maxLength: 64
                          minimum: 0
                          pattern: >-
                            ^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)(Ki|Mi|Gi|Ti|Pi|Ei|[numkMGTPE]|[eE][+-]?[0-9]+)?$
                          x-kubernetes-preserve-unknown-fields: true
                        description: Resource requests.
                        maxProperties: 16
                        type: object
                    type: object
                  securityContext:
                    description: Merged into the pod's default security context.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  serviceAccountName:
                    description: ServiceAccount of the pods. Its API token is not mounted.
                    maxLength: 253
                    minLength: 1
                    type: string
                  sidecars:
                    description: >-
                      Additional containers. In a broker's pod, they can reach its administrative
                      loopback port.
                    items:
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 8
                    type: array
                  terminationGracePeriodSeconds:
                    default: 60
                    description: >-
                      How long a broker may take to hand over its leadership before it is killed, in
                      seconds.
                    format: int64
                    maximum: 86400
                    minimum: 30
                    type: integer
                  tolerations:
                    description: Tolerations, as in a Pod spec.
                    items:
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 32
                    type: array
                  topologySpreadConstraints:
                    description: Topology spread constraints, as in a Pod spec.
                    items:
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 8
                    type: array
                  volumeMounts:
                    description: Additional mounts of the main container.
                    items:
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 32
                    type: array
                  volumes:
                    description: Additional volumes, as in a Pod spec.
                    items:
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 32
                    type: array
                type: object
            required:
            - clusterRef
            type: object
            x-kubernetes-validations:
            - fieldPath: .plugins
              message: take either an image or a volume
              rule: "!has(self.plugins) || self.plugins.all(it, !has(it.image) || !has(it.volume))"
            - fieldPath: .acls
              message: need a name, except for the resource Cluster, which takes none
              rule: "!has(self.acls) || self.acls.all(it, has(it.name) == (it.resource != 'Cluster'))"
          status:
            default:
              observedGeneration: -1
            description: Observed state of a Connect.
            nullable: true
            properties:
              conditions:
                description: Current conditions of the Connect. The resource reference lists their reasons.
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
              groupId:
                description: The workers' group.
                maxLength: 320
                type: string
              observedGeneration:
                description: The `metadata.generation` that this status reflects.
                format: int64
                type: integer
              plugins:
                description: The connector classes that the workers have, as `CLASS VERSION`.
                items:
                  maxLength: 512
                  type: string
                maxItems: 256
                type: array
              readyReplicas:
                default: 0
                description: The number of workers that have joined the group.
                format: int32
                type: integer
              replicas:
                default: 0
                description: The number of workers that exist.
                format: int32
                type: integer
              selector:
                description: The label selector of the workers' pods.
                maxLength: 320
                type: string
              unmanagedConnectors:
                description: Connectors in the workers that no Connector declares. They keep running.
                items:
                  maxLength: 512
                  type: string
                maxItems: 256
                type: array
            type: object
        required:
        - spec
        title: Connect
        type: object
        x-kubernetes-validations:
        - fieldPath: .spec.clusterRef
          message: "is immutable once the workers have a group; hint: create a new Connect"
          rule: "!(has(oldSelf.status) && has(oldSelf.status.groupId)) || (self.spec.clusterRef.name == oldSelf.spec.clusterRef.name && (!has(self.spec.clusterRef.__namespace__) || !has(oldSelf.spec.clusterRef.__namespace__) || self.spec.clusterRef.__namespace__ == oldSelf.spec.clusterRef.__namespace__))"
        - fieldPath: .spec.groupId
          message: >-
            is immutable once the workers have a group, because connectors would lose their
            offsets
          rule: "!(has(oldSelf.status) && has(oldSelf.status.groupId)) || ((has(self.spec.groupId) ? self.spec.groupId : '') == (has(oldSelf.spec.groupId) ? oldSelf.spec.groupId : '') || (has(self.spec.groupId) && self.spec.groupId == oldSelf.status.groupId))"
        - fieldPath: .spec.storageTopics
          message: >-
            is immutable once the workers have a group, because connectors would lose their
            offsets
          rule: "!(has(oldSelf.status) && has(oldSelf.status.groupId)) || (has(self.spec.storageTopics) == has(oldSelf.spec.storageTopics) && (!has(self.spec.storageTopics) || self.spec.storageTopics == oldSelf.spec.storageTopics))"
    selectableFields:
    - jsonPath: .spec.clusterRef.name
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.replicas
        statusReplicasPath: .status.replicas
      status: {}
