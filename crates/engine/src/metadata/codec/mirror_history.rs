//! Encodes the history of mirrors and links.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use config::Properties;
use wire::acl::Acl;

use super::primitives::{Reader, Writer};
use super::{DecodeRecordError, FORMER_MIRROR};
use crate::ids::LeaderEpoch;
use crate::metadata::image::{
    Adoption, CommonEnd, FormerMirror, LinkHistory, LogTruncation, MirrorHistory, MirrorPart,
    TombstoneRetention,
};
use crate::metadata::record::Record;
use crate::mirror::SourceEpoch;

type Result<T> = std::result::Result<T, DecodeRecordError>;

impl Writer<'_> {
    fn optional<T>(&mut self, value: Option<T>, write: impl FnOnce(&mut Self, T)) {
        self.bool(value.is_some());
        if let Some(value) = value {
            write(self, value);
        }
    }

    fn by_partition<T: Copy>(&mut self, map: &BTreeMap<i32, T>, write: impl Fn(&mut Self, T)) {
        self.list(map.iter(), |w, (index, value)| {
            w.i32(*index);
            write(w, *value);
        });
    }

    fn properties(&mut self, properties: &Properties) {
        self.list(properties.iter(), |w, (key, value)| w.pair(key, value));
    }

    fn acls(&mut self, acls: &BTreeSet<Arc<Acl>>) {
        self.list(acls.iter(), |w, acl| w.acl_fields(acl));
    }

    fn group_settings(&mut self, groups: &BTreeMap<String, Properties>) {
        self.list(groups.iter(), |w, (group, settings)| {
            w.string(group);
            w.properties(settings);
        });
    }

    fn source_epoch(&mut self, epoch: SourceEpoch) {
        self.i32(epoch.epoch);
        self.i64(epoch.start);
    }

    pub(super) fn mirror_history(&mut self, history: &MirrorHistory) {
        self.acls(&history.local_acls);
        self.group_settings(&history.group_settings);
        self.optional(history.part.as_ref(), |w, part| {
            w.list(part.topics.iter(), |w, pattern| w.string(pattern));
            w.list(part.groups.iter(), |w, pattern| w.string(pattern));
            w.bool(part.is_done);
        });
        self.list(history.moved_groups.iter(), |w, group| w.string(group));
        self.list(history.promoted_ids.iter(), |w, id| w.bytes(&id.0));
        self.list(history.moved_topics.iter(), |w, (name, moved_at_ms)| {
            w.string(name);
            w.i64(*moved_at_ms);
        });
        self.list(history.released_groups.iter(), |w, group| w.string(group));
        self.acls(&history.revoked_in_source);
    }

    pub(super) fn former_mirror(&mut self, source: &str, former: Option<&FormerMirror>) {
        self.header(FORMER_MIRROR);
        self.string(source);
        self.optional(former, |w, former| {
            w.acls(&former.copied_acls);
            w.acls(&former.local_acls);
            w.group_settings(&former.group_settings);
            w.group_settings(&former.local_group_settings);
        });
    }

    pub(super) fn link_history(&mut self, history: &LinkHistory) {
        self.i32(history.generation);
        self.by_partition(&history.source_epochs, Self::source_epoch);
        self.optional(history.adoption.as_ref(), |w, adoption| {
            w.optional(adoption.shared_until_ms, Self::i64);
            w.by_partition(&adoption.common_ends, |w, end| {
                w.i64(end.offset);
                w.optional(end.local_epoch, Self::source_epoch);
            });
        });
        self.by_partition(&history.diverged_at, Self::i64);
        self.by_partition(&history.rewinds, |w, rewind| {
            w.i32(rewind.leader_epoch.0);
            w.i64(rewind.end_offset);
        });
        self.by_partition(&history.restarted_at_ms, Self::i64);
        self.properties(&history.ignored_settings);
        self.optional(history.promoted_at_ms, Self::i64);
        self.properties(&history.local_settings);
        self.list(history.recent_producers.iter().copied(), Self::i64);
        self.bool(history.had_own_retention);
        self.bool(history.ignores_source_start);
        self.optional(history.tombstone_retention, |w, retention| {
            w.i64(retention.current_ms);
            w.i64(retention.lowest_ms);
            w.bool(retention.is_compacted);
        });
        self.list(history.pending_recounts.iter().copied(), Self::i32);
        self.by_partition(&history.ignored_starts, Self::i64);
    }
}

