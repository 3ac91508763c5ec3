//! A fetcher's work on one partition: what to ask for next, and what to do with the answer.

use std::sync::Arc;

use broker_base::ids::PartitionId;
use broker_replicas::partition::{Acks, FetchIsolation, MirrorRole, PartitionRef};
use broker_transfer::log_reader::{LogReader, Reader};
use engine::Offset;
use engine::fetch_session::PartitionFetch;
use engine::log::admit::Origin;
use engine::mirror::{CopyState, Fetched, NextStep, RecordCount, has_removed_records};
use storage::AppendError;
use wire::fetch::response::PartitionData;
use wire::mirror::StopReason;
use wire::record::{Header, batch};
use wire::{ErrorCode, Records};
use world::tasks::TaskHandle;

use super::{BACKOFF, Fetcher, RESPONSE_BYTES_MAX, SHORT_WAIT};
use crate::copier::{Copier, Entry, SourceLeader};
use crate::source::error_name;

/// How many empty batches at the end of a log are skipped to find one that can be compared.
const EMPTY_BATCHES_MAX: usize = 8;

/// Why the mirror may not append to a partition now.
enum Unwritable {
    /// Its role is changing, or it waits for disk space.
    Waiting,
    /// It rejects records with this error.
    Failing(String),
}

fn first_chunk(records: Option<&Records>) -> &[u8] {
    records.and_then(|records| records.chunks().next()).map_or(&[], |chunk| &chunk[..])
}

