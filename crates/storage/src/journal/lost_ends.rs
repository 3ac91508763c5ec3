//! Finds the runs that seem open only because their `End` entry is damaged. Replaying one would undo a compaction or a
//! deletion. Both affect only closed segments, and leave a file that is missing, shorter or different.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use world::File;

use super::Journal;
use super::cases::{self, RunAction, RunFacts};
use super::format::Header;
use super::replay::if_found;
use super::scan::Contents;
use super::targets::Target;
use crate::segment::name;

pub(super) fn remove_ended_runs(
    journal: &Journal,
    file: &dyn File,
    header: &Header,
    contents: &mut Contents,
) -> io::Result<()> {
    let Some((_, last_gap)) = contents.damage else { return Ok(()) };
    let mut closed = BTreeMap::new();
    let mut oldest_synced = BTreeMap::new();
    let mut changed = BTreeSet::new();
    for (lsn, run) in contents.runs.range(..last_gap) {
        let target = Target::read(journal, &run.segment)?;
        let files = if_found(journal.disk.read_dir(target.dir()))?.unwrap_or_default();
        let mut names = files.iter().filter_map(|it| name::parse(&it.name));
        if names.any(|(base, kind)| kind == name::LOG && base > run.segment.base) {
            // A later run may count bytes that a full disk has left in an earlier one.
            let synced = *oldest_synced
                .entry(run.segment.encode())
                .or_insert(run.segment.synced_bytes.min(run.limit));
            if target.len.is_none_or(|len| len < synced) {
                changed.insert(*lsn);
            }
            closed.insert(*lsn, target);
        }
    }
    let mut continued = BTreeSet::new();
    contents.for_each_append(file, header, |lsn, entry, bytes| {
        if lsn > last_gap {
            continued.insert(entry.run);
        } else if let Some(target) = closed.get(&entry.run)
            && target.has_other_bytes(journal, entry.position, bytes)?
        {
            changed.insert(entry.run);
        }
        Ok(())
    })?;
    contents.runs.retain(|lsn, _| {
        let facts = RunFacts {
            stops_before_damage: *lsn < last_gap && !continued.contains(lsn),
            is_closed_and_changed: changed.contains(lsn),
            ..RunFacts::default()
        };
        cases::run_action(facts) == RunAction::Replay
    });
    Ok(())
}
