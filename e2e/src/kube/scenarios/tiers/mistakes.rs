//! What people and machines do wrong with a bucket: each is told with its cause and its remedy, in the Cluster's
//! condition and in the broker's log, and the remedy helps without a restart.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::super::disks::volume;
use super::super::{klamm, topic};
use super::{KIND, READY, lines, produce, tiered, until_alone, until_told};
use crate::forwarder::forward_all;
use crate::kube::store::{BUCKET, Store};
use crate::kube::{Site, Stage};
use crate::s3::{Fault, OWNER, Proxy, S3Server, STRANGER};

const LAG: Duration = Duration::from_secs(5);

pub(super) fn run(stage: &mut Stage<'_>) -> Result<()> {
    let stage = &*stage;
    let store = Store::open(stage.site())?;
    Store::give_keys(stage, OWNER)?;
    stage.apply(&tiered("demo", 1, &store.declared(), LAG))?;
    stage.until_ready(KIND, "demo", "True", READY)?;
    wrong_bucket(stage, &store).context("a bucket that is not there")?;
    wrong_keys(stage).context("wrong keys")?;
    wrong_authority(stage, &store).context("a store that is not trusted")?;
    let beside = stage.beside("full")?;
    let told = full_disk(&beside, &store).context("a disk without room for a cache");
    beside.close()?;
    told?;

    store.proxy.inject(|_| Some(Fault::Skewed));
    tells(stage, "demo", "are too far apart", "both clocks with NTP")?;
    store.proxy.heal();
    until_told(stage, "demo", &["True BucketAnswers"])?;

    let Store { server, proxy } = store;
    let address = proxy.address();
    drop(proxy);
    tells(stage, "demo", "connection to", "start the store")?;
    let _proxy = Proxy::start_on(stage.site().listen(address)?, server.address())?;
    until_told(stage, "demo", &["True BucketAnswers"])?;
    // They would have much to say when their store is gone.
    stage.kubectl(&["delete", KIND, "--all"]).map(drop)
}

/// The condition of a Cluster names cause and remedy, and so does the log of its one broker.
fn tells(stage: &Stage<'_>, cluster: &str, cause: &str, remedy: &str) -> Result<()> {
    until_told(stage, cluster, &["False BucketFails", cause, remedy])?;
    logs(stage, cluster, cause)
}

fn logs(stage: &Stage<'_>, cluster: &str, cause: &str) -> Result<()> {
    let log = stage.kubectl(&["logs", &format!("{cluster}-0")])?;
    let is_told = log.lines().any(|line| line.contains(cause) && line.contains("hint: "));
    ensure!(is_told, "the log of {cluster} does not say {cause:?}:\n{log}");
    Ok(())
}

fn wrong_bucket(stage: &Stage<'_>, store: &Store) -> Result<()> {
    let declared = store.declared().replace(&format!("s3://{BUCKET}"), "s3://tear");
    stage.apply(&tiered("astray", 1, &declared, LAG))?;
    tells(stage, "astray", "has no bucket tear", "create it")?;
    store.server.add_bucket("tear")?;
    until_told(stage, "astray", &["True BucketAnswers"])
}

fn wrong_keys(stage: &Stage<'_>) -> Result<()> {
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
        (STRANGER, "does not permit s3:GetObject", "grant that permission"),
    ] {
        Store::give_keys(stage, keys)?;
        tells(stage, "demo", cause, remedy)?;
        Store::give_keys(stage, OWNER)?;
        until_told(stage, "demo", &["True BucketAnswers"])?;
    }
    Ok(())
}

/// With a server of its own, which has a certificate.
fn wrong_authority(stage: &Stage<'_>, store: &Store) -> Result<()> {
    let server = S3Server::start(&[BUCKET], true)?;
    let [own, other] = server.authorities();
    let trusts = |file| {
        let map = json!({
            "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": "authority" },
            "data": { "ca.crt": std::fs::read_to_string(file)? },
        });
        stage.apply(&map.to_string())
    };
    trusts(other)?;
    let (ip, port) = open_door(stage.site(), &server)?;
    name_store(stage, ip, port)?;
    let endpoint = format!("https://store:{port}");
    let declared = store.declared().replace(&store.proxy.endpoint(), &endpoint);
    let declared = declared + ", caConfigMap: authority";
    stage.apply(&tiered("wary", 1, &declared, LAG))?;
    tells(stage, "wary", "not signed by a trusted authority", "in the ConfigMap authority")?;
    trusts(own)?;
    until_told(stage, "wary", &["True BucketAnswers"])
}

/// Lets pods come to a server as they are: what they say is not for others.
fn open_door(site: &Site, server: &S3Server) -> Result<(IpAddr, u16)> {
    let door = site.listen(SocketAddr::new(site.address()?, 0))?;
    let address = door.local_addr()?;
    forward_all(door, server.address(), Arc::default());
    Ok((address.ip(), address.port()))
}

/// Has pods of this namespace find what is there as `store`: so it is called in its certificate.
fn name_store(stage: &Stage<'_>, ip: IpAddr, port: u16) -> Result<()> {
    let ports = json!([{ "name": "https", "port": port }]);
    let service = json!({
        "apiVersion": "v1", "kind": "Service", "metadata": { "name": "store" },
        "spec": { "clusterIP": "None", "ports": ports },
    });
    let of_service = json!({ "kubernetes.io/service-name": "store" });
    let slice = json!({
        "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice",
        "metadata": { "name": "store", "labels": of_service },
        "addressType": "IPv4", "ports": ports, "endpoints": [{ "addresses": [ip] }],
    });
    stage.apply(&service.to_string())?;
    stage.apply(&slice.to_string()).map(drop)
}

/// What is read of the bucket is kept on disk as well, unless there is no room. That harms nobody.
fn full_disk(stage: &Stage<'_>, store: &Store) -> Result<()> {
    let disk = volume(stage, 1)?;
    Store::give_keys(stage, OWNER)?;
    let declared = store.declared().replace(BUCKET, "tier/full");
    let declared = tiered("demo", 1, &declared, LAG);
    let declared = declared.replace("size: 1Gi", "size: 1Gi, storageClassName: sized");
    stage.apply(&(declared + &topic("old", "partitions: 1, replicas: 1")))?;
    stage.until_ready(KIND, "demo", "True", READY)?;
    stage.until_ready("topic.klamm.io", "old", "True", READY)?;
    produce(stage, "old", &lines(1000, 10)?)?;
    // The newest segment stays on the disk.
    std::thread::sleep(2 * LAG);
    produce(stage, "old", &lines(1, 10)?)?;
    until_alone(stage, "old", 0)?;
    let ballast = format!(
        "cd /var/lib/sized/{disk} && \
         fallocate -l $(($(df --output=avail -B1 . | tail -n 1) - 40000000)) ballast"
    );
    stage.site().harm(&["node", "1", "exec", "sh", "-c", &ballast])?;
    klamm(stage, &["consume", "old", "--exit-at-end"])?;
    let cause = "the remote read cache";
    until_told(stage, "demo", &["True BucketAnswers", cause, "expand the volume"])?;
    logs(stage, "demo", cause)
}
