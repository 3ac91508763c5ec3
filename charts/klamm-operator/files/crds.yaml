# Generated from crds/src; hint: KLAMM_UPDATE=1 cargo test -p crds --test generated
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  annotations:
    helm.sh/resource-policy: keep
  name: klamm-clusters
spec:
  failurePolicy: Fail
  matchConditions:
  - expression: oldObject == null || object.spec != oldObject.spec
    name: spec-changed
  matchConstraints:
    resourceRules:
    - apiGroups:
      - klamm.io
      apiVersions:
      - "*"
      operations:
      - CREATE
      - UPDATE
      resources:
      - clusters
  validations:
  - expression: >-
      oldObject != null || (size(object.metadata.name) <= 40 &&
      object.metadata.name.matches('^[a-z][^.]*$'))
    message: "metadata.name: must start with a letter, and have no dot and at most 40 characters"
  - expression: "!has(object.spec.nodePools) || object.spec.nodePools.all(pool, size(object.metadata.name) + 1 + size(pool.name) <= 52 || (oldObject != null && has(oldObject.spec.nodePools) && oldObject.spec.nodePools.exists(old, old.name == pool.name)))"
    message: "spec.nodePools: the name CLUSTER-POOL must have at most 52 characters"
  - expression: "!has(object.spec.config) || object.spec.config.all(key, type(object.spec.config[key]) != list && type(object.spec.config[key]) != map)"
    message: "spec.config: values must be strings, numbers or booleans"
  - expression: quantity(string(object.spec.storage.size)).isGreaterThan(quantity('0'))
    message: "spec.storage.size: must be greater than zero"
  - expression: "!has(object.spec.config) || ['advertised.listeners', 'broker.id', 'broker.rack', 'controller.listener.names', 'controller.quorum.voters', 'klamm.clone.of', 'klamm.cluster.id', 'klamm.formation', 'listeners', 'log.dir', 'log.dirs', 'node.id', 'process.roles'].all(key, !(key in object.spec.config))"
    message: "spec.config: contains a setting that the operator manages (ids, roles, listeners, log directories); hint: remove it"
  - expression: "!has(object.spec.config) || ['klamm.remote.storage.enable', 'klamm.tier.bucket', 'klamm.tier.ca.file', 'klamm.tier.credentials.dir', 'klamm.tier.encryption', 'klamm.tier.endpoint', 'klamm.tier.kms.key.id', 'klamm.tier.path.style', 'klamm.tier.region', 'klamm.tier.restore', 'klamm.tier.storage.class', 'klamm.tier.takeover'] .all(key, !(key in object.spec.config))"
    message: "spec.config: contains a tiered storage setting; hint: use tieredStorage instead"
  - expression: "!has(object.spec.config) || ['authorizer.class.name', 'klamm.super.listeners', 'super.users'].all(key, !has(object.spec.authorization) || !(key in object.spec.config))"
    message: "spec.authorization: replaces authorizer.class.name, klamm.super.listeners and super.users; hint: remove them from config"
  - expression: "!has(object.spec.nodePools) || object.spec.nodePools.all(it, !has(it.storage) || !has(it.storage.size) || quantity(string(it.storage.size)).isGreaterThan(quantity('0')))"
    message: "spec.nodePools: storage.size must be greater than zero"
  - expression: "!has(object.spec.deletedTopicRetention) || !has(object.spec.config) || !('klamm.deleted.topic.retention.ms' in object.spec.config)"
    message: "spec.deletedTopicRetention: is set twice: also as config[\"klamm.deleted.topic.retention.ms\"]"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  annotations:
    helm.sh/resource-policy: keep
  name: klamm-clusters
spec:
  policyName: klamm-clusters
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  annotations:
    helm.sh/resource-policy: keep
  name: klamm-topics
spec:
  failurePolicy: Fail
  matchConditions:
  - expression: oldObject == null || object.spec != oldObject.spec
    name: spec-changed
  matchConstraints:
    resourceRules:
    - apiGroups:
      - klamm.io
      apiVersions:
      - "*"
      operations:
      - CREATE
      - UPDATE
      resources:
      - topics
  validations:
  - expression: "!has(object.spec.config) || object.spec.config.all(key, type(object.spec.config[key]) != list && type(object.spec.config[key]) != map)"
    message: "spec.config: values must be strings, numbers or booleans"
  - expression: "!has(object.spec.retention) || !has(object.spec.retention.time) || !has(object.spec.config) || !('retention.ms' in object.spec.config)"
    message: "spec.retention.time: is set twice: also as config[\"retention.ms\"]"
  - expression: "!has(object.spec.retention) || !has(object.spec.retention.bytes) || !has(object.spec.config) || !('retention.bytes' in object.spec.config)"
    message: "spec.retention.bytes: is set twice: also as config[\"retention.bytes\"]"
  - expression: "!has(object.spec.tiering) || !has(object.spec.config) || !('remote.storage.enable' in object.spec.config)"
    message: "spec.tiering.enabled: is set twice: also as config[\"remote.storage.enable\"]"
  - expression: "!has(object.spec.tiering) || !has(object.spec.tiering.localTime) || !has(object.spec.config) || !('local.retention.ms' in object.spec.config)"
    message: "spec.tiering.localTime: is set twice: also as config[\"local.retention.ms\"]"
  - expression: "!has(object.spec.tiering) || !has(object.spec.tiering.localBytes) || !has(object.spec.config) || !('local.retention.bytes' in object.spec.config)"
    message: "spec.tiering.localBytes: is set twice: also as config[\"local.retention.bytes\"]"
  - expression: "!has(object.spec.minInSyncReplicas) || !has(object.spec.config) || !('min.insync.replicas' in object.spec.config)"
    message: "spec.minInSyncReplicas: is set twice: also as config[\"min.insync.replicas\"]"
  - expression: "!has(object.spec.maxMessageBytes) || !has(object.spec.config) || !('max.message.bytes' in object.spec.config)"
    message: "spec.maxMessageBytes: is set twice: also as config[\"max.message.bytes\"]"
  - expression: "!has(object.spec.compression) || !has(object.spec.config) || !('compression.type' in object.spec.config)"
    message: "spec.compression: is set twice: also as config[\"compression.type\"]"
  - expression: "!has(object.spec.cleanupPolicy) || !has(object.spec.config) || !('cleanup.policy' in object.spec.config)"
    message: "spec.cleanupPolicy: is set twice: also as config[\"cleanup.policy\"]"
  - expression: "!has(object.spec.durability) || !has(object.spec.config) || !('klamm.durability' in object.spec.config)"
    message: "spec.durability: is set twice: also as config[\"klamm.durability\"]"
  - expression: "!has(object.spec.replicationPath) || !has(object.spec.config) || !('klamm.replication.path' in object.spec.config)"
    message: "spec.replicationPath: is set twice: also as config[\"klamm.replication.path\"]"
  - expression: "!has(object.spec.leaderRack) || !has(object.spec.config) || !('klamm.leader.rack' in object.spec.config)"
    message: "spec.leaderRack: is set twice: also as config[\"klamm.leader.rack\"]"
  - expression: "!has(object.spec.protectFromClients) || !has(object.spec.config) || !('klamm.deletion.protection' in object.spec.config)"
    message: "spec.protectFromClients: is set twice: also as config[\"klamm.deletion.protection\"]"
  - expression: "!has(object.spec.unmanagedConfig) || !has(object.spec.config) || object.spec.unmanagedConfig.all(key, !(key in object.spec.config))"
    message: "spec.unmanagedConfig: lists a setting that is also in config; hint: remove it from one of them"
  - expression: "!has(object.spec.validation) || !has(object.spec.config) || object.spec.config.all(key, !key.startsWith('klamm.schema.'))"
    message: "spec.validation: is set twice: also as klamm.schema.* in config"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  annotations:
    helm.sh/resource-policy: keep
  name: klamm-topics
spec:
  policyName: klamm-topics
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  annotations:
    helm.sh/resource-policy: keep
  name: klamm-references
