//! What services and proxies rely on.

use serde_json::{Value, json};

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
