//! Checks for brokers whose writes wait for the disk or for uploads, or whose journal was damaged.

use crate::facts::{BrokerFacts, Facts};
use crate::findings::{Finding, Urgency};

/// A condition lasts if it held for this much of the last minute.
const LASTING_PERCENT: u64 = 25;

pub(super) fn find(facts: &Facts) -> Vec<Finding> {
    let check = |(id, broker): (&i32, _)| {
        [saturated(*id, broker), delayed(*id, broker), damaged_journal(*id, broker)]
    };
    facts.brokers.iter().flat_map(check).flatten().collect()
}

fn saturated(id: i32, broker: &BrokerFacts) -> Option<Finding> {
    let percent = broker.disk_saturation_percent.filter(|it| *it >= LASTING_PERCENT)?;
    let problem = format!(
        "the disk of broker {id} is saturated: syncs were slow during {percent}% of the last minute, which delays offset \
         commits, transactions and fsync topics"
    );
    let remedy = "raise the volume's requests or bytes per second (docs/sizing.md#disk-requests), or add brokers";
    Some(Finding::new(Urgency::Soon, "disk-saturated", problem, remedy))
}

fn delayed(id: i32, broker: &BrokerFacts) -> Option<Finding> {
    let percent = broker.disk_delay_percent.filter(|it| *it >= LASTING_PERCENT)?;
    let problem = format!(
        "producers are faster than the uploads of broker {id}, and waited during {percent}% of the last minute"
    );
    let remedy = "raise remote.log.manager.copy.max.bytes.per.second if it is set, or else the memory limit, which \
                  allows more uploads at once; or add brokers";
    Some(Finding::new(Urgency::Soon, "uploads-too-slow", problem, remedy))
}

fn damaged_journal(id: i32, broker: &BrokerFacts) -> Option<Finding> {
    let problem = format!(
        "the journal of broker {id} was damaged when it started; partitions without another replica may have lost recent records"
    );
    let remedy = "check its disk (docs/runbooks/records-damaged.md#a-damaged-journal)";
    broker
        .is_journal_damaged?
        .then(|| Finding::new(Urgency::Now, "journal-damaged", problem, remedy))
}

#[cfg(test)]
mod tests {
    use crate::findings::fixtures::healthy;

    #[test]
    fn only_lasting_waits_are_reported() {
        for (percent, expected) in [(5, &[][..]), (60, &["disk-saturated", "uploads-too-slow"])] {
            let mut facts = healthy();
            let broker = facts.brokers.get_mut(&2).unwrap();
            broker.disk_saturation_percent = Some(percent);
            broker.disk_delay_percent = Some(percent);
            assert_eq!(super::find(&facts).iter().map(|it| it.name).collect::<Vec<_>>(), expected);
        }
    }
}
