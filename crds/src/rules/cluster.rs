//! Validation rules for the Cluster resource.

use std::collections::BTreeSet;

use super::{Predicate, Rule, Transition};
use crate::cluster::{ListenerType, NamespacesFrom, NodePool, PoolRoles};
use crate::registry::REGISTRY_PORT;
use crate::security::AuthenticationType;
use crate::tiering::BucketEncryption;
use crate::{Cluster, ClusterSpec};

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

pub(super) const TRANSITIONS: &[Transition<Cluster>] = &[
    Transition {
        field: ".tieredStorage",
        cel: "!has(oldSelf.spec.tieredStorage) || (has(self.spec.tieredStorage) && \
              self.spec.tieredStorage.bucket == oldSelf.spec.tieredStorage.bucket) || \
              !has(oldSelf.status) || !has(oldSelf.status.clusterId) || (has(oldSelf.status.bucket) && \
              (!oldSelf.status.bucket.inUse || (has(self.spec.tieredStorage) && \
              self.spec.tieredStorage.bucket == oldSelf.status.bucket.url)))",
        message: "cannot be removed or change its bucket while that is in use: tiered data would \
                  become unreadable; hint: add a second Cluster and copy the topics to it",
        is_allowed: |new, old| {
            let [new_url, old_url] =
                [new, old].map(|it| it.spec.tiered_storage.as_ref().map(|it| &it.bucket));
            let Some(status) = old.status.as_ref().filter(|it| it.cluster_id.is_some()) else {
                return true;
            };
            old_url.is_none()
                || new_url == old_url
                || status.bucket.as_ref().is_some_and(|it| !it.in_use || new_url == Some(&it.url))
        },
    },
    Transition {
        field: ".nodePools",
        cel: "!has(self.spec.nodePools) || !has(oldSelf.spec.nodePools) || !has(oldSelf.status) || \
              !has(oldSelf.status.brokers) || oldSelf.spec.nodePools.all(old, \
              self.spec.nodePools.all(new, new.name != old.name || (new.firstId == old.firstId && \
              (has(new.roles) ? new.roles : 'Combined') == (has(old.roles) ? old.roles : 'Combined'))) || \
              !oldSelf.status.brokers.exists(it, has(it.pod) && it.pod.contains('-' + old.name + '-')))",
        message: "firstId and roles are immutable once a pool has pods; hint: add a second pool",
        is_allowed: |new, old| {
            let has_pods = |pool: &NodePool| {
                let infix = format!("-{}-", pool.name);
                let mut brokers = old.status.iter().flat_map(|it| &it.brokers);
                brokers.any(|it| it.pod.as_ref().is_some_and(|pod| pod.contains(&infix)))
            };
            old.spec.node_pools.iter().filter(|pool| has_pods(pool)).all(|old| {
                let mut same_name = new.spec.node_pools.iter().filter(|it| it.name == old.name);
                same_name.all(|new| (new.first_id, new.roles) == (old.first_id, old.roles))
            })
        },
    },
];