spec:
  failurePolicy: Fail
  matchConditions:
  - expression: oldObject == null || object.spec != oldObject.spec
    name: spec-changed
  matchConstraints:
    resourceRules:
    - apiGroups:
      - klamm.io
      apiVersions:
      - "*"
      operations:
      - CREATE
      - UPDATE
      resources:
      - topics
      - consumergroups
      - users
      - schemas
      - mirrors
      - connects
  validations:
  - expression: "request.kind.kind != 'Topic' || oldObject == null || !(has(oldObject.status) && has(oldObject.status.topicId)) || (has(object.spec.clusterRef.namespace) == has(oldObject.spec.clusterRef.namespace) || (has(object.spec.clusterRef.namespace) ? object.spec.clusterRef.namespace : oldObject.spec.clusterRef.namespace) == oldObject.metadata.namespace)"
    message: "spec.clusterRef: is immutable once the topic exists; hint: add a second Topic for the other Cluster and copy the records to it"
  - expression: "request.kind.kind != 'ConsumerGroup' || oldObject == null || !(has(oldObject.status) && has(oldObject.status.state) && oldObject.status.state != 'NotFound') || (has(object.spec.clusterRef.namespace) == has(oldObject.spec.clusterRef.namespace) || (has(object.spec.clusterRef.namespace) ? object.spec.clusterRef.namespace : oldObject.spec.clusterRef.namespace) == oldObject.metadata.namespace)"
    message: "spec.clusterRef: is immutable once the group exists; hint: add a second ConsumerGroup for the other Cluster"
  - expression: "request.kind.kind != 'User' || oldObject == null || !(has(oldObject.status) && has(oldObject.status.principal)) || (has(object.spec.clusterRef.namespace) == has(oldObject.spec.clusterRef.namespace) || (has(object.spec.clusterRef.namespace) ? object.spec.clusterRef.namespace : oldObject.spec.clusterRef.namespace) == oldObject.metadata.namespace)"
    message: "spec.clusterRef: is immutable once the user exists; hint: create a new User"
  - expression: "request.kind.kind != 'Schema' || oldObject == null || !(has(oldObject.status) && has(oldObject.status.id)) || (has(object.spec.clusterRef.namespace) == has(oldObject.spec.clusterRef.namespace) || (has(object.spec.clusterRef.namespace) ? object.spec.clusterRef.namespace : oldObject.spec.clusterRef.namespace) == oldObject.metadata.namespace)"
    message: "spec.clusterRef: is immutable once the schema is registered; hint: add a second Schema"
  - expression: "request.kind.kind != 'Mirror' || oldObject == null || !(has(oldObject.status) && has(oldObject.status.state)) || (has(object.spec.clusterRef.namespace) == has(oldObject.spec.clusterRef.namespace) || (has(object.spec.clusterRef.namespace) ? object.spec.clusterRef.namespace : oldObject.spec.clusterRef.namespace) == oldObject.metadata.namespace)"
    message: "spec.clusterRef: is immutable once the mirror exists; hint: add a second Mirror"
  - expression: "request.kind.kind != 'Connect' || oldObject == null || !(has(oldObject.status) && has(oldObject.status.groupId)) || (has(object.spec.clusterRef.namespace) == has(oldObject.spec.clusterRef.namespace) || (has(object.spec.clusterRef.namespace) ? object.spec.clusterRef.namespace : oldObject.spec.clusterRef.namespace) == oldObject.metadata.namespace)"
    message: "spec.clusterRef: is immutable once the workers have a group; hint: create a new Connect"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  annotations:
    helm.sh/resource-policy: keep
  name: klamm-references
spec:
  policyName: klamm-references
  validationActions:
  - Deny
---
# Denies deleting a resource that has deletionProtection, and deleting the Klamm CRDs. Deleting a CRD deletes all its
# resources and, depending on their deletion policies, their data. Namespace deletion is not blocked.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: klamm-deletion-protection
  annotations: {helm.sh/resource-policy: keep}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [klamm.io]
        apiVersions: ["*"]
        resources: [clusters, topics, consumergroups, users, schemas] # generated: kinds with deletionProtection
        operations: [DELETE]
  variables:
    - name: isProtected
      expression: has(oldObject.spec.deletionProtection) && oldObject.spec.deletionProtection == true
    - name: isNamespaceGoing
      expression: namespaceObject != null && has(namespaceObject.metadata.deletionTimestamp)
  validations:
    - expression: "!variables.isProtected || variables.isNamespaceGoing"
      messageExpression: >-
        request.kind.kind + ' ' + oldObject.metadata.name + ' is protected from deletion; hint: if you mean to delete it, set spec.deletionProtection to false first'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: klamm-deletion-protection
  annotations: {helm.sh/resource-policy: keep}
spec:
  policyName: klamm-deletion-protection
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: klamm-kinds
  annotations: {helm.sh/resource-policy: keep}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [apiextensions.k8s.io]
        apiVersions: ["*"]
        resources: [customresourcedefinitions]
        operations: [DELETE]
  matchConditions:
    - name: is-klamms
      expression: oldObject.spec.group == 'klamm.io'
  validations:
    - expression: >-
        has(oldObject.metadata.annotations) && 'klamm.io/deletion' in oldObject.metadata.annotations
        && oldObject.metadata.annotations['klamm.io/deletion'] == 'allowed'
      messageExpression: >-
        'deleting ' + oldObject.metadata.name + ' would delete all its resources and, depending on their deletion policies, their data; hint: uninstalling the operator does not need this. To give up the data, annotate the CRD with klamm.io/deletion=allowed'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: klamm-kinds
  annotations: {helm.sh/resource-policy: keep}
spec:
  policyName: klamm-kinds
  validationActions: [Deny]
---
# An operator with watchNamespaces removes its finalizers through a Role in each namespace. When the namespace is deleted,
# this keeps the Role and its binding until the namespace controller reports that none of those finalizers is left. The
# controller's first attempt is always refused, because it has reported nothing yet. Other users are not affected.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: klamm-operator-access
  annotations: {helm.sh/resource-policy: keep}
spec:
  failurePolicy: Ignore
  matchConstraints:
    objectSelector:
      matchLabels: {klamm.io/removes-finalizers: "true"}
    resourceRules:
      - {apiGroups: [rbac.authorization.k8s.io], apiVersions: ["*"], resources: [roles, rolebindings], operations: [DELETE]}
  matchConditions:
    - name: is-namespace-controller
      expression: >-
        request.userInfo.username in ['system:serviceaccount:kube-system:namespace-controller', 'system:kube-controller-manager']
  variables:
    - name: reported
      expression: >-
        has(namespaceObject.status.conditions) ? namespaceObject.status.conditions.filter(it, it.status == 'True') : []
  validations:
    - expression: >-
        !has(namespaceObject.metadata.deletionTimestamp)
        || (variables.reported.exists(it, it.type == 'NamespaceDeletionContentFailure')
        && !variables.reported.exists(it, it.type == 'NamespaceFinalizersRemaining' && it.message.contains('klamm.io/policy')))
      message: the Klamm operator needs this until it has removed its finalizers from the namespace's resources
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: klamm-operator-access
  annotations: {helm.sh/resource-policy: keep}
spec:
  policyName: klamm-operator-access
  validationActions: [Deny]
---
# Adds Klamm's kinds to the built-in roles view, edit and admin. Only the operator writes a status.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: klamm-view
  annotations: {helm.sh/resource-policy: keep}
  labels:
    rbac.authorization.k8s.io/aggregate-to-view: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [klamm.io]
    resources: [clusters, clusters/scale, topics, consumergroups, users, schemas, mirrors, connects, connects/scale, connectors] # generated: kinds and scale
    verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: klamm-edit
  annotations: {helm.sh/resource-policy: keep}
  labels:
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [klamm.io]
    resources: [clusters, clusters/scale, topics, consumergroups, users, schemas, mirrors, connects, connects/scale, connectors] # generated: kinds and scale
    verbs: [create, update, patch, delete, deletecollection]
