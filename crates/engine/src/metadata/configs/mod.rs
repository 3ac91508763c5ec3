//! Controller decisions about settings: AlterConfigs replaces a resource's overrides, and
//! IncrementalAlterConfigs patches them.

mod authors;

pub use self::authors::{Author, DEAD_LETTER_COPY, DEAD_LETTER_TOPIC};

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use config::rows::{broker, client_metrics, group, topic};
use config::setting::Kind;
use config::value::list;
use config::{ConfigError, Properties, Scope, Settings};
use wire::ownership::Actor;

use crate::ids::BrokerId;
use crate::telemetry::{SUBSCRIPTIONS_MAX, Subscription, SubscriptionError};

use super::decision::Decision;
use super::image::Image;
use super::ownership::{DELETION_PROTECTION, Refusal, SettingsGuard};
use super::record::{Record, Resource};

/// An AlterConfigs request for one resource, which replaces all of its overrides.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlterConfigs {
    /// The resource to configure.
    pub resource: Resource,
    /// The new overrides.
    pub configs: Vec<(String, Option<String>)>,
}

/// An IncrementalAlterConfigs request for one resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IncrementalAlterConfigs {
    /// The resource to configure.
    pub resource: Resource,
    /// The changes to apply.
    pub changes: Vec<ConfigChange>,
}

/// A change to one setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigChange {
    /// The setting's name.
    pub key: String,
    /// The operation to apply.
    pub operation: ConfigOperation,
    /// The value, which every operation except `Delete` requires.
    pub value: Option<String>,
}

/// An operation of IncrementalAlterConfigs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigOperation {
    /// Sets the value.
    Set,
    /// Removes the override.
    Delete,
    /// Adds elements to a list.
    Append,
    /// Removes elements from a list.
    Subtract,
}

impl ConfigOperation {
    /// Converts Kafka's operation code.
    pub fn from_code(code: i8) -> Option<Self> {
        match code {
            0 => Some(Self::Set),
            1 => Some(Self::Delete),
            2 => Some(Self::Append),
            3 => Some(Self::Subtract),
            _ => None,
        }
    }
}

/// The reason a resource's settings were not changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AlterConfigsError {
    #[error("duplicate resource in the request")]
    DuplicateResource,
    #[error("duplicate setting in the request: {key}")]
    DuplicateKey {
        /// The setting's name.
        key: String,
    },
    #[error("null value for setting {key}; hint: use IncrementalAlterConfigs to delete a setting")]
    NullValue {
        /// The setting's name.
        key: String,
    },
    #[error("cannot append to or subtract from {key}: it is not a list")]
    NotAList {
        /// The setting's name.
        key: String,
    },
    #[error("topic {topic} does not exist")]
    UnknownTopic {
        /// The topic name.
        topic: String,
    },
    #[error("broker {id} is not registered")]
    UnknownBroker { id: BrokerId },
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(transparent)]
    Subscription(#[from] SubscriptionError),
    #[error(transparent)]
    Refused(#[from] Refusal),
}

/// One result per resource, in request order. A resource that is listed twice appears once.
pub type AlterConfigsReply = Vec<(Resource, Result<(), AlterConfigsError>)>;

/// A resource's overrides, by setting name.
type Overrides = Properties;

/// Decides the overrides of topics, brokers, groups and client metrics subscriptions.
///
/// Invariant: the records for a resource store exactly the overrides that were validated.
#[derive(Clone, Copy, Debug)]
pub struct ConfigControl<'a> {
    image: &'a Image,
    settings: &'a Settings,
    guard: SettingsGuard<'a>,
}

impl<'a> ConfigControl<'a> {
    pub(super) fn new(image: &'a Image, settings: &'a Settings, actor: &'a Actor) -> Self {
        Self { image, settings, guard: SettingsGuard::new(image, settings, actor) }
    }

    /// Replaces all overrides of each resource, except a protection that the request does not name. With `validate_only`, returns the same reply
    /// without records.
    pub fn alter_configs(
        &self,
        requests: Vec<AlterConfigs>,
        validate_only: bool,
    ) -> Decision<AlterConfigsReply> {
        let requests =
            requests.into_iter().map(|request| (request.resource, request.configs)).collect();
        let replace = |resource: &Resource, configs| {
            let mut overrides = replaced_overrides(configs)?;
            // Leaving a guard out does not turn it off.
            if let Some(value) = self.image.config(resource).get(DELETION_PROTECTION) {
                overrides.entry(DELETION_PROTECTION.to_owned()).or_insert_with(|| value.clone());
            }
            Ok(overrides)
        };
        self.change_configs(requests, replace).unless_validate_only(validate_only)
    }

