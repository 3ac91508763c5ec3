//! One run of a redrive: reads the pending letters, decides on each, and sends them in steps.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use client::admin::OffsetSpec;
use client::group_lock::GroupLock;
use client::{
    Admin, Cluster, ConsumedRecord, Delivered, Isolation, ProducerRecord, TopicMetadata,
    TopicPartition,
};
use error_report::ToReport;

use super::destination::{Destination, SendError};
use super::losses::LossCheck;
use super::progress::SKIPPED;
use super::receipts::{Presence, Receipt, Written};
use super::source::{Origin, Source, consumer_at, is_denied, provenance};
use super::{Bounds, Letter, LetterState, NAMED_MAX, OnLoss, Options, Progress, Summary, Unsent};
use crate::codec::{Decoded, Decoder, Part};
use crate::dead_letter::{has_copy, header, is_added};
use crate::position::find_topic;
use crate::{Error, ProblemKind};

/// The most letters between two commits of the progress.
const STEP_LETTERS: usize = 250;
/// Queued records are sent once their values have this size.
const QUEUED_BYTES_MAX: usize = 8 << 20;

/// Runs a redrive up to the current end, so that records that fail again are left for the next run.
/// It ends early once `is_stopping` is set. `summary` is updated even if it fails.
pub async fn run(
    cluster: Cluster,
    options: &Options,
    is_stopping: &Cell<bool>,
    summary: &mut Summary,
) -> Result<(), Error> {
    let Options { dead_letter_topic, topic, .. } = options;
    if topic == dead_letter_topic || options.destination() == dead_letter_topic {
        return Err(Error::new(ProblemKind::Invalid, "the two topics must differ"));
    }
    let admin = Admin::new(cluster);
    let metadata = find_topic(&admin, dead_letter_topic).await?;
    let bounds = bounds(&admin, dead_letter_topic, &metadata, summary).await?;
    let destination = Destination::open(&admin, options).await?;
    let source = Source::open(&admin, topic).await?;
    let former = former_progress(&admin, options, &source).await?;
    let progress = Progress::load(&admin, dead_letter_topic, topic).await?;
    let mut redrive = Redrive {
        options,
        source,
        former,
        destination,
        decoder: Decoder::new(admin.clone()),
        started_ms: admin.cluster().world().clock.wall_ms(),
        admin,
        progress,
        lock: None,
        former_locks: BTreeMap::new(),
        queued: Vec::new(),
        is_stopping,
        summary,
    };
    let result = Box::pin(redrive.run(&bounds, metadata.id)).await;
    for lock in redrive.former_locks.into_values().chain(redrive.lock) {
        lock.release().await;
    }
    result
}

/// Reads the progress under the names that the two topics had before they were undeleted.
async fn former_progress(
    admin: &Admin,
    options: &Options,
    source: &Source,
) -> Result<Vec<Progress>, Error> {
    let Options { dead_letter_topic, topic, .. } = options;
    let mut former = Vec::new();
    for letters in
        provenance(admin, dead_letter_topic).await?.former_names.iter().chain([dead_letter_topic])
    {
        for jobs in source.provenance.former_names.iter().chain([topic]) {
            if letters != dead_letter_topic || jobs != topic {
                former.push(Progress::load_former(admin, dead_letter_topic, letters, jobs).await?);
            }
        }
    }
    // A topic can have had a name twice.
    former.sort_by(|a, b| a.group.cmp(&b.group));
    former.dedup_by(|a, b| a.group == b.group);
    Ok(former)
}

async fn bounds(
    admin: &Admin,
    topic: &str,
    metadata: &TopicMetadata,
    summary: &mut Summary,
) -> Result<Bounds, Error> {
    let mut all = BTreeSet::new();
    for (index, partition) in &metadata.partitions {
        match partition.leader {
            Some(_) => _ = all.insert(TopicPartition::new(topic, *index)),
            None => summary.offline.push(*index),
        }
    }
    let starts = admin.offsets_or_end(OffsetSpec::Earliest, &all, Isolation::Committed).await?;
    let ends = admin.offsets_or_end(OffsetSpec::Latest, &all, Isolation::Committed).await?;
    Ok(ends
        .into_iter()
        .filter_map(|(it, end)| Some((it.clone(), *starts.get(&it)?..end)))
        .collect())
}

