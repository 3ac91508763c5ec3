//! What `/metrics` tells after some looks.

use std::rc::Rc;

use k8s_openapi::api::core::v1::Pod;
use kube::Api;

use super::super::cache::Wakes;
use super::super::lease::Tenure;
use super::super::metrics::Sources;
use super::super::requests::{Asked, Requests};
use super::super::watch::Woken;
use super::{ApiServer, run, three};

#[test]
fn an_operator_tells_what_it_did_and_what_is_not_as_it_should_be() {
    run(async |mut bench| {
        bench.declare(&three());
        bench.settle().await;
        let woken = Rc::new(Woken::default());
        let cluster = crds::resource::key(crds::Kind::Cluster, &bench.cluster().metadata);
        woken.note(Wakes::All { cluster });
        let sources = Sources {
            kubernetes: Rc::clone(&bench.kubernetes),
            woken,
            tenure: Tenure::new(bench.kubernetes.world.clone()),
            requests: Requests::default(),
            watches: 1,
        };
        let page = sources.page().await;
        let told: Vec<&str> =
            page.lines().filter_map(|line| line.strip_prefix("klamm_operator_")).collect();
        for line in [
            r#"resources{kind="Cluster"} 1"#,
            r#"resources_not_ready{kind="Cluster",reason="Creating"} 1"#,
            r#"condition{resource="Cluster shop/demo",type="Ready",reason="Creating"} 1"#,
            "leader 0",
            "queue_depth 0",
            "silent_watches 1",
        ] {
            assert!(told.contains(&line), "no {line} in\n{page}");
        }
        assert!(page.contains("klamm_operator_reconciles_total{kind=\"Cluster\""), "{page}");
        assert!(page.contains("klamm_operator_reconcile_duration_seconds_count"), "{page}");
        assert!(!page.contains("operator_reconcile_start_time"), "no look takes long: {page}");
    });
}

#[test]
fn requests_are_counted_with_their_answer() {
    run(async |_| {
        let requests = Requests::default();
        let pods: Api<Pod> = Api::namespaced(ApiServer::default().counted(&requests), "shop");
        assert!(pods.get_opt("demo-0").await.is_ok_and(|found| found.is_none()));
        let asked = Asked { verb: "get", resource: "pods".to_owned(), code: Some(404) };
        assert_eq!(requests.counted(), [(asked, 1)].into());
    });
}
