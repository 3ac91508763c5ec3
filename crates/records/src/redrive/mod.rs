//! Sends dead letters back to their topic, or to another one.
//!
//! The user names the destination, so headers in the dead-letter topic cannot direct writes elsewhere. One run at a
//! time holds the progress, and stores it after each step. A run that is killed can repeat that step's records, but
//! loses none.

mod destination;
mod losses;
mod progress;
mod ranges;
mod receipts;
mod run;
mod source;

use std::collections::BTreeMap;
use std::ops::Range;

use client::TopicPartition;

pub use self::progress::{LetterState, Progress};
pub use self::run::run;
use crate::filter::Filter;

/// The most letters that a [`Summary`] names in each list.
const NAMED_MAX: usize = 100;

/// The offsets of each partition of the dead-letter topic.
type Bounds = BTreeMap<TopicPartition, Range<i64>>;

/// What to do about letters whose redriven records the destination has lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnLoss {
    /// Name them. The user decides, because their jobs may have been done before the loss.
    #[default]
    Report,
    /// Make them pending again.
    Resend,
    /// Count them as sent.
    Skip,
}

/// What to send back.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The topic that holds the dead letters.
    pub dead_letter_topic: String,
    /// The topic whose dead letters are sent back.
    pub topic: String,
    /// The topic to write to instead.
    pub to: Option<String>,
    /// Selects the letters of one group.
    pub group: Option<String>,
    /// Selects the letters that match, with their content restored and decoded.
    pub filter: Option<Filter>,
    /// The most records to send.
    pub count: Option<usize>,
    /// Whether to give up dead letters that have no content and whose original has been deleted.
    pub skip_missing: bool,
    /// Whether to give up records that the destination refuses for their size or content.
    pub skip_refused: bool,
    /// What to do if records of earlier runs were lost.
    pub on_loss: OnLoss,
    /// Whether the destination may be compacted.
    pub allow_compacted: bool,
    /// Whether records with a key keep their partition number.
    pub keep_partitions: bool,
    /// Whether records keep their original timestamp, where it is known.
    pub keep_timestamps: bool,
    /// Whether to count the records without sending them.
    pub dry_run: bool,
}

impl Options {
    /// The topic to write to.
    pub fn destination(&self) -> &str {
        self.to.as_deref().unwrap_or(&self.topic)
    }
}

/// A dead letter, as a summary names it.
#[derive(Clone, Debug, serde::Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Letter {
    /// Its partition in the dead-letter topic.
    pub partition: i32,
    /// Its offset there.
    pub offset: i64,
    /// The partition of the failed record.
    pub source_partition: i32,
    /// The offset of the failed record.
    pub source_offset: i64,
    /// The group in which the record failed.
    pub group: Option<String>,
}

/// A letter that could not be sent.
#[derive(Clone, Debug, serde::Serialize)]
pub struct Unsent {
    #[serde(flatten)]
    pub letter: Letter,
    /// The cause.
    pub reason: String,
}

/// The letters of an earlier run, some or all of whose records were lost.
#[derive(Clone, Debug, serde::Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Loss {
    /// Their partition in the dead-letter topic.
    pub partition: i32,
    /// The offset of the first letter.
    pub first_offset: i64,
    /// The offset of the last letter.
    pub last_offset: i64,
    /// How many of the letters in between would be sent again, at most.
    pub letters: i64,
    /// The topic that has lost the records.
    pub destination: String,
    /// False if the records cannot be compared, and the topic may have lost some since.
    pub is_certain: bool,
}

/// What a run has done.
#[derive(Debug, Default, serde::Serialize)]
pub struct Summary {
    /// The records that were sent.
    pub sent: usize,
    /// Dead letters that were given up because their content is gone.
    pub missing: usize,
    /// Dead letters that were given up because the destination refuses them.
    pub refused: usize,
    /// Dead letters whose record was sent for another letter.
    pub duplicates: usize,
    /// Records that are not dead letters of the topic.
    pub unrelated: usize,
    /// Dead letters that the group or filter leaves for another run.
    pub unselected: usize,
    /// Dead letters that could not be sent, and that the next run tries again.
    pub failed: usize,
    /// Offsets that were deleted from the dead-letter topic before a redrive had seen to them.
    pub deleted: i64,
    /// The partitions of the dead-letter topic that were left out, because they have no leader.
    pub offline: Vec<i32>,
    /// The earlier runs whose records were lost.
    pub lost: Vec<Loss>,
    /// Why the records of earlier runs could not be looked for, by destination.
    pub unchecked: BTreeMap<String, String>,
    /// The first letters that were sent.
    pub letters: Vec<Letter>,
    /// The first letters that are missing, refused or failed.
    pub unsent: Vec<Unsent>,
    /// Whether records may have been written without their progress, so that the next run repeats them.
    #[serde(skip)]
    pub may_repeat: bool,
}

impl Summary {
    /// Says which letters the run could not look at or account for.
    pub fn gaps(&self, dead_letter_topic: &str) -> Vec<String> {
        let deleted = (self.deleted > 0).then(|| format!("up to {} letter(s) were deleted from {dead_letter_topic} before they were redriven", self.deleted));
        let offline = self.offline.iter().map(|index| {
            format!("{dead_letter_topic}-{index} has no leader, so its letters stay pending")
        });
        let lost = self.lost.iter().map(|Loss { partition, first_offset, last_offset, letters, destination, is_certain }| {
            let verb = if *is_certain { "has" } else { "may have" };
            format!("{destination} {verb} lost records that were redriven from offsets {first_offset} to {last_offset} of {dead_letter_topic}-{partition} (up to {letters})")
        });
        let unchecked = self.unchecked.iter().map(|(topic, cause)| {
            format!(
                "cannot check whether {topic} still has the records of earlier redrives: {cause}"
            )
        });
        deleted.into_iter().chain(offline).chain(lost).chain(unchecked).collect()
    }
}