    /// Changes individual overrides. The changes to each resource are atomic.
    pub fn incremental_alter_configs(
        &self,
        requests: Vec<IncrementalAlterConfigs>,
        validate_only: bool,
    ) -> Decision<AlterConfigsReply> {
        let requests =
            requests.into_iter().map(|request| (request.resource, request.changes)).collect();
        let patch = |resource: &Resource, changes| self.patched_overrides(resource, changes);
        self.change_configs(requests, patch).unless_validate_only(validate_only)
    }

    /// Decides each resource's change. `new_overrides` computes its overrides from its part of the
    /// request.
    fn change_configs<T>(
        &self,
        requests: Vec<(Resource, T)>,
        new_overrides: impl Fn(&Resource, T) -> Result<Overrides, AlterConfigsError>,
    ) -> Decision<AlterConfigsReply> {
        let mut occurrences: BTreeMap<Resource, usize> = BTreeMap::new();
        for (resource, _) in &requests {
            *occurrences.entry(resource.clone()).or_default() += 1;
        }
        let mut decision = Decision::reply_only(Vec::with_capacity(occurrences.len()));
        let mut subscriptions = self.image.subscriptions().count();
        // Two changes that are harmless alone may shorten a retention together.
        let mut image = self.image.clone();
        for (resource, request) in requests {
            let result = match occurrences.remove(&resource) {
                // A repeated resource, which already has its result.
                None => continue,
                Some(1) => self.check_resource(&resource).and_then(|()| {
                    let overrides =
                        self.with_mirrored(&resource, new_overrides(&resource, request)?);
                    self.check_overrides(&resource, &overrides)?;
                    if matches!(resource, Resource::ClientMetrics(_))
                        && !overrides.is_empty()
                        && self.image.config(&resource).is_empty()
                    {
                        if subscriptions >= SUBSCRIPTIONS_MAX {
                            return Err(SubscriptionError::TooMany.into());
                        }
                        subscriptions += 1;
                    }
                    let records = Vec::from_iter(self.diff_records(&resource, &overrides));
                    image = self.guard.at(&image).guarded_image(&resource, &records)?;
                    assert!(
                        *image.config(&resource) == overrides,
                        "the validated overrides are stored"
                    );
                    decision.records.extend(records);
                    Ok(())
                }),
                Some(_) => Err(AlterConfigsError::DuplicateResource),
            };
            decision.reply.push((resource, result));
        }
        decision
    }

    /// In a mirrored topic, a removed override falls back to the source's value. This cluster's default
    /// could delete what the source keeps.
    fn with_mirrored(&self, resource: &Resource, overrides: Overrides) -> Overrides {
        let Resource::Topic(name) = resource else { return overrides };
        let link = self.image.topic(name).and_then(|it| it.active_link());
        link.into_iter().flat_map(|it| it.settings.clone()).chain(overrides).collect()
    }

    fn check_resource(&self, resource: &Resource) -> Result<(), AlterConfigsError> {
        match resource {
            Resource::Topic(name) if self.image.topic(name).is_none() => {
                Err(AlterConfigsError::UnknownTopic { topic: name.to_string() })
            }
            Resource::Broker(id) if self.image.broker(*id).is_none() => {
                Err(AlterConfigsError::UnknownBroker { id: *id })
            }
            _ => Ok(()),
        }
    }

    /// Validates a resource's overrides together with the values that they inherit.
    fn check_overrides(
        &self,
        resource: &Resource,
        overrides: &Overrides,
    ) -> Result<(), AlterConfigsError> {
        match resource {
            Resource::Topic(_) => {
                self.settings.validate_topic(overrides)?;
            }
            Resource::Group(_) | Resource::GroupAuthors(_) => {
                self.settings.validate_group(overrides)?;
            }
            Resource::ClientMetrics(name) => drop(Subscription::parse(name, overrides)?),
            Resource::AllBrokers => {
                config::validate_broker_config(overrides, Scope::AllBrokers)?;
                self.settings.with_dynamic(overrides.clone(), Properties::new())?;
            }
            Resource::Broker(_) => {
                config::validate_broker_config(overrides, Scope::OneBroker)?;
                let cluster_defaults = self.image.config(&Resource::AllBrokers);
                self.settings.with_dynamic((*cluster_defaults).clone(), overrides.clone())?;
            }
        }
        Ok(())
    }

