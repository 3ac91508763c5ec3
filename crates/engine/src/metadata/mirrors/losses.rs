//! Corrects what a link says about a partition after an unclean election or a restore has shortened its log.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::ids::{Offset, TopicId};
use crate::metadata::image::{Image, MirrorLink};
use crate::metadata::record::Record;

/// Appends the corrected links of the partitions for which a decision records a loss.
pub fn correct_mirror_links(image: &Image, records: &mut Vec<Record>) {
    let written: BTreeMap<TopicId, Option<&Arc<MirrorLink>>> = records
        .iter()
        .filter_map(|record| match record {
            Record::MirrorLink { topic_id, link } => Some((*topic_id, link.as_ref())),
            _ => None,
        })
        .collect();
    let mut corrected = BTreeMap::new();
    for record in records.iter() {
        let Record::Partition { topic_id, index, partition } = record else { continue };
        let Some(loss) = partition.truncations.last() else { continue };
        let topic = image.topic_by_id(*topic_id);
        let Some(link) = written.get(topic_id).copied().unwrap_or_else(|| topic?.link.as_ref())
        else {
            continue;
        };
        let is_known =
            topic.and_then(|topic| topic.partition(*index)?.truncations.last()) == Some(loss);
        let is_repair = link.history.rewinds.get(index) == Some(loss);
        if !is_known && !is_repair {
            let link = corrected.entry(*topic_id).or_insert_with(|| MirrorLink::clone(link));
            forget_from(link, *index, loss.end_offset);
        }
    }
    for (topic_id, link) in corrected {
        records.push(Record::MirrorLink { topic_id, link: Some(Arc::new(link)) });
    }
}

/// Removes the evidence that a partition has the source's records from `end` on.
fn forget_from(link: &mut MirrorLink, index: i32, end: Offset) {
    if let Some(copied_end) =
        link.promotion.as_mut().and_then(|promotion| promotion.ends.get_mut(index as usize))
    {
        if (0..=end).contains(copied_end) {
            return;
        }
        *copied_end = end.min(*copied_end);
    }
    // The lost records may include any tombstone since the first copy. No time at all would mean a first copy.
    let first_copy_ms = if link.history.generation > 1 { 0 } else { link.since_ms };
    if let Some(complete_ms) = &mut link.complete_as_of_ms {
        *complete_ms = first_copy_ms.min(*complete_ms);
    }
    if let Some(adoption) = &mut link.history.adoption {
        adoption.shared_until_ms = None;
    }
}
