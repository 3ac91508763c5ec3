//! The two Clusters and their surroundings: small and limited disks, a slow bucket, and a distance between them.

use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use serde_json::{Value, json};

use super::{CLUSTER, MIRROR, PRIMARY, STANDBY, TIMEOUT};
use crate::cache::run;
use crate::kube::TestContext;
use crate::kube::scenarios::disks::create_named_volume;
use crate::kube::store::{BUCKET, Store};
use crate::process::Process;
use crate::s3::{Fault, OWNER};

const PUT_LATENCY: Duration = Duration::from_millis(200);
const GET_LATENCY: Duration = Duration::from_millis(100);
/// The delay between the Clusters, in each direction.
const DISTANCE_MS: u32 = 40;
const DISK_REQUESTS_PER_SECOND: u32 = 3000;
const DISK_BYTES_PER_SECOND: u32 = 125 << 20;
const BROKERS: u16 = 3;

/// The bucket, and the network between the Clusters.
pub(super) struct Surroundings {
    store: Store,
    /// A second address of the first node, at which connections to the node ports are delayed.
    gateway: Ipv4Addr,
    _forwarder: Process<()>,
}

pub(super) struct Sites<'a> {
    ctx: &'a TestContext<'a>,
    surroundings: Arc<Surroundings>,
    /// The number of sets of volumes so far.
    generation: u32,
}

fn node_port(cluster: &str) -> u16 {
    if cluster == PRIMARY { 32_300 } else { 32_310 }
}

pub(super) fn resource(kind: &str, name: &str, cluster: &str, mut spec: Value) -> String {
    if kind != "Cluster" {
        spec["clusterRef"] = json!({ "name": cluster });
    }
    let object = json!({ "apiVersion": crds::API_VERSION, "kind": kind, "metadata": { "name": name }, "spec": spec });
    format!("---\n{object}\n")
}

impl Surroundings {
    /// Starts them for as long as the test context lives, because its invariants need a working Mirror.
    pub(super) fn start(ctx: &mut TestContext<'_>) -> Result<Arc<Self>> {
        let env = ctx.env();
        let store = Store::open(env)?;
        Store::set_credentials(ctx, OWNER)?;
        store.proxy.inject(|request| {
            let is_write = request.starts_with("PUT") || request.starts_with("POST");
            Some(Fault::Slow(if is_write { PUT_LATENCY } else { GET_LATENCY }))
        });
        let IpAddr::V4(node) = env.node_address()? else { bail!("the testbed has no IPv4") };
        let gateway = Ipv4Addr::from_bits(node.to_bits() + 100);
        run(env.command("ip").args([
            "address",
            "replace",
            &format!("{gateway}/24"),
            "dev",
            "eth0",
        ]))?;
        let mut command = env.command(std::env::current_exe()?);
        command.arg(crate::network::FORWARD_COMMAND);
        for first in [PRIMARY, STANDBY].map(node_port) {
            command.args(
                (first..=first + BROKERS).map(|port| format!("{gateway}:{port}={node}:{port}")),
            );
        }
        let mut forwarder = Process::start("forwarder", &mut command, |_| None)?;
        forwarder.write(&DISTANCE_MS.to_string())?;
        let surroundings = Arc::new(Self { store, gateway, _forwarder: forwarder });
        ctx.keep_alive(Arc::clone(&surroundings));
        Ok(surroundings)
    }
}

impl<'a> Sites<'a> {
    pub(super) fn new(ctx: &'a TestContext<'a>, surroundings: Arc<Surroundings>) -> Self {
        Self { ctx, surroundings, generation: 0 }
    }