---
# Generated from crds/src; hint: KLAMM_UPDATE=1 cargo test -p crds --test generated
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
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
                description: >-
                  Namespaces whose Topics, ConsumerGroups, Users and Schemas may reference this
                  Cluster.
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
              authorization:
                description: "Enables ACLs: a request is denied unless an ACL allows it. Set it to `{}` for the defaults."
                properties:
                  namespaces:
                    description: |-
                      What the resources of other namespaces may name. A namespace must also be in
                      `allowedNamespaces`. Users always need an entry here. The other kinds need one if the list
                      is not empty.
                    items:
                      description: >-
                        What the resources of one namespace may name, and its Users may grant
                        themselves.
                      properties:
                        limits:
                          description: |-
                            Limits on the namespace's topics. With limits, its Users cannot be granted `Create`, `Alter`
                            or `AlterConfigs` on topics.
                          properties:
                            partitions:
                              description: Maximum number of partitions. New Topics must set `partitions`.
                              format: int64
                              minimum: 0
                              type: integer
                            retainedBytes:
                              description: |-
                                Maximum sum of `retention.bytes` over all partitions, for example `500Gi`. Replicas are not
                                counted. New Topics must set `partitions` and `retention.bytes`.
                              maxLength: 24
                              maximum: 999999999999999
                              minimum: 0
                              pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                              x-kubernetes-int-or-string: true
                            topics:
                              description: Maximum number of topics.
                              format: int64
                              minimum: 0
                              type: integer
                          type: object
                        name:
                          description: Name of the namespace.
                          maxLength: 63
                          minLength: 1
                          type: string
                        quotas:
                          description: Default and maximum quotas of each User.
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
                        readTopics:
                          description: |-
                            Topics on which only `Read`, `Describe` and `DescribeConfigs` may be granted. Resets may
                            name them, and references and validation their subjects. A trailing `*` makes a name a
                            prefix.
                          items:
                            maxLength: 255
                            minLength: 1
                            pattern: >-
                              ^[^
                              \x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}]( *[^ \x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}])*$
                            type: string
                          maxItems: 64
                          type: array
                        resources:
                          description: |-
                            Topics with their subjects, groups and transactional ids that the namespace may manage and
                            grant any operation on. A trailing `*` makes a name a prefix.
                          items:
                            maxLength: 255
                            minLength: 1
                            pattern: >-
                              ^[^
                              \x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}]( *[^ \x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}])*$
                            type: string
                          maxItems: 64
                          type: array
                      required:
                      - name
                      type: object
                    maxItems: 256
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                  superUsers:
                    description: Principals that bypass ACLs, such as `User:admin` or `User:CN=admin`.
                    items:
                      maxLength: 260
                      pattern: ^User:[^;\r\n]+$
                      type: string
                    maxItems: 64
                    type: array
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
                  fromVolumes:
                    description: |-
                      Starts a clone of another Cluster on existing claims that hold snapshots of its volumes. The
                      clone has its own cluster id, never contacts the original, and only reads its bucket.
                    properties:
                      clusterId:
                        description: |-
                          Id of the original Cluster: its `status.clusterId`, also found in the label
                          `klamm.io/cluster-id` of its claims.
                        maxLength: 22
                        minLength: 22
                        pattern: ^[A-Za-z0-9_-]+$
                        type: string
                    required:
                    - clusterId
                    type: object
                type: object
              config:
                additionalProperties:
                  maxItems: 0
                  maxLength: 4096
                  maxProperties: 0
                  x-kubernetes-preserve-unknown-fields: true
                description: |-
                  Broker settings by their Kafka names, for example `log.retention.hours`. Values are strings,
                  numbers or booleans.
                maxProperties: 256
                type: object
              console:
                description: |-
                  Runs the web console and the HTTP API behind the Service `NAME-console`, on port 8080.
                  `klamm up` ignores this, and always serves them.
                properties:
                  allowedOrigins:
                    description: >-
                      Other sites whose pages may use the HTTP API, such as
                      `https://shop.example.com`.
                    items:
                      maxLength: 300
                      pattern: ^https?://[a-zA-Z0-9.:-]+$
                      type: string
                    maxItems: 32
                    type: array
                  decimalsAsBytes:
                    description: >-
                      Whether the HTTP API reads an Avro decimal as a string of bytes, as Confluent's
                      REST Proxy does.
                    type: boolean
                  keysAsWritten:
                    description: >-
                      Whether the HTTP API stores a JSON key with the white space and escapes that it
                      was posted with.
                    type: boolean
                  listener:
                    description: |-
                      The listener that the console connects to. Its authentication and network policy apply to the
                      console's users. Defaults to the first internal listener that does not need client certificates.
                    maxLength: 15
                    minLength: 1
                    type: string
                  oidc:
                    description: Single sign-on with the issuer of the listener, which must use `OAuth`.
                    properties:
                      clientId:
                        description: The client's id.
                        maxLength: 256
                        minLength: 1
                        type: string
                      clientSecretName:
                        description: >-
                          A Secret with the client's secret in `clientSecret`. If omitted, the client is
                          public.
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9][a-z0-9.-]*$
                        type: string
                      scope:
                        description: The scopes to request, separated by spaces. Defaults to `openid`.
                        maxLength: 1024
                        minLength: 1
                        type: string
                    required:
                    - clientId
                    type: object
                  readOnly:
                    description: Whether all changes are refused, including producing records.
                    type: boolean
                  replicas:
                    description: The number of pods. Defaults to 1.
                    format: int32
                    maximum: 32
                    minimum: 1
                    type: integer
                  template:
                    description: |-
                      Overrides for the console's pods. Unless they are set here, the pods have the brokers' priority class, image
                      pull settings and security contexts, and run on the same nodes. Setting any of `nodeSelector`, `affinity` and
                      `tolerations` replaces all three. Without `resources`, memory is limited to 512Mi.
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
                  trustedProxies:
                    description: >-
                      CIDR ranges of proxies whose `X-Forwarded-For` is believed when failed logins
                      are counted.
                    items:
                      maxLength: 49
                      pattern: ^[0-9a-fA-F.:]+/[0-9]{1,3}$
                      type: string
                    maxItems: 32
                    type: array
                  url:
                    description: >-
                      The URL at which users reach the console through an Ingress or Gateway. It may
                      have a path.
                    maxLength: 300
                    pattern: ^https?://[a-zA-Z0-9.:-]+(/[a-zA-Z0-9_-]+)*/?$
                    type: string
                type: object
              deletedTopicRetention:
                description: |-
                  How long a deleted topic is kept, so that `klamm topic undelete` can bring it back. If omitted,
                  deleting a topic erases it at once.
                maxLength: 32
                pattern: ^([0-9]{1,9}(ms|s|m|h|d|w))+$
                type: string
              deletionProtection:
                default: false
                description: |-
                  If true, the API server rejects deletion of the Cluster, through an admission policy that is
                  installed with the CRDs. Deleting one of its Topics, ConsumerGroups or Schemas then keeps
                  the data, unless that resource sets `deletionProtection: false`. The operator also makes the
                  volumes survive the deletion of the namespace, or reports `VolumesUnprotected`.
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
                    advertisedPort:
                      description: |-
                        Port advertised for all brokers. Defaults to the node port, to 443 for `Ingress` and
                        `TLSRoute`, and otherwise to `port`.
                      format: int32
                      maximum: 65535
                      minimum: 1
                      type: integer
                    alternativeNames:
                      description: >-
                        Additional DNS names and IP addresses for the certificate that the cluster CA
                        issues.
                      items:
                        maxLength: 253
                        pattern: ^(\*\.)?[a-zA-Z0-9.:-]+$
                        type: string
                      maxItems: 32
                      type: array
                    annotations:
                      additionalProperties:
                        maxLength: 4096
                        type: string
                      description: |-
                        Annotations for the listener's Services, Ingresses or TLSRoutes. One whose value contains
                        `{id}` goes only on those of the brokers, with the broker id in its place.
                      maxProperties: 32
                      type: object
                    authentication:
                      description: How clients authenticate. If omitted, every client is `User:ANONYMOUS`.
                      properties:
                        audience:
                          description: |-
                            The audience of the pods' projected tokens. Required for `ServiceAccount`. Choose one for each
                            Cluster, and never that of the API server.
                          maxLength: 253
                          minLength: 1
                          pattern: ^[a-zA-Z0-9._:/-]+$
                          type: string
                        oauth:
                          description: Token validation. Required for `OAuth`.
                          properties:
                            audience:
                              description: Required value of the `aud` claim.
                              maxLength: 512
                              minLength: 1
                              type: string
                            caSecretName:
                              description: A Secret whose `ca.crt` verifies `jwksUrl`. Defaults to the image's trust store.
                              maxLength: 253
                              minLength: 1
                              pattern: ^[a-z0-9][a-z0-9.-]*$
                              type: string
                            issuer:
                              description: Required value of the `iss` claim.
                              maxLength: 512
                              minLength: 1
                              type: string
                            jwksUrl:
                              description: URL of the issuer's signing keys.
                              maxLength: 1024
                              pattern: ^https?://\S+$
                              type: string
                            usernameClaim:
                              description: The claim that holds the user name. Defaults to `sub`.
                              maxLength: 128
                              minLength: 1
                              type: string
                          required:
                          - audience
                          - issuer
                          - jwksUrl
                          type: object
                        type:
                          description: |-
                            `SCRAM`: passwords, with SCRAM-SHA-512, SCRAM-SHA-256 and, over TLS, PLAIN. `TLS`:
                            certificates signed by the client CA. `OAuth`: JSON Web Tokens, with OAUTHBEARER. `ServiceAccount`:
                            tokens of this Kubernetes cluster's ServiceAccounts that a User names, with OAUTHBEARER.
                          enum:
                          - SCRAM
                          - TLS
                          - OAuth
                          - ServiceAccount
                          type: string
                      required:
                      - type
                      type: object
                    bootstrapAnnotations:
                      additionalProperties:
                        maxLength: 4096
                        type: string
                      description: Annotations only for the bootstrap Service or route.
                      maxProperties: 32
                      type: object
                    bootstrapHost:
                      description: >-
                        External host that leads to any broker. It gets a route, and is in the
                        certificate.
                      maxLength: 253
                      minLength: 1
                      type: string
                    brokerAnnotations:
                      additionalProperties:
                        maxLength: 4096
                        type: string
                      description: >-
                        Annotations only for the brokers' Services or routes; `{id}` is replaced by the
                        broker id.
                      maxProperties: 32
                      type: object
                    brokers:
                      description: Overrides for single brokers.
                      items:
                        description: How one broker is exposed.
                        properties:
                          advertisedHost:
                            description: Its advertised host.
                            maxLength: 253
                            minLength: 1
                            type: string
                          advertisedPort:
                            description: Its advertised port.
                            format: int32
                            maximum: 65535
                            minimum: 1
                            type: integer
                          annotations:
                            additionalProperties:
                              maxLength: 4096
                              type: string
                            description: Annotations for its Service or route.
                            maxProperties: 32
                            type: object
                          id:
                            description: The broker id.
                            format: int32
                            minimum: 0
                            type: integer
                          nodePort:
                            description: Its node port.
                            format: int32
                            maximum: 65535
                            minimum: 1
                            type: integer
                        required:
                        - id
                        type: object
                      maxItems: 256
                      type: array
                      x-kubernetes-list-map-keys:
                      - id
                      x-kubernetes-list-type: map
                    certificateSecretName:
                      description: |-
                        A Secret with the listener's certificate in `tls.crt` and `tls.key`, and optionally its CA
                        in `ca.crt`. It is reloaded without a restart. By default the cluster CA issues one.
                      maxLength: 253
                      minLength: 1
                      pattern: ^[a-z0-9][a-z0-9.-]*$
                      type: string
                    externalTrafficPolicy:
                      description: "`Local` preserves clients' addresses. `Cluster`, the default, accepts traffic on every node."
                      enum:
                      - Cluster
                      - Local
                      - null
                      type: string
                    ingressClassName:
                      description: IngressClass of the Ingresses.
                      maxLength: 253
                      minLength: 1
                      type: string
                    loadBalancerClass:
                      description: Load balancer implementation. Kubernetes does not allow changing it.
                      maxLength: 253
                      minLength: 1
                      type: string
                    loadBalancerSourceRanges:
                      description: CIDR ranges that the load balancers accept.
                      items:
                        maxLength: 64
                        pattern: ^[0-9a-fA-F.:]+/[0-9]{1,3}$
                        type: string
                      maxItems: 64
                      type: array
                    name:
                      description: |-
                        Name of the listener. Reserved names: bootstrap, brokers, connection, controller, forward,
                        http and internal.
                      maxLength: 15
                      minLength: 1
                      pattern: ^[a-z][a-z0-9]*$
                      type: string
                    networkPolicyPeers:
                      description: >-
                        Sources that may reach the listener, as in a NetworkPolicy's `from`. Defaults
                        to all.
                      items:
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      maxItems: 32
                      minItems: 1
                      type: array
                    nodeAddressTypes:
                      description: |-
                        For `NodePort`: the types of node address to advertise, in order of preference. The operator
                        must be able to list nodes, and a new pod waits for it. Defaults to the pod's `hostIP`.
                      items:
                        description: The type of an entry in a Node's `status.addresses`.
                        enum:
                        - ExternalDNS
                        - ExternalIP
                        - InternalDNS
                        - InternalIP
                        - Hostname
                        type: string
                      maxItems: 5
                      type: array
                    nodePort:
                      description: |-
                        Node port of the bootstrap Service. Broker N gets this plus 1 plus N. By default Kubernetes
                        assigns them.
                      format: int32
                      maximum: 65535
                      minimum: 1
                      type: integer
                    parentRefs:
                      description: Gateways of the TLSRoutes, as in their `parentRefs`.
                      items:
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      maxItems: 8
                      type: array
                    port:
                      description: Port of the brokers and the bootstrap Service. 9090, 9091 and 9644 are reserved.
                      format: int32
                      maximum: 65535
                      minimum: 1024
                      type: integer
                    tls:
                      description: Whether connections are encrypted with TLS. Defaults to false.
                      type: boolean
                    type:
                      default: Internal
                      description: |-
                        How the listener is exposed. `Internal`: inside Kubernetes only. `NodePort`: on node ports.
                        `LoadBalancer`: through one load balancer per broker. `Ingress` and `TLSRoute`: through
                        one port of an ingress controller or Gateway, by TLS passthrough. `ClusterIP`: one Service
                        per broker, for your own proxy.
                      enum:
                      - Internal
                      - NodePort
                      - LoadBalancer
                      - ClusterIP
                      - Ingress
                      - TLSRoute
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
              networkPolicy:
                description: The generated NetworkPolicy. See also each listener's `networkPolicyPeers`.
                properties:
                  enabled:
                    description: Whether the operator creates a NetworkPolicy. Defaults to true.
                    type: boolean
                  metricsPeers:
                    description: |-
                      Sources besides the operator that may reach port 9644, as in a NetworkPolicy's `from`.
                      Defaults to all.
                    items:
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 32
                    minItems: 1
                    type: array
                type: object
              nodePools:
                description: |-
                  Groups of nodes, each with its own size, roles and pod template. Replaces `replicas`: existing
                  brokers are drained into the pools, whose `firstId`s must then be at least 100.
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
                      description: |-
                        Name of the pool. Its pods are named CLUSTER-POOL-N, and CLUSTER-POOL may have at most 52
                        characters. Immutable.
                      maxLength: 50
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
                    storage:
                      description: Overrides the Cluster's `storage` for this pool.
                      properties:
                        size:
                          description: Storage size per node. Volumes grow with it, but never shrink.
                          maxLength: 24
                          maximum: 999999999999999
                          minimum: 0
                          pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                          x-kubernetes-int-or-string: true
                        storageClassName:
                          description: StorageClass of the volumes. Changing it replaces them one at a time.
                          maxLength: 253
                          minLength: 1
                          type: string
                      type: object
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
              schemaRegistry:
                description: >-
                  Runs a schema registry in the brokers, on port 8081. Changing this restarts
                  them.
                properties:
                  listener:
                    description: |-
                      The listener whose TLS, authentication and network policy apply to the registry. Defaults to
                      the first internal listener, or else the first one.
                    maxLength: 15
                    minLength: 1
                    type: string
                type: object
              secretTemplate:
                description: >-
                  Labels and annotations for the Cluster's generated Secrets, which give full
                  access to it.
                properties:
                  annotations:
                    additionalProperties:
                      maxLength: 4096
                      type: string
                    description: Additional annotations. Klamm's own take precedence.
                    maxProperties: 32
                    type: object
                  labels:
                    additionalProperties:
                      maxLength: 4096
                      type: string
                    description: Additional labels. Klamm's own take precedence.
                    maxProperties: 32
                    type: object
                type: object
              security:
                description: Mutual TLS among the brokers and the operator, and the certificate authorities.
                properties:
                  clientCA:
                    description: The CA that signs the certificates of Users.
                    properties:
                      certificateValidityDays:
                        description: >-
                          Lifetime of issued certificates, which are renewed after two thirds of it.
                          Defaults to 365.
                        format: int32
                        maximum: 36500
                        minimum: 1
                        type: integer
                      overlap:
                        description: |-
                          How long applications have to load their updated Secrets during a replacement. Defaults to
                          `7d` if a listener depends on this CA, otherwise to `0s`.
                        maxLength: 32
                        pattern: ^([0-9]{1,9}(ms|s|m|h|d|w))+$
                        type: string
                      rotation:
                        description: Set this to a new value to replace a generated CA and its key.
                        maxLength: 64
                        minLength: 1
                        type: string
                      secretName:
                        description: |-
                          A Secret with your own CA in `tls.crt` and `tls.key`, and optionally its root in `ca.crt`.
                          A change of its content starts a replacement. By default the operator generates the CA.
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9][a-z0-9.-]*$
                        type: string
                      validityDays:
                        description: >-
                          Lifetime of a generated CA, which is replaced after two thirds of it. Defaults
                          to 3650.
                        format: int32
                        maximum: 36500
                        minimum: 1
                        type: integer
                    type: object
                  clusterCA:
                    description: |-
                      The CA that signs the certificates of brokers and the operator. Any certificate that it
                      signs gives full access to the Cluster.
                    properties:
                      certificateValidityDays:
                        description: >-
                          Lifetime of issued certificates, which are renewed after two thirds of it.
                          Defaults to 365.
                        format: int32
                        maximum: 36500
                        minimum: 1
                        type: integer
                      overlap:
                        description: |-
                          How long applications have to load their updated Secrets during a replacement. Defaults to
                          `7d` if a listener depends on this CA, otherwise to `0s`.
                        maxLength: 32
                        pattern: ^([0-9]{1,9}(ms|s|m|h|d|w))+$
                        type: string
                      rotation:
                        description: Set this to a new value to replace a generated CA and its key.
                        maxLength: 64
                        minLength: 1
                        type: string
                      secretName:
                        description: |-
                          A Secret with your own CA in `tls.crt` and `tls.key`, and optionally its root in `ca.crt`.
                          A change of its content starts a replacement. By default the operator generates the CA.
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9][a-z0-9.-]*$
                        type: string
                      validityDays:
                        description: >-
                          Lifetime of a generated CA, which is replaced after two thirds of it. Defaults
                          to 3650.
                        format: int32
                        maximum: 36500
                        minimum: 1
                        type: integer
                    type: object
                  internal:
                    description: |-
                      Protocol among the brokers and the operator. Can be changed without downtime. If omitted,
                      it is `MutualTLS` for a new Cluster and for one with `authorization` or a secured listener;
                      other Clusters keep their protocol.
                    enum:
                    - MutualTLS
                    - Plaintext
                    type: string
                type: object
              storage:
                description: Persistent storage for each broker.
                properties:
                  annotations:
                    additionalProperties:
                      maxLength: 4096
                      type: string
                    description: >-
                      Annotations added to the volume claims. Removing one here does not remove it
                      from them.
                    maxProperties: 32
                    type: object
                  ephemeral:
                    description: |-
                      If true, brokers store their data in an `emptyDir`, and lose it with their pod. For tests.
                      Immutable.
                    type: boolean
                  labels:
                    additionalProperties:
                      maxLength: 4096
                      type: string
                    description: >-
                      Labels added to the volume claims. Removing one here does not remove it from
                      them.
                    maxProperties: 32
                    type: object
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
                      brokers. `Retain` keeps the volume. `Delete` deletes it, unless you created its claim yourself.
                    enum:
                    - Retain
                    - Delete
                    type: string
                  size:
                    description: >-
                      Storage size per broker, for example `10Gi`. Volumes grow with it, but never
                      shrink.
                    maxLength: 24
                    maximum: 999999999999999
                    minimum: 0
                    pattern: ^[0-9]{1,15}(\.[0-9]{1,3})?(Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                    x-kubernetes-int-or-string: true
                  storageClassName:
                    description: |-
                      StorageClass of the volumes. Changing it replaces them one at a time. If omitted, new volumes get the
                      default StorageClass.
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
              tieredStorage:
                description: >-
                  Object storage for the closed segments of tiered topics. Cannot be removed or
                  change its bucket while that is in use.
                properties:
                  bucket:
                    description: |-
                      Remote storage location: `s3://BUCKET/PREFIX`, or a directory shared by all brokers,
                      `file:///FOLDER`. Must be unique to this Cluster. It cannot change once it is in use.
                    maxLength: 1024
                    minLength: 1
                    pattern: ^(s3://[^/\s@:]+(/\S*)?|file:///(\S+( +\S+)*)?)$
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
                        description: A ServiceAccount for the broker pods that is bound to an AWS IAM role.
                        maxLength: 253
                        minLength: 1
                        type: string
                    type: object
                  enabledByDefault:
                    default: false
                    description: Whether tiering is enabled for topics that do not configure it.
                    type: boolean
                  encryption:
                    description: |-
                      Server-side encryption to request for every new object. Defaults to `aws:kms` if `kmsKeyId`
                      is set, and otherwise to the bucket's default encryption.
                    enum:
                    - AES256
                    - aws:kms
                    - aws:kms:dsse
                    type: string
                  endpoint:
                    description: |-
                      Endpoint of an S3-compatible object store, for example `https://minio.storage.svc:9000`.
                      Omit for Amazon S3.
                    maxLength: 512
                    minLength: 1
                    pattern: ^https?://\S+$
                    type: string
                  kmsKeyId:
                    description: |-
                      ID or ARN of the KMS key that encrypts new objects. Existing objects still need the key that
                      they were written with.
                    maxLength: 2048
                    minLength: 1
                    pattern: ^[!-~]+$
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
                  storageClass:
                    description: |-
                      The object store's storage class for new segments larger than 4 MiB, for example
                      `STANDARD_IA`. All other objects use the bucket's default class.
                    maxLength: 64
                    minLength: 1
                    pattern: ^[A-Z0-9_.-]+$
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
            - fieldPath: .tieredStorage.bucket
              message: must start with s3:// if encryption, kmsKeyId or storageClass is set
              rule: "!has(self.tieredStorage) || self.tieredStorage.bucket.startsWith('s3://') || !(has(self.tieredStorage.encryption) || has(self.tieredStorage.kmsKeyId) || has(self.tieredStorage.storageClass))"
            - fieldPath: .tieredStorage.kmsKeyId
              message: "cannot be used with the encryption AES256; hint: use aws:kms, or remove the key"
              rule: "!has(self.tieredStorage) || !has(self.tieredStorage.kmsKeyId) || !has(self.tieredStorage.encryption) || self.tieredStorage.encryption != 'AES256'"
            - fieldPath: .tieredStorage.storageClass
              message: "must be a class whose objects can be read at once; hint: use STANDARD_IA or GLACIER_IR"
              rule: "!has(self.tieredStorage) || !has(self.tieredStorage.storageClass) || !(self.tieredStorage.storageClass in ['GLACIER', 'DEEP_ARCHIVE'])"
            - fieldPath: .tieredStorage.credentials
              message: must set exactly one of secretName and serviceAccountName
              rule: "!has(self.tieredStorage) || !has(self.tieredStorage.credentials) || has(self.tieredStorage.credentials.secretName) != has(self.tieredStorage.credentials.serviceAccountName)"
            - fieldPath: .bootstrap
              message: must set exactly one of fromBucket and fromVolumes
              rule: "!has(self.bootstrap) || has(self.bootstrap.fromBucket) != has(self.bootstrap.fromVolumes)"
            - fieldPath: .bootstrap
              message: "requires a bucket to restore from; hint: set tieredStorage"
              rule: "!has(self.bootstrap) || !has(self.bootstrap.fromBucket) || has(self.tieredStorage)"
            - fieldPath: .bootstrap
              message: "requires claims to start from; hint: remove storage.ephemeral"
              rule: "!has(self.bootstrap) || !has(self.bootstrap.fromVolumes) || !has(self.storage.ephemeral) || !self.storage.ephemeral"
            - fieldPath: .bootstrap
              message: "is immutable, except for takeover; hint: restore into a second Cluster"
              rule: >-
                has(self.bootstrap) == has(oldSelf.bootstrap) && (!has(self.bootstrap) ||
                (has(self.bootstrap.fromVolumes) == has(oldSelf.bootstrap.fromVolumes) &&
                (!has(self.bootstrap.fromVolumes) || self.bootstrap.fromVolumes.clusterId ==
                oldSelf.bootstrap.fromVolumes.clusterId) && has(self.bootstrap.fromBucket) ==
                has(oldSelf.bootstrap.fromBucket) && (!has(self.bootstrap.fromBucket) ||
                (self.bootstrap.fromBucket.clusterId == oldSelf.bootstrap.fromBucket.clusterId &&
                (has(self.bootstrap.fromBucket.mode) && self.bootstrap.fromBucket.mode == 'ReadOnly') ==
                (has(oldSelf.bootstrap.fromBucket.mode) && oldSelf.bootstrap.fromBucket.mode == 'ReadOnly')))))
            - fieldPath: .replicas
              message: "cannot be combined with nodePools; hint: set replicas in each pool"
              rule: "!has(self.replicas) || !has(self.nodePools) || size(self.nodePools) == 0"
            - fieldPath: .ordinals
              message: "cannot be combined with nodePools; hint: set ordinals in each pool"
              rule: "!has(self.ordinals) || !has(self.nodePools) || size(self.nodePools) == 0"
            - fieldPath: .nodePools
              message: "ordinals.start plus replicas must not exceed 100, or node ids could overlap between pools; hint: add a second pool"
              rule: "!has(self.nodePools) || self.nodePools.all(pool, !has(pool.ordinals) || pool.ordinals.start + pool.replicas <= 100)"
            - fieldPath: .nodePools
              message: firstId values must be at least 100 apart
              rule: "!has(self.nodePools) || self.nodePools.all(one, self.nodePools.all(other, one.name == other.name || one.firstId + 100 <= other.firstId || other.firstId + 100 <= one.firstId))"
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
            - fieldPath: .listeners
              message: "need tls: true for certificateSecretName and for TLS, OAuth or ServiceAccount authentication"
              rule: "!has(self.listeners) || self.listeners.all(it, (has(it.tls) && it.tls) || (!has(it.certificateSecretName) && (!has(it.authentication) || it.authentication.type == 'SCRAM')))"
            - fieldPath: .listeners
              message: must have authentication.oauth if, and only if, the type is OAuth
              rule: "!has(self.listeners) || self.listeners.all(it, !has(it.authentication) || has(it.authentication.oauth) == (it.authentication.type == 'OAuth'))"
            - fieldPath: .listeners
              message: must have authentication.audience if, and only if, the type is ServiceAccount
              rule: "!has(self.listeners) || self.listeners.all(it, !has(it.authentication) || has(it.authentication.audience) == (it.authentication.type == 'ServiceAccount'))"
            - fieldPath: .authorization
              message: "requires security.internal: MutualTLS, because the internal listener bypasses ACLs"
              rule: "!has(self.authorization) || !has(self.security) || !has(self.security.internal) || self.security.internal == 'MutualTLS'"
            - fieldPath: .storage.ephemeral
              message: "is immutable; hint: add a second Cluster and copy the topics to it"
              rule: >-
                (has(self.storage.ephemeral) && self.storage.ephemeral) ==
                (has(oldSelf.storage.ephemeral) && oldSelf.storage.ephemeral)
            - fieldPath: .hibernated
              message: would lose all data with ephemeral storage
              rule: "!(has(self.storage.ephemeral) && self.storage.ephemeral) || !has(self.hibernated) || !self.hibernated"
            - fieldPath: .listeners
              message: "of type Ingress or TLSRoute need tls: true and an advertisedHost that contains {id}"
              rule: "!has(self.listeners) || self.listeners.all(it, !(has(it.type) && it.type in ['Ingress', 'TLSRoute']) || (has(it.tls) && it.tls && has(it.advertisedHost) && it.advertisedHost.contains('{id}')))"
            - fieldPath: .listeners
              message: >-
                of type TLSRoute, and no others, need parentRefs; only type Ingress takes
                ingressClassName
              rule: "!has(self.listeners) || self.listeners.all(it, (has(it.parentRefs) && size(it.parentRefs) > 0) == (has(it.type) && it.type in ['TLSRoute']) && (!has(it.ingressClassName) || (has(it.type) && it.type in ['Ingress'])))"
            - fieldPath: .listeners
              message: >-
                take load balancer fields only with type LoadBalancer, and nodePort and
                externalTrafficPolicy also with type NodePort
              rule: "!has(self.listeners) || self.listeners.all(it, (has(it.type) && it.type in ['LoadBalancer']) || (!has(it.loadBalancerClass) && (!has(it.loadBalancerSourceRanges) || size(it.loadBalancerSourceRanges) == 0) && ((has(it.type) && it.type in ['NodePort']) || (!has(it.nodePort) && !has(it.externalTrafficPolicy)))))"
            - fieldPath: .listeners
              message: take nodeAddressTypes only with type NodePort and without advertisedHost
              rule: "!has(self.listeners) || self.listeners.all(it, !has(it.nodeAddressTypes) || size(it.nodeAddressTypes) == 0 || (has(it.type) && it.type in ['NodePort'] && !has(it.advertisedHost)))"
            - fieldPath: .schemaRegistry
              message: names a listener that is not in listeners
              rule: "!has(self.schemaRegistry) || !has(self.schemaRegistry.listener) || (has(self.listeners) && self.listeners.exists(it, it.name == self.schemaRegistry.listener))"
            - fieldPath: .schemaRegistry
              message: needs port 8081, which a listener uses
              rule: "!has(self.schemaRegistry) || !has(self.listeners) || self.listeners.all(it, it.port != 8081)"
            - fieldPath: .console
              message: >-
                needs a listener in listeners that does not use client certificates or
                ServiceAccounts, and for oidc one with OAuth
              rule: "!has(self.console) || (has(self.listeners) && size(self.listeners) > 0 ? self.listeners.exists(it, (!has(self.console.listener) || it.name == self.console.listener) && (has(it.authentication) ? it.authentication.type == 'OAuth' || (it.authentication.type == 'SCRAM' && !has(self.console.oidc)) : !has(self.console.oidc))) : !has(self.console.listener) && !has(self.console.oidc))"
          status:
            default:
              observedGeneration: -1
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
              bucket:
                description: The bucket that the brokers are configured with.
                properties:
                  inUse:
                    description: >-
                      Whether the brokers have stored anything in it. Until then, it can be changed
                      or removed.
                    type: boolean
                  url:
                    description: The value of `tieredStorage.bucket` that is in effect.
                    maxLength: 1024
                    type: string
                required:
                - inUse
                - url
                type: object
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
                maxItems: 32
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
              restorableUntil:
                description: |-
                  The time up to which a restore from the bucket has the metadata and the records of tiered topics, rounded down
                  to 10 minutes. It keeps its last value while the brokers are down.
                maxLength: 64
                type: string
              security:
                description: State of internal TLS, authorization and the certificate authorities.
                properties:
                  authorization:
                    description: Whether all brokers enforce ACLs.
                    type: boolean
                  clientCA:
                    description: The client CA.
                    properties:
                      fingerprint:
                        description: SHA-256 fingerprint of the CA that signs certificates.
                        maxLength: 64
                        type: string
                      notAfter:
                        description: When that CA expires (RFC 3339).
                        format: date-time
                        maxLength: 40
                        type: string
                      phase:
                        description: |-
                          `Stable`: one CA is trusted. `Trusting`: its successor is being distributed. `Reissuing`:
                          the successor signs, and the old CA is still trusted.
                        enum:
                        - Stable
                        - Trusting
                        - Reissuing
                        type: string
                    required:
                    - fingerprint
                    - notAfter
                    - phase
                    type: object
                  clusterCA:
                    description: The cluster CA.
                    properties:
                      fingerprint:
                        description: SHA-256 fingerprint of the CA that signs certificates.
                        maxLength: 64
                        type: string
                      notAfter:
                        description: When that CA expires (RFC 3339).
                        format: date-time
                        maxLength: 40
                        type: string
                      phase:
                        description: |-
                          `Stable`: one CA is trusted. `Trusting`: its successor is being distributed. `Reissuing`:
                          the successor signs, and the old CA is still trusted.
                        enum:
                        - Stable
                        - Trusting
                        - Reissuing
                        type: string
                    required:
                    - fingerprint
                    - notAfter
                    - phase
                    type: object
                  internal:
                    description: |-
                      State of the internal listener. A migration from `Plaintext` passes through `Accepting`,
                      `Connecting` and `Requiring` to `MutualTLS`.
                    enum:
                    - Plaintext
                    - Accepting
                    - Connecting
                    - Requiring
                    - MutualTLS
                    type: string
                required:
                - authorization
                - internal
                type: object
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
        x-kubernetes-validations:
        - fieldPath: .spec.tieredStorage
          message: "cannot be removed or change its bucket while that is in use: tiered data would become unreadable; hint: add a second Cluster and copy the topics to it"
          rule: "!has(oldSelf.spec.tieredStorage) || (has(self.spec.tieredStorage) && self.spec.tieredStorage.bucket == oldSelf.spec.tieredStorage.bucket) || !has(oldSelf.status) || !has(oldSelf.status.clusterId) || (has(oldSelf.status.bucket) && (!oldSelf.status.bucket.inUse || (has(self.spec.tieredStorage) && self.spec.tieredStorage.bucket == oldSelf.status.bucket.url)))"
        - fieldPath: .spec.nodePools
          message: "firstId and roles are immutable once a pool has pods; hint: add a second pool"
          rule: "!has(self.spec.nodePools) || !has(oldSelf.spec.nodePools) || !has(oldSelf.status) || !has(oldSelf.status.brokers) || oldSelf.spec.nodePools.all(old, self.spec.nodePools.all(new, new.name != old.name || (new.firstId == old.firstId && (has(new.roles) ? new.roles : 'Combined') == (has(old.roles) ? old.roles : 'Combined'))) || !oldSelf.status.brokers.exists(it, has(it.pod) && it.pod.contains('-' + old.name + '-')))"
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.replicas
        statusReplicasPath: .status.replicas
      status: {}
---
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
---
# Generated from crds/src; hint: KLAMM_UPDATE=1 cargo test -p crds --test generated
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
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
---
# Generated from crds/src; hint: KLAMM_UPDATE=1 cargo test -p crds --test generated
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
  name: users.klamm.io
spec:
  group: klamm.io
  names:
    categories:
    - klamm
    kind: User
    plural: users
    shortNames:
    - klu
    singular: user
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterRef.name
      name: Cluster
      type: string
    - jsonPath: .status.principal
      name: Principal
      type: string
    - jsonPath: .status.secretName
      name: Secret
      type: string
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
        description: One principal's credential, ACLs and quotas, with a Secret for its application.
        properties:
          spec:
            description: Desired state of a User.
            properties:
              acls:
                description: >-
                  Additional ACLs. ACLs of this principal that the resource does not declare are
                  removed.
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
                maxItems: 1024
                type: array
              adoptExisting:
                description: "An older spelling: true means `existing: Adopt`, and false `Fail`."
                type: boolean
              authentication:
                description: The user's credential.
                properties:
                  passwordSecretRef:
                    description: A Secret in this namespace that holds the password. By default one is generated.
                    properties:
                      key:
                        description: Key within the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                      name:
                        description: Name of the Secret.
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9][a-z0-9.-]*$
                        type: string
                    required:
                    - key
                    - name
                    type: object
                  rotation:
                    description: |-
                      Set this to a new value to replace the generated credential. Connections that use the old
                      one are closed.
                    maxLength: 64
                    minLength: 1
                    type: string
                  serviceAccountName:
                    description: >-
                      The ServiceAccount, for that type. Defaults to the resource's name. Immutable
                      once the user exists.
                    maxLength: 253
                    minLength: 1
                    pattern: ^[a-z0-9][a-z0-9.-]*$
                    type: string
                  type:
                    description: |-
                      `SCRAM`: a password, for the principal `User:NAME`. `TLS`: a certificate, for
                      `User:CN=NAME`. `External`: no credential or Secret, only ACLs and quotas for `User:NAME`,
                      such as an OAuth subject. `ServiceAccount`: the token of a pod in this namespace, for
                      `User:system:serviceaccount:NAMESPACE:NAME`; a ConfigMap takes the place of the Secret. Immutable once the user exists.
                    enum:
                    - SCRAM
                    - TLS
                    - External
                    - ServiceAccount
                    type: string
                required:
                - type
                type: object
              clusterRef:
                description: The Cluster that the user belongs to. Immutable once the user exists.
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
              consumer:
                description: "Allows consuming: `Read` and `Describe`."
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
              deletionProtection:
                description: |-
                  If true, the API server rejects deletion of this resource, so that a mistaken uninstall does not
                  revoke the login. Deleting the namespace still revokes it. The Cluster's protection does not apply.
                type: boolean
              existing:
                description: |-
                  What to do if the user already has a password or ACLs. `Adopt` replaces them, and `Fail` reports
                  `Conflict`. Defaults to `Adopt`, except in a Helm release, whose rollback would delete that user. A
                  User outside the Cluster's namespace never adopts.
                enum:
                - Adopt
                - Fail
                type: string
              listener:
                description: |-
                  The listener that the Secret's settings connect to. Defaults to the first one that accepts
                  this type of credential.
                maxLength: 15
                minLength: 1
                type: string
              mountPath:
                description: |-
                  Where the application mounts the Secret, for the paths in `librdkafka.properties`. Defaults
                  to `/etc/klamm-user`.
                maxLength: 512
                pattern: ^/\S+$
                type: string
              producer:
                description: "Allows producing: `Write` and `Describe`."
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
                description: Limits per broker, shared by all of the user's connections.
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
              secretName:
                description: >-
                  Name of the generated Secret. Defaults to the resource's name. Immutable once
                  the user exists.
                maxLength: 253
                minLength: 1
                pattern: ^[a-z0-9][a-z0-9.-]*$
                type: string
              secretTemplate:
                description: >-
                  Labels and annotations for the generated Secret, for example for a tool that
                  replicates it.
                properties:
                  annotations:
                    additionalProperties:
                      maxLength: 4096
                      type: string
                    description: Additional annotations. Klamm's own take precedence.
                    maxProperties: 32
                    type: object
                  labels:
                    additionalProperties:
                      maxLength: 4096
                      type: string
                    description: Additional labels. Klamm's own take precedence.
                    maxProperties: 32
                    type: object
                type: object
              username:
                description: |-
                  The user name in Kafka. Defaults to the resource's name. Outside the Cluster's namespace,
                  it is prefixed with the namespace and a dot. Immutable once the user exists.
                maxLength: 255
                minLength: 1
                pattern: >-
                  ^[^
                  \x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}]( *[^ \x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}])*$
                type: string
            required:
            - authentication
            - clusterRef
            type: object
            x-kubernetes-validations:
            - fieldPath: .authentication.serviceAccountName
              message: requires type ServiceAccount
              rule: "!has(self.authentication.serviceAccountName) || self.authentication.type == 'ServiceAccount'"
            - fieldPath: .authentication.type
              message: "ServiceAccount has no Secret, and takes its user name from the token; hint: remove username, secretName, secretTemplate and rotation"
              rule: >-
                self.authentication.type != 'ServiceAccount' || !(has(self.username) ||
                has(self.secretName) || has(self.secretTemplate) || has(self.authentication.rotation))
            - fieldPath: .existing
              message: "contradicts adoptExisting; hint: remove adoptExisting"
              rule: "!has(self.existing) || !has(self.adoptExisting) || self.adoptExisting == (self.existing == 'Adopt')"
            - fieldPath: .authentication.passwordSecretRef
              message: "requires type SCRAM and excludes rotation; hint: to rotate the password, change it in your Secret"
              rule: "!has(self.authentication.passwordSecretRef) || (self.authentication.type == 'SCRAM' && !has(self.authentication.rotation))"
            - fieldPath: .acls
              message: need a name, except for the resource Cluster, which takes none
              rule: "!has(self.acls) || self.acls.all(it, has(it.name) == (it.resource != 'Cluster'))"
          status:
            default:
              observedGeneration: -1
            description: Observed state of a User.
            nullable: true
            properties:
              clusterCA:
                description: >-
                  SHA-256 fingerprint of the newest cluster CA in the Secret. A CA replacement
                  waits for it.
                maxLength: 64
                type: string
              conditions:
                description: Current conditions of the User. The resource reference lists their reasons.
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
              configMapName:
                description: For a ServiceAccount, the ConfigMap with the client settings.
                maxLength: 253
                type: string
              notAfter:
                description: When the certificate in the Secret expires (RFC 3339).
                format: date-time
                maxLength: 40
                type: string
              observedGeneration:
                description: The `metadata.generation` that this status reflects.
                format: int64
                type: integer
              principal:
                description: The principal that this resource manages.
                maxLength: 512
                type: string
              revoked:
                description: Whether the login was revoked because the User is no longer permitted.
                type: boolean
              secretName:
                description: The Secret with the credential and client settings.
                maxLength: 253
                type: string
            type: object
        required:
        - spec
        title: User
        type: object
        x-kubernetes-validations:
        - fieldPath: .spec.clusterRef
          message: "is immutable once the user exists; hint: create a new User"
          rule: "!(has(oldSelf.status) && has(oldSelf.status.principal)) || (self.spec.clusterRef.name == oldSelf.spec.clusterRef.name && (!has(self.spec.clusterRef.__namespace__) || !has(oldSelf.spec.clusterRef.__namespace__) || self.spec.clusterRef.__namespace__ == oldSelf.spec.clusterRef.__namespace__))"
        - fieldPath: .spec.username
          message: "is immutable once the user exists; hint: create a new User"
          rule: "!(has(oldSelf.status) && has(oldSelf.status.principal)) || ((has(self.spec.username) ? self.spec.username : self.metadata.name) == (has(oldSelf.spec.username) ? oldSelf.spec.username : self.metadata.name))"
        - fieldPath: .spec.secretName
          message: "is immutable once the user exists; hint: create a new User"
          rule: "!(has(oldSelf.status) && has(oldSelf.status.principal)) || ((has(self.spec.secretName) ? self.spec.secretName : self.metadata.name) == (has(oldSelf.spec.secretName) ? oldSelf.spec.secretName : self.metadata.name))"
        - fieldPath: .spec.authentication.type
          message: "is immutable once the user exists; hint: create a new User"
          rule: "!(has(oldSelf.status) && has(oldSelf.status.principal)) || (self.spec.authentication.type == oldSelf.spec.authentication.type)"
        - fieldPath: .spec.authentication.serviceAccountName
          message: "is immutable once the user exists; hint: create a new User"
          rule: "!(has(oldSelf.status) && has(oldSelf.status.principal)) || ((has(self.spec.authentication.serviceAccountName) ? self.spec.authentication.serviceAccountName : self.metadata.name) == (has(oldSelf.spec.authentication.serviceAccountName) ? oldSelf.spec.authentication.serviceAccountName : self.metadata.name))"
    selectableFields:
    - jsonPath: .spec.clusterRef.name
    served: true
    storage: true
    subresources:
      status: {}
