//! Finds the earlier runs whose records are no longer in their destination.

use std::collections::btree_map::{BTreeMap, Entry};

use client::{Admin, ConsumedRecord, Isolation};

use super::receipts::{Presence, Receipt};
use super::source::{Source, consumer_at, is_denied};
use super::{Bounds, LetterState, Loss, OnLoss, Options, Progress, Summary};
use crate::Error;

/// Checks receipts against their destinations.
pub(super) struct LossCheck<'a> {
    admin: &'a Admin,
    options: &'a Options,
    destinations: BTreeMap<String, Source>,
    /// The dropped receipts whose letters must become pending, with their dead-letter partition.
    to_resend: Vec<(i32, Receipt)>,
}

impl<'a> LossCheck<'a> {
    pub(super) fn new(admin: &'a Admin, options: &'a Options) -> Self {
        Self { admin, options, to_resend: Vec::new(), destinations: BTreeMap::new() }
    }

    /// Updates the progress and the summary. Returns whether a receipt has changed.
    pub(super) async fn run(&mut self, progress: &mut Progress, summary: &mut Summary) -> bool {
        let now_ms = self.admin.cluster().world().clock.wall_ms();
        let mut has_changed = false;
        for (partition, receipt) in progress.receipts() {
            let destination = self.current_name(&receipt).await;
            // Another topic has taken the former name, and shares its progress.
            if destination == progress.topic && progress.topic != self.options.topic {
                continue;
            }
            // The flags apply only to this run's destination.
            let is_chosen = destination == self.options.destination();
            let on_loss = if is_chosen { self.options.on_loss } else { OnLoss::Report };
            match (self.presence(&destination, &receipt).await, on_loss) {
                (Err(Error::Client(error)), _) if is_denied(&error) && !is_chosen => continue,
                (Err(error), _) => {
                    summary.unchecked.insert(destination, error.to_string());
                    continue;
                }
                (Ok(Presence::Kept), _) if !receipt.is_expired(now_ms) => continue,
                (Ok(Presence::Kept), _) | (Ok(_), OnLoss::Skip) => {}
                (Ok(presence), OnLoss::Report) => {
                    summary.lost.push(Loss {
                        partition,
                        first_offset: receipt.letters.start(),
                        last_offset: receipt.letters.end() - 1,
                        letters: receipt.letters.count_below(i64::MAX),
                        destination,
                        is_certain: presence == Presence::Lost,
                    });
                    if receipt.is_lost() {
                        continue;
                    }
                    let lost =
                        Receipt { presence, last_records: BTreeMap::new(), ..receipt.clone() };
                    progress.add_receipt(partition, lost);
                }
                (Ok(_), OnLoss::Resend) => {
                    self.to_resend.push((partition, receipt.clone()));
                }
            }
            progress.drop_receipt(partition, &receipt);
            has_changed = true;
        }
        has_changed
    }

    /// Makes the letters that are to be sent again pending. That includes the other letters of their
    /// records, for which they would otherwise count as duplicates. So they do in `others`, the
    /// progress under the topics' other names.
    pub(super) async fn make_pending(
        &self,
        progress: &mut Progress,
        others: &mut [&mut Progress],
        source: &Source,
        bounds: &Bounds,
    ) -> Result<(), Error> {
        if self.to_resend.is_empty() {
            return Ok(());
        }
        let origin = |letter: &ConsumedRecord| source.origin(letter).map(|it| source.local(it));
        let mut lost = BTreeMap::new();
        self.read_letters(bounds, |letter| {
            let state = progress.state(letter.partition, letter.offset);
            let sent_by = self.to_resend.iter().find(|(partition, receipt)| {
                *partition == letter.partition
                    && receipt.letters.end_around(letter.offset).is_some()
                    && state == LetterState::Sent(&receipt.destination)
            });
            lost.extend(origin(letter).zip(sent_by.map(|(_, receipt)| &receipt.destination)));
        })
        .await?;
        for (partition, receipt) in &self.to_resend {
            for letters in receipt.letters.iter() {
                progress.unmark(*partition, letters, &receipt.destination);
            }
        }
        self.read_letters(bounds, |letter| {
            let Some(destination) = origin(letter).and_then(|it| lost.get(&it)) else { return };
            let offsets = letter.offset..letter.offset + 1;
            progress.unmark(letter.partition, offsets.clone(), destination);
            for other in &mut *others {
                if let LetterState::Sent(topic) = other.state(letter.partition, letter.offset) {
                    let topic = topic.to_owned();
                    other.unmark(letter.partition, offsets.clone(), &topic);
                }
            }
        })
        .await
    }

    async fn read_letters(
        &self,
        bounds: &Bounds,
        mut visit: impl FnMut(&ConsumedRecord),
    ) -> Result<(), Error> {
        for (partition, log) in bounds {
            let mut consumer =
                consumer_at(self.admin.cluster(), partition, log.start, Isolation::Committed);
            while consumer.positions()[partition] < log.end {
                consumer.poll().await?.iter().for_each(&mut visit);
            }
        }
        Ok(())
    }

    /// Returns the name that a receipt's destination has now. An undelete can change it.
    async fn current_name(&mut self, receipt: &Receipt) -> String {
        let options = self.options;
        for name in [options.destination(), &options.topic] {
            if self.open(name).await.is_ok_and(|topic| topic.was_renamed_since(receipt)) {
                return name.to_owned();
            }
        }
        receipt.destination.clone()
    }

    async fn presence(&mut self, destination: &str, receipt: &Receipt) -> Result<Presence, Error> {
        if receipt.is_lost() {
            return Ok(receipt.presence);
        }
        self.open(destination).await?.presence(receipt).await
    }

    async fn open(&mut self, name: &str) -> Result<&mut Source, Error> {
        Ok(match self.destinations.entry(name.to_owned()) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(Source::open(self.admin, name).await?),
        })
    }
}
