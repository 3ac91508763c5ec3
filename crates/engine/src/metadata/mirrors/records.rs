//! Builds the records that store mirrors and links.

use std::sync::Arc;

use crate::ids::TopicId;
use crate::metadata::image::{Image, Mirror, MirrorLink};
use crate::metadata::record::Record;

/// Returns the record that stores a mirror, unless nothing has changed.
pub(super) fn mirror_record(image: &Image, name: &Arc<str>, mirror: Mirror) -> Option<Record> {
    let is_changed = image.mirror(name).is_none_or(|stored| **stored != mirror);
    is_changed.then(|| Record::Mirror { name: Arc::clone(name), mirror: Some(Arc::new(mirror)) })
}

/// Like [`mirror_record`], for a link.
pub(super) fn link_record(image: &Image, topic_id: TopicId, link: MirrorLink) -> Option<Record> {
    let stored = image.topic_by_id(topic_id).and_then(|topic| topic.link.as_deref());
    (stored != Some(&link)).then(|| Record::MirrorLink { topic_id, link: Some(Arc::new(link)) })
}
