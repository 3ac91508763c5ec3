//! What the cluster holds, as a client sees it, and how two such states differ.

use std::collections::BTreeMap;
use std::rc::Rc;

use client::admin::protection::ObjectKind;
use client::admin::{ConfigResource, OffsetSpec};
use client::connection::Connection;
use client::{Admin, ClientSecurity, Isolation, TopicPartition};
use crds::Kind;
use operator::Platform as _;
use operator::platform::Resources;
use serde_json::Value;

use super::manifests::{GROUPS, SUBJECTS, TOPICS, USERS};
use super::steps::MANUAL_PASSWORD;
use super::system::{LOGIN_PORT, System};

pub(super) struct Snapshot {
    pub(super) resources: Rc<Resources>,
    pub(super) topics: BTreeMap<&'static str, TopicState>,
    /// The name of the mirror that each topic belongs to.
    pub(super) mirrors: BTreeMap<String, String>,
    /// By group and topic.
    offsets: BTreeMap<(&'static str, String), i64>,
    versions: BTreeMap<&'static str, Vec<Value>>,
    /// A password with which each user can log in.
    pub(super) passwords: BTreeMap<&'static str, String>,
    /// The users that a removed User has left behind, which its team may declare again.
    pub(super) orphans: Vec<String>,
    /// The offset that each team's sink commits.
    pub(super) sink_offsets: BTreeMap<String, i64>,
}

#[derive(Debug)]
pub(super) struct TopicState {
    id: wire::Uuid,
    start: i64,
    end: i64,
    retention_ms: i64,
    is_compacted: bool,
}

/// A change that the object's team may not want.
#[derive(Debug)]
pub(super) enum Harm {
    /// The topic, an offset or a version is gone.
    Deleted,
    Trimmed,
    Appended,
    Mirrored,
    RetentionShortened(i64),
    OffsetMoved {
        topic: String,
        to: i64,
    },
    PasswordReplaced,
}

impl TopicState {
    async fn read(admin: &Admin, name: &str, id: wire::Uuid) -> Self {
        let partition = TopicPartition::new(name, 0);
        let offset = async |spec| {
            admin
                .offsets_or_end(spec, &[partition.clone()].into(), Isolation::Uncommitted)
                .await
                .unwrap()[&partition]
        };
        let settings =
            admin.describe_configs(&ConfigResource::Topic(name.to_owned()), false).await.unwrap();
        let retention_ms = settings["retention.ms"].value.as_ref().unwrap().parse().unwrap();
        Self {
            id,
            start: offset(OffsetSpec::Earliest).await,
            end: offset(OffsetSpec::Latest).await,
            retention_ms,
            is_compacted: settings["cleanup.policy"].value.as_deref() == Some("compact"),
        }
    }
}

async fn working_password(system: &System, user: &str) -> Option<String> {
    system.admin.describe_credentials(Some(user)).await.unwrap().first()?;
    let secrets = system.platform.secrets.borrow().clone();
    let generated =
        secrets.values().filter(|it| it.data.get("username").is_some_and(|it| it == user));
    for password in generated.map(|it| it.data["password"].as_str()).chain([MANUAL_PASSWORD]) {
        let properties = [
            ("security.protocol", "SASL_PLAINTEXT"),
            ("sasl.mechanism", "PLAIN"),
            ("sasl.username", user),
            ("sasl.password", password),
        ];
        let properties = properties.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let security = ClientSecurity::from_properties(&properties.into(), &system.world).unwrap();
        if Connection::open_with(&system.world, "broker", LOGIN_PORT, "tester", &security)
            .await
            .is_ok()
        {
            return Some(password.to_owned());
        }
    }
    None
}

impl Snapshot {
    pub(super) async fn take(system: &System) -> Self {
        let admin = &system.admin;
        admin.cluster().invalidate_cache();
        let existing = admin.topics(None).await.unwrap().topics;
        let mut topics = BTreeMap::new();
        for name in TOPICS.into_iter().filter(|it| existing.contains_key(*it)) {
            topics.insert(name, TopicState::read(admin, name, existing[name].id).await);
        }
        let mut offsets = BTreeMap::new();
        for group in GROUPS {
            offsets.extend(
                admin
                    .fetch_offsets(group)
                    .await
                    .unwrap()
                    .into_iter()
                    .map(|(key, it)| ((group, key.topic), it.offset)),
            );
        }
        let mut mirrors = BTreeMap::new();
        for mirror in admin.describe_mirrors(None, true).await.unwrap() {
            mirrors.extend(
                mirror.topics.iter().map(|it| (it.name.to_string(), mirror.name.to_string())),
            );
        }
        let mut versions = BTreeMap::new();
        for subject in SUBJECTS {
            let listed =
                admin.registry("GET", &format!("/subjects/{subject}/versions"), &Value::Null).await;
            versions.insert(
                subject,
                listed.ok().and_then(|it| it.as_array().cloned()).unwrap_or_default(),
            );
        }
        let mut passwords = BTreeMap::new();
        for user in USERS {
            passwords.extend(working_password(system, user).await.map(|it| (user, it)));
        }
        let owners = admin.owners(ObjectKind::User).await.unwrap().into_iter();
        let orphans =
            owners.filter(|(_, it)| it.is_orphaned).map(|(it, _)| it.name.to_string()).collect();
        let sink_offsets = system
            .platform
            .workers
            .iter()
            .map(|(team, it)| (team.clone(), it.sink_offset()))
            .collect();
        Self {
            resources: system.platform.resources(),
            topics,
            mirrors,
            offsets,
            versions,
            passwords,
            orphans,
            sink_offsets,
        }
    }

    /// Returns each harm with its object, and the kind of resource that declares such objects.
    pub(super) fn harms(&self, after: &Self) -> Vec<(Kind, &'static str, Harm)> {
        let mut harms = Vec::new();
        for (name, old) in &self.topics {
            let Some(new) = after.topics.get(name).filter(|it| it.id == old.id) else {
                harms.push((Kind::Topic, *name, Harm::Deleted));
                continue;
            };
            let changes = [
                (new.start > old.start || new.end < old.end).then_some(Harm::Trimmed),
                (new.end > old.end).then_some(Harm::Appended),
                (new.retention_ms < old.retention_ms && !new.is_compacted)
                    .then_some(Harm::RetentionShortened(new.retention_ms)),
                after
                    .mirrors
                    .get(*name)
                    .is_some_and(|it| self.mirrors.get(*name) != Some(it))
                    .then_some(Harm::Mirrored),
            ];
            harms.extend(changes.into_iter().flatten().map(|it| (Kind::Topic, *name, it)));
        }
        for (key @ (group, topic), old) in &self.offsets {
            let id = |snapshot: &Self| snapshot.topics.get(topic.as_str()).map(|it| it.id);
            match after.offsets.get(key) {
                // Offsets go with their topic.
                new if new == Some(old) || id(self) != id(after) => {}
                Some(to) => harms.push((
                    Kind::ConsumerGroup,
                    group,
                    Harm::OffsetMoved { topic: topic.clone(), to: *to },
                )),
                None => harms.push((Kind::ConsumerGroup, group, Harm::Deleted)),
            }
        }
        let shortened = self
            .versions
            .iter()
            .filter(|(subject, old)| !after.versions[**subject].starts_with(old));
        harms.extend(shortened.map(|(subject, _)| (Kind::Schema, *subject, Harm::Deleted)));
        let locked_out =
            self.passwords.iter().filter(|(user, old)| after.passwords.get(**user) != Some(old));
        harms.extend(locked_out.map(|(user, _)| (Kind::User, *user, Harm::PasswordReplaced)));
        harms
    }
}
