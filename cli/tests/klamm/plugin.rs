//! `kubectl klamm` acts only on the Cluster that was selected.

use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;

use serde_json::json;

use crate::process::{CommandOutput, ONE_BROKER, Shell, Up, write};

#[test]
fn the_plugin_refuses_to_act_on_another_cluster() {
    let prod = Up::with(ONE_BROKER);
    prod.ok("topic create orders");
    let test = json!({ "metadata": { "name": "test" }, "status": { "clusterId": "other" } });
    let kubectl = prod.dir.path().join("kubectl");
    write(&kubectl, &format!("#!/bin/sh\necho '{test}'\n"));
    std::fs::set_permissions(kubectl, PermissionsExt::from_mode(0o700)).unwrap();
    let plugin = |line: &str| {
        let mut command = prod.command(&format!("--cluster test {line}"));
        CommandOutput::from(
            command.arg0("kubectl-klamm").env("PATH", prod.dir.path()).output().unwrap(),
        )
    };
    assert!(!plugin("topic delete --help").out.contains("KLAMM_BOOTSTRAP"));
    let output = plugin(&format!("topic delete orders -b {}", prod.bootstrap));
    assert!(
        output.code == 2 && output.err.contains("but Cluster test has id \"other\""),
        "{output:?}"
    );
    assert_eq!(plugin("cluster kill 1").code, 2);
    assert!(prod.ok("topic list").contains("orders"));
}
