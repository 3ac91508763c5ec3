//! The stored form of the values in metadata records.

use std::net::IpAddr;

use config::Listener;
use wire::acl::Acl;
use wire::mirror::{MirrorSpec, MirrorState, StopReason};
use wire::ownership::{Object, ObjectKind, Owner, Ownership, Protection};
use wire::private::Scaling;
use wire::private::health::DegradedReason;

use crate::codec::{Codec, Reader, Result, fields, variants, write_text};
use crate::metadata::configs::Author;
use crate::metadata::features::SupportedFeature;
use crate::metadata::image::{
    Adoption, Broker, CommonEnd, Degradation, Deletion, Drain, FormerMirror, FormerName, Lease,
    LinkHistory, LogTruncation, Mirror, MirrorHistory, MirrorLink, MirrorPart, NameHistory,
    Partition, ProducerIdJump, Promotion, ReplicaDisks, TombstoneRetention,
};
use crate::metadata::incarnation::ClusterIncarnation;
use crate::metadata::record::Resource;
use crate::mirror::SourceEpoch;
use crate::security::{Credential, Entity, EntityName, QuotaKind, Rate};
use crate::tier::ManifestPointer;

// Brokers.
fields!(Broker {
    epoch,
    process_id,
    directory,
    listeners,
    rack,
    fenced,
    in_controlled_shutdown,
    cordoned,
    features since 1,
    is_controller_only since 2,
});
fields!(Listener { name, host, port });
fields!(SupportedFeature { name, min, max });
fields!(Degradation { reason, relapses });
fields!(Lease { broker, holder, ttl_ms });

// Topics, their settings and their owners.
fields!(Partition {
    leader with optional_leader,
    leader_epoch,
    partition_epoch,
    replicas,
    isr,
    elr,
    adding,
    removing,
    last_known_elr since 1,
    truncations with short_list since 1,
    disks with unless_default since 2,
});
fields!(ReplicaDisks { distrusted, awaits_sync, skips_syncs });
fields!(LogTruncation { leader_epoch, end_offset });
fields!(FormerName { name, until_ms });
fields!(Deletion { deleted_at_ms, retention_ms, purge_at_ms, ownership, acls });
fields!(Object { kind, name });
variants!(Resource {
    0 => Topic(name),
    1 => Broker(id),
    2 => AllBrokers,
    3 => Group(id),
    4 => ClientMetrics(name),
    5 => GroupAuthors(id),
});

// Tiered storage.
fields!(ManifestPointer { start, end, cleaned_offset, generation, epoch, manifest, crc });
fields!(ClusterIncarnation { number, id });

// Security.
fields!(Credential { iterations, salt, stored_key, server_key });
variants!(EntityName { 0 => Absent, 1 => Default, 2 => Named(name) });
variants!(QuotaKind { 0 => Produce, 1 => Fetch, 2 => Request, 3 => Connection });

// Mirrors.
fields!(Mirror {
    spec,
    state,
    state_since_ms,
    owner,
    author,
    source_cluster_id,
    copied_acls,
    holds_registry,
    history since 1,
});
fields!(Author { principal, alias, address });
fields!(MirrorHistory {
    local_acls,
    group_settings,
    part,
    moved_groups,
    promoted_ids,
    moved_topics,
    released_groups,
    revoked_in_source,
});
fields!(MirrorPart { topics, groups, is_done });
fields!(FormerMirror { copied_acls, local_acls, group_settings, local_group_settings });
fields!(ProducerIdJump { from, to });