    /// Creates a Cluster on new volumes, with these further fields, and its Users.
    pub(super) fn create(&mut self, cluster: &str, mut spec: Value) -> Result<()> {
        self.generation += 1;
        for node in 0..BROKERS.into() {
            create_named_volume(
                self.ctx,
                node,
                &format!("production-{}-{}-n{node}", std::process::id(), self.generation),
            )?;
        }
        let Surroundings { store, gateway, .. } = &*self.surroundings;
        let scram = json!({ "type": "SCRAM" });
        spec["replicas"] = json!(BROKERS);
        spec["storage"] = json!({ "size": "1Gi", "storageClassName": "sized" });
        spec["template"] = json!({ "resources": { "requests": { "cpu": "100m" } } });
        spec["authorization"] = json!({});
        spec["config"] = json!({ "klamm.remote.copy.max.lag.ms": super::COPY_LAG.as_millis() });
        spec["listeners"] = json!([
            { "name": "client", "port": 9092, "tls": true, "authentication": scram },
            {
                "name": "remote", "port": 9094, "tls": true, "authentication": scram,
                "type": "NodePort", "nodePort": node_port(cluster), "advertisedHost": gateway,
            },
        ]);
        spec["tieredStorage"] = json!({
            "enabledByDefault": true, "bucket": format!("s3://{BUCKET}/{cluster}"),
            "endpoint": store.proxy.endpoint(), "credentials": { "secretName": "store" },
        });
        let shop = json!({
            "authentication": scram, "listener": "client",
            "producer": { "topics": ["shop.*"], "transactionalIds": ["shop.*"] },
            "consumer": { "topics": ["shop.*", "dlq.shop"], "groups": ["shop.*"] },
        });
        let acls = json!([
            { "resource": "Topic", "name": "*", "operations": ["Read", "DescribeConfigs"] },
            { "resource": "Group", "name": "*", "operations": ["Describe", "DescribeConfigs"] },
            { "resource": "Cluster", "operations": ["DescribeConfigs"] },
        ]);
        let mirror = json!({ "authentication": scram, "listener": "remote", "acls": acls });
        let resources = [
            resource("Cluster", cluster, cluster, spec),
            resource("User", &format!("{cluster}-shop"), cluster, shop),
            resource("User", &format!("{cluster}-mirror"), cluster, mirror),
        ];
        self.ctx.apply(&resources.concat())?;
        self.settle(cluster)?;
        for user in ["shop", "mirror"] {
            self.ctx.wait_for_ready(
                "user.klamm.io",
                &format!("{cluster}-{user}"),
                "True",
                TIMEOUT,
            )?;
        }
        Ok(())
    }

    /// Waits for a Cluster, and limits the disks of its current containers.
    pub(super) fn settle(&self, cluster: &str) -> Result<()> {
        self.ctx.wait_for_ready(CLUSTER, cluster, "True Available", TIMEOUT)?;
        for index in 0..BROKERS {
            limit_disk(self.ctx.pid(self.ctx.namespace(), &format!("{cluster}-{index}"))?)?;
        }
        Ok(())
    }

    /// Makes `target` the standby of `source`.
    pub(super) fn follow(&self, source: &str, target: &str) -> Result<()> {
        let secret = format!("{source}-mirror");
        let spec = json!({
            "source": { "bootstrap": self.ctx.secret(&secret)?["bootstrap.servers"], "secretName": secret },
            "topics": [".*"], "groups": [".*"], "adoptExisting": true,
        });
        let name = format!("from-{source}");
        self.ctx.apply(&resource("Mirror", &name, target, spec))?;
        self.ctx.wait_for_ready(MIRROR, &name, "True Mirroring", TIMEOUT).map(drop)
    }
}

/// Limits the writes of a broker's container to its volume. The limit ends with the container.
fn limit_disk(pid: u32) -> Result<()> {
    let mounts = std::fs::read_to_string(format!("/proc/{pid}/mountinfo"))?;
    let volume =
        mounts.lines().find(|line| line.contains(" /data ") && line.contains(" /dev/loop"));
    let device = volume
        .and_then(|line| line.split(' ').nth(2))
        .context("the broker has no volume of its own")?;
    let cgroups = std::fs::read_to_string(format!("/proc/{pid}/cgroup"))?;
    let group =
        |controller: &str| cgroups.lines().find_map(|line| Some(line.split_once(controller)?.1));
    let root = Path::new("/sys/fs/cgroup");
    if let Some(group) = group(":blkio:/") {
        for (unit, limit) in [("iops", DISK_REQUESTS_PER_SECOND), ("bps", DISK_BYTES_PER_SECOND)] {
            let file = root.join(format!("blkio/{group}/blkio.throttle.write_{unit}_device"));
            std::fs::write(file, format!("{device} {limit}"))?;
        }
        return Ok(());
    }
    let file = root.join(group("0::/").context("the broker has no cgroup")?).join("io.max");
    Ok(std::fs::write(
        file,
        format!("{device} wiops={DISK_REQUESTS_PER_SECOND} wbps={DISK_BYTES_PER_SECOND}"),
    )?)
}