    /// Returns the resource's overrides with the changes applied.
    fn patched_overrides(
        &self,
        resource: &Resource,
        changes: Vec<ConfigChange>,
    ) -> Result<Overrides, AlterConfigsError> {
        let mut overrides = (*self.image.config(resource)).clone();
        let mut seen = BTreeSet::new();
        for ConfigChange { key, operation, value } in changes {
            if !seen.insert(key.clone()) {
                return Err(AlterConfigsError::DuplicateKey { key });
            }
            let value = match (operation, value) {
                (ConfigOperation::Delete, _) => {
                    overrides.remove(&key);
                    continue;
                }
                (_, None) => return Err(AlterConfigsError::NullValue { key }),
                (ConfigOperation::Set, Some(value)) => value,
                (ConfigOperation::Append, Some(value)) => {
                    let mut elements = self.list_elements(resource, &overrides, &key)?;
                    let new = list(&value).filter(|new| !elements.iter().any(|old| old == new));
                    let new: Vec<String> = new.map(str::to_owned).collect();
                    elements.extend(new);
                    elements.join(",")
                }
                (ConfigOperation::Subtract, Some(value)) => {
                    let mut elements = self.list_elements(resource, &overrides, &key)?;
                    elements.retain(|old| list(&value).all(|removed| removed != old));
                    elements.join(",")
                }
            };
            overrides.insert(key, value);
        }
        Ok(overrides)
    }

    /// Returns the current elements of a list setting, whether overridden or inherited.
    fn list_elements(
        &self,
        resource: &Resource,
        overrides: &Overrides,
        key: &str,
    ) -> Result<Vec<String>, AlterConfigsError> {
        let definition = match resource {
            Resource::Topic(_) => topic::find(key)?,
            Resource::Broker(_) | Resource::AllBrokers => broker::find(key)?,
            Resource::Group(_) | Resource::GroupAuthors(_) => group::find(key)?,
            Resource::ClientMetrics(_) => client_metrics::find(key)?,
        };
        if definition.kind != Kind::List {
            return Err(AlterConfigsError::NotAList { key: key.to_owned() });
        }
        let text = match resource {
            Resource::Topic(_) => self.settings.topic_value(definition, overrides),
            _ => overrides.get(key).cloned().or_else(|| definition.default.map(str::to_owned)),
        };
        Ok(list(text.as_deref().unwrap_or_default()).map(str::to_owned).collect())
    }

    /// Returns the records that change the resource's current overrides to `overrides`.
    fn diff_records(&self, resource: &Resource, overrides: &Overrides) -> Vec<Record> {
        let current = self.image.config(resource);
        let record = |key: &str, value: Option<&str>| Record::Config {
            resource: resource.clone(),
            key: key.into(),
            value: value.map(Arc::from),
        };
        let removed = current.keys().filter(|key| !overrides.contains_key(*key));
        let set = overrides.iter().filter(|(key, value)| current.get(*key) != Some(value));
        removed
            .map(|key| record(key, None))
            .chain(set.map(|(key, value)| record(key, Some(value))))
            .collect()
    }
}

