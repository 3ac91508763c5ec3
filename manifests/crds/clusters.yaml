# Generated from crds/src; hint: KLAMM_UPDATE=1 cargo test -p crds --test generated
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: clusters.klamm.io
spec:
  group: klamm.io
  names:
    categories:
    - klamm
    kind: Cluster
    plural: clusters
    shortNames:
    - klc
    singular: cluster
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.readyReplicas
      name: Brokers
      type: integer
    - jsonPath: .status.replicas
      name: Desired
      type: integer
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Status
      type: string
    - jsonPath: .status.listeners[0].bootstrap
      name: Bootstrap
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .spec.paused
      name: Paused
      priority: 1
      type: boolean
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A cluster of Kafka-compatible brokers, with their storage and configuration.
        properties:
          spec:
            description: Desired state of a Cluster.
            properties:
              allowedNamespaces:
                default:
                  from: Same
                description: Namespaces whose Topics and ConsumerGroups may reference this Cluster.
                properties:
                  from:
                    default: Same
                    description: |-
                      `Same`: only the Cluster's namespace. `All`: every namespace. `Names`: the Cluster's
                      namespace and those in `names`.
                    enum:
                    - Same
                    - All
                    - Names
                    type: string
                  names:
                    description: "Namespaces allowed with `from: Names`. The Cluster's own is always allowed."
                    items:
                      maxLength: 63
                      minLength: 1
                      type: string
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: set
                type: object
              bootstrap:
                description: |-
                  Initial data of a new Cluster. Immutable, except for `takeover`. By default the Cluster
                  starts empty.
                properties:
                  fromBucket:
                    description: |-
                      Restores another Cluster's topics, settings and uploaded records from the bucket in
                      `tieredStorage`.
                    properties:
                      clusterId:
                        description: "Id of the source Cluster: its `status.clusterId`, also found in the bucket's `owner` object."
                        maxLength: 22
                        minLength: 22
                        pattern: ^[A-Za-z0-9_-]+$
                        type: string
                      mode:
                        default: TakeOver
                        description: |-
                          `TakeOver`: this Cluster becomes the bucket's owner and restores committed offsets; the
                          source can no longer write to the bucket. `ReadOnly`: the source keeps the bucket and may
                          keep running; this Cluster follows it, rejects writes and never modifies the bucket.
                        enum:
                        - TakeOver
                        - ReadOnly
                        type: string
                      takeover:
                        description: |-
                          The `lifeId` of the source Cluster. Setting it confirms that none of its brokers will run
                          again. Required only if the object store ignores conditional writes, in which case the
                          status gives the value.
                        maxLength: 22
                        minLength: 22
                        pattern: ^[A-Za-z0-9_-]+$
                        type: string
                    required:
                    - clusterId
                    type: object
                required:
                - fromBucket
                type: object
              config:
                additionalProperties:
                  maxLength: 4096
                  type: string
                description: >-
                  Broker settings by their Kafka names, for example `log.retention.hours`. Values
                  are strings.
                maxProperties: 256
                type: object
              deletionProtection:
                default: false
                description: |-
                  If true, the API server rejects deletion of the Cluster. Enforced by an admission policy in
                  the `klamm-crds` chart.
                type: boolean
              disruption:
                default:
                  nodeLossTimeout: 10m
                  pdb: true
                description: Handling of pod evictions and lost nodes.
                properties:
                  nodeLossTimeout:
                    default: 10m
                    description: |-
                      How long to wait for an unreachable node before its broker gets a new volume on another
                      node. Applies only to node-local volumes whose data is fully replicated on other brokers.
                    maxLength: 32
                    pattern: ^([0-9]{1,9}(ms|s|m|h|d|w))+$
                    type: string
                  pdb:
                    default: true
                    description: >-
                      Whether to create a PodDisruptionBudget that limits evictions to one broker at
                      a time.
                    type: boolean
                type: object
              hibernated:
                default: false
                description: If true, all brokers are stopped. Their volumes and data are kept.
                type: boolean
              image:
                description: |-
                  Container image of the brokers. Defaults to the operator's image at the time the Cluster was
                  created. Upgrading the operator does not change it, but sets the `UpgradeAvailable`
                  condition.
                maxLength: 512
                minLength: 1
                type: string
              listeners:
                description: >-
                  Client listeners. Defaults to one `Internal` listener named `client` on port
                  9092.
                items:
                  description: A client listener.
                  properties:
                    advertisedHost:
                      description: |-
                        Host advertised to external clients; `{id}` is replaced by the broker id. Defaults to the
                        address of the node or load balancer.
                      maxLength: 253
                      minLength: 1
                      type: string
                    annotations:
                      additionalProperties:
                        maxLength: 4096
                        type: string
                      description: >-
                        Annotations for the listener's Services, for example to configure load
                        balancers.
                      maxProperties: 32
                      type: object
                    name:
                      description: |-
                        Name of the listener. Reserved names: bootstrap, brokers, connection, controller, forward,
                        http and internal.
                      maxLength: 15
                      minLength: 1
                      pattern: ^[a-z][a-z0-9]*$
                      type: string
                    port:
                      description: Port of the brokers and the bootstrap Service. 9090, 9091 and 9644 are reserved.
                      format: int32
                      maximum: 65535
                      minimum: 1024
                      type: integer
                    type:
                      default: Internal
                      description: |-
                        How the listener is exposed. `Internal`: inside Kubernetes only. `NodePort`: on node ports.
                        `LoadBalancer`: through one load balancer per broker.
                      enum:
                      - Internal
                      - NodePort
                      - LoadBalancer
                      type: string
                  required:
                  - name
                  - port
                  type: object
                maxItems: 8
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              nodePools:
                description: >-
                  Groups of nodes, each with its own size, roles and pod template. Replaces
                  `replicas`.
                items:
                  description: A group of identically configured nodes.
                  properties:
                    firstId:
                      description: |-
                        Base node id: each node's id is this plus its pod ordinal. Must differ by at least 100
                        between pools. Immutable.
                      format: int32
                      maximum: 10000
                      minimum: 0
                      type: integer
                    name:
                      description: Name of the pool. Its pods are named CLUSTER-POOL-N. Immutable.
                      maxLength: 15
                      minLength: 1
                      pattern: ^[a-z]([a-z0-9-]*[a-z0-9])?$
                      type: string
                    ordinals:
                      description: Numbering of the pool's pods. Starts at 0 by default.
                      properties:
                        start:
                          description: |-
                            First pod ordinal, as in a StatefulSet. To remove the first broker, increase it by one and
                            decrease `replicas` by one. If `replicas` is unchanged, a new broker is added at the end to
                            replace it.
                          format: int32
                          maximum: 10000
                          minimum: 0
                          type: integer
                      required:
                      - start
                      type: object
                    replicas:
                      description: Number of nodes in the pool.
                      format: int32
                      maximum: 100
                      minimum: 1
                      type: integer
                    roles:
                      default: Combined
                      description: |-
                        Roles of the nodes. `Combined`: brokers, the first of which may also vote in the metadata
                        quorum. `Broker`: brokers that never vote. `Controller`: voters that hold no partitions.
                        Immutable.
                      enum:
                      - Combined
                      - Broker
                      - Controller
                      type: string
                    template:
                      description: Pod template overrides for the pool. Defaults to the Cluster's `template`.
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
                        imagePullSecrets:
                          description: Names of image pull Secrets.
                          items:
                            maxLength: 253
                            minLength: 1
                            type: string
                          maxItems: 8
                          type: array
                          x-kubernetes-list-type: set
                        labels:
                          additionalProperties:
                            maxLength: 4096
                            type: string
                          description: Additional pod labels. Klamm's own labels take precedence.
                          maxProperties: 64
                          type: object
                        nodeSelector:
                          additionalProperties:
                            maxLength: 4096
                            type: string
                          description: Labels of the nodes on which brokers may run.
                          maxProperties: 32
                          type: object
                        priorityClassName:
                          description: Name of the PriorityClass of the pods.
                          maxLength: 253
                          minLength: 1
                          type: string
                        resources:
                          description: |-
                            Compute resources. Defaults to requests of 250m CPU and 512Mi memory, and a memory limit of
                            2Gi.
                          properties:
                            limits:
                              additionalProperties:
                                maxLength: 4096
                                type: string
                              description: Resource limits. Brokers size their buffers and caches from the memory limit.
                              maxProperties: 16
                              type: object
                            requests:
                              additionalProperties:
                                maxLength: 4096
                                type: string
                              description: Resource requests.
                              maxProperties: 16
                              type: object
                          type: object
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
                      type: object
                  required:
                  - firstId
                  - name
                  - replicas
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              ordinals:
                description: |-
                  Numbering of the broker pods, which determines their node ids. Starts at 0 by default. With
                  `nodePools`, set it in each pool.
                properties:
                  start:
                    description: |-
                      First pod ordinal, as in a StatefulSet. To remove the first broker, increase it by one and
                      decrease `replicas` by one. If `replicas` is unchanged, a new broker is added at the end to
                      replace it.
                    format: int32
                    maximum: 10000
                    minimum: 0
                    type: integer
                required:
                - start
                type: object
              paused:
                default: false
                description: If true, the operator makes no changes but still updates the status.
                type: boolean
              rack:
                description: |-
                  Rack awareness, which spreads a partition's replicas across zones or regions. Disabled by
                  default.
                properties:
                  topologyKey:
                    default: topology.kubernetes.io/zone
                    description: |-
                      Node label used as each broker's `broker.rack`: the node's zone or its region. Requires
                      Kubernetes 1.35 or later.
                    enum:
                    - topology.kubernetes.io/zone
                    - topology.kubernetes.io/region
                    type: string
                type: object
              replicas:
                description: Number of brokers. Must be omitted if `nodePools` is set.
                format: int32
                maximum: 256
                minimum: 1
                type: integer
              storage:
                description: Persistent storage for each broker.
                properties:
                  onDelete:
                    default: Retain
                    description: |-
                      What happens to the volumes when the Cluster is deleted. `Retain` keeps them for reuse by a
                      Cluster with the same name and namespace. `Delete` deletes them and their data.
                    enum:
                    - Retain
                    - Delete
                    type: string
                  onScaleDown:
                    default: Delete
                    description: |-
                      What happens to a broker's volume after a scale-down has moved its replicas to other
                      brokers. `Retain` keeps the volume. `Delete` deletes it.
                    enum:
                    - Retain
                    - Delete
                    type: string
                  size:
                    description: Storage size per broker, for example `10Gi`. Can be increased but not decreased.
                    maxLength: 24
                    pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                    type: string
                  storageClassName:
                    description: >-
                      StorageClass of the volumes. Immutable. If omitted, the default StorageClass is
                      used.
                    maxLength: 253
                    minLength: 1
                    type: string
                required:
                - size
                type: object
              template:
                description: Pod template overrides for the brokers.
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
                  imagePullSecrets:
                    description: Names of image pull Secrets.
                    items:
                      maxLength: 253
                      minLength: 1
                      type: string
                    maxItems: 8
                    type: array
                    x-kubernetes-list-type: set
                  labels:
                    additionalProperties:
                      maxLength: 4096
                      type: string
                    description: Additional pod labels. Klamm's own labels take precedence.
                    maxProperties: 64
                    type: object
                  nodeSelector:
                    additionalProperties:
                      maxLength: 4096
                      type: string
                    description: Labels of the nodes on which brokers may run.
                    maxProperties: 32
                    type: object
                  priorityClassName:
                    description: Name of the PriorityClass of the pods.
                    maxLength: 253
                    minLength: 1
                    type: string
                  resources:
                    description: |-
                      Compute resources. Defaults to requests of 250m CPU and 512Mi memory, and a memory limit of
                      2Gi.
                    properties:
                      limits:
                        additionalProperties:
                          maxLength: 4096
                          type: string
                        description: Resource limits. Brokers size their buffers and caches from the memory limit.
                        maxProperties: 16
                        type: object
                      requests:
                        additionalProperties:
                          maxLength: 4096
                          type: string
                        description: Resource requests.
                        maxProperties: 16
                        type: object
                    type: object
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
                type: object
              tieredStorage:
                description: >-
                  Object storage for the closed segments of tiered topics. Cannot be removed once
                  set.
                properties:
                  bucket:
                    description: |-
                      Remote storage location: `s3://BUCKET/PREFIX`, or a directory shared by all brokers,
                      `file:///FOLDER`. Must be unique to this Cluster. Immutable.
                    maxLength: 1024
                    minLength: 1
                    pattern: ^(s3://[^/\s@:]+(/\S*)?|file:///\S*)$
                    type: string
                  caConfigMap:
                    description: |-
                      A ConfigMap in the Cluster's namespace whose `ca.crt` holds the CA certificates to trust for
                      the object store. Its content can change without a restart. Defaults to the image's trust
                      store.
                    maxLength: 253
                    minLength: 1
                    type: string
                  credentials:
                    description: |-
                      Credentials for the object store. Set exactly one field. If omitted, they come from the
                      pod's environment or the node's instance role.
                    properties:
                      secretName:
                        description: |-
                          A Secret in the Cluster's namespace with `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`.
                          The keys can be rotated without a restart.
                        maxLength: 253
                        minLength: 1
                        type: string
                      serviceAccountName:
                        description: A ServiceAccount for the broker pods that is bound to a cloud IAM role.
                        maxLength: 253
                        minLength: 1
                        type: string
                    type: object
                  enabledByDefault:
                    default: false
                    description: Whether tiering is enabled for topics that do not configure it.
                    type: boolean
                  endpoint:
                    description: |-
                      Endpoint of an S3-compatible object store, for example `https://minio.storage.svc:9000`.
                      Omit for Amazon S3.
                    maxLength: 512
                    minLength: 1
                    pattern: ^https?://\S+$
                    type: string
                  pathStyle:
                    description: |-
                      Whether to use path-style instead of virtual-hosted-style requests. Defaults to true if
                      `endpoint` is set.
                    type: boolean
                  region:
                    description: |-
                      Region of the bucket. Defaults to the instance's region, or to `us-east-1` if `endpoint` is
                      set.
                    maxLength: 64
                    minLength: 1
                    type: string
                required:
                - bucket
                type: object
              upgrade:
                description: Controls when a broker upgrade is finalized.
                properties:
                  finalizeAfter:
                    default: 24h
                    description: |-
                      How long all brokers must run a new version before it is finalized, or `Manual` to wait for
                      `klamm cluster finalize`. Until then you can roll back to the previous image. Afterwards,
                      brokers may write data that it cannot read.
                    maxLength: 32
                    pattern: ^(Manual|([0-9]{1,9}(ms|s|m|h|d|w))+)$
                    type: string
                type: object
            required:
            - storage
            type: object
            x-kubernetes-validations:
            - fieldPath: .storage.size
              message: must be greater than zero
              rule: quantity(self.storage.size).isGreaterThan(quantity('0'))
            - fieldPath: .storage.size
              message: "cannot shrink; hint: create a new Cluster and move the topics"
              rule: quantity(self.storage.size).compareTo(quantity(oldSelf.storage.size)) >= 0
            - fieldPath: .config
              message: "contains a setting that the operator manages (ids, roles, listeners, log directories); hint: remove it"
              rule: "!has(self.config) || ['advertised.listeners', 'broker.id', 'broker.rack', 'controller.listener.names', 'controller.quorum.voters', 'klamm.cluster.id', 'klamm.formation', 'listeners', 'log.dir', 'log.dirs', 'node.id', 'process.roles'].all(key, !(key in self.config))"
            - fieldPath: .config
              message: "contains a tiered storage setting; hint: use tieredStorage instead"
              rule: "!has(self.config) || ['klamm.remote.storage.enable', 'klamm.tier.bucket', 'klamm.tier.ca.file', 'klamm.tier.credentials.dir', 'klamm.tier.endpoint', 'klamm.tier.path.style', 'klamm.tier.region', 'klamm.tier.restore', 'klamm.tier.takeover'] .all(key, !(key in self.config))"
            - fieldPath: .tieredStorage
              message: "cannot be removed or change its bucket: tiered data would become unreadable; hint: disable tiering in each Topic, or create a new Cluster"
              rule: "!has(oldSelf.tieredStorage) || (has(self.tieredStorage) && self.tieredStorage.bucket == oldSelf.tieredStorage.bucket)"
            - fieldPath: .tieredStorage.credentials
              message: must set exactly one of secretName and serviceAccountName
              rule: "!has(self.tieredStorage) || !has(self.tieredStorage.credentials) || has(self.tieredStorage.credentials.secretName) != has(self.tieredStorage.credentials.serviceAccountName)"
            - fieldPath: .bootstrap
              message: "requires a bucket to restore from; hint: set tieredStorage"
              rule: "!has(self.bootstrap) || has(self.tieredStorage)"
            - fieldPath: .bootstrap
              message: "is immutable, except for takeover; hint: create a new Cluster"
              rule: >-
                has(self.bootstrap) == has(oldSelf.bootstrap) && (!has(self.bootstrap) ||
                (self.bootstrap.fromBucket.clusterId == oldSelf.bootstrap.fromBucket.clusterId &&
                (has(self.bootstrap.fromBucket.mode) && self.bootstrap.fromBucket.mode == 'ReadOnly')
                == (has(oldSelf.bootstrap.fromBucket.mode) && oldSelf.bootstrap.fromBucket.mode
                == 'ReadOnly')))
            - fieldPath: .storage.storageClassName
              message: "is immutable; hint: create a new Cluster"
              rule: >-
                has(self.storage.storageClassName) == has(oldSelf.storage.storageClassName) &&
                (!has(self.storage.storageClassName) || self.storage.storageClassName ==
                oldSelf.storage.storageClassName)
            - fieldPath: .replicas
              message: "cannot be combined with nodePools; hint: set replicas in each pool"
              rule: "!has(self.replicas) || !has(self.nodePools) || size(self.nodePools) == 0"
            - fieldPath: .ordinals
              message: "cannot be combined with nodePools; hint: set ordinals in each pool"
              rule: "!has(self.ordinals) || !has(self.nodePools) || size(self.nodePools) == 0"
            - fieldPath: .nodePools
              message: "ordinals.start plus replicas must not exceed 100, or node ids could overlap between pools; hint: create a new pool"
              rule: "!has(self.nodePools) || self.nodePools.all(pool, !has(pool.ordinals) || pool.ordinals.start + pool.replicas <= 100)"
            - fieldPath: .nodePools
              message: "cannot be introduced or removed after creation; hint: create a new Cluster"
              rule: >-
                (has(self.nodePools) && size(self.nodePools) > 0) == (has(oldSelf.nodePools) &&
                size(oldSelf.nodePools) > 0)
            - fieldPath: .nodePools
              message: firstId values must be at least 100 apart
              rule: "!has(self.nodePools) || self.nodePools.all(one, self.nodePools.all(other, one.name == other.name || one.firstId + 100 <= other.firstId || other.firstId + 100 <= one.firstId))"
            - fieldPath: .nodePools
              message: "firstId is immutable; hint: create a new pool"
              rule: "!has(self.nodePools) || !has(oldSelf.nodePools) || oldSelf.nodePools.all(old, self.nodePools.all(new, new.name != old.name || new.firstId == old.firstId))"
            - fieldPath: .nodePools
              message: "roles is immutable; hint: create a new pool"
              rule: "!has(self.nodePools) || !has(oldSelf.nodePools) || oldSelf.nodePools.all(old, self.nodePools.all(new, new.name != old.name || ((has(new.roles) && new.roles == 'Broker') == (has(old.roles) && old.roles == 'Broker') && (has(new.roles) && new.roles == 'Controller') == (has(old.roles) && old.roles == 'Controller'))))"
            - fieldPath: .nodePools
              message: "must include a pool of controllers; hint: roles: Combined or Controller"
              rule: "!has(self.nodePools) || size(self.nodePools) == 0 || self.nodePools.exists(pool, !has(pool.roles) || pool.roles != 'Broker')"
            - fieldPath: .nodePools
              message: "must include a pool of brokers; hint: roles: Combined or Broker"
              rule: "!has(self.nodePools) || size(self.nodePools) == 0 || self.nodePools.exists(pool, !has(pool.roles) || pool.roles != 'Controller')"
            - fieldPath: .listeners
              message: must have unique ports; 9090, 9091 and 9644 are reserved
              rule: "!has(self.listeners) || self.listeners.all(one, !(one.port in [9090, 9091, 9644]) && self.listeners.all(other, one.name == other.name || one.port != other.port))"
            - fieldPath: .listeners
              message: "must not use a reserved name: bootstrap, brokers, connection, controller, forward, http or internal"
              rule: "!has(self.listeners) || self.listeners.all(it, !(it.name in ['bootstrap', 'brokers', 'connection', 'controller', 'forward', 'http', 'internal']))"
            - fieldPath: .allowedNamespaces.names
              message: "requires from: Names"
              rule: "!has(self.allowedNamespaces) || !has(self.allowedNamespaces.names) || size(self.allowedNamespaces.names) == 0 || self.allowedNamespaces.from == 'Names'"
          status:
            description: Observed state of a Cluster.
            nullable: true
            properties:
              brokers:
                description: Status of each broker.
                items:
                  description: Status of a broker.
                  properties:
                    id:
                      description: The broker's node id.
                      format: int32
                      type: integer
                    pod:
                      description: Name of the broker's pod, on Kubernetes.
                      maxLength: 253
                      type: string
                    state:
                      description: |-
                        `Ready`: serving clients. `Starting`: opening logs or registering. `Down`: not running.
                        `Leaving`: draining before removal. `Fenced`: kept stopped on request, with its pod and
                        volume in place.
                      enum:
                      - Ready
                      - Starting
                      - Down
                      - Leaving
                      - Fenced
                      type: string
                  required:
                  - id
                  - state
                  type: object
                maxItems: 256
                type: array
                x-kubernetes-list-map-keys:
                - id
                x-kubernetes-list-type: map
              clusterId:
                description: >-
                  The cluster id. Once it is set, brokers with empty disks do not form a new
                  cluster.
                maxLength: 64
                type: string
              conditions:
                description: Current conditions of the Cluster. The resource reference lists their reasons.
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
              listeners:
                description: Bootstrap addresses of each listener.
                items:
                  description: Addresses of a listener.
                  properties:
                    bootstrap:
                      description: "`host:port` pairs for `bootstrap.servers`, separated by commas."
                      maxLength: 4096
                      type: string
                    name:
                      description: The listener's name.
                      maxLength: 15
                      type: string
                  required:
                  - bootstrap
                  - name
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              observedGeneration:
                description: The `metadata.generation` that this status reflects.
                format: int64
                type: integer
              readyReplicas:
                default: 0
                description: Number of ready brokers.
                format: int32
                type: integer
              replicas:
                default: 0
                description: Number of brokers.
                format: int32
                type: integer
              selector:
                description: Label selector of the broker pods, for the scale subresource.
                maxLength: 512
                type: string
              upgrade:
                description: An upgrade that has not been finalized.
                properties:
                  level:
                    description: The feature level to be finalized.
                    format: int32
                    type: integer
                  since:
                    description: Time since which all brokers have supported this level (RFC 3339).
                    format: date-time
                    maxLength: 40
                    type: string
                required:
                - level
                - since
                type: object
            type: object
        required:
        - spec
        title: Cluster
        type: object
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.replicas
        statusReplicasPath: .status.replicas
      status: {}
