//! Generates the table of APIs in `docs/compatibility.md` from what a broker advertises.

use wire::{ApiKey, ApiVersionsRequest};

use crate::harness::{public_keys, with_broker};

const BEGIN: &str = "<!-- BEGIN generated API table -->\n";
const END: &str = "<!-- END generated API table -->";

/// KIPs, and the API version that a client needs for each.
const KIPS: &[(&str, ApiKey, i16)] = &[
    ("KIP-98 idempotent producers", ApiKey::InitProducerId, 0),
    ("KIP-98 transactions", ApiKey::EndTxn, 0),
    ("KIP-110 zstd", ApiKey::Produce, 7),
    ("KIP-227 fetch sessions", ApiKey::Fetch, 7),
    ("KIP-320 truncation detection", ApiKey::OffsetForLeaderEpoch, 2),
    ("KIP-339 incremental configuration changes", ApiKey::IncrementalAlterConfigs, 0),
    ("KIP-345 static membership", ApiKey::JoinGroup, 5),
    ("KIP-392 fetch from followers", ApiKey::Fetch, 11),
    ("KIP-405 tiered storage", ApiKey::ListOffsets, 8),
    ("KIP-455 partition reassignment", ApiKey::AlterPartitionReassignments, 0),
    ("KIP-516 topic ids", ApiKey::Fetch, 13),
    ("KIP-546 client quota administration", ApiKey::AlterClientQuotas, 0),
    ("KIP-554 SCRAM administration", ApiKey::AlterUserScramCredentials, 0),
    ("KIP-584 feature levels", ApiKey::UpdateFeatures, 0),
    ("KIP-714 client metrics", ApiKey::GetTelemetrySubscriptions, 0),
    ("KIP-848 consumer group protocol", ApiKey::ConsumerGroupHeartbeat, 0),
    ("KIP-853 quorum membership changes", ApiKey::AddRaftVoter, 0),
    ("KIP-932 share groups", ApiKey::ShareFetch, 1),
    ("KIP-951 leader hints", ApiKey::Fetch, 16),
    ("KIP-966 eligible leader replicas", ApiKey::DescribeTopicPartitions, 0),
    ("KIP-1071 streams groups", ApiKey::StreamsGroupHeartbeat, 0),
];

#[test]
#[expect(clippy::disallowed_methods, reason = "the test writes a file of the repository")]
fn the_api_table_in_the_docs_is_current() {
    with_broker(async |peer| {
        // The client metrics APIs are advertised once there is a subscription.
        crate::client_metrics::set(peer, "metrics", Some("*")).await;
        let advertised = peer.call(ApiVersionsRequest::default(), 0).await.api_keys;
        let find = |key: ApiKey| advertised.iter().find(|it| it.api_key == key.number());
        let mut table = String::from("| Key | API | Versions |\n| --- | --- | --- |\n");
        for (key, it) in public_keys().filter_map(|key| Some((key, find(key)?))) {
            table += &format!(
                "| {} | {} | {} to {} |\n",
                it.api_key,
                key.name(),
                key.versions().start(),
                it.max_version
            );
        }
        table += "\n| Feature | Needs | Supported |\n| --- | --- | --- |\n";
        for (kip, key, version) in KIPS {
            let supported =
                if find(*key).is_some_and(|it| it.max_version >= *version) { "yes" } else { "no" };
            table += &format!("| {kip} | {} v{version} | {supported} |\n", key.name());
        }
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/compatibility.md");
        let mut page = std::fs::read_to_string(path).unwrap();
        let generated = page.find(BEGIN).unwrap() + BEGIN.len()..page.find(END).unwrap();
        if std::env::var_os("KLAMM_UPDATE").is_some() {
            page.replace_range(generated, &table);
            return std::fs::write(path, page).unwrap();
        }
        assert_eq!(page[generated], table, "hint: KLAMM_UPDATE=1 cargo test -p broker api_table");
    });
}
