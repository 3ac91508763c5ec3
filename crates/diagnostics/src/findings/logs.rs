//! Finds offline, corrupt and stray logs, unavailable groups, and low open-file limits.

use super::{Finding, Urgency, abbreviate};
use crate::facts::{BrokerFacts, Facts};

/// The share of the open-file limit, in percent, from which a broker is about to run out.
const FILES_PERCENT: u64 = 90;
/// File descriptors that an active replica needs: one for writing and one for reading older segments.
const FILES_PER_REPLICA: u64 = 2;

pub(super) fn find(facts: &Facts) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (id, broker) in &facts.brokers {
        let repair = format!(
            "check the log of broker {id} for the cause. If files are damaged and no other replica \
             is in sync, stop the broker and run `klamm repair log PARTITION_DIR`, which shows \
             what a repair would discard"
        );
        let inspect = "inspect them with `klamm doctor log DIR`, and copy any that you need out of \
                       the data directory before they are deleted";
        for (logs, urgency, name, problem, remedy) in [
            (
                &broker.offline_logs,
                Urgency::Now,
                "log-offline",
                "has offline logs that cannot be read or written",
                &*repair,
            ),
            (&broker.damaged_logs, Urgency::Now, "log-damaged", "found corrupt records", &repair),
            (
                &broker.stray_logs,
                Urgency::Soon,
                "stray-logs",
                "has log directories that belong to no assigned partition",
                inspect,
            ),
        ] {
            if !logs.is_empty() {
                let logs = abbreviate(&Vec::from_iter(logs.iter().cloned()));
                findings.push(Finding::new(
                    urgency,
                    name,
                    format!("broker {id} {problem}: {logs}"),
                    remedy,
                ));
            }
        }
        findings.extend(open_files(facts, *id, broker));
    }
    // Coordinators move and reload during a rolling restart.
    if let Some(error) = &facts.groups_error
        && !facts.is_rolling()
    {
        findings.push(Finding::new(
            Urgency::Now,
            "groups-unavailable",
            format!("consumer groups cannot be listed: {error}"),
            "if this persists, check that broker's log for a partition of __consumer_offsets that cannot be loaded",
        ));
    }
    findings
}

fn open_files(facts: &Facts, id: i32, broker: &BrokerFacts) -> Option<Finding> {
    let (open, limit) = (broker.open_files?, broker.open_files_max.filter(|limit| *limit > 0)?);
    let replicas = facts.partitions().filter(|(_, _, it)| it.replicas.contains(&id)).count() as u64;
    let urgency = if open.saturating_mul(100) / limit >= FILES_PERCENT {
        Urgency::Now
    } else if limit < replicas * FILES_PER_REPLICA {
        Urgency::Sometime
    } else {
        return None;
    };
    Some(Finding::new(
        urgency,
        "open-file-limit",
        format!(
            "the open-file limit of broker {id} is too low: {open} of {limit} in use, for {replicas} replicas"
        ),
        "raise the hard limit (`ulimit -n`, or LimitNOFILE in systemd) and restart the broker",
    ))
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::healthy;
    use super::*;

    #[test]
    fn offline_damaged_and_stray_logs_are_reported() {
        let mut facts = healthy();
        facts.is_kubernetes = true;
        facts.groups_error = Some("refused".to_owned());
        let broker = facts.brokers.get_mut(&2).unwrap();
        broker.offline_logs.insert("a-0".to_owned());
        broker.damaged_logs.insert("b-1".to_owned());
        broker.stray_logs.insert("c-2.x-stray".to_owned());
        let findings = super::super::findings(&facts);
        let summary: Vec<_> = findings
            .iter()
            .map(|it| (it.urgency, it.name, it.problem.rsplit(' ').next().unwrap()))
            .collect();
        assert_eq!(
            summary,
            [
                (Urgency::Now, "log-offline", "a-0"),
                (Urgency::Now, "log-damaged", "b-1"),
                (Urgency::Now, "groups-unavailable", "refused"),
                (Urgency::Soon, "stray-logs", "c-2.x-stray"),
            ]
        );
        assert!(findings[0].remedy.contains("`klamm repair log"), "the plugin has no such command");
    }

    #[test]
    fn a_low_open_file_limit_is_reported() {
        for (open, limit, expected) in
            [(1000, 1024, Some(Urgency::Now)), (5, 20, Some(Urgency::Sometime)), (500, 1024, None)]
        {
            let mut facts = healthy();
            let broker = facts.brokers.get_mut(&1).unwrap();
            (broker.open_files, broker.open_files_max) = (Some(open), Some(limit));
            assert_eq!(find(&facts).first().map(|it| it.urgency), expected);
        }
    }
}
