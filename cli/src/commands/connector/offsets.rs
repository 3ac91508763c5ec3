//! `klamm connector offsets` and `set-offsets`.

use std::path::Path;

use crds::Connector;
use crds::connect::connector::DesiredConnectorState;
use operator::connect::api::{ConnectorType, Offsets, PartitionOffset, Report, State};
use operator::connect::rest::Rest;
use serde_json::Value;

use super::SetOffsetsArgs;
use crate::failure::Failure;
use crate::output::{self, Format, Table, pluralize};
use crate::user_file;

fn partition_text(partition: &Value) -> String {
    match partition["kafka_topic"].as_str() {
        Some(topic) => format!("{topic}-{}", partition["kafka_partition"]),
        None => partition.to_string(),
    }
}

fn offset_text(offset: &Value) -> String {
    if offset.is_null() {
        "none".to_owned()
    } else {
        offset.get("kafka_offset").unwrap_or(offset).to_string()
    }
}

pub(super) fn print(mut offsets: Offsets, format: Format) -> Result<(), Failure> {
    offsets.offsets.sort_by_cached_key(|entry| {
        let partition = &entry.partition;
        (
            partition["kafka_topic"].to_string(),
            partition["kafka_partition"].as_i64(),
            partition.to_string(),
        )
    });
    if format == Format::Json {
        return output::json(&offsets);
    }
    let mut table = Table::new(&["PARTITION", "OFFSET"]);
    for entry in &offsets.offsets {
        table.row([partition_text(&entry.partition), offset_text(&entry.offset)]);
    }
    if table.is_empty() {
        output::line("the connector has committed no offsets")
    } else {
        table.print()
    }
}

fn read_offsets(file: &Path, type_: ConnectorType) -> Result<Offsets, Failure> {
    let invalid = |cause: &dyn std::fmt::Display| {
        Failure::new(format!("{}: {cause}", file.display()))
            .hint("start from the output of `klamm connector offsets NAME -o json`")
    };
    let offsets: Offsets = serde_json::from_str(&user_file::text(file).map_err(Failure::new)?)
        .map_err(|error| invalid(&error))?;
    let mut partitions = std::collections::BTreeSet::new();
    for (index, entry) in offsets.offsets.iter().enumerate() {
        if [&entry.partition, &entry.offset]
            .iter()
            .any(|value| !value.is_object() && !value.is_null())
        {
            return Err(invalid(&format!(
                "offsets[{index}]: the partition and the offset must be objects"
            )));
        }
        if type_ == ConnectorType::Sink && !is_sink_entry(entry) {
            return Err(invalid(&format!(
                "offsets[{index}]: a sink needs kafka_topic, and whole numbers from 0 for kafka_partition and kafka_offset"
            )));
        }
        if !partitions.insert(entry.partition.to_string()) {
            return Err(invalid(&format!("offsets[{index}]: the partition is listed twice")));
        }
    }
    if partitions.is_empty() { Err(invalid(&"it lists no offsets")) } else { Ok(offsets) }
}

fn check_stopped(connector: &Connector, report: &Report) -> Result<(), Failure> {
    if connector.spec.state != DesiredConnectorState::Stopped {
        return Err(Failure::new("only a stopped connector's offsets can be set")
            .hint("set `state: Stopped` in the Connector's spec"));
    }
    if report.connector.state != State::Stopped || !report.has_no_live_task() {
        return Err(Failure::new("the connector has not stopped yet")
            .hint("wait until its status is Stopped"));
    }
    Ok(())
}

fn is_sink_entry(entry: &PartitionOffset) -> bool {
    let PartitionOffset { partition, offset } = entry;
    partition["kafka_topic"].is_string()
        && partition["kafka_partition"].as_i64() >= Some(0)
        && (offset.is_null() || offset["kafka_offset"].as_i64() >= Some(0))
}

/// Returns why a change is probably a mistake. The workers accept any partition and offset.
fn doubt(entry: &PartitionOffset, old: &Value, connector: &Connector) -> Option<String> {
    let name = partition_text(&entry.partition);
    let progress = connector.status.as_ref().and_then(|status| status.progress.as_ref());
    let shown =
        progress.and_then(|progress| progress.offsets.iter().find(|shown| shown.partition == name));
    if old.is_null() && shown.is_none() {
        return Some(format!("the connector has no offset for {name:?}"));
    }
    let new = entry.offset["kafka_offset"]
        .as_i64()
        .filter(|new| Some(*new) > old["kafka_offset"].as_i64())?;
    let end = shown.and_then(|shown| {
        Some(shown.offset.as_deref().unwrap_or("0").parse::<i64>().ok()? + shown.lag?)
    });
    (end < Some(new)).then(|| {
        format!("offset {new} may be past the end of {name}, and the sink would then start over")
    })
}

pub(super) async fn set(
    rest: &Rest,
    connector: &Connector,
    report: &Report,
    args: &SetOffsetsArgs,
) -> Result<(), Failure> {
    let name = connector.connector_name();
    let mut offsets = read_offsets(&args.file, report.type_)?;
    if !args.dry_run {
        check_stopped(connector, report)?;
    }
    let current = rest.offsets(name).await?.offsets;
    let current = std::collections::BTreeMap::from_iter(
        current.iter().map(|entry| (entry.partition.to_string(), &entry.offset)),
    );
    let before =
        |partition: &Value| current.get(&partition.to_string()).copied().unwrap_or(&Value::Null);
    if !args.force
        && let Some(doubt) = offsets
            .offsets
            .iter()
            .find_map(|entry| doubt(entry, before(&entry.partition), connector))
    {
        return Err(
            Failure::new(doubt).hint("nothing was changed; if the file is right, add --force")
        );
    }
    offsets.offsets.retain(|entry| entry.offset != *before(&entry.partition));
    if offsets.offsets.is_empty() {
        return output::line("the connector already has these offsets");
    }
    let mut table = Table::new(&["PARTITION", "OLD OFFSET", "NEW OFFSET"]);
    for entry in &offsets.offsets {
        table.row([
            partition_text(&entry.partition),
            offset_text(before(&entry.partition)),
            offset_text(&entry.offset),
        ]);
    }
    table.print()?;
    if args.dry_run {
        return output::line("dry run: nothing was changed");
    }
    // The workers say so if the connector may also keep offsets in the other system.
    output::note(rest.set_offsets(name, &offsets).await?);
    output::line(format_args!("changed {}", pluralize(offsets.offsets.len(), "offset")))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn mistyped_partitions_and_offsets_past_the_end_are_noticed() {
        let status = json!({ "progress": { "offsets": [{ "partition": "notes-0", "offset": "100", "lag": 10 }] } });
        let object = json!({ "metadata": {}, "spec": { "connectRef": { "name": "a" }, "class": "A" }, "status": status });
        let connector = serde_json::from_value(object).unwrap();
        let entry = |topic: &str, offset: Value| PartitionOffset {
            partition: json!({ "kafka_topic": topic, "kafka_partition": 0 }),
            offset: json!({ "kafka_offset": offset }),
        };
        let old = json!({ "kafka_offset": 100 });
        assert_eq!(
            [0, 110, 111].map(|new| doubt(&entry("notes", json!(new)), &old, &connector).is_some()),
            [false, false, true]
        );
        assert!(doubt(&entry("NOTES", json!(0)), &Value::Null, &connector).is_some());
        assert_eq!(
            [json!(0), json!(-1), json!(1.5), json!("1")]
                .map(|new| is_sink_entry(&entry("notes", new))),
            [true, false, false, false]
        );
    }
}
