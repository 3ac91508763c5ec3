//! Tests of many concurrent writes to a slow API server.

use std::cell::Cell;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::Router;
use futures_util::future::join_all;
use serde_json::json;
use tokio::sync::Semaphore;

use super::super::write::{MAX_IN_FLIGHT, Writer};
use super::{WatchedKind, dynamic, run, service};

#[test]
fn queued_writes_are_dropped_if_the_lease_expires() {
    run(async |fixture| {
        let (received, gate) = (Arc::new(AtomicUsize::new(0)), Arc::new(Semaphore::new(0)));
        let (counter, server_gate) = (Arc::clone(&received), Arc::clone(&gate));
        let router: Router = Router::new().fallback(async move || {
            counter.fetch_add(1, Ordering::Relaxed);
            drop(server_gate.acquire().await);
            json!({ "metadata": {} }).to_string()
        });
        let is_leader = Rc::new(Cell::new(true));
        let leader_flag = Rc::clone(&is_leader);
        let client = kube::Client::new(router, "default");
        let writer = Writer::new(client, Rc::new(move || leader_flag.get()));

        let object = dynamic(WatchedKind::Service, service("demo", None, &json!({})));
        let mut writes = pin!(join_all((0..100).map(|_| writer.set_label(&object, "marked"))));
        let clock = &fixture.kubernetes.world.clock;
        // Wait until the allowed requests have arrived, and one more interval to catch any excess.
        let mut is_last = false;
        while !is_last {
            is_last = received.load(Ordering::Relaxed) >= MAX_IN_FLIGHT;
            tokio::select! {
                biased;
                _ = &mut writes => panic!("the writes finished without a response"),
                () = clock.sleep(Duration::from_millis(20)) => {}
            }
        }
        assert_eq!(received.load(Ordering::Relaxed), MAX_IN_FLIGHT);

        is_leader.set(false);
        gate.add_permits(1);
        let succeeded = writes.await.into_iter().filter(Result::is_ok).count();
        assert_eq!((succeeded, received.load(Ordering::Relaxed)), (MAX_IN_FLIGHT, MAX_IN_FLIGHT));
    });
}
