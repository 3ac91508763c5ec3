//! The cases of a replay. Each is a pure function from what was observed to what is done.
//!
//! A replay decides in four steps, because each needs the result of the one before:
//!
//! | Subject | Function |
//! | --- | --- |
//! | The journal's file | [`file_action`] |
//! | Each run | [`run_action`] |
//! | The entries as a whole | [`ending`] |
//! | Each append of the replayed runs, unless a truncation has revoked it | [`append_action`] |

use super::replay::JournalDamage;

/// Whether the directory's format says that its logs are incomplete without a journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Need {
    No,
    Yes,
    /// The directory names no format.
    Unknown,
}

/// What is at the journal's path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FileState {
    Missing,
    /// Neither copy of the header is intact.
    NoHeader,
    /// The entries were read, and every run has ended.
    NoRuns,
    /// It has open runs, or its entries were not read yet.
    MayHaveRuns,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FileAction {
    Nothing,
    Delete,
    /// Keep the file under another name, without reporting damage.
    SetAside,
    /// Report the damage, and set the file aside if there is one.
    Report(JournalDamage),
    Replay,
}

pub(super) fn file_action(need: Need, file: FileState) -> FileAction {
    match (need, file) {
        // A clean stop, or a new directory.
        (Need::No | Need::Unknown, FileState::Missing) => FileAction::Nothing,
        // The file was never used, or was drained.
        (Need::No, FileState::NoRuns) => FileAction::Delete,
        // The file is from an earlier copy of the directory.
        (Need::No, FileState::NoHeader | FileState::MayHaveRuns) => FileAction::SetAside,
        (Need::Yes, FileState::Missing) => FileAction::Report(JournalDamage::Missing),
        (Need::Yes | Need::Unknown, FileState::NoHeader) => {
            FileAction::Report(JournalDamage::Header)
        }
        (Need::Yes | Need::Unknown, FileState::NoRuns | FileState::MayHaveRuns) => {
            FileAction::Replay
        }
    }
}

/// What is known about a run. A fact that was not established is false.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RunFacts {
    /// It has an `End` entry, or began before the header's start.
    pub has_ended: bool,
    /// The synced part of the journal has a gap, and a later run names this directory with another topic ID.
    pub has_later_topic: bool,
    /// There is damage after its last intact append.
    pub stops_before_damage: bool,
    /// A later segment exists, and the run's own is missing, shorter than it was or has other bytes.
    pub is_closed_and_changed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RunAction {
    Skip,
    Replay,
}

pub(super) fn run_action(run: RunFacts) -> RunAction {
    match run {
        // Its segment is on disk or deleted.
        RunFacts { has_ended: true, .. } => RunAction::Skip,
        // A directory passes to another topic only after its runs have ended, so a gap hides the end.
        RunFacts { has_later_topic: true, .. } => RunAction::Skip,
        // The segment was compacted or deleted, so the damage hides the end.
        RunFacts { stops_before_damage: true, is_closed_and_changed: true, .. } => RunAction::Skip,
        RunFacts { .. } => RunAction::Replay,
    }
}

/// What is known about the entries as a whole. They end at the first gap that nothing shows to have been synced.
#[derive(Clone, Copy, Debug)]
pub(super) struct EntryFacts {
    /// The position in the file of the first gap in the synced part, or of the end of a shortened file's entries.
    pub damage_position: Option<u64>,
    /// The directory of a replayed run has another topic ID.
    pub has_other_topic: bool,
    /// The marker follows the last entry.
    pub has_end_marker: bool,
}

/// What becomes of the journal after its appends are replayed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    Continue,
    /// Continue, but let the logs recover as after a power loss, even in the same boot.
    ContinueAfterPowerLoss,
    /// Report the damage, sync the replayed segments and set the file aside. A log with an invalid batch is then not
    /// truncated but quarantined ([`crate::segment::name::JOURNAL_DAMAGE`]).
    Report(JournalDamage),
}

pub(super) fn ending(entries: EntryFacts) -> Ending {
    match entries {
        EntryFacts { damage_position: Some(position), .. } => {
            Ending::Report(JournalDamage::Entry(position))
        }
        // The ID is corrupt, or the directory was replaced.
        EntryFacts { has_other_topic: true, .. } => Ending::Report(JournalDamage::TopicId),
        // A torn or corrupt entry follows, which may have been acknowledged.
        EntryFacts { has_end_marker: false, .. } => Ending::ContinueAfterPowerLoss,
        EntryFacts { .. } => Ending::Continue,
    }
}

/// The state of an append's segment before the replay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Destination {
    /// The file has all bytes that were synced. If there were none, it may be missing.
    Intact,
    /// The file lacks bytes that were synced.
    Short,
    /// The directory has another topic's ID.
    OtherTopic,
}

