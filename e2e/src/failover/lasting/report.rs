//! Summarizes trials of lasting faults: the worst pauses of each library, per fault and product.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use super::{FAULT_TIME, LIBRARIES, LastingFault, LastingResult, Pauses, Target};
use crate::library::Library;

/// Formats the results as a table.
pub fn report(trials: &[LastingResult]) -> String {
    let mut rows: BTreeMap<(LastingFault, Target), Vec<&LastingResult>> = BTreeMap::new();
    for trial in trials {
        rows.entry((trial.kind, trial.target)).or_default().push(trial);
    }
    let names = LIBRARIES.map(Library::name);
    let mut text = format!(
        "The longest pause in writes, reads and commits, in seconds. Each fault lasts {} s.\n\n\
         | fault | brokers | trials | {} |\n| --- | --- | --- | --- | --- | --- |\n",
        FAULT_TIME.as_secs(),
        names.join(" | ")
    );
    for ((fault, target), trials) in rows {
        let cells = names.map(|name| cell(trials.iter().filter_map(|it| it.pauses.get(name))));
        let (fault, target, count) = (fault.name(), target.name(), trials.len());
        let _ = writeln!(text, "| {fault} | {target} | {count} | {} |", cells.join(" | "));
    }
    text
}

fn cell<'a>(trials: impl Iterator<Item = &'a Pauses>) -> String {
    let worst = trials.fold(Pauses::default(), |worst, it| Pauses {
        write: worst.write.max(it.write),
        read: worst.read.max(it.read),
        commit: worst.commit.max(it.commit),
        until_repaired: worst.until_repaired || it.until_repaired,
    });
    let note = if worst.until_repaired { ", until repaired" } else { "" };
    format!("{:.1}, {:.1}, {:.1}{note}", worst.write, worst.read, worst.commit)
}
