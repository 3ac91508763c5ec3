//! Encodes mirrors and their links to topics.

use std::sync::Arc;

use wire::mirror::{MirrorSpec, MirrorState, StopReason};

use super::primitives::{Reader, Writer};
use super::{DecodeRecordError, MIRROR, MIRROR_LINK, PRODUCER_ID_JUMP};
use crate::ids::TopicId;
use crate::metadata::configs::Author;
use crate::metadata::image::{
    LinkHistory, Mirror, MirrorHistory, MirrorLink, ProducerIdJump, Promotion,
};

type Result<T> = std::result::Result<T, DecodeRecordError>;

impl Writer<'_> {
    pub(super) fn list<T>(
        &mut self,
        items: impl ExactSizeIterator<Item = T>,
        write: impl Fn(&mut Self, T),
    ) {
        self.len(items.len());
        items.for_each(|item| write(self, item));
    }

    pub(super) fn pair(&mut self, key: &str, value: &str) {
        self.string(key);
        self.string(value);
    }

    pub(super) fn mirror(&mut self, name: &str, mirror: Option<&Mirror>) {
        let has_history = mirror.is_some_and(|it| it.history != MirrorHistory::default());
        self.bytes(&[MIRROR, has_history.into()]);
        self.string(name);
        self.bool(mirror.is_some());
        let Some(mirror) = mirror else { return };
        self.list(mirror.spec.to_settings().iter(), |w, (key, value)| w.pair(key, value));
        self.string(mirror.state.name());
        self.i64(mirror.state_since_ms);
        self.optional_string(mirror.owner.as_deref());
        self.bool(mirror.author.is_some());
        if let Some(author) = &mirror.author {
            self.string(&author.principal);
            self.optional_string(author.alias.as_deref());
            self.string(&author.address.to_string());
        }
        self.optional_string(mirror.source_cluster_id.as_deref());
        self.list(mirror.copied_acls.iter(), |w, acl| w.acl_fields(acl));
        self.bool(mirror.holds_registry);
        if has_history {
            self.mirror_history(&mirror.history);
        }
    }

    pub(super) fn mirror_link(&mut self, topic_id: TopicId, link: Option<&MirrorLink>) {
        let has_history = link.is_some_and(|it| it.history != LinkHistory::default());
        self.bytes(&[MIRROR_LINK, has_history.into()]);
        self.bytes(&topic_id.0);
        self.bool(link.is_some());
        let Some(link) = link else { return };
        self.string(&link.mirror);
        self.bytes(&link.source_id.0);
        self.i64(link.since_ms);
        self.i64(link.complete_as_of_ms.unwrap_or(-1));
        self.list(link.settings.iter(), |w, (key, value)| w.pair(key, value));
        self.list(link.stopped.iter(), |w, (index, reason)| {
            w.i32(*index);
            w.string(reason.name());
        });
        self.bool(link.promotion.is_some());
        if let Some(Promotion { ends, aborted }) = &link.promotion {
            self.list(ends.iter(), |w, end| w.i64(*end));
            self.list(aborted.iter(), |w, (index, producer_id, first_offset)| {
                w.i32(*index);
                w.i64(*producer_id);
                w.i64(*first_offset);
            });
        }
        if has_history {
            self.link_history(&link.history);
        }
    }

    pub(super) fn producer_id_jump(&mut self, jump: ProducerIdJump) {
        self.header(PRODUCER_ID_JUMP);
        self.i64(jump.from);
        self.i64(jump.to);
    }
}

impl Reader<'_> {
    pub(super) fn optional<T>(
        &mut self,
        read: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<Option<T>> {
        self.bool("is present")?.then(|| read(self)).transpose()
    }

    pub(super) fn list<T, C: FromIterator<T>>(
        &mut self,
        read: fn(&mut Self) -> Result<T>,
    ) -> Result<C> {
        (0..self.len(size_of::<i32>(), "list")?).map(|_| read(self)).collect()
    }

    pub(super) fn pair(&mut self) -> Result<(String, String)> {
        Ok((self.string("key")?.to_string(), self.string("value")?.to_string()))
    }

    fn parsed<T>(&mut self, field: &'static str, parse: fn(&str) -> Option<T>) -> Result<T> {
        parse(&self.string(field)?).ok_or(DecodeRecordError::Invalid { field })
    }

    pub(super) fn mirror(&mut self, version: u8) -> Result<Arc<Mirror>> {
        let settings: Vec<_> = self.list(Self::pair)?;
        let spec =
            MirrorSpec::from_settings(settings.iter().map(|(key, value)| (&**key, &**value)));
        Ok(Arc::new(Mirror {
            spec: spec.map_err(|_| DecodeRecordError::Invalid { field: "definition" })?,
            state: self.parsed("state", MirrorState::parse)?,
            state_since_ms: self.i64("state since")?,
            owner: self.optional_string("owner")?,
            author: self.optional(|r| {
                Ok(Author {
                    principal: r.string("principal")?.to_string(),
                    alias: r.optional_string("alias")?.map(|it| it.to_string()),
                    address: r.parsed("address", |it| it.parse().ok())?,
                })
            })?,
            source_cluster_id: self.optional_string("source")?,
            copied_acls: self.list(Self::acl_fields)?,
            holds_registry: self.bool("holds registry")?,
            history: if version > 0 { self.mirror_history()? } else { MirrorHistory::default() },
        }))
    }

    pub(super) fn mirror_link(&mut self, version: u8) -> Result<Arc<MirrorLink>> {
        Ok(Arc::new(MirrorLink {
            mirror: self.string("mirror")?,
            source_id: self.uuid("source id")?,
            since_ms: self.i64("since")?,
            complete_as_of_ms: Some(self.i64("complete as of")?).filter(|it| *it != -1),
            settings: self.list(Self::pair)?,
            stopped: self
                .list(|r| Ok((r.i32("index")?, r.parsed("reason", StopReason::parse)?)))?,
            promotion: self.optional(|r| {
                Ok(Promotion {
                    ends: r.list(|r| r.i64("end"))?,
                    aborted: r
                        .list(|r| Ok((r.i32("index")?, r.i64("producer")?, r.i64("first")?)))?,
                })
            })?,
            history: if version > 0 { self.link_history()? } else { LinkHistory::default() },
        }))
    }
}
