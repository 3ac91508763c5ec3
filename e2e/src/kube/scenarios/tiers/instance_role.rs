//! Brokers without keys get credentials from a fake instance metadata service on their node's
//! link-local address.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::thread;
use std::time::Duration;

use anyhow::Result;
use serde_json::json;

use super::{
    KIND, PROPAGATION_TIMEOUT, READY_TIMEOUT, start_store, tiered_cluster,
    wait_for_bucket_condition,
};
use crate::kube::TestContext;
use crate::kube::context::wait_until;
use crate::kube::store::{BUCKET, CREDENTIALS_FIELD, Store};
use crate::s3::OWNER;

const COPY_LAG: Duration = Duration::from_secs(5);
/// The address of the instance metadata service in clouds.
const IMDS_ADDRESS: &str = "169.254.169.254";
const PORT: u16 = 80;

pub(super) fn run(ctx: &mut TestContext<'_>) -> Result<()> {
    let store = start_store(ctx)?;
    let address = |verb: &str| {
        let cidr = format!("{IMDS_ADDRESS}/32");
        let change = ["node", "0", "exec", "ip", "address", verb, &cidr, "dev", "lo"];
        ctx.env().run_testbed(&change)
    };
    // Use `replace`, because an interrupted run may have left the address.
    address("replace")?;
    let result = check_credentials(ctx, &store);
    address("delete")?;
    result
}

fn check_credentials(ctx: &TestContext<'_>, store: &Store) -> Result<()> {
    let listener = ctx.env().listen(SocketAddr::new(IMDS_ADDRESS.parse()?, PORT))?;
    thread::spawn(move || serve(&listener));
    let on_first_node = "spec: {template: {nodeSelector: {kubernetes.io/hostname: n0}}, ";
    let cluster_yaml =
        tiered_cluster("demo", 1, &store.spec_fields().replace(CREDENTIALS_FIELD, ""), COPY_LAG);
    ctx.apply(&cluster_yaml.replace("spec: {", on_first_node))?;
    ctx.wait_for_ready(KIND, "demo", "True", READY_TIMEOUT)?;
    wait_until("the bucket is claimed", PROPAGATION_TIMEOUT, || {
        Ok((store.server.object_count(BUCKET)? > 0).then_some(()))
    })?;
    wait_for_bucket_condition(ctx, "demo", &["True BucketAnswers"])
}

fn serve(listener: &TcpListener) {
    for client in listener.incoming().flatten() {
        // A client whose connection failed retries.
        let _ = serve_request(&client);
    }
}

/// Serves one IMDSv2 request: the token, the role's name, or its credentials.
fn serve_request(mut client: &TcpStream) -> Result<()> {
    let mut lines = BufReader::new(client).lines();
    let request = lines.next().transpose()?.unwrap_or_default();
    for line in lines {
        if line?.is_empty() {
            break;
        }
    }
    let roles = "/latest/meta-data/iam/security-credentials/";
    let (status, body) = match request.split(' ').nth(1) {
        Some("/latest/api/token") => ("200 OK", "token".to_owned()),
        Some(path) if path == roles => ("200 OK", "broker".to_owned()),
        Some(path) if path.strip_prefix(roles) == Some("broker") => {
            // The store does not support sessions and would reject a session token.
            let keys = json!({
                "Code": "Success", "AccessKeyId": OWNER.0, "SecretAccessKey": OWNER.1,
                "Token": "", "Expiration": "2099-01-01T00:00:00Z",
            });
            ("200 OK", keys.to_string())
        }
        _ => ("404 Not Found", String::new()),
    };
    let len = body.len();
    let head = format!("HTTP/1.1 {status}\r\nContent-Length: {len}\r\nConnection: close\r\n");
    let ttl_header = "X-aws-ec2-metadata-token-ttl-seconds: 21600\r\n";
    Ok(write!(client, "{head}{ttl_header}\r\n{body}")?)
}
