//! What the teams, the console's users and Kafka clients do.

use std::collections::BTreeMap;
use std::fmt;

use auth::sasl::scram::Hash;
use client::admin::{ConfigResource, NewCredential};
use client::{Admin, Error, TopicPartition};
use crds::{Key, Kind, Resource};
use operator::Platform as _;
use operator::platform::Resources;
use serde_json::{Value, json};
use world::simulated::SeededRng;

use super::entrances::{COMMANDS, CONSOLE_ACTIONS};
use super::manifests::{self, FEED, GROUPS, SUBJECTS, TOPICS, USERS, pick};
use super::system::{CONSOLE_PORT, System, append, commit, new_topic};

/// The password that an administrator sets by hand.
pub(super) const MANUAL_PASSWORD: &str = "set-by-hand";

pub(super) enum Step {
    Apply(Resource),
    Delete(Key),
    /// Removes a resource without its finalizer.
    Remove(Key),
    /// An action, and the index of its object.
    Console(&'static str, usize),
    Command(&'static str, usize),
    /// Applications write and commit.
    Traffic,
    Wait,
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Apply(it) => write!(f, "apply {} {}", it.key(), it.spec_json()),
            Self::Delete(key) => write!(f, "delete {key}"),
            Self::Remove(key) => write!(f, "remove {key}"),
            Self::Console(action, index) => write!(f, "console {action} {index}"),
            Self::Command(command, index) => write!(f, "klamm {command} {index}"),
            Self::Traffic => f.write_str("traffic"),
            Self::Wait => f.write_str("wait"),
        }
    }
}

impl Step {
    pub(super) fn random(rng: &mut SeededRng, resources: &Resources) -> Self {
        let keys = resources.iter().map(|(key, _)| key.clone());
        let written: Vec<Key> = keys.filter(|it| !it.name.starts_with("pipes-")).collect();
        match rng.index(27) {
            0..3 => Self::Apply(manifests::random(Kind::Topic, rng)),
            3..12 => Self::Apply(manifests::random(pick(rng, &Kind::ALL), rng)),
            12..15 => Self::Delete(pick(rng, &written)),
            15 => Self::Remove(pick(rng, &written)),
            16..20 => Self::Console(pick(rng, &CONSOLE_ACTIONS), rng.index(2)),
            20..22 => Self::Command(pick(rng, &COMMANDS), rng.index(2)),
            22..25 => {
                let has_workers = written.iter().any(|it| it.kind == Kind::Connect);
                Self::Apply(manifests::random(
                    if has_workers { Kind::Connector } else { Kind::Connect },
                    rng,
                ))
            }
            _ => Self::Traffic,
        }
    }

    pub(super) fn needs_operator(&self) -> bool {
        matches!(self, Self::Apply(_) | Self::Delete(_) | Self::Remove(_))
    }

    /// Returns the result, for the report of a violation.
    pub(super) async fn run(&self, system: &mut System) -> String {
        match self {
            Self::Apply(resource) => return system.platform.apply(resource.clone()).to_string(),
            // The volumes stay, and the Cluster is applied again.
            Self::Delete(key) | Self::Remove(key) if key.kind == Kind::Cluster => {
                let is_protected =
                    system.platform.resources().cluster(key).unwrap().spec.deletion_protection;
                system.platform.remove(key);
                system.settle().await;
                system.platform.apply(manifests::cluster(is_protected));
            }
            Self::Delete(key) => system.platform.delete(key),
            Self::Remove(key) => system.platform.remove(key),
            Self::Console(action, index) => return post(system, action, *index).await,
            Self::Command(name, index) => {
                return format!(
                    "{:?}",
                    command(&system.admin, name, *index).await.map_err(|it| it.to_string())
                );
            }
            Self::Traffic => {
                let existing = system.admin.topics(None).await.unwrap().topics;
                for topic in
                    TOPICS.into_iter().chain([FEED]).filter(|it| existing.contains_key(*it))
                {
                    append(&system.admin, topic).await;
                    for group in GROUPS {
                        commit(&system.admin, group, topic, 1).await;
                    }
                }
            }
            Self::Wait => {}
        }
        "done".to_owned()
    }
}

/// Sends the confirmation of an action, as a browser would.
async fn post(system: &System, action: &str, index: usize) -> String {
    let (topic, group, user) = (TOPICS[index], GROUPS[index], USERS[index]);
    let id = system
        .admin
        .topics(None)
        .await
        .unwrap()
        .topics
        .get(topic)
        .map(|it| it.id)
        .unwrap_or_default();
    let deleted = system
        .admin
        .deleted_topics()
        .await
        .unwrap()
        .topics
        .last()
        .map(|it| it.topic_id)
        .unwrap_or_default();
    let fields = match action {
        "topic/delete" => format!("name={topic}&id={id}"),
        "topic/empty" => format!("name={topic}&end={id}~0-1"),
        "topic/configure" => format!("name={topic}&settings=retention.ms%3D3600000"),
        "topic/undelete" | "topic/purge" => format!("id={deleted}&swap=true"),
        "group/delete" => format!("id={group}"),
        "group/reset" => format!(
            "id={group}&token={}&offsets={}",
            system.world.clock.wall_ms(),
            json!([[FEED, 0, 0]])
        ),
        "schema/delete" => format!("subject={}", SUBJECTS[index]),
        "user/set" | "user/delete" => format!("name={user}&password=set-in-the-console"),
        _ => panic!("{action} has no fields"),
    };
    let request = client::http::Request::post(format!("/ui/{action}"))
        .header("host", "localhost")
        .header("content-type", "application/x-www-form-urlencoded")
        .body(format!("confirmed=true&{fields}"));
    let stream = system.world.net.connect("client", CONSOLE_PORT).await.unwrap();
    let response = client::http::send(stream, request.unwrap()).await.unwrap();
    assert!(!response.body().contains("is required"), "{action}: {}", response.body());
    response.into_body()
}

/// Sends the requests of a command.
async fn command(admin: &Admin, name: &str, index: usize) -> Result<(), Error> {
    let (topic, group, user) = (TOPICS[index], GROUPS[index], USERS[index]);
    let alter = async |key: &str, value: &str| {
        admin
            .alter_configs(
                &ConfigResource::Topic(topic.to_owned()),
                &[(key.to_owned(), Some(value.to_owned()))].into(),
                false,
            )
            .await
    };
    match name {
        "topic create" => admin.create_topic(&new_topic(topic), false).await.map(drop),
        "topic delete" => {
            drop(alter("klamm.deletion.protection", "false").await);
            admin.delete_topic(topic).await
        }
        "topic trim" => {
            admin.delete_records(&[(TopicPartition::new(topic, 0), -1)].into()).await.map(drop)
        }
        "topic alter" => alter("retention.ms", "3600000").await,
        "topic undelete" => match admin.deleted_topics().await?.topics.first() {
            Some(deleted) => {
                admin.undelete_topic(deleted.topic_id, topic, true, &BTreeMap::new()).await
            }
            None => Ok(()),
        },
        "group delete" => admin.delete_group(group).await,
        "schema delete" => {
            drop(
                admin
                    .registry("DELETE", &format!("/subjects/{}", SUBJECTS[index]), &Value::Null)
                    .await,
            );
            Ok(())
        }
        "user create" => {
            admin
                .set_credential(&NewCredential {
                    user,
                    hash: Hash::Sha512,
                    password: MANUAL_PASSWORD,
                    iterations: 4096,
                    salt: Some(b"salt"),
                })
                .await
        }
        _ => panic!("{name} has no request"),
    }
}
