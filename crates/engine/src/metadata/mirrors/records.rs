//! Stores mirrors and links as far as the metadata level allows, and finds what a lower level would
//! lose.

use std::sync::Arc;

use crate::ids::TopicId;
use crate::metadata::features::{LEVEL_HAZARDS, LEVEL_MIRROR_HISTORY, LEVEL_MIRRORS};
use crate::metadata::image::{
    Image, LinkHistory, Mirror, MirrorHistory, MirrorLink, ProducerIdJump,
};
use crate::metadata::record::Record;

/// Returns the record that stores as much of a mirror as the metadata level allows, unless nothing has changed.
pub(super) fn mirror_record(image: &Image, name: &Arc<str>, mut mirror: Mirror) -> Option<Record> {
    if !image.has_mirror_history() {
        mirror.history = MirrorHistory::default();
    }
    if !image.has_mirror_hazards() {
        mirror.spec.accepted.clear();
    }
    let is_changed = image.mirror(name).is_none_or(|stored| **stored != mirror);
    is_changed.then(|| Record::Mirror { name: Arc::clone(name), mirror: Some(Arc::new(mirror)) })
}

/// Like [`mirror_record`], for a link.
pub(super) fn link_record(
    image: &Image,
    topic_id: TopicId,
    mut link: MirrorLink,
) -> Option<Record> {
    if !image.has_mirror_history() {
        link.history = LinkHistory::default();
    }
    let stored = image.topic_by_id(topic_id).and_then(|topic| topic.link.as_deref());
    (stored != Some(&link)).then(|| Record::MirrorLink { topic_id, link: Some(Arc::new(link)) })
}

/// Returns a mirror that would do harm without its history: it would copy moved topics and groups again, or a
/// standby's own retention or ACLs.
pub(in crate::metadata) fn mirror_that_needs_history(image: &Image) -> Option<Arc<str>> {
    let mut unfinished = image.mirrors().filter(|(_, mirror)| !mirror.state.is_promoted());
    let found = unfinished.find(|(name, mirror)| {
        let mut links = image.read_only_topics(name).map(|(_, link)| link);
        !mirror.history.moved_groups.is_empty()
            || !mirror.history.moved_topics.is_empty()
            || links.any(|link| {
                link.holds_back_deletions() || (mirror.spec.acls && link.history.generation > 1)
            })
    });
    found.map(|(name, _)| Arc::clone(name))
}

/// Returns the records that discard the histories and accepted hazards, if `level` cannot store them.
pub(in crate::metadata) fn mirror_history_removals(image: &Image, level: i16) -> Vec<Record> {
    let mut records = Vec::new();
    for (name, mirror) in image.mirrors().filter(|_| level < LEVEL_HAZARDS) {
        let mut mirror = Mirror::clone(mirror);
        mirror.spec.accepted.clear();
        if level < LEVEL_MIRROR_HISTORY {
            mirror.history = MirrorHistory::default();
        }
        records.extend(mirror_record(image, name, mirror));
    }
    if level >= LEVEL_MIRROR_HISTORY {
        return records;
    }
    for source in image.former_sources() {
        records.push(Record::FormerMirror { source: Arc::clone(source), former: None });
    }
    // A lower level removes the links themselves.
    for topic in image.topics().chain(image.deleted_topics()).filter(|_| level >= LEVEL_MIRRORS) {
        if let Some(link) = &topic.link {
            let history = LinkHistory::default();
            records.extend(link_record(
                image,
                topic.id,
                MirrorLink { history, ..MirrorLink::clone(link) },
            ));
        }
    }
    records
}

/// Lists what earlier mirrors have left, with the records that discard it.
pub(in crate::metadata) fn mirror_state_removals(image: &Image) -> Vec<(String, Record)> {
    let links = image.topics().filter(|it| it.link.is_some()).map(|topic| {
        let description = format!("topic {} has producer IDs of another cluster", topic.name);
        (description, Record::MirrorLink { topic_id: topic.id, link: None })
    });
    let jump = (image.producer_id_jump() != ProducerIdJump::default()).then(|| {
        let record = Record::ProducerIdJump(ProducerIdJump::default());
        ("the cluster has had a mirror".to_owned(), record)
    });
    links.chain(jump).collect()
}
