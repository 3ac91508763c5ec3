//! Keeps a node that runs on a copy of a disk out of the quorum and the cluster (ADR 0053).
//!
//! Every quorum message has the last stamp that its sender has seen of the recipient's disk. A
//! starting node that never reached that stamp sends and accepts no Raft message. Before each
//! registration, a node also asks the leader:
//!
//! | Finding | The node |
//! | --- | --- |
//! | Another process answers at its registered address, or at the leader's | Stops: the original runs |
//! | The leader's disk is older than this node has seen it | Stops: it is newer than the cluster |
//! | Its disk is behind, and the stamp that the leader sees keeps changing | Stops: the original runs |
//! | Its disk is behind, or was replaced | Restarts, and rejoins with a new directory ID |

use std::time::Duration;

use broker_base::disk_stamps::CopyError;
use wire::private::stamps::{DiskStamp, Stamps};

use super::Core;
use super::formation::{HELLO_TIMEOUT, Hello};
use super::lineage::Relation;
use super::transport::{Address, PeerError, broker_id_of};

/// How often to look for a leader.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The delay after the leader has not answered.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);
/// Within this time, the leader sees a new stamp of a running node several times.
const IN_USE_WAIT: Duration = Duration::from_secs(2);

/// The result of one attempt.
enum Outcome {
    Passed,
    Refused(CopyError),
    /// Try again after the delay. The text says what for.
    Wait(String, Duration),
}

/// Completes when nothing shows that this node's disk is a copy. If it is one, stops the node.
pub(super) async fn check(core: &Core, advertised: Option<Address>) {
    let mut asked = advertised;
    loop {
        let outcome = match find_original(core, &mut asked).await {
            Some(error) => Outcome::Refused(error),
            None => ask_leader(core).await,
        };
        match outcome {
            // The metadata may have arrived meanwhile.
            Outcome::Passed if address_to_ask(core, asked.as_ref()).is_some() => {}
            Outcome::Passed => return,
            Outcome::Refused(error) => {
                core.identity.disk.refuse(error).await;
                return std::future::pending().await;
            }
            Outcome::Wait(subject, delay) => {
                core.identity.startup_wait.set(subject);
                core.world.clock.sleep(delay).await;
            }
        }
    }
}

/// Returns this node's registered address, unless that is `asked`.
fn address_to_ask(core: &Core, asked: Option<&Address>) -> Option<Address> {
    core.registered_address(core.identity.id()).filter(|it| asked != Some(it))
}

/// Looks for another process with this disk, or its replacement, at this node's registered address.
async fn find_original(core: &Core, asked: &mut Option<Address>) -> Option<CopyError> {
    let address = address_to_ask(core, asked.as_ref())?;
    *asked = Some(address.clone());
    let (hello, stamps) = greet(core, core.identity.id(), &address).await.ok()?;
    let is_this_process = stamps.is_some_and(|it| it.process == core.identity.disk.process());
    // The original may have been given another disk since this copy was taken.
    let is_successor = !core.identity.disk.earlier_processes().is_empty()
        && hello.members.contains(&(core.identity.id(), hello.directory));
    let is_original = hello.directory == core.identity.directory || is_successor;
    (is_original && !is_this_process).then(|| in_use_at(&address))
}

async fn ask_leader(core: &Core) -> Outcome {
    let own_id = core.identity.id();
    // The metadata has the registered addresses. In a new cluster, the leader registers first.
    let has_metadata = core.publisher.latest().version > 0;
    let Some(leader) = core.leader() else {
        let reason = core.no_leader_reason.borrow();
        return Outcome::Wait(format!("a leader of the metadata quorum: {reason}"), POLL_INTERVAL);
    };
    if leader == own_id && core.is_caught_up() && !core.identity.disk.is_older_copy() {
        return Outcome::Passed;
    }
    if leader == own_id || !(has_metadata || core.identity.disk.is_older_copy()) {
        return Outcome::Wait(format!("the metadata of quorum leader {leader}"), POLL_INTERVAL);
    }
    match compare_with_leader(core, leader).await {
        Ok(outcome) => outcome,
        Err(error) => Outcome::Wait(format!("quorum leader {leader}: {error}"), RETRY_BACKOFF),
    }
}

async fn compare_with_leader(core: &Core, leader: u64) -> Result<Outcome, PeerError> {
    let registered = core.registered_address(leader);
    // Stored metadata may be a copy's, and then has the addresses of the original cluster.
    let configured = if core.log.is_empty() { None } else { core.voters.get(&leader).cloned() };
    let address = configured.or_else(|| core.address_of(leader));
    let address = address.ok_or(PeerError::NoAddress(leader))?;
    let other_address = registered.filter(|it| *it != address);
    let at_other_address = async {
        let (hello, stamps) = greet(core, leader, other_address.as_ref()?).await.ok()?;
        Some((hello.directory, stamps?.process))
    };
    let (answer, other) = tokio::join!(biased; greet(core, leader, &address), at_other_address);
    // A leader without stamps is too old for this node, and will refuse its registration.
    let (hello, Some(stamps)) = answer? else { return Ok(Outcome::Passed) };
    if let Some(((directory, process), other_address)) = other.zip(other_address)
        && directory == hello.directory
        && process != stamps.process
    {
        return Ok(Outcome::Refused(in_use_at(&other_address)));
    }
    if core.lineage_store.current().relation_of(hello.lineage) == Relation::Newer
        && !core.log.is_empty()
    {
        core.lineage_store.mark_superseded(leader);
        return Ok(Outcome::Wait("its restart after a recovery".to_owned(), RETRY_BACKOFF));
    }
    if stamps.is_behind {
        return Ok(Outcome::Refused(CopyError::AheadOfCluster(broker_id_of(leader))));
    }
    if !core.identity.disk.is_behind(&stamps) && !core.identity.disk.is_older_copy() {
        return Ok(Outcome::Passed);
    }
    core.identity.startup_wait.set("a sign of the disk that this one was copied from");
    core.world.clock.sleep(IN_USE_WAIT).await;
    let (_, later) = greet(core, leader, &address).await?;
    Ok(match later {
        Some(later) if later.process == stamps.process && has_advanced(&stamps, &later) => {
            Outcome::Refused(CopyError::InUse(None))
        }
        Some(later) if later.process == stamps.process => {
            Outcome::Refused(CopyError::BehindCluster)
        }
        _ => Outcome::Wait(format!("quorum leader {leader}, which has restarted"), RETRY_BACKOFF),
    })
}

/// Whether the leader has seen a new stamp of a running process between its two answers.
fn has_advanced(first: &Stamps, later: &Stamps) -> bool {
    // The leader sets `LOST` itself, so that value does not show that the original still runs.
    later.seen.is_some_and(|stamp| stamp.count != DiskStamp::LOST) && later.seen != first.seen
}

async fn greet(
    core: &Core,
    id: u64,
    address: &Address,
) -> Result<(Hello, Option<Stamps>), PeerError> {
    core.network.peer_at(id, address.clone()).hello(HELLO_TIMEOUT).await
}

fn in_use_at((host, port): &Address) -> CopyError {
    CopyError::InUse(Some(format!("{host}:{port}")))
}
