//! Tests of external listeners with fixed addresses, and with no address yet.

use axum::http::StatusCode;

use super::*;

fn template(fixture: &Fixture) -> Value {
    fixture.server.object(WatchedKind::StatefulSet, "demo").expect("the set")["spec"]["template"]["spec"]
        .take()
}

#[test]
fn a_new_listener_without_an_address_does_not_block_other_changes() {
    for is_rejected in [false, true] {
        run(async |mut fixture| {
            fixture.declare(&three_brokers());
            fixture.settle().await;
            if is_rejected {
                fixture.server.reject(StatusCode::UNPROCESSABLE_ENTITY, &["demo-far-1"]);
            }
            let external = json!({ "name": "far", "port": 9094, "type": "LoadBalancer" });
            let listeners = json!([{ "name": "client", "port": 9092 }, external]);
            fixture.declare(&spec_with(json!({ "listeners": listeners, "image": "klamm:2" })));
            fixture.settle().await;
            assert_eq!(template(&fixture)["containers"][0]["image"], "klamm:2");
            assert!(!template(&fixture).to_string().contains("9094"));
            assert_eq!(fixture.condition("Stalled").contains("Service demo-far-1"), is_rejected);

            fixture.declare(&spec_with(json!({ "listeners": [external] })));
            fixture.settle().await;
            assert!(
                template(&fixture).to_string().contains("9092"),
                "clients still need the old listener"
            );
        });
    }
}

#[test]
fn a_new_listener_without_an_address_holds_up_no_change_beside_a_registry() {
    run(async |mut fixture| {
        fixture.declare(&spec_with(json!({ "schemaRegistry": {} })));
        fixture.settle().await;
        assert!(template(&fixture).to_string().contains("schema-registry"));
        let external = json!({ "name": "far", "port": 9094, "type": "LoadBalancer" });
        let listeners = json!([{ "name": "client", "port": 9092 }, external]);
        let spec = json!({ "schemaRegistry": {}, "listeners": listeners, "image": "klamm:2" });
        fixture.declare(&spec_with(spec));
        fixture.settle().await;
        assert_eq!(template(&fixture)["containers"][0]["image"], "klamm:2");
    });
}

#[test]
fn declared_addresses_need_no_load_balancer_status() {
    run(async |mut fixture| {
        let external = json!({
            "name": "far", "port": 9094, "type": "LoadBalancer", "nodePort": 32100,
            "advertisedHost": "b{id}.test", "advertisedPort": 443,
            "annotations": { "dns": "b{id}.test", "all": "yes" },
            "bootstrapAnnotations": { "first": "yes" },
            "brokers": [{ "id": 2, "nodePort": 31000, "advertisedPort": 444 }],
        });
        fixture.declare(&spec_with(json!({ "listeners": [external] })));
        fixture.settle().await;
        for (name, expected) in [
            ("demo-far", json!([32100, null, "yes", "yes"])),
            ("demo-far-1", json!([32102, "b1.test", "yes", null])),
            ("demo-far-2", json!([31000, "b2.test", "yes", null])),
        ] {
            let service = fixture.server.object(WatchedKind::Service, name).expect("a Service");
            let (port, annotations) =
                (&service["spec"]["ports"][0]["nodePort"], &service["metadata"]["annotations"]);
            assert_eq!(
                json!([port, annotations["dns"], annotations["all"], annotations["first"]]),
                expected
            );
        }
        let files = fixture
            .server
            .object(WatchedKind::ConfigMap, "demo-brokers")
            .expect("settings")
            .to_string();
        assert!(
            files.contains("FAR://b1.test:443") && files.contains("FAR://b2.test:444"),
            "{files}"
        );
    });
}