impl Reader<'_> {
    fn by_partition<T>(&mut self, read: fn(&mut Self) -> Result<T>) -> Result<BTreeMap<i32, T>> {
        let count = self.len(size_of::<i32>(), "partitions")?;
        (0..count).map(|_| Ok((self.i32("index")?, read(self)?))).collect()
    }

    fn name(&mut self) -> Result<String> {
        Ok(self.string("name")?.to_string())
    }

    fn group_settings(&mut self) -> Result<BTreeMap<String, Properties>> {
        self.list(|r| Ok((r.name()?, r.list(Self::pair)?)))
    }

    fn source_epoch(&mut self) -> Result<SourceEpoch> {
        Ok(SourceEpoch { epoch: self.i32("source epoch")?, start: self.i64("epoch start")? })
    }

    pub(super) fn mirror_history(&mut self) -> Result<MirrorHistory> {
        Ok(MirrorHistory {
            local_acls: self.list(Self::acl_fields)?,
            group_settings: self.group_settings()?,
            part: self.optional(|r| {
                Ok(MirrorPart {
                    topics: r.list(Self::name)?,
                    groups: r.list(Self::name)?,
                    is_done: r.bool("is done")?,
                })
            })?,
            moved_groups: self.list(Self::name)?,
            promoted_ids: self.list(|r| r.uuid("source id"))?,
            moved_topics: self.list(|r| Ok((r.name()?, r.i64("moved at")?)))?,
            released_groups: self.list(Self::name)?,
            revoked_in_source: self.list(Self::acl_fields)?,
        })
    }

    pub(super) fn former_mirror(&mut self) -> Result<Record> {
        let source = self.string("source")?;
        let former = self.optional(|r| {
            Ok(Arc::new(FormerMirror {
                copied_acls: r.list(Self::acl_fields)?,
                local_acls: r.list(Self::acl_fields)?,
                group_settings: r.group_settings()?,
                local_group_settings: r.group_settings()?,
            }))
        })?;
        Ok(Record::FormerMirror { source, former })
    }

    pub(super) fn link_history(&mut self) -> Result<LinkHistory> {
        Ok(LinkHistory {
            generation: self.i32("generation")?,
            source_epochs: self.by_partition(Self::source_epoch)?,
            adoption: self.optional(|r| {
                Ok(Adoption {
                    shared_until_ms: r.optional(|r| r.i64("shared until"))?,
                    common_ends: r.by_partition(|r| {
                        Ok(CommonEnd {
                            offset: r.i64("common end")?,
                            local_epoch: r.optional(Self::source_epoch)?,
                        })
                    })?,
                })
            })?,
            diverged_at: self.by_partition(|r| r.i64("diverged at"))?,
            rewinds: self.by_partition(|r| {
                Ok(LogTruncation {
                    leader_epoch: LeaderEpoch(r.i32("leader epoch")?),
                    end_offset: r.i64("end")?,
                })
            })?,
            restarted_at_ms: self.by_partition(|r| r.i64("restarted at"))?,
            ignored_settings: self.list(Self::pair)?,
            promoted_at_ms: self.optional(|r| r.i64("promoted at"))?,
            local_settings: self.list(Self::pair)?,
            recent_producers: self.list(|r| r.i64("producer"))?,
            had_own_retention: self.bool("had own retention")?,
            ignores_source_start: self.bool("ignores source start")?,
            tombstone_retention: self.optional(|r| {
                Ok(TombstoneRetention {
                    current_ms: r.i64("current")?,
                    lowest_ms: r.i64("lowest")?,
                    is_compacted: r.bool("is compacted")?,
                })
            })?,
            pending_recounts: self.by_partition(|_| Ok(()))?.into_keys().collect(),
            ignored_starts: self.by_partition(|r| r.i64("ignored start"))?,
        })
    }
}
