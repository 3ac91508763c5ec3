//! TLS, Users and ACLs on Kubernetes.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use serde_json::{Value, json};

use super::upgrades::from_release;
use crate::kube::{Scenario, TestContext};

mod certificates;
mod connect;
mod console;
mod migration;
mod mirrors;
mod recreation;
mod service_accounts;
mod takeover;
mod tenants;
mod users;

const CLUSTER: &str = "cluster.klamm.io";
const USER: &str = "user.klamm.io";
const TIMEOUT: Duration = Duration::from_secs(120);

pub(super) const MIGRATION: Scenario = Scenario {
    number: 80,
    name: "a released cluster is upgraded, secured and given new CAs under load, despite operator crashes",
    time_limit: Duration::from_secs(1200),
    is_smoke: false,
    needs_testbed: true,
    run: |ctx| from_release(ctx, migration::run),
};

pub(super) const ALL: &[Scenario] = &[
    MIGRATION,
    Scenario {
        number: 81,
        name: "Users work with Java and librdkafka, stay within their grants, and are revoked on open connections",
        time_limit: Duration::from_secs(400),
        is_smoke: false,
        needs_testbed: true,
        run: users::run,
    },
    Scenario {
        number: 82,
        name: "a user's CA and certificate are used and reloaded, and internal TLS can be turned off again",
        time_limit: Duration::from_secs(400),
        is_smoke: false,
        needs_testbed: true,
        run: certificates::run,
    },
    Scenario {
        number: 90,
        name: "a tenant with the edit role changes and reads nothing of another tenant through any name field",
        time_limit: Duration::from_secs(400),
        is_smoke: true,
        needs_testbed: true,
        run: tenants::run,
    },
    Scenario {
        number: 91,
        name: "revoked credentials stay revoked when the Cluster is recreated, and Secrets follow their template",
        time_limit: Duration::from_secs(400),
        is_smoke: true,
        needs_testbed: true,
        run: recreation::run,
    },
    Scenario {
        number: 93,
        name: "a standby mirrors a secured Cluster, switches direction twice, fails over and is followed again",
        time_limit: Duration::from_secs(600),
        is_smoke: false,
        needs_testbed: true,
        run: mirrors::run,
    },
    Scenario {
        number: 94,
        name: "a live stream from two console replicas has no gap or duplicate when they are killed",
        time_limit: Duration::from_secs(400),
        is_smoke: false,
        needs_testbed: true,
        run: console::run,
    },
    Scenario {
        number: 95,
        name: "rows of a database reach an Iceberg table once, through kills, a failed task and a new password",
        time_limit: Duration::from_secs(1800),
        is_smoke: false,
        needs_testbed: true,
        run: connect::run,
    },
    Scenario {
        number: 111,
        name: "a running pipeline is imported, and survives a halted roll and a new Connect behind a closed REST port",
        time_limit: Duration::from_secs(1800),
        is_smoke: false,
        needs_testbed: true,
        run: takeover::run,
    },
    Scenario {
        number: 116,
        name: "Java, Go and Python clients log in with a ServiceAccount's token, and other tokens are refused",
        time_limit: Duration::from_secs(600),
        is_smoke: false,
        needs_testbed: true,
        run: service_accounts::run,
    },
];

/// Applies a User of the Cluster `demo`.
fn apply_user(ctx: &TestContext<'_>, name: &str, type_: &str, mut spec: Value) -> Result<()> {
    spec["clusterRef"]["name"] = json!("demo");
    spec["authentication"] = json!({ "type": type_ });
    let user = json!({
        "apiVersion": "klamm.io/v1alpha1", "kind": "User", "metadata": { "name": name }, "spec": spec,
    });
    ctx.apply(&user.to_string()).map(drop)
}

/// Copies a Secret into a directory, as the kubelet does. `keystore.pem` has certificate and key in one atomic file.
fn mount(ctx: &TestContext<'_>, secret: &str, dir: &Path) -> Result<()> {
    let mut files = ctx.secret(secret)?;
    if let Some(key) = files.get("tls.key") {
        files.insert("keystore.pem".to_owned(), format!("{}{key}", files["tls.crt"]));
    }
    for (name, content) in files {
        std::fs::write(dir.join("next"), content)?;
        std::fs::rename(dir.join("next"), dir.join(name))?;
    }
    Ok(())
}
