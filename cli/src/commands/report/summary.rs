//! Renders a cluster's metadata as text: brokers, voters, features, partitions, groups and
//! settings.

use diagnostics::facts::rows;
use diagnostics::facts::{Facts, PartitionFacts};

use crate::output::{self, Table};

/// Returns the contents of `metadata.txt`.
pub(super) fn metadata(facts: &Facts) -> String {
    let lease = facts.lease.as_ref();
    let lease = lease.map(|it| format!("held by {} for broker {}", it.holder, it.broker));
    let mut lines = vec![
        format!("cluster {}, at {}", facts.cluster_id, output::time(facts.collected_at_ms)),
        format!("controller: {}", facts.controller.map_or("none".to_owned(), |id| id.to_string())),
        format!("disruption lease: {}", lease.as_deref().unwrap_or("not held")),
    ];
    for table in [brokers(facts), voters(facts), features(facts), partitions(facts), groups(facts)]
    {
        if !table.is_empty() {
            lines.push(String::new());
            lines.extend(table.lines());
        }
    }
    for (name, topic) in facts.topics.iter().filter(|(_, topic)| !topic.config.is_empty()) {
        lines.push(String::new());
        lines.push(format!("settings of topic {name}"));
        lines.extend(topic.config.iter().map(|(key, value)| format!("  {key}={value}")));
    }
    for (id, broker) in facts.brokers.iter().filter(|(_, broker)| !broker.settings.is_empty()) {
        lines.push(String::new());
        lines.push(format!("settings of broker {id}"));
        lines.extend(broker.settings.iter().map(|(key, value)| format!("  {key}={value}")));
    }
    lines.join("\n") + "\n"
}

fn brokers(facts: &Facts) -> Table {
    let mut table = Table::new(&[
        "BROKER", "ADDRESS", "RACK", "STATE", "LEADERS", "REPLICAS", "IN SYNC", "LOGS",
    ]);
    for row in rows::brokers(facts) {
        let broker = &facts.brokers[&row.id];
        table.row([
            row.id.to_string(),
            broker.address.clone(),
            broker.rack.clone().unwrap_or_else(|| "-".to_owned()),
            row.state.to_owned(),
            row.leaders.to_string(),
            row.replicas.to_string(),
            row.in_sync.to_string(),
            row.log_bytes.map_or("?".to_owned(), output::bytes),
        ]);
    }
    table
}

fn voters(facts: &Facts) -> Table {
    let mut table = Table::new(&["VOTER", "LAG", "LAST CONTACT MS"]);
    for voter in &facts.voters {
        table.row([voter.id.to_string(), number(voter.lag), number(voter.since_last_fetch_ms)]);
    }
    table
}

fn features(facts: &Facts) -> Table {
    let mut table = Table::new(&["FEATURE", "FINALIZED", "HIGHEST COMMON"]);
    for (name, levels) in &facts.features {
        let max_common =
            levels.max_common_level.map_or("none".to_owned(), |level| level.to_string());
        table.row([name.clone(), levels.finalized.to_string(), max_common]);
    }
    table
}

fn partitions(facts: &Facts) -> Table {
    let mut table =
        Table::new(&["PARTITION", "LEADER", "REPLICAS", "ISR", "START", "END", "SIZE", "NOTES"]);
    let ids = |ids: &[i32]| ids.iter().map(i32::to_string).collect::<Vec<_>>().join(",");
    for (topic, index, partition) in facts.partitions() {
        table.row([
            format!("{topic}-{index}"),
            partition.leader.map_or("none".to_owned(), |leader| leader.to_string()),
            ids(&partition.replicas),
            ids(&partition.isr),
            number(partition.start),
            number(partition.end),
            output::bytes(partition.log_bytes()),
            remarks(partition).join(", "),
        ]);
    }
    table
}

fn number(value: Option<i64>) -> String {
    value.map_or("?".to_owned(), |number| number.to_string())
}

fn remarks(partition: &PartitionFacts) -> Vec<&'static str> {
    let preferred = partition.replicas.first().copied();
    let remarks = [
        (partition.leader.is_none(), "offline"),
        (partition.out_of_sync_count() > 0, "under-replicated"),
        (partition.is_moving, "moving"),
        (partition.leader.is_some() && partition.leader != preferred, "not the preferred leader"),
    ];
    remarks.into_iter().filter(|(applies, _)| *applies).map(|(_, note)| note).collect()
}

fn groups(facts: &Facts) -> Table {
    let mut table = Table::new(&["GROUP", "STATE", "MEMBERS", "LAG", "BEHIND", "COORDINATOR"]);
    for row in rows::groups(facts) {
        let coordinator = facts.groups[&row.name].coordinator.to_string();
        table.row([
            row.name,
            row.state,
            row.members.to_string(),
            row.lag.to_string(),
            row.time_lag_ms.map_or("?".to_owned(), output::age),
            coordinator,
        ]);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::metadata;
    use diagnostics::facts::{Facts, PartitionFacts, TopicFacts};

    #[test]
    fn partition_row_shows_replicas_and_problems() {
        let partition = PartitionFacts {
            leader: Some(2),
            replicas: vec![1, 2, 3],
            isr: vec![2, 3],
            bytes: 3 << 20,
            start: Some(5),
            ..Default::default()
        };
        let topic = TopicFacts {
            config: [("retention.ms".to_owned(), "7".to_owned())].into(),
            partitions: [(0, partition)].into(),
            ..Default::default()
        };
        let facts = Facts { topics: [("orders".to_owned(), topic)].into(), ..Default::default() };
        let text = metadata(&facts);
        let line = text.lines().find(|line| line.starts_with("orders-0")).unwrap();
        let cells: Vec<&str> = line.split_whitespace().collect();
        assert_eq!(cells[..6], ["orders-0", "2", "1,2,3", "2,3", "5", "?"]);
        assert!(line.ends_with("under-replicated, not the preferred leader"), "{line}");
        assert!(text.contains("settings of topic orders\n  retention.ms=7\n"), "{text}");
        assert!(!text.contains("VOTER"), "empty tables are omitted");
    }
}