impl Fetcher<'_> {
    fn writable(&self, id: PartitionId) -> Result<PartitionRef, Unwritable> {
        let Copier { replicas, name, .. } = self.copier;
        let partition =
            replicas.partition(id).map_err(|error| Unwritable::Failing(error.to_string()))?;
        // The controller counts on this once the partition has been reported as no longer copying.
        let is_copying = replicas
            .node
            .state()
            .image
            .mirror(name)
            .is_some_and(|mirror| mirror.state.is_copying());
        if !is_copying
            || !matches!(&partition.borrow().settings().mirror, MirrorRole::ReadOnly(mirror) if mirror == name)
            || self.with_entry(id, |entry| entry.epoch) != Some(partition.borrow().leader_epoch())
            || replicas.must_wait_for_space(id)
        {
            return Err(Unwritable::Waiting);
        }
        replicas
            .check_writable(id, Origin::Client, Acks::All)
            .map_err(|error| Unwritable::Failing(error.to_string()))?;
        Ok(partition)
    }

    /// Keeps the partition dirty while it waits for something that no response will report.
    pub(super) fn next_fetch(&mut self, id: PartitionId) -> Option<PartitionFetch> {
        let writable = self.writable(id);
        let now = self.copier.replicas.now();
        let mut is_waiting = true;
        let mut is_behind = false;
        let next = self.with_entry(id, |entry| {
            entry.write_error = None;
            let partition = match writable {
                Ok(partition) => partition,
                Err(Unwritable::Waiting) => return None,
                Err(Unwritable::Failing(error)) => {
                    entry.write_error = Some(error);
                    return None;
                }
            };
            let offsets = partition.borrow().offsets();
            is_waiting = entry.start > offsets.start;
            self.advance_start(&partition, entry.start.min(offsets.high_watermark));
            // One response may be uncommitted while the next is fetched.
            is_behind = offsets.high_watermark < entry.awaited_offset.min(offsets.end);
            if entry.needs_recount
                && entry.state == CopyState::Copying
                && let Some(recount) = entry.first_copy.and_then(RecordCount::recount)
            {
                entry.state = CopyState::Recounting(recount);
            }
            let is_checked = match entry.state.is_appending() {
                true => self.copier.may_append(id, entry),
                false => entry.checked_epoch.is_some(),
            };
            match entry.state.next_step(partition.borrow().log().queued_end()) {
                NextStep::Stop(_) => None,
                NextStep::Fetch(fetch_offset)
                    if is_checked
                        && entry.compaction.is_some()
                        && !is_behind
                        && now.tick >= entry.retry_at =>
                {
                    Some(PartitionFetch {
                        fetch_offset,
                        max_bytes: RESPONSE_BYTES_MAX as i32,
                        current_leader_epoch: entry.source_leader?.epoch,
                        last_fetched_epoch: -1,
                        log_start_offset: -1,
                        unsynced_from: None,
                    })
                }
                NextStep::Fetch(_) | NextStep::FindLastBatch | NextStep::FindSourceStart => {
                    is_waiting = true;
                    None
                }
            }
        })?;
        if is_waiting {
            self.dirty.insert(id);
            self.wait = self.wait.min(if is_behind { SHORT_WAIT } else { BACKOFF / 2 });
        }
        next
    }

    fn advance_start(&self, partition: &PartitionRef, start: Offset) {
        if start > partition.borrow().offsets().start {
            let removal = partition.borrow_mut().advance_start(start);
            if let Some(job) = removal {
                self.copier.replicas.remove_files(partition, job);
            }
        }
    }

    /// Reads the local batch that contains `offset`, or the next one.
    async fn read_local(&self, id: PartitionId, offset: Offset) -> Result<Records, ErrorCode> {
        let reader = Reader::Loader { view: FetchIsolation::Replay, leader_epoch: -1 };
        let reader = LogReader {
            replicas: &self.copier.replicas,
            tiers: &self.copier.tiers,
            reader: &reader,
        };
        let result = Box::pin(reader.read_partition(id, offset, 1)).await;
        result.check().map(|()| result.records)
    }

    pub(super) async fn find_last_batch(&self, id: PartitionId) {
        let Ok(partition) = self.writable(id) else { return };
        let offsets = partition.borrow().offsets();
        let epoch = partition.borrow().leader_epoch();
        let mut end = offsets.end;
        let mut found = None;
        for _ in 0..EMPTY_BATCHES_MAX {
            if end <= offsets.start {
                break;
            }
            let records = match self.read_local(id, end - 1).await {
                Ok(records) => records,
                Err(code) => {
                    return self.fail(id, format!("cannot read the last batch: {}", code.name()));
                }
            };
            let Some(Ok(header)) = records.chunks().next().map(|it| Header::parse(it)) else {
                break;
            };
            if header.record_count > 0 && header.base_offset < end {
                found = Some(header.base_offset.max(offsets.start));
                break;
            }
            end = header.base_offset.min(end - 1);
        }
        if partition.borrow().log().queued_end() == offsets.end {
            self.with_entry(id, |entry| {
                if entry.state == CopyState::Unchecked && entry.epoch == epoch {
                    entry.state.on_last_batch(found);
                }
            });
        }
    }

    fn fail(&self, id: PartitionId, cause: String) {
        self.with_entry(id, |entry| {
            entry.state.reset();
            entry.error = Some(cause);
            entry.retry_at = self.copier.replicas.now().after(BACKOFF);
        });
    }

    /// Returns the write, if it runs in the pool.
    pub(super) async fn process_partition(
        &self,
        id: PartitionId,
        request: &PartitionFetch,
        data: &PartitionData,
    ) -> Option<TaskHandle> {
        let state = self.with_entry(id, |entry| entry.state)?;
        let batches = first_chunk(data.records.as_ref());
        let local = match state {
            CopyState::Comparing(offset) if !batches.is_empty() => {
                match self.read_local(id, offset).await {
                    Ok(records) => records,
                    Err(code) => {
                        self.fail(id, format!("cannot read the last batch: {}", code.name()));
                        return None;
                    }
                }
            }
            _ => Records::EMPTY,
        };
        let Ok(partition) = self.writable(id) else { return None };
        let end = partition.borrow().log().queued_end();
        let is_current = |entry: &mut Entry| {
            entry.state == state
                && state.next_step(end) == NextStep::Fetch(request.fetch_offset)
                && entry.source_leader
                    == Some(SourceLeader {
                        broker: self.leader,
                        epoch: request.current_leader_epoch,
                    })
        };
        if !self.with_entry(id, is_current)? {
            return None;
        }
        if data.error_code != 0 {
            if data.error_code == ErrorCode::OffsetOutOfRange.number() {
                self.with_entry(id, |entry| entry.state.on_out_of_range(request.fetch_offset));
            } else {
                self.fail(id, format!("the source returned {}", error_name(data.error_code)));
            }
            self.copier.refresh_due.notify_one();
            return None;
        }
        if matches!(state, CopyState::Recounting(_)) {
            self.with_entry(id, |entry| {
                entry.state.on_recounted(batches);
                entry.needs_recount = entry.state != CopyState::Copying;
            });
            return None;
        }
        let markers = match state {
            CopyState::Starting(start) => self.markers_for_skip(&partition, batches, start)?,
            _ => Vec::new(),
        };
        let end_min =
            self.with_entry(id, |entry| self.judge(entry, &partition, data, &local))??;
        let replicas = &self.copier.replicas;
        let append = |batches: &[u8], end_min| {
            partition.borrow_mut().append_mirrored(batches, end_min, replicas.now())
        };
        match append(&markers, end).and_then(|()| append(batches, end_min)) {
            Ok(()) => {}
            Err(AppendError::NotContiguous { .. }) => {
                self.with_entry(id, |entry| entry.state.stop(StopReason::Diverged));
            }
            Err(error) => self.fail(id, error.to_string()),
        }
        let has_queued = !partition.borrow().log().queue().is_empty();
        has_queued.then(|| replicas.start_write(&partition))?
    }

    /// The skipped offsets may have had the markers of the open transactions. Returns abort markers that
    /// take their place, or stops the partition if there are too few offsets.
    fn markers_for_skip(
        &self,
        partition: &PartitionRef,
        batches: &[u8],
        start: Offset,
    ) -> Option<Vec<u8>> {
        let partition = partition.borrow();
        let next_copied = Header::parse(batches).map_or(start, |header| header.base_offset);
        let mut skipped = partition.log().queued_end()..next_copied;
        let mut markers = Vec::new();
        if skipped.is_empty() {
            return Some(markers);
        }
        for mut marker in partition.abort_markers(self.copier.replicas.now(), |_| true) {
            let Some(offset) = skipped.next() else {
                self.with_entry(partition.id(), |entry| {
                    entry.diverged_at = partition.log().producers().first_unstable_offset();
                    entry.state.stop(StopReason::OvertakenByRetention);
                });
                return None;
            };
            batch::set_offset_and_epoch(&mut marker, offset, partition.leader_epoch().0);
            markers.extend_from_slice(&marker);
        }
        Some(markers)
    }

    /// If a response is to be appended, returns the offset that the log must then reach.
    fn judge(
        &self,
        entry: &mut Entry,
        partition: &PartitionRef,
        data: &PartitionData,
        local: &Records,
    ) -> Option<Offset> {
        let partition = partition.borrow();
        let id = partition.id();
        let end = partition.log().queued_end();
        let config = Arc::clone(&partition.settings().log);
        let image = &self.copier.replicas.node.state().image;
        let topic = image.topic_by_id(id.topic)?;
        let link = topic.active_link()?;
        let source = entry.compaction?;
        let is_compacted = config.compact
            || source.is_compacted
            || link.history.tombstone_retention.is_some_and(|stored| stored.is_compacted);
        let follows_start = self.copier.follows_start(image, topic)
            && link.is_new_start(id.index, data.log_start_offset);
        let is_skipping = matches!(entry.state, CopyState::Starting(_));
        // After a skip, earlier values of a compacted topic could outlive their tombstones.
        let drops_earlier = follows_start
            || (is_skipping
                && (config.compact
                    || link.is_first_copy(image)
                    || partition.offsets().start == end));
        let starts_empty = end == 0 || (is_skipping && drops_earlier);
        if starts_empty && is_compacted {
            entry.first_copy =
                Some(RecordCount::new(data.log_start_offset.max(0), data.high_watermark));
            entry.needs_recount = false;
        }
        let now_ms = self.copier.replicas.now().wall_ms;
        let retention_ms = [link.tombstone_retention_ms(id.index), source.tombstone_retention_ms]
            .into_iter()
            .flatten()
            .min()
            .unwrap_or(config.tombstone_retention_ms);
        let complete_ms = link.tombstones_complete_ms(image, id.index);
        let is_late =
            complete_ms.is_none_or(|complete_ms| now_ms.saturating_sub(complete_ms) > retention_ms);
        let is_source_idle = entry.first_copy.map(RecordCount::end) == Some(data.high_watermark);
        let fetched = Fetched {
            batches: first_chunk(data.records.as_ref()),
            high_watermark: data.high_watermark,
            end,
            local: first_chunk(Some(local)),
            is_compacted,
            may_miss_tombstones: is_compacted && is_late && !is_source_idle,
            is_history_unknown: complete_ms.is_none() && entry.first_copy.is_none(),
        };
        entry.error = None;
        let end_min = entry.state.on_fetched(&fetched)?;
        entry.needs_recount |=
            is_late && is_source_idle && !starts_empty && has_removed_records(fetched.batches, end);
        // A fetch session reports a new start only once.
        if drops_earlier {
            entry.start = entry.start.max(data.log_start_offset);
        }
        if !self.copier.may_append(id, entry) {
            return None;
        }
        if let Some(count) = &mut entry.first_copy {
            count.add(fetched.batches);
        }
        entry.awaited_offset = end;
        Some(end_min)
    }
}
