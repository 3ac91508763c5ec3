//! Encodes owners, and the names and deletions of topics.

use std::sync::Arc;

use wire::ownership::{Object, ObjectKind, Ownership};

use super::primitives::{Reader, Writer};
use super::{DecodeRecordError, OWNER, RENAME_TOPIC};
use crate::ids::TopicId;
use crate::metadata::image::{Deletion, FormerName, NameHistory};
use crate::metadata::record::Record;

type Result<T> = std::result::Result<T, DecodeRecordError>;

// The states of a topic that has a name history.
const NEVER_DELETED: u8 = 0;
const DELETED: u8 = 1;
const RETURNED: u8 = 2;

impl Writer<'_> {
    pub(super) fn owner(&mut self, object: &Object, ownership: Option<&Ownership>) {
        let memory = ownership.and_then(|it| it.memory.as_deref());
        self.bytes(&[OWNER, u8::from(memory.is_some())]);
        self.string(object.kind.name());
        self.string(&object.name);
        self.ownership(ownership);
        if let Some(memory) = memory {
            self.string(memory);
        }
    }

    fn ownership(&mut self, ownership: Option<&Ownership>) {
        self.bool(ownership.is_some());
        let Some(ownership) = ownership else { return };
        self.string(&ownership.owner.to_string());
        self.string(ownership.protection.name());
        self.optional_string(ownership.used_by.as_ref().map(ToString::to_string).as_deref());
        self.bool(ownership.is_orphaned);
    }

    pub(super) fn rename_topic(&mut self, id: TopicId, name: &str, history: Option<&NameHistory>) {
        self.header(RENAME_TOPIC);
        self.bytes(&id.0);
        self.string(name);
        self.bool(history.is_some());
        let Some(history) = history else { return };
        self.string(&history.log_name);
        self.len(history.former_names.len());
        for former in &history.former_names {
            self.string(&former.name);
            self.i64(former.until_ms);
        }
        match (&history.deletion, history.returned_at_ms) {
            (None, None) => self.u8(NEVER_DELETED),
            (Some(deletion), _) => {
                self.u8(DELETED);
                self.deletion(deletion);
            }
            (None, Some(returned_at_ms)) => {
                self.u8(RETURNED);
                self.i64(returned_at_ms);
            }
        }
    }

    fn deletion(&mut self, deletion: &Deletion) {
        self.i64(deletion.deleted_at_ms);
        self.i64(deletion.retention_ms);
        self.bool(deletion.purge_at_ms.is_some());
        if let Some(purge_at_ms) = deletion.purge_at_ms {
            self.i64(purge_at_ms);
        }
        self.ownership(deletion.ownership.as_deref());
        self.len(deletion.acls.len());
        for acl in &deletion.acls {
            self.acl_fields(acl);
        }
    }
}

impl Reader<'_> {
    pub(super) fn owner(&mut self, version: u8) -> Result<Record> {
        let kind = ObjectKind::parse(&self.string("kind")?);
        let kind = kind.ok_or(DecodeRecordError::Invalid { field: "kind" })?;
        let object = Object { kind, name: self.string("name")? };
        let mut ownership = self.optional(Self::ownership)?;
        if version >= 1 {
            let owned = ownership.as_mut().ok_or(DecodeRecordError::Invalid { field: "owner" })?;
            Arc::make_mut(owned).memory = Some(self.string("memory")?);
        }
        Ok(Record::Owner { object, ownership })
    }

    fn ownership(&mut self) -> Result<Arc<Ownership>> {
        let owner = self.string("owner")?;
        let protection = self.string("protection")?;
        let used_by = self.optional_string("used by")?;
        let parsed = Ownership::parse(&owner, &protection, used_by.as_deref());
        let parsed = parsed.ok_or(DecodeRecordError::Invalid { field: "owner" })?;
        Ok(Arc::new(Ownership { is_orphaned: self.bool("is orphaned")?, ..parsed }))
    }

    pub(super) fn rename_topic(&mut self) -> Result<Record> {
        Ok(Record::RenameTopic {
            id: self.uuid("topic id")?,
            name: self.string("topic")?,
            history: self.optional(Self::name_history)?,
        })
    }

    fn name_history(&mut self) -> Result<Arc<NameHistory>> {
        let mut history = NameHistory {
            log_name: self.string("log name")?,
            former_names: self.list(|r| {
                Ok(FormerName { name: r.string("former name")?, until_ms: r.i64("until")? })
            })?,
            returned_at_ms: None,
            deletion: None,
        };
        match self.u8("state")? {
            NEVER_DELETED => {}
            DELETED => history.deletion = Some(self.deletion()?),
            RETURNED => history.returned_at_ms = Some(self.i64("returned at")?),
            _ => return Err(DecodeRecordError::Invalid { field: "state" }),
        }
        Ok(Arc::new(history))
    }

    fn deletion(&mut self) -> Result<Deletion> {
        Ok(Deletion {
            deleted_at_ms: self.i64("deleted at")?,
            retention_ms: self.i64("retention")?,
            purge_at_ms: self.optional(|r| r.i64("purge at"))?,
            ownership: self.optional(Self::ownership)?,
            acls: self.list(Self::acl_fields)?,
        })
    }
}
