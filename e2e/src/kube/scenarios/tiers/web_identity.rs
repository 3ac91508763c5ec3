//! Web identity credentials, as on EKS, where the platform mounts a ServiceAccount token and STS
//! exchanges it for keys. Here an admission policy mounts the token, a fake STS issues the keys,
//! and a TokenReview verifies the token's owner.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::sync::mpsc::{self, Sender};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use super::{
    KIND, PROPAGATION_TIMEOUT, READY_TIMEOUT, start_store, tiered_cluster,
    wait_for_bucket_condition,
};
use crate::kube::TestContext;
use crate::kube::context::wait_until;
use crate::kube::store::{BUCKET, CREDENTIALS_FIELD, Store};
use crate::s3::OWNER;

const COPY_LAG: Duration = Duration::from_secs(5);
const ACCOUNT: &str = "archivist";
const AUDIENCE: &str = "sts.amazonaws.com";
const POLICY: &str = "web-identity";

pub(super) fn run(ctx: &mut TestContext<'_>) -> Result<()> {
    let store = start_store(ctx)?;
    let result = check_credentials(ctx, &store);
    // These objects are cluster-scoped, so they outlive the namespace.
    let kinds = "mutatingadmissionpolicybinding,mutatingadmissionpolicy";
    ctx.kubectl(&["delete", kinds, POLICY, "--ignore-not-found"])?;
    result
}

fn check_credentials(ctx: &TestContext<'_>, store: &Store) -> Result<()> {
    let listener = ctx.env().listen(SocketAddr::new(ctx.env().node_address()?, 0))?;
    set_up_web_identity(ctx, listener.local_addr()?)?;
    let (token_tx, token_rx) = mpsc::channel();
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            // A client whose connection failed retries.
            let _ = serve_sts_request(&client, &token_tx);
        }
    });
    let account = format!(", credentials: {{serviceAccountName: {ACCOUNT}}}");
    ctx.apply(&tiered_cluster(
        "demo",
        1,
        &store.spec_fields().replace(CREDENTIALS_FIELD, &account),
        COPY_LAG,
    ))?;
    ctx.wait_for_ready(KIND, "demo", "True", READY_TIMEOUT)?;
    wait_until("the bucket is claimed", PROPAGATION_TIMEOUT, || {
        Ok((store.server.object_count(BUCKET)? > 0).then_some(()))
    })?;
    wait_for_bucket_condition(ctx, "demo", &["True BucketAnswers"])?;

    let token = token_rx.try_recv().context("no broker requested credentials")?;
    let review = json!({
        "apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview",
        "spec": { "token": token, "audiences": [AUDIENCE] },
    });
    let username = create(ctx, &review, "--dry-run=none")?["status"]["user"]["username"].clone();
    let expected = format!("system:serviceaccount:{}:{ACCOUNT}", ctx.namespace());
    ensure!(username == *expected, "the token belongs to {username}");
    Ok(())
}

/// Creates an object and returns the API server's response.
fn create(ctx: &TestContext<'_>, object: &Value, dry_run_flag: &str) -> Result<Value> {
    let file = NamedTempFile::new()?;
    std::fs::write(file.path(), object.to_string())?;
    let path = file.path().display().to_string();
    Ok(serde_json::from_str(&ctx.kubectl(&["create", "-f", &path, dry_run_flag, "-o", "json"])?)?)
}