// The links between mirrors and topics.
fields!(MirrorLink {
    mirror,
    source_id,
    since_ms,
    complete_as_of_ms with optional_time,
    settings,
    stopped,
    promotion,
    history since 1,
});
fields!(Promotion { ends, aborted });
fields!(LinkHistory {
    generation,
    source_epochs,
    adoption,
    diverged_at,
    rewinds,
    restarted_at_ms,
    ignored_settings,
    promoted_at_ms,
    local_settings,
    recent_producers,
    had_own_retention,
    ignores_source_start,
    tombstone_retention,
    pending_recounts,
    ignored_starts,
});
fields!(SourceEpoch { epoch, start });
fields!(Adoption { shared_until_ms, common_ends });
fields!(CommonEnd { offset, local_epoch });
fields!(TombstoneRetention { current_ms, lowest_ms, is_compacted });

/// Implements [`Codec`] for types that are stored as the text from one of their methods.
macro_rules! texts {
    ($($type:ty: $to_text:ident, $parse:expr;)+) => {$(
        impl Codec for $type {
            fn write(&self, out: &mut Vec<u8>) {
                write_text(&self.$to_text(), out);
            }

            fn read(r: &mut Reader<'_>) -> Result<Self> {
                $parse(r.text()?).ok_or(r.invalid())
            }
        }
    )+};
}

texts! {
    DegradedReason: name, Self::parse;
    Scaling: name, Self::parse;
    MirrorState: name, Self::parse;
    StopReason: name, Self::parse;
    ObjectKind: name, Self::parse;
    Protection: name, Self::parse;
    Owner: to_string, Self::parse;
    IpAddr: to_string, |text: &str| text.parse().ok();
}

/// A partition's leader, which is stored without a flag for its presence.
mod optional_leader {
    use crate::codec::{Codec, Reader, Result};
    use crate::ids::BrokerId;

    const NO_LEADER: i32 = -1;

    pub(super) fn write(leader: &Option<BrokerId>, out: &mut Vec<u8>) {
        leader.map_or(NO_LEADER, |leader| leader.0).write(out);
    }

    pub(super) fn read(r: &mut Reader<'_>) -> Result<Option<BrokerId>> {
        match i32::read(r)? {
            NO_LEADER => Ok(None),
            id @ 0.. => Ok(Some(BrokerId(id))),
            _ => Err(r.invalid()),
        }
    }
}

/// A time that is stored without a flag for its presence.
mod optional_time {
    use crate::codec::{Codec, Reader, Result};

    const NO_TIME: i64 = -1;

    pub(super) fn write(time_ms: &Option<i64>, out: &mut Vec<u8>) {
        time_ms.unwrap_or(NO_TIME).write(out);
    }

    pub(super) fn read(r: &mut Reader<'_>) -> Result<Option<i64>> {
        match i64::read(r)? {
            NO_TIME => Ok(None),
            time_ms => Ok(Some(time_ms)),
        }
    }
}

/// A list whose length has one byte.
mod short_list {
    use crate::codec::{Codec, Reader, Result};

    pub(super) fn write<T: Codec>(items: &[T], out: &mut Vec<u8>) {
        u8::try_from(items.len()).expect("a partition merges its oldest truncations").write(out);
        for item in items {
            item.write(out);
        }
    }

    pub(super) fn read<T: Codec>(r: &mut Reader<'_>) -> Result<Vec<T>> {
        (0..u8::read(r)?).map(|_| T::read(r)).collect()
    }
}

/// A last field that is left out if it has its default. [`Record::encode`](super::Record::encode) then writes the
/// version before it.
mod unless_default {
    use crate::codec::{Codec, Reader, Result};

    pub(super) fn write<T: Codec + Default + PartialEq>(value: &T, out: &mut Vec<u8>) {
        if *value != T::default() {
            value.write(out);
        }
    }

    pub(super) fn read<T: Codec>(r: &mut Reader<'_>) -> Result<T> {
        T::read(r)
    }
}

/// One byte holds both whether a broker is drained, and how.
impl Codec for Option<Drain> {
    fn write(&self, out: &mut Vec<u8>) {
        out.push(match self {
            None => 0,
            Some(Drain::Leadership) => 1,
            Some(Drain::All) => 2,
        });
    }

