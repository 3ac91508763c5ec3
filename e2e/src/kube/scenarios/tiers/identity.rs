//! Brokers are who their ServiceAccount is, as on EKS: the cloud puts a token into their pods, and its STS gives keys for
//! that. Here an admission policy does the one, and an endpoint of ours the other; Kubernetes says whose the token is.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::sync::mpsc::{self, Sender};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use super::{KIND, READY, TOLD, open, tiered, until_told};
use crate::kube::Stage;
use crate::kube::stage::until;
use crate::kube::store::{BUCKET, KEYS, Store};
use crate::s3::OWNER;

const LAG: Duration = Duration::from_secs(5);
const ACCOUNT: &str = "archivist";
const AUDIENCE: &str = "sts.amazonaws.com";
const POLICY: &str = "web-identity";

pub(super) fn run(stage: &mut Stage<'_>) -> Result<()> {
    let store = open(stage)?;
    let done = is_known(stage, &store);
    // They belong to no namespace.
    let kinds = "mutatingadmissionpolicybinding,mutatingadmissionpolicy";
    stage.kubectl(&["delete", kinds, POLICY, "--ignore-not-found"])?;
    done
}

fn is_known(stage: &Stage<'_>, store: &Store) -> Result<()> {
    let door = stage.site().listen(SocketAddr::new(stage.site().address()?, 0))?;
    play_the_cloud(stage, door.local_addr()?)?;
    let (tell, tokens) = mpsc::channel();
    thread::spawn(move || {
        for client in door.incoming().flatten() {
            // A client that went away asks again.
            let _ = give_keys(&client, &tell);
        }
    });
    let account = format!(", credentials: {{serviceAccountName: {ACCOUNT}}}");
    stage.apply(&tiered("demo", 1, &store.declared().replace(KEYS, &account), LAG))?;
    stage.until_ready(KIND, "demo", "True", READY)?;
    until("the bucket is claimed", TOLD, || Ok((store.server.objects(BUCKET)? > 0).then_some(())))?;
    until_told(stage, "demo", &["True BucketAnswers"])?;

    let token = tokens.try_recv().context("nobody has asked for keys")?;
    let review = json!({
        "apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview",
        "spec": { "token": token, "audiences": [AUDIENCE] },
    });
    let whose = create(stage, &review, "--dry-run=none")?["status"]["user"]["username"].clone();
    let expected = format!("system:serviceaccount:{}:{ACCOUNT}", stage.namespace());
    ensure!(whose == *expected, "the token is that of {whose}");
    Ok(())
}

/// What the API server makes of an object.
fn create(stage: &Stage<'_>, object: &Value, how: &str) -> Result<Value> {
    let file = NamedTempFile::new()?;
    std::fs::write(file.path(), object.to_string())?;
    let path = file.path().display().to_string();
    Ok(serde_json::from_str(&stage.kubectl(&["create", "-f", &path, how, "-o", "json"])?)?)
}

/// Makes the account, and has its pods given a token and told where keys are to be had for that.
fn play_the_cloud(stage: &Stage<'_>, sts: SocketAddr) -> Result<()> {
    let container = "/spec/containers/0";
    let set = |name: &str, value: &str| {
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
        set("AWS_ROLE_ARN", &format!("arn:aws:iam::111122223333:role/{ACCOUNT}")),
        set("AWS_WEB_IDENTITY_TOKEN_FILE", "/identity/token"),
        set("AWS_ENDPOINT_URL_STS", &format!("http://{sts}")),
    ];
    let patch = format!("[{}]", patches.join(", "));
    let (version, named) = ("admissionregistration.k8s.io/v1", json!({ "name": POLICY }));
    let pods = json!({ "apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"] });
    let is_its = format!("object.spec.?serviceAccountName.orValue('') == '{ACCOUNT}'");
    for object in [
        json!({ "apiVersion": "v1", "kind": "ServiceAccount", "metadata": { "name": ACCOUNT } }),
        json!({
            "apiVersion": version, "kind": "MutatingAdmissionPolicy", "metadata": named,
            "spec": {
                "matchConstraints": { "resourceRules": [pods] },
                "matchConditions": [{ "name": "account", "expression": is_its }],
                "reinvocationPolicy": "Never",
                "mutations": [{ "patchType": "JSONPatch", "jsonPatch": { "expression": patch } }],
            },
        }),
        json!({
            "apiVersion": version, "kind": "MutatingAdmissionPolicyBinding", "metadata": named,
            "spec": { "policyName": POLICY },
        }),
    ] {
        stage.apply(&object.to_string())?;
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
    until("the policy is in force", READY, || {
        let made = create(stage, &pod, "--dry-run=server")?;
        Ok(made.to_string().contains("AWS_ROLE_ARN").then_some(()))
    })
}

/// Answers one `AssumeRoleWithWebIdentity`, and tells its token.
fn give_keys(mut client: &TcpStream, tell: &Sender<String>) -> Result<()> {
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
    tell.send(token.context("it has no token")?.to_owned())?;
    // The store knows no sessions: it takes a token for a mistake.
    let (id, secret) = OWNER;
    let answer = format!(
        "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>\
         <AccessKeyId>{id}</AccessKeyId><SecretAccessKey>{secret}</SecretAccessKey>\
         <SessionToken></SessionToken><Expiration>2099-01-01T00:00:00Z</Expiration>\
         </Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>"
    );
    let len = answer.len();
    Ok(write!(
        client,
        "HTTP/1.1 200 OK\r\nContent-Length: {len}\r\nConnection: close\r\n\r\n{answer}"
    )?)
}