/// Creates the ServiceAccount, and a policy that gives its pods a token and the STS endpoint.
fn set_up_web_identity(ctx: &TestContext<'_>, sts: SocketAddr) -> Result<()> {
    let container = "/spec/containers/0";
    let set_env = |name: &str, value: &str| {
        format!(
            "JSONPatch{{op: 'add', path: '{container}/env/-', value: {{'name': '{name}', 'value': '{value}'}}}}"
        )
    };
    let patches = [
        format!(
            "JSONPatch{{op: 'add', path: '/spec/volumes/-', value: {{'name': dyn('identity'), 'projected': \
             dyn({{'sources': [{{'serviceAccountToken': {{'audience': '{AUDIENCE}', 'path': 'token'}}}}]}})}}}}"
        ),
        format!(
            "JSONPatch{{op: 'add', path: '{container}/volumeMounts/-', value: {{'name': 'identity', 'mountPath': '/identity'}}}}"
        ),
        set_env("AWS_ROLE_ARN", &format!("arn:aws:iam::111122223333:role/{ACCOUNT}")),
        set_env("AWS_WEB_IDENTITY_TOKEN_FILE", "/identity/token"),
        set_env("AWS_ENDPOINT_URL_STS", &format!("http://{sts}")),
    ];
    let patch = format!("[{}]", patches.join(", "));
    let (version, metadata) = ("admissionregistration.k8s.io/v1", json!({ "name": POLICY }));
    let pods = json!({ "apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"] });
    let uses_account = format!("object.spec.?serviceAccountName.orValue('') == '{ACCOUNT}'");
    for object in [
        json!({ "apiVersion": "v1", "kind": "ServiceAccount", "metadata": { "name": ACCOUNT } }),
        json!({
            "apiVersion": version, "kind": "MutatingAdmissionPolicy", "metadata": metadata,
            "spec": {
                "matchConstraints": { "resourceRules": [pods] },
                "matchConditions": [{ "name": "account", "expression": uses_account }],
                "reinvocationPolicy": "Never",
                "mutations": [{ "patchType": "JSONPatch", "jsonPatch": { "expression": patch } }],
            },
        }),
        json!({
            "apiVersion": version, "kind": "MutatingAdmissionPolicyBinding", "metadata": metadata,
            "spec": { "policyName": POLICY },
        }),
    ] {
        ctx.apply(&object.to_string())?;
    }
    let container = json!({
        "name": "any", "image": "any", "env": [{ "name": "ANY" }],
        "securityContext": {
            "allowPrivilegeEscalation": false, "capabilities": { "drop": ["ALL"] }, "runAsNonRoot": true,
            "seccompProfile": { "type": "RuntimeDefault" },
        },
    });
    let pod = json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": { "name": "any" },
        "spec": { "serviceAccountName": ACCOUNT, "containers": [container] },
    });
    wait_until("the policy is in force", READY_TIMEOUT, || {
        let admitted = create(ctx, &pod, "--dry-run=server")?;
        Ok(admitted.to_string().contains("AWS_ROLE_ARN").then_some(()))
    })
}

/// Serves one `AssumeRoleWithWebIdentity` request, and sends its token to `token_tx`.
fn serve_sts_request(mut client: &TcpStream, token_tx: &Sender<String>) -> Result<()> {
    let (mut request, mut len) = (BufReader::new(client), 0);
    for line in request.by_ref().lines() {
        let line = line?.to_ascii_lowercase();
        match line.strip_prefix("content-length: ") {
            Some(number) => len = number.parse()?,
            None if line.is_empty() => break,
            None => {}
        }
    }
    let mut form = String::new();
    request.take(len).read_to_string(&mut form)?;
    let token = form.split('&').find_map(|field| field.strip_prefix("WebIdentityToken="));
    token_tx.send(token.context("the request has no token")?.to_owned())?;
    // The store does not support sessions and would reject a session token.
    let (id, secret) = OWNER;
    let response = format!(
        "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>\
         <AccessKeyId>{id}</AccessKeyId><SecretAccessKey>{secret}</SecretAccessKey>\
         <SessionToken></SessionToken><Expiration>2099-01-01T00:00:00Z</Expiration>\
         </Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>"
    );
    let len = response.len();
    Ok(write!(
        client,
        "HTTP/1.1 200 OK\r\nContent-Length: {len}\r\nConnection: close\r\n\r\n{response}"
    )?)
}