fn replaced_overrides(
    configs: Vec<(String, Option<String>)>,
) -> Result<Overrides, AlterConfigsError> {
    let mut overrides = Overrides::new();
    for (key, value) in configs {
        let Some(value) = value else { return Err(AlterConfigsError::NullValue { key }) };
        if overrides.insert(key.clone(), value).is_some() {
            return Err(AlterConfigsError::DuplicateKey { key });
        }
    }
    Ok(overrides)
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};

    use super::{AlterConfigs, AlterConfigsReply, ConfigChange, ConfigOperation};
    use super::{ConfigOperation as Op, IncrementalAlterConfigs};
    use crate::ids::BrokerId;
    use crate::metadata::Resource;
    use crate::metadata::invariants_test::Cluster;

    fn topic() -> Resource {
        Resource::Topic("t".into())
    }

    fn cluster() -> Cluster {
        let mut cluster = Cluster::with_brokers(1);
        cluster.create("t", 1, 1);
        cluster
    }

    /// Compares a report with one line per resource: its result and its overrides afterwards.
    fn report(cluster: &Cluster, reply: &AlterConfigsReply, expected: &Expect) {
        let mut lines = Vec::new();
        for (resource, result) in reply {
            let result = result.as_ref().map_or_else(ToString::to_string, |()| "ok".to_owned());
            let overrides = cluster.image.config(resource);
            lines.push(format!("{:?} {result} {overrides:?}", resource.name()));
        }
        expected.assert_eq(&lines.join("\n"));
    }

    type Changes<'a> = &'a [(&'a str, ConfigOperation, Option<&'a str>)];

    fn patch(cluster: &mut Cluster, resource: Resource, changes: Changes<'_>, expected: &Expect) {
        let change =
            |(key, operation, value): &(&str, ConfigOperation, Option<&str>)| ConfigChange {
                key: (*key).to_owned(),
                operation: *operation,
                value: value.map(str::to_owned),
            };
        let changes = changes.iter().map(change).collect();
        let request = vec![IncrementalAlterConfigs { resource, changes }];
        let reply = cluster.run(|c| c.configs().incremental_alter_configs(request, false));
        report(cluster, &reply, expected);
    }

    fn replace(
        cluster: &mut Cluster,
        resource: Resource,
        configs: &[(&str, &str)],
    ) -> AlterConfigsReply {
        let pair = |(key, value): &(&str, &str)| ((*key).to_owned(), Some((*value).to_owned()));
        let request = AlterConfigs { resource, configs: configs.iter().map(pair).collect() };
        cluster.run(|c| c.configs().alter_configs(vec![request], false))
    }

    #[test]
    fn a_replacement_lifts_a_protection_only_by_naming_it() {
        const KEY: &str = "klamm.deletion.protection";
        let mut cluster = cluster();
        for (settings, expected) in [
            (&[(KEY, "true")][..], "true"),
            (&[("max.message.bytes", "2000000")], "true"),
            (&[], "true"),
            (&[(KEY, "false")], "false"),
        ] {
            assert_eq!(replace(&mut cluster, topic(), settings)[0].1, Ok(()));
            assert_eq!(cluster.image.config(&topic())[KEY], expected, "{settings:?}");
        }
    }

    #[test]
    fn alter_replaces_all_overrides_and_incremental_alter_patches_them() {
        let mut cluster = cluster();
        let reply = replace(&mut cluster, topic(), &[("retention.ms", "1"), ("segment.ms", "2")]);
        report(&cluster, &reply, &expect![[r#""t" ok {"retention.ms": "1", "segment.ms": "2"}"#]]);
        let reply = replace(&mut cluster, topic(), &[("segment.ms", "3")]);
        report(&cluster, &reply, &expect![[r#""t" ok {"segment.ms": "3"}"#]]);
        patch(
            &mut cluster,
            topic(),
            &[("retention.ms", Op::Set, Some("4"))],
            &expect![[r#""t" ok {"retention.ms": "4", "segment.ms": "3"}"#]],
        );
        patch(
            &mut cluster,
            topic(),
            &[("segment.ms", Op::Delete, None)],
            &expect![[r#""t" ok {"retention.ms": "4"}"#]],
        );
    }

    #[test]
    fn lists_are_appended_to_and_subtracted_from() {
        let mut cluster = cluster();
        let key = "cleanup.policy";
        let both_policies = &expect![[r#""t" ok {"cleanup.policy": "delete,compact"}"#]];
        patch(&mut cluster, topic(), &[(key, Op::Append, Some("compact"))], both_policies);
        patch(&mut cluster, topic(), &[(key, Op::Append, Some("compact"))], both_policies);
        patch(
            &mut cluster,
            topic(),
            &[(key, Op::Subtract, Some("delete, x"))],
            &expect![[r#""t" ok {"cleanup.policy": "compact"}"#]],
        );
        patch(
            &mut cluster,
            topic(),
            &[(key, Op::Subtract, Some("compact"))],
            &expect![[r#""t" ok {"cleanup.policy": ""}"#]],
        );
    }

    #[test]
    fn changes_to_a_resource_are_atomic() {
        let mut cluster = cluster();
        let cases: &[(Changes<'_>, Expect)] = &[
            (
                &[("segment.ms", Op::Set, Some("1")), ("nonsense", Op::Set, Some("1"))],
                expect![[r#""t" unknown topic setting: nonsense {}"#]],
            ),
            (
                &[("segment.ms", Op::Set, Some("1")), ("segment.ms", Op::Delete, None)],
                expect![[r#""t" duplicate setting in the request: segment.ms {}"#]],
            ),
            (
                &[("segment.ms", Op::Set, None)],
                expect![[
                    r#""t" null value for setting segment.ms; hint: use IncrementalAlterConfigs to delete a setting {}"#
                ]],
            ),
            (
                &[("segment.ms", Op::Append, Some("1"))],
                expect![[
                    r#""t" cannot append to or subtract from segment.ms: it is not a list {}"#
                ]],
            ),
            (
                &[("segment.ms", Op::Set, Some("0"))],
                expect![[
                    r#""t" invalid value for segment.ms: "0", expected a 64-bit integer, at least 1 {}"#
                ]],
            ),
            (&[("nonsense", Op::Delete, None)], expect![[r#""t" ok {}"#]]),
        ];
        for (changes, expected) in cases {
            patch(&mut cluster, topic(), changes, expected);
        }
    }

    #[test]
    fn resources_must_exist_and_appear_once() {
        let mut cluster = cluster();
        let changes = || {
            vec![ConfigChange {
                key: "retention.ms".to_owned(),
                operation: Op::Set,
                value: Some("1".to_owned()),
            }]
        };
        let resources =
            [topic(), Resource::Topic("no".into()), topic(), Resource::Broker(BrokerId(7))];
        let request = resources
            .map(|resource| IncrementalAlterConfigs { resource, changes: changes() })
            .to_vec();
        let reply = cluster.run(|c| c.configs().incremental_alter_configs(request, false));
        report(
            &cluster,
            &reply,
            &expect![[r#"
            "t" duplicate resource in the request {}
            "no" topic no does not exist {}
            "7" broker 7 is not registered {}"#]],
        );
    }

    #[test]
    fn brokers_and_groups_have_settings_too() {
        let mut cluster = cluster();
        let broker_1 = || Resource::Broker(BrokerId(1));
        let all_brokers = || Resource::AllBrokers;
        patch(
            &mut cluster,
            all_brokers(),
            &[("log.retention.ms", Op::Set, Some("9"))],
            &expect![[r#""" ok {"log.retention.ms": "9"}"#]],
        );
        patch(
            &mut cluster,
            broker_1(),
            &[("klamm.storage.limit.bytes", Op::Set, Some("9"))],
            &expect![[r#""1" ok {"klamm.storage.limit.bytes": "9"}"#]],
        );
        patch(
            &mut cluster,
            all_brokers(),
            &[("klamm.storage.limit.bytes", Op::Set, Some("9"))],
            &expect![[
                r#""" Cannot update these configs dynamically: klamm.storage.limit.bytes; hint: it is a per-broker setting, or is only read at startup {"log.retention.ms": "9"}"#
            ]],
        );
        patch(
            &mut cluster,
            broker_1(),
            &[("num.partitions", Op::Set, Some("9"))],
            &expect![[
                r#""1" Cannot update these configs dynamically: num.partitions; hint: it is only read at startup; set it in the --config file {"klamm.storage.limit.bytes": "9"}"#
            ]],
        );
        patch(
            &mut cluster,
            all_brokers(),
            &[("log.cleanup.policy", Op::Append, Some("compact"))],
            &expect![[
                r#""" ok {"log.cleanup.policy": "delete,compact", "log.retention.ms": "9"}"#
            ]],
        );
        let group = Resource::Group("g".into());
        patch(
            &mut cluster,
            group,
            &[("consumer.session.timeout.ms", Op::Set, Some("50000"))],
            &expect![[r#""g" ok {"consumer.session.timeout.ms": "50000"}"#]],
        );
    }

    #[test]
    fn subscriptions_are_limited() {
        let mut cluster = cluster();
        let request = |n: usize| AlterConfigs {
            resource: Resource::ClientMetrics(n.to_string().into()),
            configs: vec![("metrics".to_owned(), Some("*".to_owned()))],
        };
        let reply =
            cluster.run(|c| c.configs().alter_configs((0..101).map(request).collect(), false));
        assert_eq!(reply.iter().position(|it| it.1.is_err()), Some(100));
        assert_eq!(replace(&mut cluster, request(0).resource, &[("metrics", "a")])[0].1, Ok(()));
    }

    #[test]
    fn validate_only_changes_nothing() {
        let mut cluster = cluster();
        let request = AlterConfigs {
            resource: topic(),
            configs: vec![("segment.ms".to_owned(), Some("5".to_owned()))],
        };
        let reply = cluster.run(|c| c.configs().alter_configs(vec![request], true));
        assert_eq!(reply, [(topic(), Ok(()))]);
        assert!(cluster.image.config(&topic()).is_empty());
    }

    #[test]
    fn resources_are_parsed() {
        for (code, name, expected) in [
            (2, "t", Ok(topic())),
            (4, "", Ok(Resource::AllBrokers)),
            (4, "3", Ok(Resource::Broker(BrokerId(3)))),
            (32, "g", Ok(Resource::Group("g".into()))),
        ] {
            let parsed = Resource::parse(code, name);
            assert_eq!(parsed, expected);
            let parsed = parsed.expect("the result was checked above");
            assert_eq!((parsed.code(), parsed.name().as_str()), (code, name));
        }
        for (code, name) in [(2, ""), (32, ""), (4, "-1"), (4, "x"), (8, "1"), (16, ""), (0, "")] {
            assert!(Resource::parse(code, name).is_err(), "{code} {name}");
        }
    }
}
