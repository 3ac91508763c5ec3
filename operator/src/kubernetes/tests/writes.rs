//! Many writes at once, to an API server that takes its time.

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

use super::super::write::{AT_ONCE, Writer};
use super::{run, service};

#[test]
fn writes_wait_for_their_turn_and_are_not_made_if_the_lease_ends_meanwhile() {
    run(async |bench| {
        let (asked, answers) = (Arc::new(AtomicUsize::new(0)), Arc::new(Semaphore::new(0)));
        let (counted, awaited) = (Arc::clone(&asked), Arc::clone(&answers));
        let router: Router = Router::new().fallback(async move || {
            counted.fetch_add(1, Ordering::Relaxed);
            drop(awaited.acquire().await);
            json!({ "metadata": {} }).to_string()
        });
        let leads = Rc::new(Cell::new(true));
        let may_write = Rc::clone(&leads);
        let client = kube::Client::new(router, "default");
        let writer = Writer::new(client, Rc::new(move || may_write.get()));

        let object = service("demo", None, &json!({}));
        let mut writes = pin!(join_all((0..100).map(|_| writer.mark(&object, "marked"))));
        let clock = &bench.kubernetes.world.clock;
        // Until the first have arrived, and a round more for those that should not.
        let mut is_last = false;
        while !is_last {
            is_last = asked.load(Ordering::Relaxed) >= AT_ONCE;
            tokio::select! {
                biased;
                _ = &mut writes => panic!("nothing was answered"),
                () = clock.sleep(Duration::from_millis(20)) => {}
            }
        }
        assert_eq!(asked.load(Ordering::Relaxed), AT_ONCE);

        leads.set(false);
        answers.add_permits(1);
        let made = writes.await.into_iter().filter(Result::is_ok).count();
        assert_eq!((made, asked.load(Ordering::Relaxed)), (AT_ONCE, AT_ONCE));
    });
}
