//! Tests of reading, loading and copying records, and of `klamm bench`.

mod stuck_consumers;

use std::net::TcpListener;

use crate::cluster::json;
use crate::process::{Background, ONE_BROKER, Shell, Up, binary, klamm, write};

/// Returns `count` lines of the form `k7:v7`.
fn keyed_lines(count: usize) -> String {
    Vec::from_iter((0..count).map(|it| format!("k{it}:v{it}\n"))).concat()
}

fn sorted_lines(text: &str) -> Vec<&str> {
    let mut lines: Vec<_> = text.lines().collect();
    lines.sort_unstable();
    lines
}

#[test]
fn reads_count_records_and_not_offsets() {
    let up = Up::with(ONE_BROKER);
    up.ok("topic create t");
    for value in ["a", "b", "c"] {
        up.ok_with("produce t --transactional-id loader", value);
    }
    assert_eq!(up.ok("topic count t"), "3\n");
    assert_eq!(up.ok("consume t -e --from -2"), "b\nc\n");
    assert_eq!(up.ok("consume t -e --tail 1"), "c\n");
    up.ok("consume t -g shop -e");
    up.ok("group reset shop --shift-by -2");
    assert_eq!(up.ok("consume t -g shop -e"), "b\nc\n");
}

#[test]
fn aborted_records_are_not_among_the_last_ones_to_keep() {
    let up = Up::with(ONE_BROKER);
    up.ok_with("produce orders", "a\nb\nc\n");
    for _ in 0..2 {
        crate::transactions::write(&up, false).unwrap();
        up.ok("txn abort billing");
    }
    up.ok("group reset shop --create --topic orders --to -1");
    assert_eq!(up.ok("consume orders -g shop -e"), "c\n");
    up.ok("topic trim orders --before -2");
    assert_eq!(up.ok("consume orders -e"), "b\nc\n");
    crate::transactions::write(&up, false).unwrap();
    up.ok_with("produce orders", "d\ne\n");
    up.ok("group reset shop --to end");
    up.ok("group reset shop --shift-by -1");
    assert_eq!(up.ok("consume orders -g shop -e --uncommitted"), "e\n");
}

