//! Copies the offsets of the source's groups to their coordinators on this cluster.

use std::collections::BTreeMap;

use client::admin::{CommittedOffset, GroupListing, Operation, ResourceType};
use client::{Admin, TopicPartition};
use engine::metadata::CONSUMER_OFFSETS;
use futures_util::{StreamExt, stream};
use wire::mirror::ProblemReason;
use wire::ownership::{Change, ObjectKind};
use wire::sync_mirror::request::{ImportedGroup, ImportedOffset};
use wire::{ErrorCode, SyncMirrorRequest};

use super::Supervisor;
use super::partitions::Measured;
use crate::coordinator::group_partition;
use crate::mirror::lock;
use crate::mirror::source::{Problem, error_name};
use crate::mirror::status::Stage;

/// How many groups are read from the source at once.
const CONCURRENCY: usize = 32;

/// A group of the source with its offsets in mirrored partitions.
#[derive(PartialEq, Eq)]
pub(super) struct SourceGroup {
    pub(super) listing: GroupListing,
    pub(super) offsets: BTreeMap<TopicPartition, CommittedOffset>,
}

fn not_copied(group: &str, cause: impl std::fmt::Display) -> Problem {
    (ProblemReason::GroupsNotCopied, format!("group {group}: {cause}"))
}

fn is_share(group: &GroupListing) -> bool {
    group.protocol_type == "share"
}

impl Supervisor {
    /// Returns the groups that were read.
    pub(super) async fn sync_groups(&self, measured: &Measured) -> Vec<SourceGroup> {
        if self.mirror.spec.groups.is_empty() {
            return Vec::new();
        }
        let (asked_ms, mut problems) = (self.node.now().wall_ms, Vec::new());
        let groups = self.read_groups(measured, &mut problems).await;
        self.store_groups(&groups, measured, &mut problems).await;
        {
            let mut status = lock(&self.status);
            status.group_count = groups.len();
            if problems.iter().all(|(reason, _)| reason.is_notice()) {
                status.groups_as_of_ms = Some(asked_ms);
            }
        }
        self.report(Stage::Groups, problems);
        groups
    }

    async fn read_groups(
        &self,
        measured: &Measured,
        problems: &mut Vec<Problem>,
    ) -> Vec<SourceGroup> {
        let source = Admin::new(measured.source.cluster.clone());
        match source.list_groups().await {
            Ok(mut listed) => {
                listed.retain(|it| self.selection.has_group(&it.id));
                self.groups.replace(listed);
            }
            // While one broker is down, the groups of the others are still copied.
            Err(error) => problems.push((ProblemReason::GroupsNotCopied, error.to_string())),
        }
        let listed = self.groups.borrow().clone();
        let reads = stream::iter(listed).map(async |listing| {
            let offsets = match is_share(&listing) {
                false => source.fetch_offsets(&listing.id).await,
                true => source.share_offsets(&listing.id).await.map(|offsets| {
                    let started = offsets.into_iter().filter(|(_, it)| it.start >= 0);
                    started
                        .map(|(name, it)| {
                            (name, CommittedOffset { offset: it.start, ..Default::default() })
                        })
                        .collect()
                }),
            };
            let offsets = offsets.map(|mut it: BTreeMap<_, _>| {
                it.retain(|partition, _| measured.source.partitions.contains_key(partition));
                it
            });
            (listing, offsets)
        });
        let mut groups = Vec::new();
        for (listing, offsets) in reads.buffered(CONCURRENCY).collect::<Vec<_>>().await {
            match offsets {
                Ok(offsets) if offsets.is_empty() => {}
                Ok(offsets) => groups.push(SourceGroup { listing, offsets }),
                Err(error) => {
                    source.cluster().invalidate_cache();
                    problems.push(not_copied(&listing.id, error));
                }
            }
        }
        groups
    }

    async fn store_groups(
        &self,
        groups: &[SourceGroup],
        measured: &Measured,
        problems: &mut Vec<Problem>,
    ) {
        if !groups.is_empty() && self.node.state().image.topic(CONSUMER_OFFSETS).is_none() {
            // A failure shows below, as a missing coordinator.
            self.channel.create_topics(&self.node.state(), [CONSUMER_OFFSETS.to_owned()]).await;
        }
        let (state, mirror) = (self.node.state(), self.current());
        let context = (&state.image, &self.node.security.config);
        let mut requests = BTreeMap::<_, SyncMirrorRequest>::new();
        for SourceGroup { listing, offsets } in groups {
            if !mirror.allows(context, Operation::Read, ResourceType::Group, &listing.id) {
                problems.push(not_copied(
                    &listing.id,
                    "the user who defined the mirror needs Read on it",
                ));
                continue;
            }
            if let Err(refusal) =
                mirror.check_change(&state.image, ObjectKind::Group, &listing.id, Change::Adopt)
            {
                problems.push(not_copied(&listing.id, refusal));
                continue;
            }
            let Some(coordinator) =
                group_partition(&state, &listing.id).and_then(|it| self.node.leader_of(it))
            else {
                problems.push(not_copied(&listing.id, ErrorCode::CoordinatorNotAvailable.name()));
                continue;
            };
            let offsets = offsets.iter().filter_map(|(partition, committed)| {
                let id = measured.source.partitions[partition];
                // After a failover, new records get the offsets that were not copied.
                let offset = committed.offset.min(measured.reports.get(&id)?.high_watermark);
                let metadata = committed.metadata.as_str().into();
                Some(ImportedOffset {
                    topic_id: id.topic,
                    index: id.index,
                    offset,
                    metadata,
                    ..Default::default()
                })
            });
            requests.entry(coordinator).or_default().groups.push(ImportedGroup {
                group_id: listing.id.as_str().into(),
                is_share: is_share(listing),
                offsets: offsets.collect(),
                ..Default::default()
            });
        }
        let names = |it: &SyncMirrorRequest| {
            it.groups.iter().map(|it| it.group_id.clone()).collect::<Vec<_>>()
        };
        let sent: Vec<_> = requests.iter().map(|(broker, it)| (*broker, names(it))).collect();
        let responses = self.call_brokers(requests).await;
        for (broker, names) in sent {
            for (index, name) in names.iter().enumerate() {
                match responses.get(&broker).and_then(|it| it.groups.get(index)) {
                    None => problems
                        .push(not_copied(name, format_args!("broker {broker} did not respond"))),
                    Some(it) if it.error_code != 0 => {
                        problems.push(not_copied(name, error_name(it.error_code)));
                    }
                    Some(it) if it.is_local => problems.push((
                        ProblemReason::GroupRunsHere,
                        format!("group {name} has run on this cluster, and keeps its offsets"),
                    )),
                    Some(_) => {}
                }
            }
        }
    }
}
