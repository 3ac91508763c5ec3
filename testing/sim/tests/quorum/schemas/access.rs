//! Tests that the schema registry's REST API authenticates the users of a listener, and authorizes
//! them with topic ACLs.

use auth::sasl::scram::Hash;
use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::json;
use wire::acl::{Operation, ResourceType};

use super::validation::set;
use super::{ENABLED, get, pause, rest, schema};
use crate::cluster::run_with;
use crate::security::{SASL, allow, set_password};

const LISTENER: &str = "klamm.schema.registry.security.listener";

#[test]
fn a_credential_of_a_disabled_mechanism_does_not_log_in() {
    let extra = [(LISTENER, "client"), ("sasl.enabled.mechanisms", "SCRAM-SHA-512")];
    run_with(2, &[&ENABLED[..], &SASL, &extra].concat(), async |cluster| {
        cluster.wait_until_ready().await;
        let line = format!("GET /subjects Basic {}", BASE64_STANDARD.encode("app:secret"));
        set_password(cluster, "app", Hash::Sha256, "secret").await;
        assert_eq!(rest(cluster, 1, &line, &json!({})).await["error_code"], 401);
        set_password(cluster, "app", Hash::Sha512, "secret").await;
        assert_eq!(rest(cluster, 1, &line, &json!({})).await, json!([]));
    });
}

#[test]
fn subjects_need_the_acls_of_their_topic() {
    run_with(1, &[&ENABLED[..], &SASL, &[(LISTENER, "client")]].concat(), async |cluster| {
        cluster.wait_until_ready().await;
        set_password(cluster, "app", Hash::Sha512, "a:b").await;
        allow(cluster, Operation::Write, ResourceType::Topic, "orders").await;
        let admin = client::Admin::new(cluster.clients());
        for target in ["/subjects/hidden/versions", "/subjects/:.orders:hidden/versions"] {
            admin.registry("POST", target, &schema("Hidden")).await.unwrap();
        }
        let send = async |login: &str, line: &str| {
            rest(
                cluster,
                2,
                &format!("{line} Basic {}", BASE64_STANDARD.encode(login)),
                &schema("Order"),
            )
            .await
        };
        assert_eq!(get(cluster, 1, "/subjects").await["error_code"], 401);
        assert_eq!(send("app:wrong", "GET /subjects").await["error_code"], 401);
        assert_eq!(send("app:a:b", "POST /subjects/orders-value/versions").await["id"], 3);
        assert_eq!(send("app:a:b", "GET /subjects").await, json!(["orders-value"]));
        let in_context = "POST /contexts/.test/subjects/orders-value/versions";
        assert_eq!(send("app:a:b", in_context).await["id"], 4);
        assert_eq!(send("app:a:b", "GET /contexts").await, json!([".", ".test"]));
        for line in [
            "GET /contexts/.orders/schemas/ids/2",
            "POST /subjects/:.orders:hidden/versions",
            "PUT /contexts/.test/config",
            "DELETE /contexts/.test",
            "GET /schemas/ids/1",
            "GET /subjects/missing/versions",
            "POST /subjects/hidden/versions",
            "DELETE /subjects/orders-value",
            "PUT /config/orders-value",
            "PUT /mode",
        ] {
            assert_eq!(send("app:a:b", line).await["error_code"], 40301, "{line}");
        }
        cluster.kill(3);
        cluster.unset(LISTENER);
        cluster.start(3);
        pause(cluster, 1).await;
        assert!(cluster.start_failure(3).unwrap().contains(LISTENER));
    });
}

#[test]
fn a_producer_registers_no_version_that_would_loosen_its_validation() {
    run_with(3, &[&ENABLED[..], &SASL, &[(LISTENER, "client")]].concat(), async |cluster| {
        cluster.wait_until_ready().await;
        cluster.create("orders").await;
        set_password(cluster, "app", Hash::Sha512, "secret").await;
        allow(cluster, Operation::Write, ResourceType::Topic, "orders").await;
        let admin = client::Admin::new(cluster.clients());
        admin.registry("PUT", "/config", &json!({"compatibility": "NONE"})).await.unwrap();
        let login = BASE64_STANDARD.encode("app:secret");
        let line = format!("POST /subjects/orders-key/versions Basic {login}");
        let register = async |name| rest(cluster, 2, &line, &schema(name)).await;
        set(cluster, "key.validation", "json").await;
        assert_eq!(register("A").await["error_code"], 40301);
        set(cluster, "key.validation", "full").await;
        assert_eq!(register("A").await["id"], 1, "nothing is declared");
        admin
            .registry("PUT", "/subjects/orders-key/declared", &json!({"version": 1}))
            .await
            .unwrap();
        assert_eq!(register("B").await["error_code"], 40301);
        set(cluster, "validation.mode", "audit").await;
        assert_eq!(register("B").await["id"], 2);
    });
}
