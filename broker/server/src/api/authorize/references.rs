//! Authorizes configs that refer to another resource: a topic's schema subject, or a share group's
//! topics and dead-letter topic.
//!
//! Brokers write to dead-letter topics and validate records with their own permissions. So a client
//! that configures such a topic or subject must have the permissions that the broker uses on its
//! behalf. The topics that the group will consume are not known yet, so
//! [`engine::security::DeadLetterRoute`] checks those at each write.

use std::collections::BTreeSet;

use engine::group::ClusterView;
use engine::metadata::{Author, DEAD_LETTER_COPY, DEAD_LETTER_TOPIC, Resource};
use schemas::registry::{SUBJECT_SUFFIXES, split_subject, topic_of_subject};
use wire::acl::Operation::{Describe, Read, Write};
use wire::acl::ResourceType::{Group, Topic};
use wire::create_topics::request::CreatableTopic;
use wire::queue::TOPICS_SETTING;

use super::{GROUP_DENIED, TOPIC_DENIED};
use crate::api::context::RequestContext;

const SUBJECTS: [&str; 2] = ["klamm.schema.key.subject", "klamm.schema.value.subject"];

/// An error code and its message.
pub(in crate::api) type Denial = (i16, String);

impl RequestContext {
    /// Returns the client's identity, to record who set a config. Returns `None` if no ACLs apply
    /// to the client.
    pub(in crate::api) fn author(&self) -> Option<Author> {
        let it = self.restricted_principal()?;
        Some(Author { principal: it.name, alias: it.alias, address: it.address })
    }

    /// Checks the settings of a topic that is to be created.
    pub(in crate::api) fn check_new_topic(&self, topic: &CreatableTopic) -> Result<(), Denial> {
        let settings = topic.configs.iter().map(|it| (&*it.name, it.value.as_deref()));
        self.check_references(Resource::TOPIC, &topic.name, settings)
    }

    /// Checks the values that a request gives to the settings of a resource. Unchanged values need
    /// no permissions.
    pub(super) fn check_references<'a>(
        &self,
        resource_type: i8,
        name: &str,
        settings: impl Iterator<Item = (&'a str, Option<&'a str>)>,
    ) -> Result<(), Denial> {
        let settings: Vec<_> = settings.filter_map(|(key, it)| Some((key, it?.trim()))).collect();
        match resource_type {
            Resource::TOPIC => self.check_subjects(name, &settings),
            Resource::GROUP => {
                self.check_queue_topics(name, &settings)?;
                self.check_dead_letters(name, &settings)
            }
            _ => Ok(()),
        }
    }

    /// Requires Describe on the topic that each configured subject belongs to, because validation
    /// errors reveal the subject's schema IDs and fields.
    fn check_subjects(&self, topic: &str, settings: &[(&str, &str)]) -> Result<(), Denial> {
        let current = self.state().image.config(&Resource::Topic(topic.into()));
        let may_describe = |name: &str| name == topic || self.allows(Describe, Topic, name);
        for &(key, subject) in settings.iter().filter(|it| SUBJECTS.contains(&it.0)) {
            let is_allowed = match subject.strip_suffix('*') {
                _ if subject.is_empty() || current.get(key).is_some_and(|it| it == subject) => true,
                None => may_describe(&topic_of_subject(subject)),
                Some(prefix) => {
                    let prefix = split_subject(prefix).1.replace('/', ".");
                    // `orders-*` also matches `orders-value`, whose topic does not start with the
                    // prefix.
                    let partial_suffixes = SUBJECT_SUFFIXES
                        .iter()
                        .flat_map(|suffix| (1..=suffix.len()).map(move |end| &suffix[..end]));
                    self.may_describe_topics(&prefix)
                        && partial_suffixes
                            .filter_map(|it| prefix.strip_suffix(it))
                            .all(may_describe)
                }
            };
            if !is_allowed {
                return Err((
                    TOPIC_DENIED,
                    format!("{key} needs Describe on the subject {subject}"),
                ));
            }
        }
        Ok(())
    }

    /// Requires Read on each topic that is added to a queue, as setting its offsets does.
    fn check_queue_topics(&self, group: &str, settings: &[(&str, &str)]) -> Result<(), Denial> {
        let current = self.state().group_settings(group).share_topics;
        let current: BTreeSet<_> = current.split(',').map(str::trim).collect();
        let lists = settings.iter().filter(|(key, _)| *key == TOPICS_SETTING);
        for topic in lists.flat_map(|(_, list)| list.split(',')).map(str::trim) {
            if !topic.is_empty() && !current.contains(topic) && !self.allows(Read, Topic, topic) {
                return Err((
                    TOPIC_DENIED,
                    format!("{TOPICS_SETTING} needs Read on topic {topic}"),
                ));
            }
        }
        Ok(())
    }

    /// Requires Write on the dead-letter topic, and Create if it would be auto-created. Also
    /// requires Read on the group, because dead letters reveal the group's records.
    fn check_dead_letters(&self, group: &str, settings: &[(&str, &str)]) -> Result<(), Denial> {
        let state = self.state();
        let current = state.group_settings(group);
        let values = |key| settings.iter().filter(move |it| it.0 == key).map(|it| it.1);
        let starts_copying = !current.dead_letter_copy_record
            && values(DEAD_LETTER_COPY).any(|it| it.eq_ignore_ascii_case("true"));
        let mut topics: Vec<&str> = values(DEAD_LETTER_TOPIC).collect();
        if topics.is_empty() {
            topics.push(&current.dead_letter_topic);
        }
        topics.retain(|it| !it.is_empty() && (starts_copying || *it != current.dead_letter_topic));
        for topic in topics {
            let is_created =
                state.settings.groups.dead_letter_auto_create && state.image.topic(topic).is_none();
            let (code, right) = if !self.allows(Write, Topic, topic) {
                (TOPIC_DENIED, "Write on their topic")
            } else if is_created && !self.may_create_topic(topic) {
                (TOPIC_DENIED, "Create on their topic")
            } else if !self.allows(Read, Group, group) {
                (GROUP_DENIED, "Read on the group")
            } else {
                continue;
            };
            return Err((code, format!("configuring dead letters needs {right}")));
        }
        Ok(())
    }
}
