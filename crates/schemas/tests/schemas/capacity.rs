//! Tests that the rights on some topics do not suffice to fill the registry.

use serde_json::json;

use crate::registry::{Registry, avro};

#[test]
fn new_names_do_not_multiply_a_share() {
    for (line, producer_of) in [
        ("POST /contexts/.run#/subjects/orders-value/versions", None),
        ("PUT /contexts/.run#/config/orders-value", None),
        ("POST /subjects/a~b/versions", None),
        ("POST /subjects/shop-#/versions", Some("shop-")),
    ] {
        let mut registry = Registry::default();
        registry.producer_of = producer_of;
        let body =
            if line.starts_with("PUT") { json!({"compatibility": "NONE"}) } else { avro("") };
        for run in 0..64 {
            // An ACL does not tell a slash from a dot.
            let separators = format!("{run:06b}").replace('0', ".").replace('1', "%2F");
            registry.send(&line.replace('#', &run.to_string()).replace('~', &separators), &body);
        }
        registry.producer_of = Some("stock");
        let response = registry.send("POST /subjects/stock-value/versions", &avro(""));
        assert_eq!(response["version"], 1, "{line}: {response}");
    }
}
