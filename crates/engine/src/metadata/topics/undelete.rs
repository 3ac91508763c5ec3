//! Brings back a deleted topic (ADR 0044).

use std::sync::Arc;

use config::{ConfigError, Properties};
use wire::ownership::{Object, ObjectKind, Owner, Protection};

use super::TopicDeletion;
use super::create::CreateTopicError;
use super::delete::{DeleteTopicError, rename_records};
use crate::ids::TopicId;
use crate::metadata::capacity::Disks;
use crate::metadata::decision::Decision;
use crate::metadata::image::{Deletion, NameHistory, Topic};
use crate::metadata::internal::is_internal;
use crate::metadata::ownership::protecting_orphan;
use crate::metadata::record::{Record, Resource};

/// A request to undelete a topic.
#[derive(Clone, Debug, Default)]
pub struct Undelete {
    pub id: TopicId,
    /// The name under which it returns.
    pub name: Arc<str>,
    /// Whether to delete the topic that has this name now. That topic can come back too.
    pub may_swap: bool,
    /// Overrides that apply before retention resumes.
    pub settings: Properties,
    /// The current time.
    pub now_ms: i64,
}

/// The reason a deleted topic was not undeleted or purged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UndeleteError {
    #[error("no deleted topic has this id; it may have been purged or undeleted")]
    NotFound,
    /// The name is invalid or taken.
    #[error(transparent)]
    Name(#[from] CreateTopicError),
    /// The topic that has the name cannot be deleted.
    #[error(transparent)]
    Swap(#[from] DeleteTopicError),
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error("the topic was protected or in use when it was deleted; hint: use `klamm topic purge`")]
    WasProtected,
    #[error(
        "another cleanup policy or size limit would remove records as soon as the topic is back; hint: undelete it with its own settings, under a name that no Topic declares"
    )]
    KeepsLess,
    #[error(
        "{0} declares the name, and would undo the change of {1}; hint: give that resource the same value first, or undelete the topic under another name"
    )]
    Declared(Owner, String),
    #[error(
        "the records belonged to {former}, but {current} declares the name; hint: undelete the topic under another name"
    )]
    OtherTeam {
        /// The owner at the deletion.
        former: Owner,
        /// The owner of the name.
        current: Owner,
    },
}

impl TopicDeletion<'_> {
    pub fn undelete_topic(
        &self,
        request: &Undelete,
        disks: &Disks,
    ) -> Decision<Result<(), UndeleteError>> {
        match self.undelete_records(request, disks) {
            Ok(records) => Decision { records, reply: Ok(()) },
            Err(error) => Decision::reply_only(Err(error)),
        }
    }

    pub(super) fn find_deleted(&self, id: TopicId) -> Result<(&Topic, &Deletion), UndeleteError> {
        let topic = self.image.topic_by_id(id).ok_or(UndeleteError::NotFound)?;
        Ok((topic, topic.deletion().ok_or(UndeleteError::NotFound)?))
    }

    fn undelete_records(
        &self,
        request: &Undelete,
        disks: &Disks,
    ) -> Result<Vec<Record>, UndeleteError> {
        let name = &request.name;
        let successor = self.image.topic(name);
        // The request is a retry.
        if successor.is_some_and(|it| it.id == request.id && !it.former_names().is_empty()) {
            return Ok(Vec::new());
        }
        let (topic, deletion) = self.find_deleted(request.id)?;
        if is_internal(name) {
            return Err(
                CreateTopicError::InvalidRequest("the name is that of an internal topic").into()
            );
        }
        let current = self.image.ownership(&Object::new(ObjectKind::Topic, name));
        if let Some((former, current)) = deletion.ownership.as_ref().zip(current)
            && former.owner.namespace != current.owner.namespace
        {
            return Err(UndeleteError::OtherTeam {
                former: former.owner.clone(),
                current: current.owner.clone(),
            });
        }
        let overrides = self.overrides_on_return(
            topic,
            request,
            current.filter(|it| !it.is_orphaned).map(|it| &it.owner),
        )?;
        let swapped = if request.may_swap { successor } else { None };
        let mut records = match swapped {
            Some(successor) => {
                let retention_ms =
                    deletion.retention_ms.max(self.settings.broker.deleted_topic_retention_ms);
                assert!(retention_ms > 0, "a swap erases nothing");
                self.deletion_records(successor, retention_ms, request.now_ms)?
            }
            None => {
                self.creation.check_unused_name(name, disks)?;
                Vec::new()
            }
        };
        let history = NameHistory {
            log_name: Arc::clone(topic.log_name()),
            former_names: topic.former_names().to_vec(),
            returned_at_ms: Some(request.now_ms),
            deletion: None,
        };
        records.extend(rename_records(topic, Arc::clone(name), history));
        if let Some(former) =
            deletion.ownership.as_ref().filter(|it| it.protection != Protection::None)
            && current.is_none_or(|it| it.is_orphaned)
        {
            let ownership = Some(Arc::new(protecting_orphan(former)));
            records.push(Record::Owner { object: Object::new(ObjectKind::Topic, name), ownership });
        }
        let subjects = self.former_subjects(topic, name, &overrides);
        records.extend(request.settings.iter().chain(&subjects).map(|(key, value)| {
            Record::Config {
                resource: Resource::Topic(Arc::clone(name)),
                key: key.as_str().into(),
                value: Some(value.as_str().into()),
            }
        }));
        Ok(records)
    }

    /// Returns the topic's overrides with those of the request. `owner` declares the name under which it returns.
    fn overrides_on_return(
        &self,
        topic: &Topic,
        request: &Undelete,
        owner: Option<&Owner>,
    ) -> Result<Properties, UndeleteError> {
        let stored = self.image.config(&Resource::Topic(Arc::clone(&topic.name)));
        let mut overrides = Properties::clone(&stored);
        if !request.settings.is_empty() {
            overrides.extend(request.settings.clone());
            self.settings.validate_topic(&overrides)?;
        }
        let mut eventual = overrides.clone();
        if let Some(owner) = owner {
            let declared = self.image.config(&Resource::Topic(Arc::clone(&request.name)));
            if let Some((key, _)) =
                request.settings.iter().find(|(key, value)| declared.get(*key) != Some(value))
            {
                return Err(UndeleteError::Declared(owner.clone(), key.clone()));
            }
            eventual.extend(Properties::clone(&declared));
        }
        // The preview shows only what `retention.ms` removes.
        let mut previewed = Arc::unwrap_or_clone(stored);
        previewed.extend(
            eventual.get_key_value("retention.ms").map(|(key, value)| (key.clone(), value.clone())),
        );
        if self.topic_settings.keeps_less(&previewed, &eventual) {
            return Err(UndeleteError::KeepsLess);
        }
        Ok(overrides)
    }

    /// Returns the settings with which a validated topic keeps its default subjects under another name.
    fn former_subjects(&self, topic: &Topic, name: &str, overrides: &Properties) -> Properties {
        let config = self.settings.topic_lenient(overrides);
        let former = topic.visible_name();
        let mut settings = Properties::new();
        for (part, level, subject) in [
            ("key", config.schema_key_validation, config.schema_key_subject),
            ("value", config.schema_value_validation, config.schema_value_subject),
        ] {
            if name != former && level != "none" && subject.is_empty() {
                settings.insert(format!("klamm.schema.{part}.subject"), format!("{former}-{part}"));
            }
        }
        settings
    }
}
