//! Tests of the connection limits on the HTTP ports.

use base64::prelude::{BASE64_STANDARD, Engine};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use world::Stream;

use super::{ENABLED, get, pause};
use crate::cluster::{Cluster, run_with};
use crate::security::SASL;

async fn open(cluster: &Cluster, port: u16) -> Box<dyn Stream> {
    cluster.client.net.connect(&cluster.host(1).address().to_string(), port).await.unwrap()
}

/// Whether the broker closes the connection within a second.
async fn is_closed(cluster: &Cluster, stream: &mut Box<dyn Stream>) -> bool {
    let mut response = Vec::new();
    tokio::select! {
        biased;
        _ = stream.read_to_end(&mut response) => true,
        () = pause(cluster, 1) => false,
    }
}

#[test]
fn idle_connections_to_the_probe_port_are_evicted_and_time_out() {
    run_with(1, &ENABLED, async |cluster| {
        cluster.wait_until_ready().await;
        let mut idle = Vec::new();
        for _ in 0..100 {
            idle.push(open(cluster, 9644).await);
        }
        assert!(cluster.metrics(1).await.contains("klamm_"));
        assert!(is_closed(cluster, &mut idle[0]).await);
        assert!(!is_closed(cluster, &mut idle[99]).await);
        pause(cluster, 60).await;
        assert!(is_closed(cluster, &mut idle[99]).await);
    });
}

#[test]
fn the_registry_port_has_the_connection_limits_of_a_listener() {
    let extra =
        [("klamm.schema.registry.security.listener", "client"), ("max.connections.per.ip", "2")];
    run_with(2, &[&ENABLED[..], &SASL, &extra].concat(), async |cluster| {
        cluster.wait_until_ready().await;
        let (mut first, _second) = (open(cluster, 8081).await, open(cluster, 8081).await);
        assert!(is_closed(cluster, &mut open(cluster, 8081).await).await);
        first.write_all(b"GET /subjects HTTP/1.1\r\n\r\n").await.unwrap();
        assert!(!is_closed(cluster, &mut first).await, "a client may answer the challenge");
        let login = BASE64_STANDARD.encode("app:wrong");
        let request = format!("GET /subjects HTTP/1.1\r\nAuthorization: Basic {login}\r\n\r\n");
        first.write_all(request.as_bytes()).await.unwrap();
        assert!(is_closed(cluster, &mut first).await, "a connection gets one attempt");
        assert_eq!(get(cluster, 1, "/subjects").await["error_code"], 401);
    });
}