    fn read(r: &mut Reader<'_>) -> Result<Self> {
        match u8::read(r)? {
            0 => Ok(None),
            1 => Ok(Some(Drain::Leadership)),
            2 => Ok(Some(Drain::All)),
            _ => Err(r.invalid()),
        }
    }
}

/// The memory is not included. Only an owner's record has it, after these fields.
impl Codec for Ownership {
    fn write(&self, out: &mut Vec<u8>) {
        self.owner.write(out);
        self.protection.write(out);
        self.used_by.write(out);
        self.is_orphaned.write(out);
    }

    fn read(r: &mut Reader<'_>) -> Result<Self> {
        Ok(Self {
            owner: r.field("owner")?,
            protection: r.field("protection")?,
            used_by: r.field("used_by")?,
            is_orphaned: r.field("is_orphaned")?,
            memory: None,
        })
    }
}

// The states of a topic that has a name history.
const NEVER_DELETED: u8 = 0;
const DELETED: u8 = 1;
const RETURNED: u8 = 2;

impl Codec for NameHistory {
    fn write(&self, out: &mut Vec<u8>) {
        self.log_name.write(out);
        self.former_names.write(out);
        match (&self.deletion, self.returned_at_ms) {
            (None, None) => NEVER_DELETED.write(out),
            (Some(deletion), _) => {
                DELETED.write(out);
                deletion.write(out);
            }
            (None, Some(returned_at_ms)) => (RETURNED, returned_at_ms).write(out),
        }
    }

    fn read(r: &mut Reader<'_>) -> Result<Self> {
        let mut history = Self {
            log_name: r.field("log_name")?,
            former_names: r.field("former_names")?,
            returned_at_ms: None,
            deletion: None,
        };
        match u8::read(r)? {
            NEVER_DELETED => {}
            DELETED => history.deletion = Some(r.field("deletion")?),
            RETURNED => history.returned_at_ms = Some(r.field("returned_at_ms")?),
            _ => return Err(r.invalid()),
        }
        Ok(history)
    }
}

impl Codec for Acl {
    fn write(&self, out: &mut Vec<u8>) {
        out.extend([
            self.resource_type as u8,
            self.pattern_type as u8,
            self.operation as u8,
            self.permission as u8,
        ]);
        self.resource_name.write(out);
        self.principal.write(out);
        self.host.write(out);
    }

    fn read(r: &mut Reader<'_>) -> Result<Self> {
        let codes = [i8::read(r)?, i8::read(r)?, i8::read(r)?, i8::read(r)?];
        let texts = [r.text()?, r.text()?, r.text()?];
        Self::from_parts(codes, texts).ok_or(r.invalid())
    }
}

impl Codec for Entity {
    fn write(&self, out: &mut Vec<u8>) {
        for name in &self.0 {
            name.write(out);
        }
    }

    fn read(r: &mut Reader<'_>) -> Result<Self> {
        Ok(Self([EntityName::read(r)?, EntityName::read(r)?, EntityName::read(r)?]))
    }
}

impl Codec for Rate {
    fn write(&self, out: &mut Vec<u8>) {
        self.get().write(out);
    }

    fn read(r: &mut Reader<'_>) -> Result<Self> {
        Self::new(f64::read(r)?).ok_or(r.invalid())
    }
}

/// A list of settings, in which a key can repeat.
impl Codec for MirrorSpec {
    fn write(&self, out: &mut Vec<u8>) {
        let settings = self.to_settings().into_iter().map(|(key, value)| (key.to_owned(), value));
        settings.collect::<Vec<_>>().write(out);
    }

    fn read(r: &mut Reader<'_>) -> Result<Self> {
        let settings: Vec<(String, String)> = Codec::read(r)?;
        let settings = settings.iter().map(|(key, value)| (key.as_str(), value.as_str()));
        Self::from_settings(settings).map_err(|_| r.invalid())
    }
}
