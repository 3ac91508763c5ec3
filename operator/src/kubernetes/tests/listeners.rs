//! External listeners: fixed addresses, and what happens while one has none.

use axum::http::StatusCode;

use super::*;

fn template(bench: &Bench) -> Value {
    bench.server.object(Watched::StatefulSet, "demo").expect("the set")["spec"]["template"]["spec"]
        .take()
}

#[test]
fn a_new_listener_without_an_address_holds_up_no_other_change() {
    for is_rejected in [false, true] {
        run(async |mut bench| {
            bench.declare(&three());
            bench.settle().await;
            if is_rejected {
                bench.server.refuse(StatusCode::UNPROCESSABLE_ENTITY, &["demo-far-1"]);
            }
            let far = json!({ "name": "far", "port": 9094, "type": "LoadBalancer" });
            let listeners = json!([{ "name": "client", "port": 9092 }, far]);
            bench.declare(&with(json!({ "listeners": listeners, "image": "klamm:2" })));
            bench.settle().await;
            assert_eq!(template(&bench)["containers"][0]["image"], "klamm:2");
            assert!(!template(&bench).to_string().contains("9094"));
            assert_eq!(bench.condition("Stalled").contains("Service demo-far-1"), is_rejected);

            bench.declare(&with(json!({ "listeners": [far] })));
            bench.settle().await;
            assert!(
                template(&bench).to_string().contains("9092"),
                "clients still need the old listener"
            );
        });
    }
}

#[test]
fn a_new_listener_without_an_address_holds_up_no_change_beside_a_registry() {
    run(async |mut bench| {
        bench.declare(&with(json!({ "schemaRegistry": {} })));
        bench.settle().await;
        assert!(template(&bench).to_string().contains("schema-registry"));
        let far = json!({ "name": "far", "port": 9094, "type": "LoadBalancer" });
        let listeners = json!([{ "name": "client", "port": 9092 }, far]);
        let spec = json!({ "schemaRegistry": {}, "listeners": listeners, "image": "klamm:2" });
        bench.declare(&with(spec));
        bench.settle().await;
        assert_eq!(template(&bench)["containers"][0]["image"], "klamm:2");
    });
}

#[test]
fn declared_addresses_need_no_load_balancer_status() {
    run(async |mut bench| {
        let far = json!({
            "name": "far", "port": 9094, "type": "LoadBalancer", "nodePort": 32100,
            "advertisedHost": "b{id}.test", "advertisedPort": 443,
            "annotations": { "dns": "b{id}.test", "all": "yes" },
            "bootstrapAnnotations": { "first": "yes" },
            "brokers": [{ "id": 2, "nodePort": 31000, "advertisedPort": 444 }],
        });
        bench.declare(&with(json!({ "listeners": [far] })));
        bench.settle().await;
        for (name, expected) in [
            ("demo-far", json!([32100, null, "yes", "yes"])),
            ("demo-far-1", json!([32102, "b1.test", "yes", null])),
            ("demo-far-2", json!([31000, "b2.test", "yes", null])),
        ] {
            let service = bench.server.object(Watched::Service, name).expect("a Service");
            let (port, notes) =
                (&service["spec"]["ports"][0]["nodePort"], &service["metadata"]["annotations"]);
            assert_eq!(json!([port, notes["dns"], notes["all"], notes["first"]]), expected);
        }
        let files =
            bench.server.object(Watched::ConfigMap, "demo-brokers").expect("settings").to_string();
        assert!(
            files.contains("FAR://b1.test:443") && files.contains("FAR://b2.test:444"),
            "{files}"
        );
    });
}
