//! Secrets in cert-manager's layout, the NetworkPolicy, and reverting to a plaintext internal
//! listener.

use anyhow::{Result, ensure};
use serde_json::json;

use super::{CLUSTER, TIMEOUT};
use crate::kube::TestContext;
use crate::kube::context::wait_until;
use crate::kube::scenarios::rolls::wait_until_rolled;
use crate::kube::scenarios::runbooks::KubectlSession;
use crate::kube::scenarios::{cluster, wait_until_healthy};

/// `issue SECRET SUBJECT OPTION…` signs an RSA key in PKCS #1, which is cert-manager's default, with the root.
const ISSUE: &str = r#"
cd "$HOME"
[ -e ca.crt ] || openssl req -x509 -newkey rsa:2048 -nodes -keyout root.key -out ca.crt -subj /CN=root
issue() {
  openssl genrsa -traditional -out tls.key 2048
  openssl req -x509 -key tls.key -CA ca.crt -CAkey root.key -out tls.crt -subj "${@:2}"
  kubectl create secret generic "$1" --type kubernetes.io/tls --from-file tls.crt,tls.key,ca.crt \
    --dry-run=client -o yaml | kubectl apply -f -
}
"#;

pub(super) fn run(ctx: &mut TestContext<'_>) -> Result<()> {
    let session = KubectlSession::new(ctx)?;
    let host = format!("demo-0.demo-brokers.{}.svc", ctx.namespace());
    let issue_leaf = |name: &str| {
        let extensions =
            format!("-addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:{host}");
        session.run(&format!("{ISSUE}issue my-certificate /CN={name} {extensions}"))
    };
    let handshake = |port: u16| {
        let verify = format!("-CAfile $HOME/ca.crt -verify_return_error -verify_hostname {host}");
        session.run(&format!("openssl s_client -connect {host}:{port} {verify} </dev/null"))
    };
    session.run(&format!("{ISSUE}issue my-ca '/O=Example, Inc./OU=Streaming/CN=brokers'"))?;
    issue_leaf("first")?;
    let spec = "spec: {security: {clusterCA: {secretName: my-ca}}, listeners: [\
               {name: issued, port: 9092, tls: true}, \
               {name: provided, port: 9093, tls: true, certificateSecretName: my-certificate}], ";
    ctx.apply(&cluster("demo", 3).replace("spec: {", spec))?;
    ctx.wait_for_ready(CLUSTER, "demo", "True Available", TIMEOUT)?;
    ensure!(handshake(9092)?.contains("Streaming") && handshake(9093)?.contains("first"));

    let pods = ctx.pod_uids("demo")?;
    issue_leaf("second")?;
    // This only shortens the wait for the kubelet.
    ctx.kubectl(&["annotate", "pod", "demo-0", "refresh=now"])?;
    wait_until("the new certificate is served", TIMEOUT, || {
        Ok(handshake(9093)?.contains("second").then_some(()))
    })?;
    ensure!(ctx.pod_uids("demo")? == pods, "a broker was restarted");

    let original = ctx.get("networkpolicy", "demo")?["spec"].take();
    let edit = r#"[{"op": "add", "path": "/spec/ingress/0/from", "value": [{"podSelector": {}}]}]"#;
    ctx.kubectl(&["patch", "networkpolicy", "demo", "--type=json", "-p", edit])?;
    wait_until("the edit is reported", TIMEOUT, || {
        Ok(ctx.events("demo")?.iter().any(|it| it.starts_with("DriftCorrected")).then_some(()))
    })?;
    ensure!(ctx.get("networkpolicy", "demo")?["spec"] == original, "the edit was kept");

    ctx.patch(CLUSTER, "demo", &json!({ "security": { "internal": "Plaintext" } }))?;
    wait_until_rolled(ctx, &pods)?;
    wait_until_healthy(ctx, 3)?;
    ctx.wait_for_condition(CLUSTER, "demo", "Secured", "issued, provided, internal")
}
