//! Validation rules for the Cluster resource.

use super::Rule;

/// Broker settings that the operator derives from the Cluster, and that `config` must not set.
pub const MANAGED_SETTINGS: [&str; 13] = [
    "advertised.listeners",
    "broker.id",
    "broker.rack",
    "controller.listener.names",
    "controller.quorum.voters",
    "klamm.clone.of",
    "klamm.cluster.id",
    "klamm.formation",
    "listeners",
    "log.dir",
    "log.dirs",
    "node.id",
    "process.roles",
];

/// Broker settings that duplicate `tieredStorage`, and that `config` must not set.
pub const BUCKET_SETTINGS: [&str; 12] = [
    "klamm.remote.storage.enable",
    "klamm.tier.bucket",
    "klamm.tier.ca.file",
    "klamm.tier.credentials.dir",
    "klamm.tier.encryption",
    "klamm.tier.endpoint",
    "klamm.tier.kms.key.id",
    "klamm.tier.path.style",
    "klamm.tier.region",
    "klamm.tier.restore",
    "klamm.tier.storage.class",
    "klamm.tier.takeover",
];

/// Names reserved for built-in listeners, ports and the suffixes of generated object names.
pub const RESERVED_LISTENER_NAMES: [&str; 7] =
    ["bootstrap", "brokers", "connection", "controller", "forward", "http", "internal"];

pub(super) const TRANSITIONS: &[Rule] = &[
    Rule {
        field: ".tieredStorage",
        cel: "!has(oldSelf.spec.tieredStorage) || (has(self.spec.tieredStorage) && \
              self.spec.tieredStorage.bucket == oldSelf.spec.tieredStorage.bucket) || \
              !has(oldSelf.status) || !has(oldSelf.status.clusterId) || (has(oldSelf.status.bucket) && \
              (!oldSelf.status.bucket.inUse || (has(self.spec.tieredStorage) && \
              self.spec.tieredStorage.bucket == oldSelf.status.bucket.url)))",
        message: "cannot be removed or change its bucket while that is in use: tiered data would \
                  become unreadable; hint: add a second Cluster and copy the topics to it",
    },
    Rule {
        field: ".nodePools",
        cel: "!has(self.spec.nodePools) || !has(oldSelf.spec.nodePools) || !has(oldSelf.status) || \
              !has(oldSelf.status.brokers) || oldSelf.spec.nodePools.all(old, \
              self.spec.nodePools.all(new, new.name != old.name || (new.firstId == old.firstId && \
              (has(new.roles) ? new.roles : 'Combined') == (has(old.roles) ? old.roles : 'Combined'))) || \
              !oldSelf.status.brokers.exists(it, has(it.pod) && it.pod.contains('-' + old.name + '-')))",
        message: "firstId and roles are immutable once a pool has pods; hint: add a second pool",
    },
];

