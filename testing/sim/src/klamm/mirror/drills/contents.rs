//! Reads a cluster with ordinary client requests. It shares no code with the mirror's own comparisons.

use client::admin::{AclFilter, ConfigResource, PatternType};
use client::{Admin, Error, TopicPartition};

use super::super::{GROUP, Run, Side};
use super::changes::{QUEUE, RETENTION};
use crate::checks::drills::Contents;
use crate::checks::mirror::key_of;
use crate::klamm::VIEWS;

impl Run {
    /// Returns everything that a mirror copies, or only what belongs to one topic.
    pub(super) async fn contents(&self, side: &Side, only_topic: Option<&str>) -> Contents {
        let mut topics = self.retry(side, async |admin| admin.topics(None).await).await.topics;
        topics
            .retain(|name, topic| !topic.is_internal && only_topic.is_none_or(|only| only == name));
        let names: Vec<&String> = topics.keys().collect();
        let mut contents = self
            .retry(side, async |admin| read_metadata(admin, &names, only_topic.is_none()).await)
            .await;
        for (topic, metadata) in &topics {
            for name in metadata.partitions.keys().map(|index| TopicPartition::new(topic, *index)) {
                let log = self.read(side, &name).await;
                contents.insert(format!("the end of {name}"), log.end.to_string());
                for (offset, record) in log.committed {
                    let place = if topic == VIEWS {
                        format!("key {}", key_of(record))
                    } else {
                        format!("offset {offset}")
                    };
                    contents.insert(format!("{place} of {name}"), record.to_string());
                }
            }
        }
        contents
    }
}

async fn read_metadata(
    admin: &Admin,
    topics: &[&String],
    with_groups: bool,
) -> Result<Contents, Error> {
    let mut contents = Contents::new();
    let acls = admin.describe_acls(&AclFilter::default()).await?;
    for topic in topics {
        let settings =
            admin.describe_configs(&ConfigResource::Topic((*topic).clone()), false).await?;
        for key in [RETENTION, "cleanup.policy"] {
            contents.insert(format!("{key} of {topic}"), format!("{:?}", settings[key].value));
        }
        let applying = acls.iter().filter(|acl| match acl.pattern_type {
            PatternType::Prefixed => topic.starts_with(&acl.resource_name),
            _ => **topic == acl.resource_name,
        });
        // A second ACL for the same right would outlast the revocation of the first.
        for acl in applying {
            contents
                .entry(format!("the right of {} on {topic}", acl.principal))
                .or_default()
                .push_str("Read ");
        }
    }
    if with_groups {
        contents.extend(admin.group_overrides(QUEUE).await?);
        for (name, committed) in admin.fetch_offsets(GROUP).await? {
            contents.insert(
                format!("the group's offset in {name}"),
                format!("{} ({})", committed.offset, committed.metadata),
            );
        }
    }
    Ok(contents)
}
