//! Tests that administrative changes are written to the audit log.

use std::sync::{Arc, Mutex};

use wire::SchemaRegistryRequest;

use super::references::alter;
use super::*;
use crate::cluster::run_with;

/// Collects the audit lines of this thread, on which the whole simulation runs.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl std::io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

impl Log {
    fn capture() -> (Self, tracing::subscriber::DefaultGuard) {
        let log = Self::default();
        let writer = log.clone();
        let subscriber = tracing_subscriber::fmt().with_env_filter("audit=info");
        let subscriber = subscriber.with_writer(move || writer.clone()).finish();
        (log, tracing::subscriber::set_default(subscriber))
    }

    #[track_caller]
    fn expect(&self, part: &str) {
        let text = String::from_utf8(std::mem::take(&mut *self.0.lock().unwrap())).unwrap();
        assert!(text.contains(part), "expected {part:?} in:\n{text}");
    }
}

#[test]
fn a_change_is_logged_with_its_operation_and_names() {
    run_with(591, &SASL, async |cluster| {
        cluster.wait_until_ready().await;
        cluster.create("orders").await;
        let (admin, (log, _guard)) = (cluster.connect(1).await.unwrap(), Log::capture());
        for (operation, expected) in [
            (0, "cleanup.policy=compact"),
            (1, "cleanup.policy removed"),
            (2, "cleanup.policy+=compact"),
            (3, "cleanup.policy-=compact"),
        ] {
            alter(&admin, (2, "orders"), operation, "cleanup.policy", "compact").await;
            log.expect(expected);
        }
        alter(&admin, (32, "g"), 0, "errors.deadletterqueue.topic.name", "dlq.g").await;
        log.expect("errors.deadletterqueue.topic.name=dlq.g");
        alter(&admin, (4, ""), 0, "ssl.key.password", "canary").await;
        log.expect("ssl.key.password=[hidden]");

        let all = MetadataRequest { topics: None, ..Default::default() };
        let topic_id = admin.send(&all, TIMEOUT).await.unwrap().topics[0].topic_id;
        let topics =
            vec![wire::delete_topics::request::DeleteTopicState { topic_id, ..Default::default() }];
        let request = wire::DeleteTopicsRequest { topics, ..Default::default() };
        admin.send(&request, TIMEOUT).await.unwrap();
        log.expect(&format!("orders (id {topic_id})"));
    });
}

#[test]
fn forwarded_schema_changes_need_an_internal_listener_and_are_logged() {
    let registry =
        [("klamm.schema.registry.enable", "true"), ("klamm.schema.registry.listener", "")];
    run_with(592, &[&SASL[..3], &registry].concat(), async |cluster| {
        cluster.wait_until_ready().await;
        let request = SchemaRegistryRequest {
            method: "POST".into(),
            target: "/subjects/s/versions".into(),
            body: r#"{"schema": "\"int\""}"#.into(),
            is_forwarded: true,
            ..Default::default()
        };
        assert_eq!(app(cluster, 1).await.send(&request, TIMEOUT).await.unwrap().error_code, 31);
        let (log, _guard) = Log::capture();
        cluster.connect(1).await.unwrap().send(&request, TIMEOUT).await.unwrap();
        log.expect("forwarded POST /subjects/s/versions");
    });
}
