//! Creates each kind of state on a broker with 256 MiB until the broker rejects it. The broker must
//! survive, restart, and accept new state once an administrator has deleted the old.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use client::Admin;
use e2e::cluster::Cluster;
use e2e::process::{memory_bytes, wait_until};
use wire::ErrorCode;

use super::Args;
use super::requests::{PARTITIONS, TOPIC, create, delete};
use crate::compare::cgroup::MemoryCgroup;
use crate::transactions::with_clients;

const LIMIT_BYTES: u64 = 256 << 20;
const CLIENTS: i32 = 8;
const SETTINGS: [&str; 4] = [
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:ANONYMOUS",
    "klamm.schema.registry.enable=true",
    "klamm.schema.registry.listener=",
];
/// The errors returned when a memory budget is exhausted.
const REJECTIONS: [ErrorCode; 2] = [ErrorCode::CoordinatorNotAvailable, ErrorCode::PolicyViolation];

/// State that clients can create.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Offsets,
    PendingOffsets,
    Resets,
    EmptyGroups,
    Members,
    ShareGroups,
    TransactionalIds,
    Partitions,
    GroupSettings,
    Acls,
    Users,
    Quotas,
    Schemas,
}

pub(super) const KINDS: [Kind; 13] = [
    Kind::Offsets,
    Kind::PendingOffsets,
    Kind::Resets,
    Kind::EmptyGroups,
    Kind::Members,
    Kind::ShareGroups,
    Kind::TransactionalIds,
    Kind::Partitions,
    Kind::GroupSettings,
    Kind::Acls,
    Kind::Users,
    Kind::Quotas,
    Kind::Schemas,
];

impl Kind {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Offsets => "offsets",
            Self::PendingOffsets => "pending-offsets",
            Self::Resets => "resets",
            Self::EmptyGroups => "empty-groups",
            Self::Members => "members",
            Self::ShareGroups => "share-groups",
            Self::TransactionalIds => "transactional-ids",
            Self::Partitions => "partitions",
            Self::GroupSettings => "group-settings",
            Self::Acls => "acls",
            Self::Users => "users",
            Self::Quotas => "quotas",
            Self::Schemas => "schemas",
        }
    }
}

pub(super) fn run(args: &Args) -> Result<()> {
    let mut failed = Vec::new();
    println!("| State | Requests accepted | Anonymous memory, MiB | After a restart |");
    for kind in KINDS.into_iter().filter(|it| args.is_selected(it.name())) {
        if let Err(error) = check(args, kind) {
            println!("| {} | failed: {error:#} |", kind.name());
            failed.push(kind.name());
        }
    }
    ensure!(failed.is_empty(), "failed: {}", failed.join(", "));
    Ok(())
}

fn check(args: &Args, kind: Kind) -> Result<()> {
    let group = MemoryCgroup::new(kind.name(), LIMIT_BYTES)?;
    let mut cluster = args.launch(1, &SETTINGS, group.prefix())?;
    cluster.run_klamm(&format!("topic create {TOPIC} -p {PARTITIONS}"))?;
    await_acceptance(&cluster, kind, 0).context("before filling")?;
    let count = fill(&cluster, kind).with_context(|| cluster.recent_output())?;
    let mebibytes =
        |cluster: &Cluster| memory_bytes(cluster.pids()[0], "RssAnon").map(|it| it >> 20);
    let full = mebibytes(&cluster)?;

    cluster.kill(1)?;
    cluster.start_broker(1)?;
    cluster.wait_until_ready(1)?;
    // This waits until the coordinators have loaded their state.
    with_clients(&cluster, 1, |client, _| async move {
        let admin = Admin::new(client);
        Ok(admin.cluster().retry(async || admin.list_groups().await).await?)
    })?;
    let restarted = mebibytes(&cluster)?;

    with_clients(&cluster, CLIENTS, |client, first| async move {
        let admin = Admin::new(client);
        for index in (first as usize..count).step_by(CLIENTS as usize) {
            delete(&admin, kind, index).await?;
        }
        Ok(())
    })
    .with_context(|| format!("deleting\n{}", cluster.recent_output()))?;
    await_acceptance(&cluster, kind, count).context("after deleting")?;
    println!("| {} | {count} | {full} | {restarted} |", kind.name());
    Ok(())
}

/// Retries until a request succeeds, because coordinators return the same error as for a full
/// budget until their topic exists.
fn await_acceptance(cluster: &Cluster, kind: Kind, index: usize) -> Result<()> {
    wait_until("the state is accepted", Duration::from_secs(60), || {
        let codes = with_clients(cluster, 1, |client, _| async move {
            create(&Admin::new(client), kind, index).await
        })?;
        Ok((codes == [0]).then_some(()))
    })
}

/// Creates state until every client is rejected. Returns the number of requests sent.
fn fill(cluster: &Cluster, kind: Kind) -> Result<usize> {
    let next = Rc::new(Cell::new(1));
    with_clients(cluster, CLIENTS, |client, _| {
        let (admin, next) = (Admin::new(client), Rc::clone(&next));
        async move {
            loop {
                let index = next.replace(next.get() + 1);
                let mut code = create(&admin, kind, index).await?;
                while code == ErrorCode::CoordinatorLoadInProgress.number() {
                    code = create(&admin, kind, index).await?;
                }
                match code {
                    0 => {}
                    _ if REJECTIONS.iter().any(|it| it.number() == code) => return Ok(()),
                    _ => bail!("request {index} failed with error {code}"),
                }
            }
        }
    })?;
    Ok(next.get())
}
