//! Bucket misconfigurations and failures. Each must be reported with its cause and remedy in the
//! Cluster's condition and the broker's log, and the remedy must work without a restart.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::super::disks::create_volume;
use super::super::{klamm, topic};
use super::{
    KIND, READY_TIMEOUT, lines_file, produce, tiered_cluster, wait_for_bucket_condition,
    wait_for_remote_only,
};
use crate::forwarder::forward_all;
use crate::kube::store::{BUCKET, Store};
use crate::kube::{Environment, TestContext};
use crate::s3::{Fault, OWNER, Proxy, S3Server, UNAUTHORIZED};

const COPY_LAG: Duration = Duration::from_secs(5);

pub(super) fn run(ctx: &mut TestContext<'_>) -> Result<()> {
    let ctx = &*ctx;
    let store = Store::open(ctx.env())?;
    Store::set_credentials(ctx, OWNER)?;
    ctx.apply(&tiered_cluster("demo", 1, &store.spec_fields(), COPY_LAG))?;
    ctx.wait_for_ready(KIND, "demo", "True", READY_TIMEOUT)?;
    wrong_bucket(ctx, &store).context("a missing bucket")?;
    wrong_keys(ctx).context("wrong keys")?;
    untrusted_ca(ctx, &store).context("an untrusted certificate")?;
    let sibling = ctx.sibling("full")?;
    let result = full_disk(&sibling, &store).context("no disk space for the read cache");
    sibling.close()?;
    result?;

    store.proxy.inject(|_| Some(Fault::ClockSkew));
    check_reported(ctx, "demo", "are too far apart", "both clocks with NTP")?;
    store.proxy.heal();
    wait_for_bucket_condition(ctx, "demo", &["True BucketAnswers"])?;

    let Store { server, proxy } = store;
    let address = proxy.address();
    drop(proxy);
    check_reported(ctx, "demo", "connection to", "start the store")?;
    let _proxy = Proxy::start_on(ctx.env().listen(address)?, server.address())?;
    wait_for_bucket_condition(ctx, "demo", &["True BucketAnswers"])?;
    // Delete the Clusters first, because they would log many errors once the store stops.
    ctx.kubectl(&["delete", KIND, "--all"]).map(drop)
}

/// Checks that a Cluster's condition has the cause and the remedy, and that its broker logs the
/// cause with a hint.
fn check_reported(ctx: &TestContext<'_>, cluster: &str, cause: &str, remedy: &str) -> Result<()> {
    wait_for_bucket_condition(ctx, cluster, &["False BucketFails", cause, remedy])?;
    check_logged(ctx, cluster, cause)
}

fn check_logged(ctx: &TestContext<'_>, cluster: &str, cause: &str) -> Result<()> {
    let log = ctx.kubectl(&["logs", &format!("{cluster}-0")])?;
    let is_logged = log.lines().any(|line| line.contains(cause) && line.contains("hint: "));
    ensure!(is_logged, "the log of {cluster} does not say {cause:?}:\n{log}");
    Ok(())
}

fn wrong_bucket(ctx: &TestContext<'_>, store: &Store) -> Result<()> {
    let spec = store.spec_fields().replace(&format!("s3://{BUCKET}"), "s3://tear");
    ctx.apply(&tiered_cluster("astray", 1, &spec, COPY_LAG))?;
    check_reported(ctx, "astray", "has no bucket tear", "create it")?;
    store.server.add_bucket("tear")?;
    wait_for_bucket_condition(ctx, "astray", &["True BucketAnswers"])
}

fn wrong_keys(ctx: &TestContext<'_>) -> Result<()> {
    for (keys, cause, remedy) in [
        (
            ("nobody", OWNER.1),
            "does not recognize the access key id",
            "correct AWS_ACCESS_KEY_ID in the Secret store",
        ),
        (
            (OWNER.0, "guessed"),
            "does not match the access key id",
            "correct AWS_SECRET_ACCESS_KEY in the Secret store",
        ),
        (UNAUTHORIZED, "does not permit s3:GetObject", "grant that permission"),
    ] {
        Store::set_credentials(ctx, keys)?;
        check_reported(ctx, "demo", cause, remedy)?;
        Store::set_credentials(ctx, OWNER)?;
        wait_for_bucket_condition(ctx, "demo", &["True BucketAnswers"])?;
    }
    Ok(())
}

