# Generated from crds/src; hint: KLAMM_UPDATE=1 cargo test -p crds --test generated
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  finalizers: [klamm.io/keep]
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
  finalizers: [klamm.io/keep]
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
  finalizers: [klamm.io/keep]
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
  finalizers: [klamm.io/keep]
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
  finalizers: [klamm.io/keep]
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
  finalizers: [klamm.io/keep]
  annotations:
    helm.sh/resource-policy: keep
  name: klamm-references
spec:
  policyName: klamm-references
  validationActions:
  - Deny
