//! What services and proxies rely on.

use anyhow::Context;
use e2e::security::PASSWORD;
use serde_json::{Value, json};
use world::Disk;

use super::rights::basic;
use super::*;

fn post(console: &Console, topic: &str, format: &str, body: &str) -> Result<Value> {
    let media_type = format!("Content-Type: application/vnd.kafka.{format}.v2+json");
    Ok(serde_json::from_str(
        &console.send(&format!("POST /topics/{topic}"), &[&media_type], body)?.1,
    )?)
}

/// Runs `count` calls at once.
pub(super) fn together<T: Send>(
    count: usize,
    call: impl Fn(usize) -> Result<T> + Sync,
) -> Result<Vec<T>> {
    let call = &call;
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..count).map(|index| scope.spawn(move || call(index))).collect();
        threads.into_iter().map(|it| it.join().expect("it does not panic")).collect()
    })
}

#[test]
fn a_key_has_one_spelling_and_follows_added_partitions() -> Result<()> {
    let (cluster, console) = open_console("")?;
    cluster.run_klamm("topic create orders")?;
    let body = r#"{"records": [{"key": {"city": "Z\u00fcrich"}, "value": 1}]}"#;
    post(&console, "orders", "json", body)?;
    cluster.run_klamm("topic add-partitions orders --to 8")?;
    assert_eq!(post(&console, "orders/partitions/7", "json", body)?["offsets"][0]["partition"], 7);
    assert_eq!(cluster.run_klamm("consume orders -e -f %k")?, r#"{"city":"Zürich"}"#.repeat(2));
    assert_eq!(get_json(&console, "/topics/orders")?["partitions"][7]["leader"], 1);
    Ok(())
}

#[test]
fn inline_schemas_are_registered_and_keys_and_edits_keep_them() -> Result<()> {
    let (cluster, console) = open_console("")?;
    cluster.run_klamm("topic create orders")?;
    let records = json!([{ "key": 7, "value": "a" }]);
    for body in [
        json!({ "key_schema": "\"int\"", "value_schema": "\"string\"", "records": records }),
        json!({ "records": records }),
    ] {
        let response = post(&console, "orders", "avro", &body.to_string())?;
        assert_eq!(
            [&response["key_schema_id"], &response["value_schema_id"]],
            [1, 2],
            "{response}"
        );
    }
    let form = "topic=orders&partition=0&offset=0&confirmed=true&destination=orders&key=7&value=%22edited%22";
    for action in ["resend", "delete-key"] {
        let (status, body) = console.send(&format!("POST /ui/record/{action}"), &[FORM], form)?;
        assert_eq!(status, 200, "{body}");
    }
    assert_eq!(cluster.run_klamm("consume orders -e -f %k")?, "\0\0\0\0\x01\x0e".repeat(4));
    let found = get_json(&console, "/topics/orders/records?decode=True&where=edited")?;
    assert_eq!(found["records"][0]["value"], "\"edited\"");
    Ok(())
}

#[test]
fn an_invalid_record_fails_only_its_own_request() -> Result<()> {
    let (cluster, console) = open_console("")?;
    cluster.run_klamm("topic create state -c cleanup.policy=compact")?;
    let failures = together(6, |caller| {
        let body = json!({ "records": [{ "key": (caller > 0).then_some("k"), "value": "v" }] })
            .to_string();
        (0..30)
            .map(|_| Ok(usize::from(post(&console, "state", "text", &body)?["offsets"].is_null())))
            .sum::<Result<usize>>()
    })?;
    assert_eq!(failures, [30, 0, 0, 0, 0, 0]);
    Ok(())
}

#[test]
fn parameters_and_methods_are_understood_or_refused() -> Result<()> {
    let (cluster, console) = open_console("")?;
    cluster.run_klamm("topic create orders -p 3")?;
    cluster.write_to_each("orders", 1)?;
    let page = get_json(&console, "/topics/orders/records?partition=0&partition=2")?;
    assert_eq!(page["records"].as_array().map(Vec::len), Some(2));
    for query in ["decode=maybe", "where=a&where=b", "order=up", "where=Z%FCrich"] {
        assert_eq!(
            console.send(&format!("GET /topics/orders/records?{query}"), &[], "")?.0,
            422,
            "{query}"
        );
    }
    assert_eq!(console.send("HEAD /ui/topics", &[], "")?, (200, String::new()));
    assert_eq!(console.send("DELETE /topics/orders", &[], "")?.0, 405);
    assert!(get(&console, "/metrics")?.contains(r#"_count{area="api",code="405"} 1"#));
    Ok(())
}

#[test]
fn an_allowed_origin_reaches_only_the_api() -> Result<()> {
    let (_cluster, console) = open_console("--allow-origin https://shop.example")?;
    for (request, site, status) in [
        ("GET /topics", "shop", 200),
        ("OPTIONS /topics/a", "shop", 204),
        ("GET /ui/topics", "shop", 403),
        ("GET /topics", "other", 403),
    ] {
        assert_eq!(
            console.send(request, &[&format!("Origin: https://{site}.example")], "")?.0,
            status,
            "{request}"
        );
    }
    Ok(())
}

#[test]
fn changes_that_can_lose_records_say_so_and_a_refused_request_changes_nothing() -> Result<()> {
    let (cluster, console) = open_console("")?;
    cluster.run_klamm("topic create state -c cleanup.policy=compact -c retention.ms=-1")?;
    cluster.produce("state -k a", "1\n2\n")?;
    for (action, form, text) in [
        (
            "record/resend",
            "topic=state&partition=0&offset=0&confirmed=true&destination=state&key=a&value=1",
            "replaces any newer value",
        ),
        ("topic/configure", "name=state&key=retention.ms", "(log.retention."),
    ] {
        let (_, body) = console.send(&format!("POST /ui/{action}"), &[FORM], form)?;
        assert!(body.contains(text), "{body}");
    }
    let body = json!({ "value_schema": "\"int\"", "records": [{ "value": "a" }] }).to_string();
    assert_eq!(post(&console, "state", "avro", &body)?["error_code"], 422);
    assert!(!cluster.run_klamm("schema list")?.contains("state"));
    assert_eq!(cluster.run_klamm("consume state -e -f %s")?, "12");
    Ok(())
}

#[test]
fn only_the_invalid_record_of_a_request_fails() -> Result<()> {
    let (cluster, console) = open_console("")?;
    cluster.run_klamm("topic create state -c cleanup.policy=compact")?;
    let records: Value =
        (0..6).map(|it| json!({ "key": (it != 2).then_some(it), "value": it })).collect();
    let response = post(&console, "state", "json", &json!({ "records": records }).to_string())?;
    assert_eq!(response["offsets"][2]["error_code"], 422, "{response}");
    assert_eq!(cluster.run_klamm("consume state -e -f %s")?, "01345");
    Ok(())
}

#[test]
fn many_invalid_records_leave_the_valid_ones_in_order() -> Result<()> {
    let (cluster, console) = open_console("")?;
    cluster.run_klamm("topic create state -c cleanup.policy=compact")?;
    let is_valid = |index: &usize| index.is_multiple_of(3);
    let records: Value =
        (0..1500).map(|it| json!({ "key": is_valid(&it).then_some(it), "value": it })).collect();
    let response = post(&console, "state", "json", &json!({ "records": records }).to_string())?;
    for index in 0..1500 {
        let result = &response["offsets"][index];
        match is_valid(&index) {
            true => assert_eq!(result["offset"], index / 3, "{result}"),
            false => assert_eq!(result["error_code"], 422, "{result}"),
        }
    }
    let expected: String = (0..1500).filter(is_valid).map(|it| format!("{it},")).collect();
    assert_eq!(cluster.run_klamm("consume state -e -f %s,")?, expected);
    Ok(())
}

#[test]
fn a_start_that_would_skip_records_is_corrected_or_reported() -> Result<()> {
    let (cluster, console) = open_console("")?;
    cluster.run_klamm("topic create orders -p 2")?;
    cluster.write_to_each("orders", 5)?;
    cluster.commit("billing", "orders", &[5])?;
    let page = get_json(&console, "/topics/orders/records?group=billing&from=end")?;
    assert_eq!(page["records"][0]["partition"], 1, "{page}");
    cluster.run_klamm("topic trim orders --before 3")?;
    assert_eq!(get_json(&console, "/topics/orders/records?from=1")?["gaps"][0]["count"], 2);
    cluster.commit("billing", "orders", &[5, 1])?;
    let (status, refusal) = console.send("GET /topics/orders/records?group=billing", &[], "")?;
    assert!(status == 416 && refusal.contains("~0-5~") && refusal.contains("~1-3`"), "{refusal}");
    assert_eq!(console.send("GET /topics/orders/records?from=6", &[], "")?.0, 416);
    Ok(())
}

#[test]
fn a_position_beyond_the_end_of_its_epoch_is_refused_with_a_way_forward() -> Result<()> {
    let (mut cluster, console) = open_console("")?;
    cluster.run_klamm("topic create orders")?;
    cluster.produce("orders", "kept\n")?;
    let page = get_json(&console, "/topics/orders/records")?;
    let valid = page["cursor"].as_str().context("no cursor")?;
    cluster.kill(1)?;
    cluster.start_broker(1)?;
    cluster.wait_until_ready(1)?;
    cluster.produce("orders", "a\nb\nc\n")?;
    let read = |query: &str| -> Result<Value> {
        Ok(serde_json::from_str(
            &console.send(&format!("GET /topics/orders/records?{query}"), &[], "")?.1,
        )?)
    };
    assert_eq!(read(&format!("cursor={valid}"))?["records"][0]["value"], "a");
    // A reader has this cursor if the former leader had two more records.
    let lost = format!("{}3", valid.strip_suffix('1').context("another offset")?);
    let commit = json!({ "group": "billing", "cursor": lost }).to_string();
    console.send("POST /topics/orders/commits", &["Content-Type: application/json"], &commit)?;
    for query in [&format!("cursor={lost}"), "group=billing"] {
        let refusal = read(query)?;
        assert_eq!(refusal["error_code"], 416, "{refusal}");
        let cursor =
            refusal["hint"].as_str().and_then(|it| it.split('`').nth(1)).context("no hint")?;
        assert_eq!(read(&format!("cursor={cursor}"))?["records"][0]["value"], "a");
    }
    Ok(())
}

#[test]
fn a_confirmation_does_not_apply_to_a_successor_of_the_same_name() -> Result<()> {
    let (cluster, console) = open_console("")?;
    let create = || {
        cluster.run_klamm("topic create orders")?;
        cluster.open_transaction("payments", "orders")
    };
    create()?;
    for (action, form) in [
        ("transaction/abort", "id=payments"),
        ("topic/configure", "name=orders&key=retention.ms&value=1h"),
        ("topic/grow", "name=orders&partitions=2"),
    ] {
        let send = |form: &str| console.send(&format!("POST /ui/{action}"), &[FORM], form);
        let (_, question) = send(form)?;
        let pinned =
            question.split(r#"\""#).skip_while(|it| *it != "pinned").nth(2).unwrap_or_default();
        cluster.run_klamm("topic delete orders --yes")?;
        create()?;
        assert_eq!(send(&format!("{form}&confirmed=true&pinned={pinned}"))?.0, 409, "{question}");
    }
    Ok(())
}

#[test]
fn a_record_with_too_many_headers_is_named_instead_of_decoded() -> Result<()> {
    let (cluster, console) = open_console("")?;
    cluster.run_klamm("topic create orders")?;
    let headers: Value = (0..10_001).map(|it| (it.to_string(), "")).collect();
    cluster.produce("orders --json", &json!({ "value": "a", "headers": headers }).to_string())?;
    assert!(get(&console, "/ui/records?topic=orders")?.contains("more headers"));
    Ok(())
}

#[test]
fn unfinished_uploads_leave_room_for_small_requests() -> Result<()> {
    use std::io::Write;
    let (cluster, console) = open_console("")?;
    cluster.run_klamm("topic create orders")?;
    let mut uploads = Vec::new();
    for _ in 0..6 {
        let mut upload = std::net::TcpStream::connect(console.address)?;
        upload.write_all(
            b"POST /topics/orders HTTP/1.1\r\nHost: localhost\r\nContent-Length: 8388608\r\n\r\n",
        )?;
        upload.write_all(&vec![b' '; (8 << 20) - 1])?;
        uploads.push(upload);
    }
    for offset in 0..5 {
        let response = post(&console, "orders", "json", r#"{"records": [{"value": 1}]}"#)?;
        assert_eq!(response["offsets"][0]["offset"], offset, "{response}");
    }
    Ok(())
}

#[test]
fn a_denied_schema_leaves_the_other_records_decoded() -> Result<()> {
    let broker = secured_broker()?;
    broker.administer("topic create orders")?;
    broker.administer("acl add --user alice --topic orders --operation All")?;
    e2e::kafka::disk().write_atomic(&broker.dir().join("other.avsc"), b"\"long\"")?;
    broker.administer("schema register other-value other.avsc")?;
    let console = console_with_login(&broker, "")?;
    let post = |topic: &str, format: &str, body: Value| {
        let media_type = format!("Content-Type: application/vnd.kafka.{format}.v2+json");
        console.send(
            &format!("POST /topics/{topic}"),
            &[&media_type, &basic("alice", PASSWORD)],
            &body.to_string(),
        )
    };
    post("orders", "avro", json!({ "value_schema": "\"int\"", "records": [{ "value": 1 }] }))?;
    let records = ["\0\0\0\0\x01\x02", "\0\0\0\0\x02\x0e"].map(|it| json!({ "value": it }));
    post("orders", "text", json!({ "records": records }))?;
    let (_, page) = console.send(
        "GET /topics/orders/records?decode=true&from=1",
        &[&basic("alice", PASSWORD)],
        "",
    )?;
    assert!(page.contains("denied") && page.contains(r#""value":"7""#), "{page}");
    Ok(())
}

#[test]
fn a_writer_without_describe_configs_encodes_keys_with_the_topics_subject() -> Result<()> {
    let broker = secured_broker()?;
    broker.administer("topic create orders -c klamm.schema.key.subject=ids-key")?;
    broker.administer("acl add --user alice --topic orders --operation Write")?;
    e2e::kafka::disk().write_atomic(&broker.dir().join("id.avsc"), b"\"long\"")?;
    broker.administer("schema register ids-key id.avsc")?;
    let console = console_with_login(&broker, "")?;
    let headers = ["Content-Type: application/vnd.kafka.avro.v2+json", &basic("alice", PASSWORD)];
    let post =
        || console.send("POST /topics/orders", &headers, r#"{"records":[{"key":7,"value":null}]}"#);
    assert_eq!(post()?.0, 403, "the subject may not be read");
    broker.administer("acl add --user alice --topic ids --operation Describe")?;
    let (_, response) = post()?;
    assert!(response.contains(r#""key_schema_id":1"#), "{response}");
    Ok(())
}

#[test]
fn a_resent_record_keeps_its_meaning_or_is_refused() -> Result<()> {
    let (cluster, console) = open_console("")?;
    cluster.run_klamm("topic create old -c klamm.schema.value.subject=:.old:a")?;
    cluster.run_klamm("topic create new")?;
    post(&console, "old", "jsonschema", r#"{"value_schema": "{}", "records": [{"value": {}}]}"#)?;
    cluster.produce("old", "\0\0\0\0\x01{\"a\": 1}\n")?;
    for (fields, expected) in [("offset=1&destination=old", 200), ("offset=0&destination=new", 422)]
    {
        let form = format!("topic=old&partition=0&confirmed=true&value={{}}&{fields}");
        let (status, body) = console.send("POST /ui/record/resend", &[FORM], &form)?;
        assert_eq!(status, expected, "{body}");
    }
    Ok(())
}

#[test]
fn one_closed_connection_does_not_mean_that_a_request_is_not_served() -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut attempts = 0;
    tokio::task::LocalSet::new().block_on(&runtime, async {
        let world = world::World::real(world::real::RealOptions::default());
        let cluster = client::Cluster::new(world, client::ClusterOptions::default());
        let time = std::time::Duration::from_millis(1);
        let attempt = async || {
            attempts += 1;
            cluster.world().clock.sleep(2 * time).await;
            Err::<(), _>(client::Error::Disconnected {
                address: String::new(),
                is_private: true,
                reason: "closed".into(),
            })
        };
        assert!(cluster.retry_within(time, attempt).await.is_err());
    });
    assert_eq!(attempts, 2);
    Ok(())
}
