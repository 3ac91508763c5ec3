//! The proxy variables apply to the object store and to the Kubernetes API server.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

use std::cell::Cell;
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

use crate::process::{Background, eventually, klamm, write};

/// Checks that the command for a server address connects to the proxy in `variable`, unless `NO_PROXY` matches.
fn check(variable: &str, command: impl Fn(&Path, &str) -> Command) {
    for (no_proxy, expected) in [("", "proxy"), ("127.0.0.1", "server")] {
        let dir = tempfile::tempdir().unwrap();
        let sockets =
            ["proxy", "server"].map(|name| (name, TcpListener::bind("127.0.0.1:0").unwrap()));
        sockets.iter().for_each(|(_, socket)| socket.set_nonblocking(true).unwrap());
        let [proxy, server] = sockets.each_ref().map(|(_, socket)| socket.local_addr().unwrap());
        let mut command = command(dir.path(), &server.to_string());
        command.env(variable, format!("http://localhost:{}", proxy.port()));
        let _running =
            Background::start(command.env("NO_PROXY", no_proxy).env_remove("no_proxy"), "");
        let reached = Cell::new(None);
        eventually("it connects", || {
            reached
                .set(sockets.iter().find_map(|(name, socket)| socket.accept().ok().map(|_| *name)));
            reached.get().is_some()
        });
        assert_eq!(reached.get(), Some(expected));
    }
}

#[test]
fn the_object_store_is_reached_through_the_proxy() {
    check("HTTP_PROXY", |dir, server| {
        write(&dir.join("AWS_ACCESS_KEY_ID"), "id");
        write(&dir.join("AWS_SECRET_ACCESS_KEY"), "secret");
        let settings = format!(
            "listeners=PLAINTEXT://127.0.0.1:0\nklamm.http.listener=\nklamm.tier.bucket=s3://tier\n\
             klamm.tier.credentials.dir=.\nklamm.tier.endpoint=http://{server}"
        );
        write(&dir.join("settings"), &settings);
        let mut command = klamm(dir);
        command.args(["broker", "--config", "settings"]).env("AWS_EC2_METADATA_DISABLED", "true");
        command
    });
}

#[test]
fn the_api_server_is_reached_through_the_proxy() {
    check("HTTPS_PROXY", |dir, server| {
        let cluster = serde_json::json!({ "server": format!("https://{server}"), "insecure-skip-tls-verify": true });
        let kubeconfig = serde_json::json!({
            "current-context": "test",
            "contexts": [{ "name": "test", "context": { "cluster": "test", "user": "test" } }],
            "clusters": [{ "name": "test", "cluster": cluster }],
            "users": [{ "name": "test", "user": {} }],
        });
        write(&dir.join("kubeconfig"), &kubeconfig.to_string());
        let mut command = klamm(dir);
        command.args(["operator", "--check", "--namespace", "test"]);
        command.env("KUBECONFIG", "kubeconfig").env_remove("KUBERNETES_SERVICE_HOST");
        command
    });
}
