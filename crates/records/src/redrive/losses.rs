//! Finds the earlier runs whose records are no longer in their destination.

use std::collections::BTreeSet;
use std::collections::btree_map::{BTreeMap, Entry};

use client::{Admin, ConsumedRecord, Isolation};

use super::receipts::Receipt;
use super::source::{Presence, Source, consumer_at, is_denied};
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
        summary.lost.clear();
        summary.unchecked.clear();
        for (partition, receipt) in progress.receipts() {
            // The flags apply only to this run's destination.
            let is_chosen = receipt.destination == self.options.destination();
            let on_loss = if is_chosen { self.options.on_loss } else { OnLoss::Report };
            match (self.presence(&receipt).await, on_loss) {
                (Err(Error::Client(error)), _) if is_denied(&error) && !is_chosen => continue,
                (Err(error), _) => {
                    summary.unchecked.insert(receipt.destination, error.to_string());
                    continue;
                }
                (Ok(Presence::Kept), _) if !receipt.is_expired(now_ms) => continue,
                (Ok(Presence::Lost), OnLoss::Report) => {
                    summary.lost.push(Loss {
                        partition,
                        first_offset: receipt.letters.start(),
                        last_offset: receipt.letters.end() - 1,
                        letters: receipt.letters.count_below(i64::MAX),
                        destination: receipt.destination.clone(),
                    });
                    if receipt.is_lost {
                        continue;
                    }
                    let lost =
                        Receipt { is_lost: true, last_records: BTreeMap::new(), ..receipt.clone() };
                    progress.add_receipt(partition, lost);
                }
                (Ok(Presence::Lost), OnLoss::Resend) => {
                    self.to_resend.push((partition, receipt.clone()));
                }
                (Ok(Presence::Kept), _) | (Ok(Presence::Lost), OnLoss::Skip) => {}
            }
            progress.drop_receipt(partition, &receipt);
            has_changed = true;
        }
        has_changed
    }

    /// Makes the letters that are to be sent again pending. That includes the other letters of their
    /// records, for which they would otherwise count as duplicates.
    pub(super) async fn make_pending(
        &self,
        progress: &mut Progress,
        source: &Source,
        bounds: &Bounds,
    ) -> Result<(), Error> {
        if self.to_resend.is_empty() {
            return Ok(());
        }
        let destination = self.options.destination();
        let origin = |letter: &ConsumedRecord| source.origin(letter).map(|it| source.local(it));
        let mut lost = BTreeSet::new();
        self.read_letters(bounds, |letter| {
            let has_letter = |(partition, receipt): &(i32, Receipt)| {
                *partition == letter.partition
                    && receipt.letters.end_around(letter.offset).is_some()
            };
            if self.to_resend.iter().any(has_letter)
                && progress.state(letter.partition, letter.offset) == LetterState::Sent(destination)
            {
                lost.extend(origin(letter));
            }
        })
        .await?;
        for (partition, receipt) in &self.to_resend {
            for letters in receipt.letters.iter() {
                progress.unmark(*partition, letters, destination);
            }
        }
        self.read_letters(bounds, |letter| {
            if origin(letter).is_some_and(|it| lost.contains(&it)) {
                progress.unmark(letter.partition, letter.offset..letter.offset + 1, destination);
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

    async fn presence(&mut self, receipt: &Receipt) -> Result<Presence, Error> {
        if receipt.is_lost {
            return Ok(Presence::Lost);
        }
        let topic = match self.destinations.entry(receipt.destination.clone()) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                entry.insert(Source::open(self.admin, &receipt.destination).await?)
            }
        };
        topic.presence(receipt).await
    }
}