/// A pending letter of the topic.
struct Pending {
    letter: ConsumedRecord,
    origin: Origin,
    /// Its offset, and those without a record before it.
    offsets: Range<i64>,
}

impl Pending {
    fn name(&self) -> Letter {
        Letter {
            partition: self.letter.partition,
            offset: self.letter.offset,
            source_partition: self.origin.partition,
            source_offset: self.origin.offset,
            group: header(&self.letter, "group"),
        }
    }
}

enum Verdict {
    Send(ProducerRecord),
    Duplicate,
    Unselected,
    Missing,
}

struct Redrive<'a> {
    options: &'a Options,
    admin: Admin,
    source: Source,
    destination: Destination,
    decoder: Decoder,
    started_ms: i64,
    progress: Progress,
    /// The progress under former names of the topics.
    former: Vec<Progress>,
    /// Held unless this is a dry run.
    lock: Option<GroupLock>,
    /// The locks of the former progress that this run may change, by group.
    former_locks: BTreeMap<String, GroupLock>,
    queued: Vec<(Pending, ProducerRecord)>,
    is_stopping: &'a Cell<bool>,
    summary: &'a mut Summary,
}

impl Redrive<'_> {
    async fn run(&mut self, bounds: &Bounds, topic_id: wire::Uuid) -> Result<(), Error> {
        self.count_deleted(bounds);
        if self.summary.deleted == 0
            && bounds.iter().all(|(partition, log)| self.pending(partition, log).is_empty())
            && self.check_losses(bounds).await?.is_empty()
        {
            return Ok(());
        }
        if !self.options.dry_run {
            self.lock().await?;
        }
        let settled = self.check_losses(bounds).await?;
        self.count_deleted(bounds);
        // The run that had the lock may have got beyond `bounds`.
        let partitions = bounds.keys().cloned().collect();
        for (partition, end) in self
            .admin
            .offsets_or_end(OffsetSpec::Latest, &partitions, Isolation::Uncommitted)
            .await?
        {
            self.progress.observe_end(partition.partition, end);
        }
        for (partition, log) in bounds {
            self.progress.set_topic_id(partition.partition, topic_id);
            self.recall_sent(partition, log).await?;
        }
        self.store_all(bounds, &settled).await?;
        if self.is_done() {
            return Ok(());
        }
        for (partition, log) in bounds {
            self.redrive_partition(partition, log).await?;
        }
        Ok(())
    }

    /// Takes the progress, and that under former names if this run may settle a loss in it.
    async fn lock(&mut self) -> Result<(), Error> {
        let letters = &self.options.dead_letter_topic;
        self.lock = Some(self.progress.lock(&self.admin).await?);
        self.progress.reload(&self.admin, letters).await?;
        for former in &mut self.former {
            former.reload(&self.admin, letters).await?;
            if self.options.on_loss != OnLoss::Report && !former.is_empty() {
                self.former_locks.insert(former.group.clone(), former.lock(&self.admin).await?);
                former.reload(&self.admin, letters).await?;
            }
        }
        Ok(())
    }

    /// Stores the `settled` groups last, so that a receipt stays until its letters are pending under all names.
    async fn store_all(
        &mut self,
        bounds: &Bounds,
        settled: &BTreeSet<String>,
    ) -> Result<(), Error> {
        if self.former_locks.is_empty() {
            return Ok(());
        }
        let Some(lock) = &self.lock else { return Ok(()) };
        let former = self.former.iter_mut();
        let former = former.filter_map(|it| Some((self.former_locks.get(&it.group)?, it)));
        let mut all: Vec<_> = former.chain([(lock, &mut self.progress)]).collect();
        all.sort_by_key(|(_, progress)| settled.contains(&progress.group));
        for (lock, progress) in all {
            for partition in bounds.keys() {
                progress.make_room(&self.admin, partition).await?;
                progress.store(lock, partition, 0).await?;
            }
        }
        Ok(())
    }

    fn count_deleted(&mut self, bounds: &Bounds) {
        self.summary.deleted = bounds
            .iter()
            .map(|(it, log)| self.progress.pending_before(it.partition, log.start))
            .sum();
    }

    /// Looks for the records of earlier runs. Returns the groups whose receipts have changed, and must be stored.
    async fn check_losses(&mut self, bounds: &Bounds) -> Result<BTreeSet<String>, Error> {
        self.summary.lost.clear();
        self.summary.unchecked.clear();
        let mut changed = BTreeSet::new();
        let mut all: Vec<_> = [&mut self.progress].into_iter().chain(&mut self.former).collect();
        for index in 0..all.len() {
            let progress = all.remove(index);
            let is_stored = index == 0 || self.options.on_loss != OnLoss::Report;
            let mut check = LossCheck::new(&self.admin, self.options);
            if Box::pin(check.run(progress, self.summary)).await && is_stored {
                changed.insert(progress.group.clone());
            }
            Box::pin(check.make_pending(progress, &mut all, &self.source, bounds)).await?;
            all.insert(index, progress);
        }
        Ok(changed)
    }

    fn pending(&self, partition: &TopicPartition, log: &Range<i64>) -> Range<i64> {
        self.progress.first_pending(partition.partition).max(log.start)..log.end
    }

    /// Reads the letters of earlier runs, because pending ones can stand for the same records.
    async fn recall_sent(
        &mut self,
        partition: &TopicPartition,
        log: &Range<i64>,
    ) -> Result<(), Error> {
        let end = self.progress.end(partition.partition).min(log.end);
        let sent = LetterState::Sent(self.options.destination());
        let mut consumer =
            consumer_at(self.admin.cluster(), partition, log.start, Isolation::Committed);
        while consumer.positions()[partition] < end && !self.is_done() {
            for letter in consumer.poll().await? {
                self.progress.observe(
                    letter.partition,
                    letter.offset,
                    letter.leader_epoch,
                    letter.timestamp,
                );
                if self.progress.state(letter.partition, letter.offset) == sent
                    && let Some(origin) = self.source.origin(&letter)
                {
                    self.source.note_sent(origin, &letter);
                }
            }
        }
        Ok(())
    }

    fn is_done(&self) -> bool {
        self.is_stopping.get() || self.options.count == Some(self.summary.sent)
    }

    async fn redrive_partition(
        &mut self,
        partition: &TopicPartition,
        log: &Range<i64>,
    ) -> Result<(), Error> {
        let mut next = self.pending(partition, log).start;
        let mut consumer = consumer_at(self.admin.cluster(), partition, next, Isolation::Committed);
        // Nothing is sent unless the progress can be stored.
        self.make_room(partition).await?;
        self.store(partition, log.start).await?;
        while consumer.positions()[partition] < log.end && !self.is_done() {
            let letters = consumer.poll().await?.into_iter();
            let mut letters = letters.take_while(|it| it.offset < log.end).peekable();
            while letters.peek().is_some() && !self.is_done() {
                self.make_room(partition).await?;
                let result = self.step(letters.by_ref().take(STEP_LETTERS), &mut next).await;
                let stored = self.store(partition, log.start).await;
                self.summary.may_repeat |= stored.is_err();
                result.and(stored)?;
            }
        }
        Ok(())
    }

    async fn make_room(&mut self, partition: &TopicPartition) -> Result<(), Error> {
        match self.lock {
            Some(_) => self.progress.make_room(&self.admin, partition).await,
            None => Ok(()),
        }
    }

    async fn store(&mut self, partition: &TopicPartition, log_start: i64) -> Result<(), Error> {
        match &self.lock {
            Some(lock) => self.progress.store(lock, partition, log_start).await,
            None => Ok(()),
        }
    }

    /// Handles consecutive letters. `next` is the offset after the previous one.
    async fn step(
        &mut self,
        letters: impl Iterator<Item = ConsumedRecord>,
        next: &mut i64,
    ) -> Result<(), Error> {
        for letter in letters {
            let offsets = std::mem::replace(next, letter.offset + 1)..letter.offset + 1;
            self.progress.observe(
                letter.partition,
                letter.offset,
                letter.leader_epoch,
                letter.timestamp,
            );
            if self.progress.state(letter.partition, letter.offset) != LetterState::Pending {
                continue;
            }
            let Some(origin) = self.source.origin(&letter) else {
                self.summary.unrelated += 1;
                self.progress.mark(letter.partition, offsets, self.options.destination());
                continue;
            };
            // A letter is a duplicate only once the other one has been written.
            if self
                .queued
                .iter()
                .any(|(it, _)| self.source.local(it.origin) == self.source.local(origin))
            {
                self.flush().await?;
            }
            self.handle(Pending { letter, origin, offsets }).await?;
            let values = self.queued.iter().filter_map(|(_, it)| it.value.as_deref());
            if self.options.count == Some(self.summary.sent + self.queued.len())
                || values.map(<[u8]>::len).sum::<usize>() >= QUEUED_BYTES_MAX
            {
                self.flush().await?;
            }
            if self.is_done() {
                break;
            }
        }
        self.flush().await
    }

    async fn handle(&mut self, mut pending: Pending) -> Result<(), Error> {
        match self.decide(&mut pending).await {
            Ok(Verdict::Send(record)) => self.queued.push((pending, record)),
            Ok(Verdict::Duplicate) => {
                self.summary.duplicates += 1;
                self.progress.mark(
                    pending.letter.partition,
                    pending.offsets,
                    self.options.destination(),
                );
            }
            Ok(Verdict::Unselected) => self.summary.unselected += 1,
            Ok(Verdict::Missing) => {
                let Origin { partition, offset, .. } = pending.origin;
                let reason = format!(
                    "{}-{partition} no longer has offset {offset}, and its dead letter has no copy",
                    self.options.topic
                );
                self.summary.missing += usize::from(self.options.skip_missing);
                self.leave(pending, reason, self.options.skip_missing);
            }
            Err(error) if concerns_one_letter(&error) => {
                self.leave(pending, error.to_string(), false);
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Restores the letter's content if it has none, and decides what to do with it.
    async fn decide(
        &mut self,
        Pending { letter, origin, .. }: &mut Pending,
    ) -> Result<Verdict, Error> {
        let options = self.options;
        if options.group.is_some() && options.group != header(letter, "group") {
            return Ok(Verdict::Unselected);
        }
        let was_handled = |former: &Progress| {
            header(letter, "topic").as_ref() == Some(&former.topic)
                && matches!(former.state(letter.partition, letter.offset), LetterState::Sent(_))
        };
        if self.former.iter().any(was_handled) {
            return Ok(Verdict::Duplicate);
        }
        let mut timestamp = header(letter, "timestamp");
        let mut has_content = has_copy(letter);
        if (!has_content || (options.keep_timestamps && timestamp.is_none()))
            && let Some(original) = self.source.original(*origin, letter).await?
        {
            timestamp = Some(original.timestamp);
            if !has_content {
                (letter.key, letter.value) = (original.key, original.value);
                letter.headers.splice(..0, original.headers);
                has_content = true;
            }
        }
        if !self.matches(letter).await? {
            return Ok(Verdict::Unselected);
        } else if self.source.was_sent(*origin, letter).await? {
            return Ok(Verdict::Duplicate);
        } else if !has_content {
            return Ok(Verdict::Missing);
        } else if letter.key.is_some() && self.destination.may_be_compacted {
            return Err(Error::new(
                ProblemKind::Refused,
                format!(
                    "it has a key and {} may be compacted; get DescribeConfigs on that topic, or use --allow-compacted",
                    options.destination()
                ),
            ));
        }
        self.check_contexts(letter).await?;
        Ok(Verdict::Send(ProducerRecord {
            topic: options.destination().to_owned(),
            partition: Some(self.destination.partition(letter, origin.partition, options)),
            key: letter.key.clone(),
            value: letter.value.clone(),
            headers: letter.headers.iter().filter(|(name, _)| !is_added(name)).cloned().collect(),
            timestamp: if options.keep_timestamps { timestamp } else { None },
        }))
    }

    /// Fails if a schema id would mean another schema in the destination.
    async fn check_contexts(&mut self, letter: &ConsumedRecord) -> Result<(), Error> {
        let Some(destination) = &self.options.to else { return Ok(()) };
        for part in Part::ALL.into_iter().filter(|part| part.is_framed(letter)) {
            if let Some(from) = self.decoder.context(&self.options.topic, part).await
                && self.decoder.context(destination, part).await.is_some_and(|to| to != from)
            {
                return Err(Error::new(
                    ProblemKind::Refused,
                    format!(
                        "{destination} uses another schema context; give it the klamm.schema.{}.subject of {}",
                        part.name(),
                        self.options.topic
                    ),
                ));
            }
        }
        Ok(())
    }

    async fn matches(&mut self, letter: &ConsumedRecord) -> Result<bool, Error> {
        let Some(filter) = &self.options.filter else { return Ok(true) };
        let mut decoded = letter.clone();
        for part in Part::ALL.into_iter().filter(|it| filter.reads(*it) && it.is_framed(letter)) {
            match (self.decoder.decode(letter, part).await?, part) {
                (Decoded::Unchanged, _) => {}
                (Decoded::Json { json, .. }, Part::Key) => decoded.key = Some(json.into()),
                (Decoded::Json { json, .. }, Part::Value) => decoded.value = Some(json.into()),
                (Decoded::Failed(error), _) => {
                    return Err(Error::new(
                        ProblemKind::Unreadable,
                        error.to_report().context(format_args!(
                            "cannot decode the {} for the filter",
                            part.name()
                        )),
                    ));
                }
            }
        }
        Ok(filter.matches(&decoded))
    }

    /// Sends the queued records. Fails if the user may not write at all.
    async fn flush(&mut self) -> Result<(), Error> {
        let (letters, records): (Vec<_>, Vec<_>) = self.queued.drain(..).unzip();
        let results: Vec<_> = match self.options.dry_run {
            true => records.iter().map(|it| self.destination.preview(it).map(|()| None)).collect(),
            false => {
                self.destination.send(&records).await.into_iter().map(|it| it.map(Some)).collect()
            }
        };
        let mut outcome = Ok(());
        for ((pending, record), result) in letters.into_iter().zip(&records).zip(results) {
            match result {
                Ok(delivered) => {
                    if let Some(delivered) = delivered {
                        self.add_receipt(&pending, record, &delivered);
                    }
                    self.summary.sent += 1;
                    if self.summary.letters.len() < NAMED_MAX {
                        self.summary.letters.push(pending.name());
                    }
                    self.source.note_sent(pending.origin, &pending.letter);
                    self.progress.mark(
                        pending.letter.partition,
                        pending.offsets,
                        self.options.destination(),
                    );
                }
                Err(SendError::Refused(reason)) => {
                    self.summary.refused += usize::from(self.options.skip_refused);
                    self.leave(pending, reason, self.options.skip_refused);
                }
                Err(SendError::Failed(error)) if is_denied(&error) => outcome = Err(error.into()),
                Err(SendError::Failed(error)) => {
                    self.summary.may_repeat |= error.code().is_none();
                    self.leave(pending, error.to_string(), false);
                }
            }
        }
        outcome
    }

    fn add_receipt(&mut self, pending: &Pending, record: &ProducerRecord, delivered: &Delivered) {
        let written = delivered.offset.map(|offset| {
            let written = Written::new(offset, delivered.timestamp, record.value.as_deref());
            (delivered.partition, written)
        });
        let receipt = Receipt {
            destination: record.topic.clone(),
            topic_id: self.destination.topic_id,
            started_ms: self.started_ms,
            letters: pending.offsets.clone().into(),
            may_be_compacted: self.options.allow_compacted,
            presence: Presence::Kept,
            loss_mark: self.destination.loss_mark,
            is_partial: false,
            last_records: written.into_iter().collect(),
        };
        self.progress.add_receipt(pending.letter.partition, receipt);
    }

    /// Names a letter that was not sent, and gives it up or leaves it pending.
    fn leave(&mut self, pending: Pending, reason: String, gives_up: bool) {
        if self.summary.unsent.len() < NAMED_MAX {
            self.summary.unsent.push(Unsent { letter: pending.name(), reason });
        }
        if gives_up {
            self.progress.mark(pending.letter.partition, pending.offsets, SKIPPED);
        } else {
            self.summary.failed += 1;
        }
    }
}

/// Whether other letters can succeed. After a timeout, each would wait as long.
fn concerns_one_letter(error: &Error) -> bool {
    match error {
        Error::Found(problem) => problem.kind != ProblemKind::NotFound,
        Error::Client(error) => !error.is_retriable(),
        Error::Registry(error) => error.kind().is_some(),
    }
}