/// Uses a separate server with a TLS certificate.
fn untrusted_ca(ctx: &TestContext<'_>, store: &Store) -> Result<()> {
    let server = S3Server::start(&[BUCKET], true)?;
    let [server_ca, other_ca] = server.ca_files();
    let trust = |file| {
        let map = json!({
            "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": "authority" },
            "data": { "ca.crt": std::fs::read_to_string(file)? },
        });
        ctx.apply(&map.to_string())
    };
    trust(other_ca)?;
    let (ip, port) = forward_from_node(ctx.env(), &server)?;
    create_store_service(ctx, ip, port)?;
    let endpoint = format!("https://store:{port}");
    let spec = store.spec_fields().replace(&store.proxy.endpoint(), &endpoint);
    let spec = spec + ", caConfigMap: authority";
    ctx.apply(&tiered_cluster("wary", 1, &spec, COPY_LAG))?;
    check_reported(ctx, "wary", "not signed by a trusted authority", "in the ConfigMap authority")?;
    trust(server_ca)?;
    wait_for_bucket_condition(ctx, "wary", &["True BucketAnswers"])
}

/// Exposes a server to pods with plain TCP forwarding, because the HTTP proxy cannot read TLS.
fn forward_from_node(env: &Environment, server: &S3Server) -> Result<(IpAddr, u16)> {
    let listener = env.listen(SocketAddr::new(env.node_address()?, 0))?;
    let address = listener.local_addr()?;
    forward_all(listener, server.address(), Arc::default());
    Ok((address.ip(), address.port()))
}

/// Creates the Service `store` for this address, to match the name in the server's certificate.
fn create_store_service(ctx: &TestContext<'_>, ip: IpAddr, port: u16) -> Result<()> {
    let ports = json!([{ "name": "https", "port": port }]);
    let service = json!({
        "apiVersion": "v1", "kind": "Service", "metadata": { "name": "store" },
        "spec": { "clusterIP": "None", "ports": ports },
    });
    let labels = json!({ "kubernetes.io/service-name": "store" });
    let slice = json!({
        "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice",
        "metadata": { "name": "store", "labels": labels },
        "addressType": "IPv4", "ports": ports, "endpoints": [{ "addresses": [ip] }],
    });
    ctx.apply(&service.to_string())?;
    ctx.apply(&slice.to_string()).map(drop)
}

/// Checks that a disk too full for the remote read cache is reported, and that reads still work.
fn full_disk(ctx: &TestContext<'_>, store: &Store) -> Result<()> {
    let disk = create_volume(ctx, 1)?;
    Store::set_credentials(ctx, OWNER)?;
    let spec = store.spec_fields().replace(BUCKET, "tier/full");
    let spec = tiered_cluster("demo", 1, &spec, COPY_LAG);
    let spec = spec.replace("size: 1Gi", "size: 1Gi, storageClassName: sized");
    ctx.apply(&(spec + &topic("old", "partitions: 1, replicas: 1")))?;
    ctx.wait_for_ready(KIND, "demo", "True", READY_TIMEOUT)?;
    ctx.wait_for_ready("topic.klamm.io", "old", "True", READY_TIMEOUT)?;
    produce(ctx, "old", &lines_file(1000, 10)?)?;
    // The active segment stays on disk, so roll it with another record.
    std::thread::sleep(2 * COPY_LAG);
    produce(ctx, "old", &lines_file(1, 10)?)?;
    wait_for_remote_only(ctx, "old", 0)?;
    let ballast = format!(
        "cd /var/lib/sized/{disk} && \
         fallocate -l $(($(df --output=avail -B1 . | tail -n 1) - 40000000)) ballast"
    );
    ctx.env().run_testbed(&["node", "1", "exec", "sh", "-c", &ballast])?;
    klamm(ctx, &["consume", "old", "--exit-at-end"])?;
    let cause = "the remote read cache";
    wait_for_bucket_condition(ctx, "demo", &["True BucketAnswers", cause, "expand the volume"])?;
    check_logged(ctx, "demo", cause)
}