#[test]
fn a_schema_id_from_another_cluster_is_refused() {
    let up = Up::with(&ONE_BROKER.replace("replicas: 1", "replicas: 1, schemaRegistry: {}"));
    for (topic, kind) in [("users", "double"), ("pay", "long")] {
        let schema =
            format!(r#"{{"type":"record","name":"R","fields":[{{"name":"id","type":"{kind}"}}]}}"#);
        write(&up.dir.path().join("s.avsc"), &schema);
        up.ok(&format!("schema register {topic}-value s.avsc"));
    }
    let record = |id| format!(r#"{{"offset":"0","value":"{{\"id\":7}}","valueSchemaId":"{id}"}}"#);
    assert!(
        up.run_with("produce pay --json", &record(1)).err.contains("not a version of pay-value")
    );
    up.ok_with("produce pay --json", &record(2));
    assert_eq!(up.ok("consume pay -e --decode"), "{\"id\":7}\n");
    assert!(
        up.run_with("produce retry --json", &record(2)).err.contains("this cluster's schema 2")
    );
}

#[test]
fn the_tail_spans_all_partitions_and_follows_the_filter() {
    let up = Up::with(ONE_BROKER);
    up.ok("topic create t -p 3");
    for (age, partition) in [(5, 0), (4, 0), (3, 2), (2, 1), (1, 2)] {
        up.ok_with(&format!("produce t -p {partition} -T -{age}m"), &format!("p{partition}-{age}"));
    }
    assert_eq!(up.ok("consume t -e --tail 3"), "p2-3\np1-2\np2-1\n");
    assert_eq!(up.ok("consume t -e --tail 1 -w p0"), "p0-4\n");
    assert_eq!(up.ok("consume t -e --by-time -c 3"), "p0-5\np0-4\np2-3\n");
}

#[test]
fn a_tombstone_that_would_miss_its_key_is_refused() {
    let up = Up::with(ONE_BROKER);
    up.ok("topic create t -p 6 -c cleanup.policy=compact");
    up.ok_with("produce t -K : --partitioner librdkafka", &keyed_lines(50));
    assert_eq!(up.run_with("produce t --dry-run", "no key").code, 1);
    assert_eq!(up.run_with("produce t --tombstone -i json", r#"{"id":"k1"}"#).code, 2);
    assert!(up.ok("topic locate t k1").contains("librdkafka"));
    let refused = up.run_with("produce t --tombstone", "k1\nk2\nk3\n");
    assert!(refused.code == 1 && refused.err.contains("librdkafka"), "{refused:?}");
    up.ok_with("produce t --tombstone --partitioner librdkafka", "k1\nk2\nk3\n");
    up.ok_with("produce t -K : --partitioner librdkafka", "k4:new\n");
    let latest = up.ok("consume t --latest");
    assert_eq!(latest.lines().count(), 47);
    assert!(latest.contains("new\n") && !latest.contains("v4\n") && !latest.contains("v1\n"));
    assert_eq!(up.ok("consume t --latest -w v4 -f %k;").matches("k4;").count(), 0);
}

#[test]
fn a_tombstone_is_refused_if_its_own_key_is_elsewhere() {
    let up = Up::with(ONE_BROKER);
    up.ok("topic create t -p 3 -c cleanup.policy=compact");
    up.ok_with("produce t -K : --partitioner librdkafka", "teapot:5\nkettle:5\nmug:5\n");
    let located = up.run("topic locate t kettle");
    assert!(located.err.contains("kettle is stored in partition 1"), "{located:?}");
    let refused = up.run("produce t --tombstone --key kettle");
    assert!(refused.code == 1 && refused.err.contains("--partition 1"), "{refused:?}");
    up.ok("produce t --tombstone --key kettle --partition 1");
    up.ok("produce t --tombstone --key unknown");
}

#[test]
fn a_copy_keeps_its_partitions_or_says_that_it_does_not() {
    let up = Up::with(ONE_BROKER);
    up.ok("topic create source kept moved -p 6");
    up.ok("topic create small -p 2");
    up.ok_with("produce source -K : --partitioner kafka-go", &keyed_lines(50));
    let dump = up.ok("consume source -e -o json");
    assert_eq!(up.run_with("produce kept --json --keep-partitions", &dump).err, "");
    let places = |topic| up.ok(&format!("consume {topic} -e -f %k@%p\\n"));
    assert_eq!(sorted_lines(&places("kept")), sorted_lines(&places("source")));
    assert!(up.run_with("produce moved --json", &dump).err.contains("--keep-partitions"));
    assert_eq!(up.run_with("produce moved --json --partitioner java", &dump).err, "");
    assert_eq!(up.run_with("produce small --json --keep-partitions", &dump).code, 1);
}

#[test]
fn records_that_retention_will_remove_get_a_warning() {
    let up = Up::with(ONE_BROKER);
    up.ok("topic create t -c retention.ms=7d");
    assert!(up.run_with("produce t -T -8d", "old").err.contains("retention.ms of 7 d"));
    assert_eq!(up.run_with("produce t -T -6d", "young").err, "");
}

#[test]
fn a_failed_load_is_resumed_without_gaps_or_repeats() {
    let up = Up::with(ONE_BROKER);
    up.ok("topic create t -p 3 -c max.message.bytes=10Ki");
    let lines = keyed_lines(1000);
    let file = up.dir.path().join("in");
    write(&file, &lines.replace("k500:v500", &format!("k500:{}", "x".repeat(20_000))));
    let failed = up.run("produce t -K : -f in");
    assert!(failed.err.contains("in, line 501") && failed.err.contains("--skip 500"), "{failed:?}");
    assert_eq!(up.ok("topic count t"), "500\n");
    write(&file, &lines);
    up.ok("produce t -K : -f in --skip 500");
    assert_eq!(sorted_lines(&up.ok("consume t -e -f %k:%s\\n")), sorted_lines(&lines));
}

#[test]
fn a_spreadsheet_and_an_array_give_the_same_records() {
    let up = Up::with(ONE_BROKER);
    let csv = "\u{feff}Orders;;\r\n\r\nid;note;n\r\n7;\"a\nb; \"\"c\"\"\";1.50\r\n;;\r\n";
    write(&up.dir.path().join("in.csv"), csv);
    write(&up.dir.path().join("in.json"), r#"[{"id":"7","note":"a\nb; \"c\"","n":1.50}]"#);
    up.ok("produce t -f in.csv --key-field id --typed-columns n");
    up.ok("produce t -f in.json --key-field id");
    let record = r#"7={"id":"7","note":"a\nb; \"c\"","n":1.50};"#;
    assert_eq!(up.ok("consume t -e -f %k=%s;"), record.repeat(2));
    assert_eq!(up.run_with("produce t -i csv --dry-run", "a,b\n1,2\n3\n").code, 1);
    assert_eq!(up.ok("topic count t"), "2\n");
}

#[test]
fn gzip_is_decompressed_and_other_binary_files_are_refused() {
    let up = Up::with(ONE_BROKER);
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::default());
    std::io::Write::write_all(&mut gzip, b"id,n\na,1\n").unwrap();
    let gzip = gzip.finish().unwrap();
    write(&up.dir.path().join("in.csv.gz"), &gzip);
    write(&up.dir.path().join("cut.gz"), &gzip[..gzip.len() - 4]);
    write(&up.dir.path().join("in.xlsx"), b"PK\x03\x04\n\n");
    assert!(
        up.run("produce t -f in.csv.gz --key-field id --dry-run").err.contains("1 records would")
    );
    up.ok("produce t -f in.csv.gz --key-field id");
    assert!(up.run("produce t -f in.xlsx").err.contains("a spreadsheet"));
    assert_eq!(up.ok("consume t -e"), "{\"id\":\"a\",\"n\":\"1\"}\n");
    assert_eq!(up.run("produce t -f cut.gz").code, 1);
}

#[test]
fn binary_keys_are_printed_as_numbers_or_digits() {
    let up = Up::with(ONE_BROKER);
    up.ok_with("produce t --json", r#"{"keyBase64":"/////g==","value":"abc"}"#);
    assert_eq!(
        up.ok("consume t -e -f %k{int},%k{hex},%s{base64},%s{int},%s{}"),
        "-2,fffffffe,YWJj,0x616263,abc{}"
    );
}

#[test]
fn fields_are_exported_as_csv_with_all_their_digits() {
    let up = Up::with(ONE_BROKER);
    up.ok_with("produce t -H h=x -T @5000", r#"{"id":9007199254740993,"a":[null,"b\"\n"]}"#);
    let csv = up.run("consume t -e --csv timestamp,value.id,value.a[0],value.a[1],header.h");
    let (_, row) = csv.out.split_once('\n').unwrap();
    assert_eq!(row, "\"1970-01-01T00:00:05Z\",\"9007199254740993\",,\"b\"\"\n\",\"x\"\n");
    assert!(csv.err.contains("no record has value.a[0]"), "{csv:?}");
    assert!(up.run("consume t -e -w value.idd>1").err.contains("no record has value.idd"));
    assert_eq!(up.run("consume t -e -w value.id<1").err, "");
    assert_eq!(up.ok("consume t -e -f %T{iso}"), "1970-01-01T00:00:05Z");
}

#[test]
fn previews_change_nothing_and_a_mistyped_unset_is_reported() {
    let up = Up::with(ONE_BROKER);
    up.ok("topic create t -p 2 -c retention.ms=1h -c segment.ms=1h");
    assert!(up.ok("topic create u --like t -c segment.ms=2h").contains("2 partitions"));
    let settings = json(&up, "topic describe u -o json")["config"].clone();
    assert_eq!([&settings[0]["value"], &settings[1]["value"]], ["3600000", "7200000"]);
    assert!(up.run("topic alter u -u retention.sm").err.contains("retention.sm is not set"));
    assert_eq!(up.run("topic alter u -u retention.ms,segment.ms").err, "");
    up.ok_with("produce t", "a");
    up.ok("topic trim t --before end --dry-run");
    for group in ["test-1", "test-2", "latest-1"] {
        assert_eq!(up.ok(&format!("consume t -e -g {group}")), "a\n");
    }
    assert!(up.run("topic delete -r ^tt*$").err.contains("'tt.*'"));
    up.ok("group delete -r test-.* --dry-run");
    assert_eq!(up.ok("group delete -r test-.*"), "deleted test-1\ndeleted test-2\n");
}

#[test]
fn a_group_is_peeked_at_and_a_wait_has_an_end() {
    let up = Up::with(ONE_BROKER);
    up.ok_with("produce t", "a\nb\n");
    up.ok("consume t -g shop -c 1");
    assert_eq!(up.ok("consume t --from-group shop -c 1 --wait 1m"), "b\n");
    assert_eq!(up.run("consume t --from-group shpo -e").code, 1);
    assert_eq!(up.ok("consume t -g shop -e"), "b\n");
    assert_eq!(up.run("consume t -c 1 --wait 100ms").code, 1);
    assert_eq!(up.ok("consume t --wait 100ms"), "");
}

#[test]
fn local_schema_files_encode_records_without_an_id() {
    let up = Up::with(ONE_BROKER);
    let file = |name: &str, text: &str| write(&up.dir.path().join(name), text);
    file("item.proto", "syntax = \"proto3\"; message Item { string sku = 1; }");
    file(
        "order.proto",
        "syntax = \"proto3\"; import \"item.proto\"; message Order { Item item = 1; }",
    );
    file(
        "id.avsc",
        r#"{"type": "record", "name": "Id", "fields": [{"name": "n", "type": "int"}]}"#,
    );
    up.ok_with("produce p --schema order.proto", r#"{"item": {"sku": "A"}}"#);
    assert_eq!(up.ok("consume p -e -f %s"), "\n\u{3}\n\u{1}A");
    assert_eq!(up.ok("consume p -e --schema order.proto"), "{\"item\":{\"sku\":\"A\"}}\n");
    up.ok_with("produce a --schema id.avsc", r#"{"n": 2}"#);
    assert_eq!(up.ok("consume a -e -f %s"), "\u{4}");
    assert_eq!(up.ok("consume a -e --schema id.avsc"), "{\"n\":2}\n");
    assert!(up.run("consume p -e --schema id.avsc").err.contains("cannot decode"));
}

#[test]
fn an_implausible_time_moves_no_group() {
    let up = Up::with(ONE_BROKER);
    up.ok_with("produce t", "a\nb\n");
    up.ok("consume t -g shop -c 1");
    for time in ["@1795251600", "1795251600", "1795251600000"] {
        assert_ne!(up.run(&format!("group reset shop --to {time}")).code, 0, "{time}");
    }
    assert_eq!(up.ok("consume t -g shop -e"), "b\n");
}

#[test]
fn bench_measures_with_its_own_topic_and_spares_one_in_use() {
    let up = Up::with(ONE_BROKER);
    let report = json(&up, "bench --records 1000 --size 100 -o json");
    assert_eq!([&report["records"], &report["bytes"]], [1000, 100_000]);
    assert!(report["latencyMs"]["p99"].as_f64() > Some(0.0), "{report}");
    assert!(!up.ok("topic list").contains("bench"));
    up.ok_with("produce t", "real");
    assert!(up.run("bench t --records 10").err.contains("--yes"));
    up.ok("bench t --records 10 --yes");
    assert_eq!(up.ok("topic count t"), "11\n");
}

#[test]
fn plain_up_on_another_port_leaves_the_usual_one_of_the_registry() {
    let dir = tempfile::tempdir().unwrap();
    let address = format!("127.0.0.1:{}", crate::process::free_ports(1));
    let up = Background::start(&mut launch::up(binary(), dir.path(), &address), "");
    let output = up.wait_for("schema registry on");
    assert!(!output.contains(":8081"), "{output}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs a second loopback address")]
fn plain_up_has_a_registry_and_starts_if_its_port_is_taken() {
    // If this fails, another process has the port, which serves as well.
    let _taken = TcpListener::bind("127.0.0.1:8081");
    let dir = tempfile::tempdir().unwrap();
    let [_, a, b, c] = std::process::id().to_be_bytes();
    let address = format!("127.{}.{b}.{c}:9092", a + 1);
    let up = Background::start(&mut launch::up(binary(), dir.path(), &address), "");
    assert!(up.wait_for("listening on").contains("127.0.0.1:8081 is taken"));
    let list = klamm(dir.path()).args(["schema", "list", "-b", &address]).output().unwrap();
    assert!(list.status.success(), "{list:?}");
}