pub(super) const RULES: &[Rule<ClusterSpec>] = &[
    Rule {
        field: ".storage.size",
        cel: "quantity(string(self.storage.size)).isGreaterThan(quantity('0'))",
        message: "must be greater than zero",
        predicate: Predicate::Always(|new| new.storage.size.bytes().is_ok_and(|bytes| bytes > 0)),
    },
    Rule {
        field: ".config",
        cel: "!has(self.config) || ['advertised.listeners', 'broker.id', 'broker.rack', \
              'controller.listener.names', 'controller.quorum.voters', 'klamm.clone.of', \
              'klamm.cluster.id', 'klamm.formation', 'listeners', 'log.dir', 'log.dirs', 'node.id', \
              'process.roles'].all(key, !(key in self.config))",
        message: "contains a setting that the operator manages (ids, roles, listeners, log \
                  directories); hint: remove it",
        predicate: Predicate::Always(|new| {
            !MANAGED_SETTINGS.iter().any(|key| new.config.contains_key(*key))
        }),
    },
    Rule {
        field: ".config",
        cel: "!has(self.config) || ['klamm.remote.storage.enable', 'klamm.tier.bucket', 'klamm.tier.ca.file', \
              'klamm.tier.credentials.dir', 'klamm.tier.encryption', 'klamm.tier.endpoint', \
              'klamm.tier.kms.key.id', 'klamm.tier.path.style', 'klamm.tier.region', \
              'klamm.tier.restore', 'klamm.tier.storage.class', 'klamm.tier.takeover'] \
              .all(key, !(key in self.config))",
        message: "contains a tiered storage setting; hint: use tieredStorage instead",
        predicate: Predicate::Always(|new| {
            !BUCKET_SETTINGS.iter().any(|key| new.config.contains_key(*key))
        }),
    },
    Rule {
        field: ".tieredStorage.bucket",
        cel: "!has(self.tieredStorage) || self.tieredStorage.bucket.startsWith('s3://') || \
              !(has(self.tieredStorage.encryption) || has(self.tieredStorage.kmsKeyId) || \
              has(self.tieredStorage.storageClass))",
        message: "must start with s3:// if encryption, kmsKeyId or storageClass is set",
        predicate: Predicate::Always(|new| {
            new.tiered_storage.as_ref().is_none_or(|it| {
                let needs_s3 = it.encryption.is_some()
                    || it.kms_key_id.is_some()
                    || it.storage_class.is_some();
                it.bucket.starts_with("s3://") || !needs_s3
            })
        }),
    },
    Rule {
        field: ".tieredStorage.kmsKeyId",
        cel: "!has(self.tieredStorage) || !has(self.tieredStorage.kmsKeyId) || \
              !has(self.tieredStorage.encryption) || self.tieredStorage.encryption != 'AES256'",
        message: "cannot be used with the encryption AES256; hint: use aws:kms, or remove the key",
        predicate: Predicate::Always(|new| {
            new.tiered_storage.as_ref().is_none_or(|it| {
                it.kms_key_id.is_none() || it.encryption != Some(BucketEncryption::Aes256)
            })
        }),
    },
    Rule {
        field: ".tieredStorage.storageClass",
        cel: "!has(self.tieredStorage) || !has(self.tieredStorage.storageClass) || \
              !(self.tieredStorage.storageClass in ['GLACIER', 'DEEP_ARCHIVE'])",
        message: "must be a class whose objects can be read at once; hint: use STANDARD_IA or \
                  GLACIER_IR",
        predicate: Predicate::Always(|new| {
            let class = new.tiered_storage.as_ref().and_then(|it| it.storage_class.as_deref());
            !matches!(class, Some("GLACIER" | "DEEP_ARCHIVE"))
        }),
    },
    Rule {
        field: ".tieredStorage.credentials",
        cel: "!has(self.tieredStorage) || !has(self.tieredStorage.credentials) || \
              has(self.tieredStorage.credentials.secretName) != \
              has(self.tieredStorage.credentials.serviceAccountName)",
        message: "must set exactly one of secretName and serviceAccountName",
        predicate: Predicate::Always(|new| {
            let credentials = new.tiered_storage.as_ref().and_then(|it| it.credentials.as_ref());
            credentials
                .is_none_or(|it| it.secret_name.is_some() != it.service_account_name.is_some())
        }),
    },
    Rule {
        field: ".bootstrap",
        cel: "!has(self.bootstrap) || has(self.bootstrap.fromBucket) != has(self.bootstrap.fromVolumes)",
        message: "must set exactly one of fromBucket and fromVolumes",
        predicate: Predicate::Always(|new| {
            new.bootstrap.is_none() || new.bucket_source().is_some() != new.clone_of().is_some()
        }),
    },
    Rule {
        field: ".bootstrap",
        cel: "!has(self.bootstrap) || !has(self.bootstrap.fromBucket) || has(self.tieredStorage)",
        message: "requires a bucket to restore from; hint: set tieredStorage",
        predicate: Predicate::Always(|new| {
            new.bucket_source().is_none() || new.tiered_storage.is_some()
        }),
    },
    Rule {
        field: ".bootstrap",
        cel: "!has(self.bootstrap) || !has(self.bootstrap.fromVolumes) || \
              !has(self.storage.ephemeral) || !self.storage.ephemeral",
        message: "requires claims to start from; hint: remove storage.ephemeral",
        predicate: Predicate::Always(|new| new.clone_of().is_none() || !new.storage.ephemeral),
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
        predicate: Predicate::OnUpdate(|new, old| {
            let restore_source = |spec: &ClusterSpec| {
                spec.bucket_source().map(|it| (it.cluster_id.clone(), it.mode))
            };
            new.bootstrap.is_some() == old.bootstrap.is_some()
                && restore_source(new) == restore_source(old)
                && new.clone_of() == old.clone_of()
        }),
    },
    Rule {
        field: ".replicas",
        cel: "!has(self.replicas) || !has(self.nodePools) || size(self.nodePools) == 0",
        message: "cannot be combined with nodePools; hint: set replicas in each pool",
        predicate: Predicate::Always(|new| new.replicas.is_none() || new.node_pools.is_empty()),
    },
    Rule {
        field: ".ordinals",
        cel: "!has(self.ordinals) || !has(self.nodePools) || size(self.nodePools) == 0",
        message: "cannot be combined with nodePools; hint: set ordinals in each pool",
        predicate: Predicate::Always(|new| new.ordinals.is_none() || new.node_pools.is_empty()),
    },
    Rule {
        field: ".nodePools",
        cel: "!has(self.nodePools) || self.nodePools.all(pool, !has(pool.ordinals) || \
              pool.ordinals.start + pool.replicas <= 100)",
        message: "ordinals.start plus replicas must not exceed 100, or node ids could overlap \
                  between pools; hint: add a second pool",
        predicate: Predicate::Always(|new| {
            new.node_pools.iter().all(|pool| pool.pods().end <= 100)
        }),
    },
    Rule {
        field: ".nodePools",
        cel: "!has(self.nodePools) || self.nodePools.all(one, self.nodePools.all(other, \
              one.name == other.name || one.firstId + 100 <= other.firstId || \
              other.firstId + 100 <= one.firstId))",
        message: "firstId values must be at least 100 apart",
        predicate: Predicate::Always(|new| {
            let is_disjoint = |pool: &NodePool, other: &NodePool| {
                pool.name == other.name || pool.first_id.abs_diff(other.first_id) >= 100
            };
            new.node_pools
                .iter()
                .all(|pool| new.node_pools.iter().all(|other| is_disjoint(pool, other)))
        }),
    },
    Rule {
        field: ".nodePools",
        cel: "!has(self.nodePools) || size(self.nodePools) == 0 || \
              self.nodePools.exists(pool, !has(pool.roles) || pool.roles != 'Broker')",
        message: "must include a pool of controllers; hint: roles: Combined or Controller",
        predicate: Predicate::Always(|new| {
            new.node_pools.is_empty()
                || new.node_pools.iter().any(|pool| pool.roles != PoolRoles::Broker)
        }),
    },
    Rule {
        field: ".nodePools",
        cel: "!has(self.nodePools) || size(self.nodePools) == 0 || \
              self.nodePools.exists(pool, !has(pool.roles) || pool.roles != 'Controller')",
        message: "must include a pool of brokers; hint: roles: Combined or Broker",
        predicate: Predicate::Always(|new| {
            new.node_pools.is_empty()
                || new.node_pools.iter().any(|pool| pool.roles != PoolRoles::Controller)
        }),
    },
    Rule {
        field: ".listeners",
        cel: "!has(self.listeners) || self.listeners.all(one, !(one.port in [9090, 9091, 9644]) && \
              self.listeners.all(other, one.name == other.name || one.port != other.port))",
        message: "must have unique ports; 9090, 9091 and 9644 are reserved",
        predicate: Predicate::Always(|new| {
            let mut ports: BTreeSet<i32> = [9090, 9091, 9644].into();
            new.listeners.iter().all(|listener| ports.insert(listener.port))
        }),
    },
    Rule {
        field: ".listeners",
        cel: "!has(self.listeners) || \
              self.listeners.all(it, !(it.name in ['bootstrap', 'brokers', 'connection', 'controller', \
              'forward', 'http', 'internal']))",
        message: "must not use a reserved name: bootstrap, brokers, connection, controller, \
                  forward, http or internal",
        predicate: Predicate::Always(|new| {
            new.listeners.iter().all(|it| !RESERVED_LISTENER_NAMES.contains(&it.name.as_str()))
        }),
    },
    Rule {
        field: ".allowedNamespaces.names",
        cel: "!has(self.allowedNamespaces) || !has(self.allowedNamespaces.names) || \
              size(self.allowedNamespaces.names) == 0 || self.allowedNamespaces.from == 'Names'",
        message: "requires from: Names",
        predicate: Predicate::Always(|new| {
            let allowed = &new.allowed_namespaces;
            allowed.names.is_empty() || allowed.from == NamespacesFrom::Names
        }),
    },
    Rule {
        field: ".listeners",
        cel: "!has(self.listeners) || self.listeners.all(it, (has(it.tls) && it.tls) || \
              (!has(it.certificateSecretName) && (!has(it.authentication) || \
              it.authentication.type == 'SCRAM')))",
        message: "need tls: true for certificateSecretName and for TLS, OAuth or ServiceAccount authentication",
        predicate: Predicate::Always(|new| {
            new.listeners.iter().all(|it| {
                it.tls
                    || (it.certificate_secret_name.is_none()
                        && it
                            .authentication_type()
                            .is_none_or(|it| it == AuthenticationType::Scram))
            })
        }),
    },
    Rule {
        field: ".listeners",
        cel: "!has(self.listeners) || self.listeners.all(it, !has(it.authentication) || \
              has(it.authentication.oauth) == (it.authentication.type == 'OAuth'))",
        message: "must have authentication.oauth if, and only if, the type is OAuth",
        predicate: Predicate::Always(|new| {
            let mut authentications =
                new.listeners.iter().filter_map(|it| it.authentication.as_ref());
            authentications.all(|it| it.oauth.is_some() == (it.type_ == AuthenticationType::OAuth))
        }),
    },
    Rule {
        field: ".listeners",
        cel: "!has(self.listeners) || self.listeners.all(it, !has(it.authentication) || \
              has(it.authentication.audience) == (it.authentication.type == 'ServiceAccount'))",
        message: "must have authentication.audience if, and only if, the type is ServiceAccount",
        predicate: Predicate::Always(|new| {
            let mut all = new.listeners.iter().filter_map(|it| it.authentication.as_ref());
            all.all(|it| it.audience.is_some() == (it.type_ == AuthenticationType::ServiceAccount))
        }),
    },
    Rule {
        field: ".authorization",
        cel: "!has(self.authorization) || !has(self.security) || !has(self.security.internal) \
              || self.security.internal == 'MutualTLS'",
        message: "requires security.internal: MutualTLS, because the internal listener bypasses \
                  ACLs",
        predicate: Predicate::Always(|new| {
            new.authorization.is_none() || new.desired_internal_tls() == Some(true)
        }),
    },
    Rule {
        field: ".authorization",
        cel: "!has(self.config) || ['authorizer.class.name', 'klamm.super.listeners', \
              'super.users'].all(key, !has(self.authorization) || !(key in self.config))",
        message: "replaces authorizer.class.name, klamm.super.listeners and super.users; hint: \
                  remove them from config",
        predicate: Predicate::Always(|new| {
            let keys = ["authorizer.class.name", "klamm.super.listeners", "super.users"];
            new.authorization.is_none() || !keys.iter().any(|key| new.config.contains_key(*key))
        }),
    },
    Rule {
        field: ".nodePools",
        cel: "!has(self.nodePools) || self.nodePools.all(it, !has(it.storage) || \
              !has(it.storage.size) || \
              quantity(string(it.storage.size)).isGreaterThan(quantity('0')))",
        message: "storage.size must be greater than zero",
        predicate: Predicate::Always(|new| {
            new.node_pools
                .iter()
                .filter_map(|it| it.storage.as_ref()?.size.as_ref())
                .all(|size| size.bytes().is_ok_and(|bytes| bytes > 0))
        }),
    },
    Rule {
        field: ".storage.ephemeral",
        cel: "(has(self.storage.ephemeral) && self.storage.ephemeral) == \
              (has(oldSelf.storage.ephemeral) && oldSelf.storage.ephemeral)",
        message: "is immutable; hint: add a second Cluster and copy the topics to it",
        predicate: Predicate::OnUpdate(|new, old| new.storage.ephemeral == old.storage.ephemeral),
    },
    Rule {
        field: ".hibernated",
        cel: "!(has(self.storage.ephemeral) && self.storage.ephemeral) || \
              !has(self.hibernated) || !self.hibernated",
        message: "would lose all data with ephemeral storage",
        predicate: Predicate::Always(|new| !(new.storage.ephemeral && new.hibernated)),
    },
    Rule {
        field: ".listeners",
        cel: "!has(self.listeners) || self.listeners.all(it, !(has(it.type) && it.type in \
              ['Ingress', 'TLSRoute']) || (has(it.tls) && it.tls && has(it.advertisedHost) && \
              it.advertisedHost.contains('{id}')))",
        message: "of type Ingress or TLSRoute need tls: true and an advertisedHost that contains \
                  {id}",
        predicate: Predicate::Always(|new| {
            new.listeners.iter().filter(|it| it.type_.is_routed()).all(|it| {
                it.tls && it.advertised_host.as_ref().is_some_and(|host| host.contains("{id}"))
            })
        }),
    },
    Rule {
        field: ".listeners",
        cel: "!has(self.listeners) || self.listeners.all(it, (has(it.parentRefs) && \
              size(it.parentRefs) > 0) == (has(it.type) && it.type in ['TLSRoute']) && \
              (!has(it.ingressClassName) || (has(it.type) && it.type in ['Ingress'])))",
        message: "of type TLSRoute, and no others, need parentRefs; only type Ingress takes \
                  ingressClassName",
        predicate: Predicate::Always(|new| {
            new.listeners.iter().all(|it| {
                it.parent_refs.is_empty() != (it.type_ == ListenerType::TlsRoute)
                    && (it.ingress_class_name.is_none() || it.type_ == ListenerType::Ingress)
            })
        }),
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
        predicate: Predicate::Always(|new| {
            new.listeners.iter().filter(|it| it.type_ != ListenerType::LoadBalancer).all(|it| {
                it.load_balancer_class.is_none()
                    && it.load_balancer_source_ranges.is_empty()
                    && (it.type_ == ListenerType::NodePort
                        || (it.node_port.is_none() && it.external_traffic_policy.is_none()))
            })
        }),
    },
    Rule {
        field: ".listeners",
        cel: "!has(self.listeners) || self.listeners.all(it, !has(it.nodeAddressTypes) || \
              size(it.nodeAddressTypes) == 0 || (has(it.type) && it.type in ['NodePort'] && \
              !has(it.advertisedHost)))",
        message: "take nodeAddressTypes only with type NodePort and without advertisedHost",
        predicate: Predicate::Always(|new| {
            new.listeners.iter().all(|it| {
                it.node_address_types.is_empty()
                    || (it.type_ == ListenerType::NodePort && it.advertised_host.is_none())
            })
        }),
    },
    Rule {
        field: ".schemaRegistry",
        cel: "!has(self.schemaRegistry) || !has(self.schemaRegistry.listener) || \
              (has(self.listeners) && self.listeners.exists(it, it.name == \
              self.schemaRegistry.listener))",
        message: "names a listener that is not in listeners",
        predicate: Predicate::Always(|new| {
            let name = new.schema_registry.as_ref().and_then(|it| it.listener.as_ref());
            name.is_none_or(|name| new.listeners.iter().any(|it| it.name == *name))
        }),
    },
    Rule {
        field: ".deletedTopicRetention",
        cel: "!has(self.deletedTopicRetention) || !has(self.config) || !('klamm.deleted.topic.retention.ms' in self.config)",
        message: "is set twice: also as config[\"klamm.deleted.topic.retention.ms\"]",
        predicate: Predicate::Always(|new| {
            !(new.deleted_topic_retention.is_some()
                && new.config.contains_key("klamm.deleted.topic.retention.ms"))
        }),
    },
    Rule {
        field: ".schemaRegistry",
        cel: "!has(self.schemaRegistry) || !has(self.listeners) || \
              self.listeners.all(it, it.port != 8081)",
        message: "needs port 8081, which a listener uses",
        predicate: Predicate::Always(|new| {
            new.schema_registry.is_none() || new.listeners.iter().all(|it| it.port != REGISTRY_PORT)
        }),
    },
    Rule {
        field: ".console",
        cel: "!has(self.console) || (has(self.listeners) && size(self.listeners) > 0 ? self.listeners.exists(it, \
              (!has(self.console.listener) || it.name == self.console.listener) && (has(it.authentication) ? \
              it.authentication.type == 'OAuth' || (it.authentication.type == 'SCRAM' && !has(self.console.oidc)) : \
              !has(self.console.oidc))) : !has(self.console.listener) && !has(self.console.oidc))",
        message: "needs a listener in listeners that does not use client certificates or ServiceAccounts, and for oidc one with OAuth",
        predicate: Predicate::Always(|new| {
            new.console.as_ref().is_none_or(|console| {
                let is_usable =
                    |it: crate::listener::Listener| match it.authentication.map(|it| it.type_) {
                        Some(AuthenticationType::OAuth) => true,
                        Some(AuthenticationType::Tls | AuthenticationType::ServiceAccount) => false,
                        Some(AuthenticationType::Scram) | None => console.oidc.is_none(),
                    };
                (console.listener.is_none() || !new.listeners.is_empty())
                    && new.console_listener().is_some_and(is_usable)
            })
        }),
    },
];