/// What the segment has at an append's position, including what was replayed so far. The file's length proves nothing
/// even in the same boot, because the volume may be a snapshot, or may have been detached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stored {
    /// The file ends before the position.
    Hole,
    /// The file ends there, has the same bytes or zeros, or was not compared.
    NoConflict,
    OtherBytes,
}

/// What is known about an append.
#[derive(Clone, Copy, Debug)]
pub(super) struct AppendFacts {
    pub destination: Destination,
    pub stored: Stored,
    /// There is damage before its entry.
    pub follows_damage: bool,
    /// There is damage after its entry.
    pub precedes_damage: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AppendAction {
    Skip,
    /// Write it, and create the file and the directory if they are missing.
    Write,
}

pub(super) fn append_action(append: AppendFacts) -> AppendAction {
    match append {
        AppendFacts { destination: Destination::OtherTopic, .. } => AppendAction::Skip,
        // The damage may hide the append's truncation.
        AppendFacts { stored: Stored::OtherBytes, precedes_damage: true, .. } => AppendAction::Skip,
        // No damage explains the hole, so an earlier, unacknowledged write is lost.
        AppendFacts {
            stored: Stored::Hole,
            destination: Destination::Intact,
            follows_damage: false,
            ..
        } => AppendAction::Skip,
        AppendFacts { .. } => AppendAction::Write,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAIRS: [(bool, bool); 4] = [(false, false), (false, true), (true, false), (true, true)];

    #[test]
    fn every_file_has_its_action() {
        use FileAction::{Delete, Nothing, Replay, Report, SetAside};
        use JournalDamage::{Header, Missing};
        let files =
            [FileState::Missing, FileState::NoHeader, FileState::NoRuns, FileState::MayHaveRuns];
        for (need, expected) in [
            (Need::No, [Nothing, SetAside, Delete, SetAside]),
            (Need::Yes, [Report(Missing), Report(Header), Replay, Replay]),
            (Need::Unknown, [Nothing, Report(Header), Replay, Replay]),
        ] {
            assert_eq!(files.map(|file| file_action(need, file)), expected, "{need:?}");
        }
    }

    #[test]
    fn every_run_has_its_action() {
        use RunAction::{Replay, Skip};
        // The columns are the `PAIRS` of `stops_before_damage` and `is_closed_and_changed`.
        for (has_ended, has_later_topic, expected) in [
            (false, false, [Replay, Replay, Replay, Skip]),
            (false, true, [Skip; 4]),
            (true, false, [Skip; 4]),
            (true, true, [Skip; 4]),
        ] {
            let actions = PAIRS.map(|(stops_before_damage, is_closed_and_changed)| {
                run_action(RunFacts {
                    has_ended,
                    has_later_topic,
                    stops_before_damage,
                    is_closed_and_changed,
                })
            });
            assert_eq!(actions, expected, "ended: {has_ended}, later topic: {has_later_topic}");
        }
    }

    #[test]
    fn every_state_of_the_entries_has_its_ending() {
        use Ending::{Continue, ContinueAfterPowerLoss, Report};
        use JournalDamage::{Entry, TopicId};
        // The columns are the `PAIRS` of `has_other_topic` and `has_end_marker`.
        for (damage_position, expected) in [
            (None, [ContinueAfterPowerLoss, Continue, Report(TopicId), Report(TopicId)]),
            (Some(7), [Report(Entry(7)); 4]),
        ] {
            let endings = PAIRS.map(|(has_other_topic, has_end_marker)| {
                ending(EntryFacts { damage_position, has_other_topic, has_end_marker })
            });
            assert_eq!(endings, expected, "{damage_position:?}");
        }
    }

    #[test]
    fn every_append_has_its_action() {
        use AppendAction::{Skip, Write};
        use Destination::{Intact, OtherTopic, Short};
        use Stored::{Hole, NoConflict, OtherBytes};
        // The columns are the `PAIRS` of `follows_damage` and `precedes_damage`.
        for (destination, stored, expected) in [
            (Intact, Hole, [Skip, Skip, Write, Write]),
            (Intact, NoConflict, [Write; 4]),
            (Intact, OtherBytes, [Write, Skip, Write, Skip]),
            (Short, Hole, [Write; 4]),
            (Short, NoConflict, [Write; 4]),
            (Short, OtherBytes, [Write, Skip, Write, Skip]),
            (OtherTopic, Hole, [Skip; 4]),
            (OtherTopic, NoConflict, [Skip; 4]),
            (OtherTopic, OtherBytes, [Skip; 4]),
        ] {
            let actions = PAIRS.map(|(follows_damage, precedes_damage)| {
                append_action(AppendFacts { destination, stored, follows_damage, precedes_damage })
            });
            assert_eq!(actions, expected, "{destination:?}, {stored:?}");
        }
    }
}
