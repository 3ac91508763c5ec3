//! Tests of the operator's `/metrics` after some reconciles.

use std::rc::Rc;

use k8s_openapi::api::core::v1::Pod;
use kube::Api;

use super::super::cache::Trigger;
use super::super::lease::Leadership;
use super::super::metrics::MetricSources;
use super::super::requests::{RequestCounts, RequestLabels};
use super::super::watch::Triggers;
use super::{ApiServer, run, three_brokers};

#[test]
fn metrics_report_reconciles_and_unhealthy_resources() {
    run(async |mut fixture| {
        fixture.declare(&three_brokers());
        fixture.settle().await;
        let triggers = Rc::new(Triggers::default());
        let cluster = crds::resource::key(crds::Kind::Cluster, &fixture.cluster().metadata);
        triggers.add(Trigger::All { cluster });
        let sources = MetricSources {
            kubernetes: Rc::clone(&fixture.kubernetes),
            triggers,
            leadership: Leadership::new(fixture.kubernetes.world.clone()),
            requests: RequestCounts::default(),
            watches: 1,
            supervisor: world::TaskSupervisor::new(&fixture.kubernetes.world),
        };
        let page = sources.render().await;
        let samples: Vec<&str> =
            page.lines().filter_map(|line| line.strip_prefix("klamm_operator_")).collect();
        for line in [
            r#"resources{kind="Cluster"} 1"#,
            r#"resources_not_ready{kind="Cluster",reason="Creating"} 1"#,
            r#"condition{resource="Cluster shop/demo",type="Ready",reason="Creating"} 1"#,
            "leader 0",
            "queue_depth 0",
            "silent_watches 1",
        ] {
            assert!(samples.contains(&line), "no {line} in\n{page}");
        }
        assert!(page.contains("klamm_operator_reconciles_total{kind=\"Cluster\""), "{page}");
        assert!(page.contains("klamm_operator_reconcile_duration_seconds_count"), "{page}");
        assert!(!page.contains("operator_reconcile_start_time"), "no reconcile is slow: {page}");
    });
}

#[test]
fn requests_are_counted_with_their_status_code() {
    run(async |_| {
        let requests = RequestCounts::default();
        let pods: Api<Pod> =
            Api::namespaced(ApiServer::default().counting_client(&requests), "shop");
        assert!(pods.get_opt("demo-0").await.is_ok_and(|pod| pod.is_none()));
        let labels = RequestLabels { verb: "get", resource: "pods".to_owned(), code: Some(404) };
        assert_eq!(requests.snapshot(), [(labels, 1)].into());
    });
}