pub(super) const RULES: &[Rule] = &[
    Rule {
        field: ".storage.size",
        cel: "quantity(string(self.storage.size)).isGreaterThan(quantity('0'))",
        message: "must be greater than zero",
    },
    Rule {
        field: ".config",
        cel: "!has(self.config) || ['advertised.listeners', 'broker.id', 'broker.rack', \
              'controller.listener.names', 'controller.quorum.voters', 'klamm.clone.of', \
              'klamm.cluster.id', 'klamm.formation', 'listeners', 'log.dir', 'log.dirs', 'node.id', \
              'process.roles'].all(key, !(key in self.config))",
        message: "contains a setting that the operator manages (ids, roles, listeners, log \
                  directories); hint: remove it",
    },
    Rule {
        field: ".config",
        cel: "!has(self.config) || ['klamm.remote.storage.enable', 'klamm.tier.bucket', 'klamm.tier.ca.file', \
              'klamm.tier.credentials.dir', 'klamm.tier.encryption', 'klamm.tier.endpoint', \
              'klamm.tier.kms.key.id', 'klamm.tier.path.style', 'klamm.tier.region', \
              'klamm.tier.restore', 'klamm.tier.storage.class', 'klamm.tier.takeover'] \
              .all(key, !(key in self.config))",
        message: "contains a tiered storage setting; hint: use tieredStorage instead",
    },
    Rule {
        field: ".tieredStorage.bucket",
        cel: "!has(self.tieredStorage) || self.tieredStorage.bucket.startsWith('s3://') || \
              !(has(self.tieredStorage.encryption) || has(self.tieredStorage.kmsKeyId) || \
              has(self.tieredStorage.storageClass))",
        message: "must start with s3:// if encryption, kmsKeyId or storageClass is set",
    },
    Rule {
        field: ".tieredStorage.kmsKeyId",
        cel: "!has(self.tieredStorage) || !has(self.tieredStorage.kmsKeyId) || \
              !has(self.tieredStorage.encryption) || self.tieredStorage.encryption != 'AES256'",
        message: "cannot be used with the encryption AES256; hint: use aws:kms, or remove the key",
    },
    Rule {
        field: ".tieredStorage.storageClass",
        cel: "!has(self.tieredStorage) || !has(self.tieredStorage.storageClass) || \
              !(self.tieredStorage.storageClass in ['GLACIER', 'DEEP_ARCHIVE'])",
        message: "must be a class whose objects can be read at once; hint: use STANDARD_IA or \
                  GLACIER_IR",
    },
    Rule {
        field: ".tieredStorage.credentials",
        cel: "!has(self.tieredStorage) || !has(self.tieredStorage.credentials) || \
              has(self.tieredStorage.credentials.secretName) != \
              has(self.tieredStorage.credentials.serviceAccountName)",
        message: "must set exactly one of secretName and serviceAccountName",
    },
    Rule {
        field: ".bootstrap",
        cel: "!has(self.bootstrap) || has(self.bootstrap.fromBucket) != has(self.bootstrap.fromVolumes)",
        message: "must set exactly one of fromBucket and fromVolumes",
    },
    Rule {
        field: ".bootstrap",
        cel: "!has(self.bootstrap) || !has(self.bootstrap.fromBucket) || has(self.tieredStorage)",
        message: "requires a bucket to restore from; hint: set tieredStorage",
    },
    Rule {
        field: ".bootstrap",
        cel: "!has(self.bootstrap) || !has(self.bootstrap.fromVolumes) || \
              !has(self.storage.ephemeral) || !self.storage.ephemeral",
        message: "requires claims to start from; hint: remove storage.ephemeral",
    },
    Rule {
        field: ".bootstrap",
        cel: "has(self.bootstrap) == has(oldSelf.bootstrap) && (!has(self.bootstrap) || \
              (has(self.bootstrap.fromVolumes) == has(oldSelf.bootstrap.fromVolumes) && \
              (!has(self.bootstrap.fromVolumes) || \
              self.bootstrap.fromVolumes.clusterId == oldSelf.bootstrap.fromVolumes.clusterId) && \
              has(self.bootstrap.fromBucket) == has(oldSelf.bootstrap.fromBucket) && \
              (!has(self.bootstrap.fromBucket) || \
              (self.bootstrap.fromBucket.clusterId == oldSelf.bootstrap.fromBucket.clusterId && \
              (has(self.bootstrap.fromBucket.mode) && \
              self.bootstrap.fromBucket.mode == 'ReadOnly') == \
              (has(oldSelf.bootstrap.fromBucket.mode) && \
              oldSelf.bootstrap.fromBucket.mode == 'ReadOnly')))))",
        message: "is immutable, except for takeover; hint: restore into a second Cluster",
    },
    Rule {
        field: ".replicas",
        cel: "!has(self.replicas) || !has(self.nodePools) || size(self.nodePools) == 0",
        message: "cannot be combined with nodePools; hint: set replicas in each pool",
    },
    Rule {
        field: ".ordinals",
        cel: "!has(self.ordinals) || !has(self.nodePools) || size(self.nodePools) == 0",
        message: "cannot be combined with nodePools; hint: set ordinals in each pool",
    },
    Rule {
        field: ".nodePools",
        cel: "!has(self.nodePools) || self.nodePools.all(pool, !has(pool.ordinals) || \
              pool.ordinals.start + pool.replicas <= 100)",
        message: "ordinals.start plus replicas must not exceed 100, or node ids could overlap \
                  between pools; hint: add a second pool",
    },
    Rule {
        field: ".nodePools",
        cel: "!has(self.nodePools) || self.nodePools.all(one, self.nodePools.all(other, \
              one.name == other.name || one.firstId + 100 <= other.firstId || \
              other.firstId + 100 <= one.firstId))",
        message: "firstId values must be at least 100 apart",
    },
    Rule {
        field: ".nodePools",
        cel: "!has(self.nodePools) || size(self.nodePools) == 0 || \
              self.nodePools.exists(pool, !has(pool.roles) || pool.roles != 'Broker')",
        message: "must include a pool of controllers; hint: roles: Combined or Controller",
    },
    Rule {
        field: ".nodePools",
        cel: "!has(self.nodePools) || size(self.nodePools) == 0 || \
              self.nodePools.exists(pool, !has(pool.roles) || pool.roles != 'Controller')",
        message: "must include a pool of brokers; hint: roles: Combined or Broker",
    },
    Rule {
        field: ".listeners",
        cel: "!has(self.listeners) || self.listeners.all(one, !(one.port in [9090, 9091, 9644]) && \
              self.listeners.all(other, one.name == other.name || one.port != other.port))",
        message: "must have unique ports; 9090, 9091 and 9644 are reserved",
    },
    Rule {
        field: ".listeners",
        cel: "!has(self.listeners) || \
              self.listeners.all(it, !(it.name in ['bootstrap', 'brokers', 'connection', 'controller', \
              'forward', 'http', 'internal']))",
        message: "must not use a reserved name: bootstrap, brokers, connection, controller, \
                  forward, http or internal",
    },
    Rule {
        field: ".allowedNamespaces.names",
        cel: "!has(self.allowedNamespaces) || !has(self.allowedNamespaces.names) || \
              size(self.allowedNamespaces.names) == 0 || self.allowedNamespaces.from == 'Names'",
        message: "requires from: Names",
    },
    Rule {
        field: ".listeners",
        cel: "!has(self.listeners) || self.listeners.all(it, (has(it.tls) && it.tls) || \
              (!has(it.certificateSecretName) && (!has(it.authentication) || \
              it.authentication.type == 'SCRAM')))",
        message: "need tls: true for certificateSecretName and for TLS, OAuth or ServiceAccount authentication",
    },
    Rule {
        field: ".listeners",
        cel: "!has(self.listeners) || self.listeners.all(it, !has(it.authentication) || \
              has(it.authentication.oauth) == (it.authentication.type == 'OAuth'))",
        message: "must have authentication.oauth if, and only if, the type is OAuth",
    },
    Rule {
        field: ".listeners",
        cel: "!has(self.listeners) || self.listeners.all(it, !has(it.authentication) || \
              has(it.authentication.audience) == (it.authentication.type == 'ServiceAccount'))",
        message: "must have authentication.audience if, and only if, the type is ServiceAccount",
    },
    Rule {
        field: ".authorization",
        cel: "!has(self.authorization) || !has(self.security) || !has(self.security.internal) \
              || self.security.internal == 'MutualTLS'",
        message: "requires security.internal: MutualTLS, because the internal listener bypasses \
                  ACLs",
    },
    Rule {
        field: ".authorization",
        cel: "!has(self.config) || ['authorizer.class.name', 'klamm.super.listeners', \
              'super.users'].all(key, !has(self.authorization) || !(key in self.config))",
        message: "replaces authorizer.class.name, klamm.super.listeners and super.users; hint: \
                  remove them from config",
    },
    Rule {
        field: ".nodePools",
        cel: "!has(self.nodePools) || self.nodePools.all(it, !has(it.storage) || \
              !has(it.storage.size) || \
              quantity(string(it.storage.size)).isGreaterThan(quantity('0')))",
        message: "storage.size must be greater than zero",
    },
    Rule {
        field: ".storage.ephemeral",
        cel: "(has(self.storage.ephemeral) && self.storage.ephemeral) == \
              (has(oldSelf.storage.ephemeral) && oldSelf.storage.ephemeral)",
        message: "is immutable; hint: add a second Cluster and copy the topics to it",
    },
    Rule {
        field: ".hibernated",
        cel: "!(has(self.storage.ephemeral) && self.storage.ephemeral) || \
              !has(self.hibernated) || !self.hibernated",
        message: "would lose all data with ephemeral storage",
    },
    Rule {
        field: ".listeners",
        cel: "!has(self.listeners) || self.listeners.all(it, !(has(it.type) && it.type in \
              ['Ingress', 'TLSRoute']) || (has(it.tls) && it.tls && has(it.advertisedHost) && \
              it.advertisedHost.contains('{id}')))",
        message: "of type Ingress or TLSRoute need tls: true and an advertisedHost that contains \
                  {id}",
    },
    Rule {
        field: ".listeners",
        cel: "!has(self.listeners) || self.listeners.all(it, (has(it.parentRefs) && \
              size(it.parentRefs) > 0) == (has(it.type) && it.type in ['TLSRoute']) && \
              (!has(it.ingressClassName) || (has(it.type) && it.type in ['Ingress'])))",
        message: "of type TLSRoute, and no others, need parentRefs; only type Ingress takes \
                  ingressClassName",
    },
    Rule {
        field: ".listeners",
        cel: "!has(self.listeners) || self.listeners.all(it, (has(it.type) && it.type in \
              ['LoadBalancer']) || (!has(it.loadBalancerClass) && \
              (!has(it.loadBalancerSourceRanges) || size(it.loadBalancerSourceRanges) == 0) && \
              ((has(it.type) && it.type in ['NodePort']) || (!has(it.nodePort) && \
              !has(it.externalTrafficPolicy)))))",
        message: "take load balancer fields only with type LoadBalancer, and nodePort and \
                  externalTrafficPolicy also with type NodePort",
    },
    Rule {
        field: ".listeners",
        cel: "!has(self.listeners) || self.listeners.all(it, !has(it.nodeAddressTypes) || \
              size(it.nodeAddressTypes) == 0 || (has(it.type) && it.type in ['NodePort'] && \
              !has(it.advertisedHost)))",
        message: "take nodeAddressTypes only with type NodePort and without advertisedHost",
    },
    Rule {
        field: ".schemaRegistry",
        cel: "!has(self.schemaRegistry) || !has(self.schemaRegistry.listener) || \
              (has(self.listeners) && self.listeners.exists(it, it.name == \
              self.schemaRegistry.listener))",
        message: "names a listener that is not in listeners",
    },
    Rule {
        field: ".deletedTopicRetention",
        cel: "!has(self.deletedTopicRetention) || !has(self.config) || !('klamm.deleted.topic.retention.ms' in self.config)",
        message: "is set twice: also as config[\"klamm.deleted.topic.retention.ms\"]",
    },
    Rule {
        field: ".schemaRegistry",
        cel: "!has(self.schemaRegistry) || !has(self.listeners) || \
              self.listeners.all(it, it.port != 8081)",
        message: "needs port 8081, which a listener uses",
    },
    Rule {
        field: ".console",
        cel: "!has(self.console) || (has(self.listeners) && size(self.listeners) > 0 ? self.listeners.exists(it, \
              (!has(self.console.listener) || it.name == self.console.listener) && (has(it.authentication) ? \
              it.authentication.type == 'OAuth' || (it.authentication.type == 'SCRAM' && !has(self.console.oidc)) : \
              !has(self.console.oidc))) : !has(self.console.listener) && !has(self.console.oidc))",
        message: "needs a listener in listeners that does not use client certificates or ServiceAccounts, and for oidc one with OAuth",
    },
];