---
# Generated from crds/src; hint: KLAMM_UPDATE=1 cargo test -p crds --test generated
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
  name: schemas.klamm.io
spec:
  group: klamm.io
  names:
    categories:
    - klamm
    kind: Schema
    plural: schemas
    shortNames:
    - kls
    singular: schema
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterRef.name
      name: Cluster
      type: string
    - jsonPath: .status.subject
      name: Subject
      type: string
    - jsonPath: .status.version
      name: Version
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
        description: A subject of the schema registry. Each change to the schema registers a version.
        properties:
          spec:
            description: Desired state of a Schema.
            properties:
              clusterRef:
                description: >-
                  The Cluster whose registry holds the schema. Immutable once the schema is
                  registered.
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
              compatibility:
                description: |-
                  The subject's compatibility level. If omitted, the level is left as it is; see
                  `status.compatibility`. The registry's default is `Backward`.
                enum:
                - None
                - Backward
                - BackwardTransitive
                - Forward
                - ForwardTransitive
                - Full
                - FullTransitive
                - null
                type: string
              deletionPolicy:
                default: Retain
                description: |-
                  What deleting this resource does. `Retain` keeps the subject. `SoftDelete` hides it, so that
                  validation rejects its ids. Stored records stay readable with both.
                enum:
                - Retain
                - SoftDelete
                type: string
              deletionProtection:
                description: |-
                  If true, the API server rejects deletion of this resource, and the operator never deletes
                  the subject. If omitted or `Inherit`, the Cluster's `deletionProtection` decides: the resource can be deleted,
                  but a protected Cluster keeps the subject. False lifts the Cluster's protection.
                enum:
                - true
                - false
                - Inherit
                x-kubernetes-preserve-unknown-fields: true
              references:
                description: Registered schemas that this one uses.
                items:
                  description: A schema that another one uses.
                  properties:
                    name:
                      description: The Avro type name, Protobuf import path or JSON Schema `$ref`.
                      maxLength: 1024
                      minLength: 1
                      type: string
                    subject:
                      description: The subject of the referenced schema.
                      maxLength: 512
                      minLength: 1
                      pattern: >-
                        ^[^
                        \x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}]( *[^ \x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}])*$
                      type: string
                    version:
                      description: |-
                        Its version. If omitted, the declared or else the latest is used, and each new one registers a version of this
                        schema too.
                      format: int32
                      minimum: 1
                      type: integer
                  required:
                  - name
                  - subject
                  type: object
                maxItems: 100
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              schema:
                description: The text of the schema.
                maxLength: 524288
                minLength: 1
                type: string
              subject:
                description: >-
                  The subject, usually `TOPIC-value`. Defaults to the resource's name. Immutable
                  once the schema is registered.
                maxLength: 512
                minLength: 1
                pattern: >-
                  ^[^
                  \x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}]( *[^ \x{0}-\x{1f}\x{7f}-\x{a0}\x{ad}\x{34f}\x{61c}\x{115f}-\x{1160}\x{1680}\x{17b4}-\x{17b5}\x{180b}-\x{180f}\x{2000}-\x{200f}\x{2028}-\x{202f}\x{205f}-\x{206f}\x{2800}\x{3000}\x{3164}\x{fe00}-\x{fe0f}\x{feff}\x{ffa0}\x{fff0}-\x{fffd}\x{1bca0}-\x{1bca3}\x{1d173}-\x{1d17a}\x{e0000}-\x{e0fff}])*$
                type: string
              type:
                default: Avro
                description: The schema language.
                enum:
                - Avro
                - Protobuf
                - JSON
                type: string
            required:
            - clusterRef
            - schema
            type: object
          status:
            default:
              observedGeneration: -1
            description: Observed state of a Schema.
            nullable: true
            properties:
              compatibility:
                description: The compatibility level in effect for the subject, as the registry names it.
                maxLength: 32
                type: string
              conditions:
                description: Current conditions of the Schema. The resource reference lists their reasons.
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
              id:
                description: The id of the last schema that was accepted.
                format: int64
                type: integer
              observedGeneration:
                description: The `metadata.generation` that this status reflects.
                format: int64
                type: integer
              subject:
                description: The subject that this resource manages.
                maxLength: 512
                minLength: 1
                type: string
              version:
                description: Its version in the subject.
                format: int64
                type: integer
            type: object
        required:
        - spec
        title: Schema
        type: object
        x-kubernetes-validations:
        - fieldPath: .spec.clusterRef
          message: "is immutable once the schema is registered; hint: add a second Schema"
          rule: "!(has(oldSelf.status) && has(oldSelf.status.id)) || (self.spec.clusterRef.name == oldSelf.spec.clusterRef.name && (!has(self.spec.clusterRef.__namespace__) || !has(oldSelf.spec.clusterRef.__namespace__) || self.spec.clusterRef.__namespace__ == oldSelf.spec.clusterRef.__namespace__))"
        - fieldPath: .spec.subject
          message: "is immutable once the schema is registered; hint: add a second Schema"
          rule: "!(has(oldSelf.status) && has(oldSelf.status.id)) || ((has(self.spec.subject) ? self.spec.subject : self.metadata.name) == (has(oldSelf.spec.subject) ? oldSelf.spec.subject : self.metadata.name))"
    selectableFields:
    - jsonPath: .spec.clusterRef.name
    served: true
    storage: true
    subresources:
      status: {}
---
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
---
# Generated from crds/src; hint: KLAMM_UPDATE=1 cargo test -p crds --test generated
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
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
---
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
