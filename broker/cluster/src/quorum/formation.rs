//! Forms a new quorum. The voter with the lowest ID initializes it once all initial voters have
//! responded, have no metadata (are "empty") and have the same voter list. In any other case some
//! node may have data, so no empty cluster is created.
//!
//! A lineage is the history of the metadata log since the quorum was formed or last recovered
//! (`lineage.rs`).
//!
//! | This node | Other voters | Action |
//! | --- | --- | --- |
//! | Empty | All empty, with the same list | The lowest ID initializes the quorum; the others wait for it |
//! | Empty, with `klamm.formation=join` | All empty | None: all disks were replaced |
//! | Empty | One with data lists this disk as a voter | Continue as that voter |
//! | Empty | One with data lists another disk, or none | Observe, and ask to be added (`voters`) |
//! | Empty | One does not respond | Wait |
//! | Any | A majority of the known voters lost their disks | None: commits may be lost, so an operator decides (`recover`) |
//! | Any | A majority run on older copies of their disks | The same |
//! | Has data | One has data of a newer lineage | Discard the metadata and rejoin |

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use openraft::async_runtime::watch::WatchReceiver;
use wire::Uuid;

use super::Core;
use super::codec::{Codec, MalformedData};
use super::leadership::has_live_leader;
use super::lineage::{Lineage, Relation, is_only_voter};
use super::proposal::Voter;
use super::transport::{MessageKind, Peer, PeerError};

/// How often to poll the other voters.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The timeout of a Hello request.
pub(super) const HELLO_TIMEOUT: Duration = Duration::from_secs(1);
/// How long formation may be blocked before a warning is logged.
const WARN_DELAY: Duration = Duration::from_secs(5);
/// How often that warning is repeated.
const WARN_INTERVAL: Duration = Duration::from_secs(60);

/// A voter's identity and status, exchanged during formation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Hello {
    /// Zero if the disk is an older copy, which counts as a lost one.
    pub(super) directory: Uuid,
    /// The node's configured initial voters, as text.
    pub(super) voters: String,
    /// Whether the node has never voted or stored an entry.
    pub(super) is_empty: bool,
    /// The directory IDs of the members that the node knows, if it is not empty.
    pub(super) members: Vec<(u64, Uuid)>,
    /// The lineage of the node's data.
    pub(super) lineage: Lineage,
}

impl Codec for Hello {
    fn write(&self, out: &mut Vec<u8>) {
        self.directory.write(out);
        self.voters.write(out);
        self.is_empty.write(out);
        self.members.write(out);
        self.lineage.write(out);
    }

    fn read(from: &mut Bytes) -> Result<Self, MalformedData> {
        Ok(Self {
            directory: Codec::read(from)?,
            voters: Codec::read(from)?,
            is_empty: Codec::read(from)?,
            members: Codec::read(from)?,
            lineage: Codec::read(from)?,
        })
    }
}

/// The action that follows from the other voters' responses.
#[derive(Clone, Debug, PartialEq, Eq)]
enum FormationAction {
    /// Initialize the quorum with these directory IDs.
    Initialize(BTreeMap<u64, Uuid>),
    /// This node is already a voter, so openraft can elect a leader.
    Continue,
    /// Poll again. The reason is logged if it persists.
    Wait(String),
    /// The nodes in `lost`, a majority of those known to `surviving_node`, have lost their disks.
    MajorityLost { surviving_node: u64, lost: Vec<u64> },
    /// A majority is lost, and these of its nodes run on older copies of their disks.
    MajorityRestored { copies: Vec<u64> },
    /// The quorum was recovered on this node, and also on `other`.
    RecoveredTwice { other: u64 },
    /// All disks are empty, but a cluster with this ID has existed.
    AllDisksEmpty,
    /// This node's lineage is superseded: `successor` has data of a newer one.
    Rejoin { successor: u64 },
}

/// Decides from the responses of the other initial voters, where `None` means no response.
/// `may_initialize` is whether a cluster with this ID has never existed.
fn decide_action(
    local_id: u64,
    local: &Hello,
    peers: &BTreeMap<u64, Option<Hello>>,
    may_initialize: bool,
) -> FormationAction {
    let responses = || peers.iter().filter_map(|(id, hello)| Some((*id, hello.as_ref()?)));
    let non_empty = responses().filter(|(_, hello)| !hello.is_empty);
    let newest = non_empty.max_by_key(|(id, it)| (it.lineage.recoveries, Reverse(*id)));
    if let Some((successor, newest)) = newest
        && !local.is_empty
    {
        match local.lineage.relation_of(newest.lineage) {
            Relation::Newer => return FormationAction::Rejoin { successor },
            Relation::Conflicting => return FormationAction::RecoveredTwice { other: successor },
            Relation::Same | Relation::Older => {}
        }
    }
    // Use this node's membership if it has data, otherwise that of the node with the newest
    // lineage.
    let base = if local.is_empty { newest } else { Some((local_id, local)) };
    if let Some((surviving_node, base)) = base {
        let disk_of = |id: u64| match peers.get(&id) {
            Some(other) => other.as_ref().map(|hello| hello.directory),
            None => (id == local_id).then_some(local.directory),
        };
        let is_lost =
            |(id, disk): &&(u64, Uuid)| disk_of(*id).is_some_and(|current| current != *disk);
        let lost: Vec<u64> = base.members.iter().filter(is_lost).map(|(id, _)| *id).collect();
        let copies: Vec<u64> =
            lost.iter().copied().filter(|id| disk_of(*id) == Some(Uuid::ZERO)).collect();
        // No majority can form without them.
        if !copies.is_empty() && lost.len() * 2 >= base.members.len() {
            return FormationAction::MajorityRestored { copies };
        }
        if lost.len() * 2 > base.members.len() {
            return FormationAction::MajorityLost { surviving_node, lost };
        }
        if !local.is_empty {
            return FormationAction::Continue;
        }
        return match base.members.iter().find(|(member, _)| *member == local_id) {
            Some((_, disk)) if *disk == local.directory => FormationAction::Continue,
            Some(_) => FormationAction::Wait(format!(
                "node {local_id} has an empty disk, but node {surviving_node} has it recorded with a \
                 different disk; waiting for the quorum to add it as a voter"
            )),
            None => FormationAction::Wait(format!(
                "node {surviving_node} has metadata that does not list node {local_id}; waiting for the \
                 quorum to add it as a voter"
            )),
        };
    }
    if let Some((id, other)) = responses().find(|(_, hello)| hello.voters != local.voters) {
        return FormationAction::Wait(format!(
            "controller.quorum.voters differs: here {}, on node {id} {}",
            local.voters, other.voters
        ));
    }
    let unresponsive: Vec<String> =
        peers.iter().filter(|(_, hello)| hello.is_none()).map(|(id, _)| id.to_string()).collect();
    if !unresponsive.is_empty() {
        return FormationAction::Wait(format!(
            "forming a new cluster requires a response from every voter; no response from {}",
            unresponsive.join(", ")
        ));
    }
    if !may_initialize {
        return FormationAction::AllDisksEmpty;
    }
    if peers.keys().any(|id| *id < local_id) {
        return FormationAction::Wait(
            "waiting for the voter with the lowest id to form the quorum".to_owned(),
        );
    }
    let mut disks: BTreeMap<u64, Uuid> =
        responses().map(|(id, hello)| (id, hello.directory)).collect();
    disks.insert(local_id, local.directory);
    FormationAction::Initialize(disks)
}

/// The error for an existing cluster whose voters all have empty disks.
const ALL_DISKS_EMPTY: &str = "the disks of all voters are empty, but klamm.formation=join means that the \
                    cluster already existed: its metadata is lost, so no requests are served; \
                    hint: reattach the original disks; if they are permanently lost, create a new \
                    cluster with klamm.formation=initial and a different klamm.cluster.id";

/// Returns the error and recovery hint for a lost majority. `dir` is the data directory, if the
/// surviving node is this one.
fn majority_lost_message(surviving_node: u64, lost: &[u64], dir: Option<&Path>) -> String {
    let lost = join_ids(lost);
    let dir = dir.map_or("LOG_DIRS".to_owned(), |dir| dir.display().to_string());
    format!(
        "a majority of voters no longer have their original disks (nodes {lost}): committed \
         metadata may be lost, so no requests are served; hint: reattach the original disks; if \
         they are permanently lost, stop node {surviving_node}, run `klamm cluster recover --data-dir \
         {dir}` there, and start it again"
    )
}

/// The error for two recoveries of which neither supersedes the other.
pub(super) fn recovered_twice_message(other: u64) -> String {
    format!(
        "the quorum was recovered independently on this node and on node {other}; hint: stop all \
         nodes, and repeat `klamm cluster recover` on only one of them"
    )
}

/// The error for a clone that has no copy of the original's metadata.
const NOTHING_TO_CLONE: &str = "klamm.clone.of is set, but the voter with the lowest id has an empty disk; hint: \
                                start it from a snapshot of the original's node with that id";

fn majority_restored_message(copies: &[u64]) -> String {
    format!(
        "a majority of voters no longer have their current disks, and nodes {} run on older copies, \
         such as snapshots: no requests are served; hint: to continue from the snapshots, stop all \
         nodes, run `klamm cluster recover --from-snapshot --data-dir LOG_DIRS` on the voter with the \
         newest disk, and start them again",
        join_ids(copies)
    )
}

/// Describes why the voters that have data elect no leader.
fn no_leader_reason(local_id: u64, local: &Hello, peers: &BTreeMap<u64, Option<Hello>>) -> String {
    let all = || peers.iter().map(|(id, it)| (*id, it.as_ref())).chain([(local_id, Some(local))]);
    let ids = |matches: fn(Option<&Hello>) -> bool| -> Vec<u64> {
        all().filter(|(_, hello)| matches(*hello)).map(|(id, _)| id).collect()
    };
    let silent = ids(|hello| hello.is_none());
    let copies = ids(|hello| hello.is_some_and(|it| it.directory == Uuid::ZERO));
    let reasons =
        [(silent, "no response from voters"), (copies, "an older copy of the disk on voters")];
    let reasons = reasons.iter().filter(|(ids, _)| !ids.is_empty());
    let reasons: Vec<String> =
        reasons.map(|(ids, text)| format!("{text} {}", join_ids(ids))).collect();
    if reasons.is_empty() { "the voters are electing one".to_owned() } else { reasons.join("; ") }
}

fn join_ids(ids: &[u64]) -> String {
    ids.iter().map(u64::to_string).collect::<Vec<_>>().join(", ")
}

/// Rate-limits the warnings that are logged while there is no leader.
#[derive(Default)]
struct WarningLimiter {
    since: Option<Duration>,
    last: Option<(Duration, String)>,
}

impl WarningLimiter {
    /// Logs why there is no leader, if that persists. A short wait is normal while other nodes
    /// start.
    fn warn(&mut self, now: Duration, BlockedReason { reason, is_lost }: &BlockedReason) {
        let since = *self.since.get_or_insert(now);
        let is_due = self
            .last
            .as_ref()
            .is_none_or(|(at, last_reason)| *last_reason != *reason || now >= *at + WARN_INTERVAL);
        if now >= since + WARN_DELAY && is_due {
            if *is_lost {
                tracing::error!("not voting yet: {reason}");
            } else {
                tracing::warn!("not voting yet: {reason}");
            }
            self.last = Some((now, reason.to_owned()));
        }
    }
}

/// Forms the quorum or finds it formed, and checks again whenever there is no leader.
pub(super) async fn form(core: Core) {
    let clock = &core.world.clock;
    let other_ids = core.voters.keys().filter(|id| **id != core.identity.id());
    let peers: BTreeMap<u64, Peer> =
        other_ids.map(|id| (*id, core.network.peer(*id, Uuid::ZERO, ""))).collect();
    let mut warnings = WarningLimiter::default();
    let mut is_blocked = false;
    loop {
        let has_leader = has_live_leader(&core);
        let blocked = if has_leader {
            find_other_recovery(&core, &peers).await
        } else {
            poll_voters(&core, &peers).await
        };
        if let Some(blocked) = blocked {
            core.no_leader_reason.replace(blocked.reason.clone());
            // A starting node logs what it waits for.
            if blocked.is_lost || core.identity.disk.has_joined() || core.leader().is_some() {
                warnings.warn(clock.tick(), &blocked);
            }
            if blocked.is_lost {
                is_blocked = true;
                core.not_ready.set(blocked.reason);
            }
        } else if has_leader {
            warnings = WarningLimiter::default();
            if std::mem::take(&mut is_blocked) {
                core.not_ready.clear();
            }
        }
        clock.sleep(POLL_INTERVAL).await;
    }
}

/// The reason why there is no leader yet.
struct BlockedReason {
    reason: String,
    /// Whether metadata may be lost, so that an administrator must act.
    is_lost: bool,
}

/// Returns the status of each of `peers` that responds.
async fn greet_all(peers: &BTreeMap<u64, Peer>) -> BTreeMap<u64, Option<Hello>> {
    let responses = join_all(peers.iter().map(|(id, peer)| async move {
        let response: Result<Hello, PeerError> =
            peer.call(MessageKind::Hello, &(), HELLO_TIMEOUT).await;
        let response = response.inspect_err(|error| {
            tracing::debug!(node = id, %error, "voter is not responding");
        });
        (*id, response.ok())
    }));
    responses.await.into_iter().collect()
}

/// Looks for a node that was recovered too, or later. Each leads a quorum of its own, so no Raft
/// message would reveal it.
async fn find_other_recovery(core: &Core, peers: &BTreeMap<u64, Peer>) -> Option<BlockedReason> {
    if core.lineage_store.current().recoveries == 0 || !is_only_voter(core) {
        return None;
    }
    let responses = greet_all(peers).await;
    match decide_action(core.identity.id(), &hello(core), &responses, false) {
        FormationAction::RecoveredTwice { other } => {
            Some(BlockedReason { reason: recovered_twice_message(other), is_lost: true })
        }
        FormationAction::Rejoin { successor } => {
            core.lineage_store.mark_superseded(successor);
            None
        }
        _ => None,
    }
}

/// Polls the other voters and executes the resulting action.
async fn poll_voters(core: &Core, peers: &BTreeMap<u64, Peer>) -> Option<BlockedReason> {
    let local_id = core.identity.id();
    let responses = greet_all(peers).await;
    let state = core.publisher.latest();
    let is_clone = state.settings.broker.clone_of.is_some();
    let may_initialize = state.settings.broker.formation == "initial" && !is_clone;
    let local = hello(core);
    match decide_action(local_id, &local, &responses, may_initialize) {
        FormationAction::Continue => {
            core.no_leader_reason.replace(no_leader_reason(local_id, &local, &responses));
            if is_only_voter(core) {
                // No other node will start an election.
                drop(core.raft.trigger().elect(true).await);
            }
        }
        FormationAction::Initialize(disks) => initialize(core, disks).await,
        FormationAction::Rejoin { successor } => core.lineage_store.mark_superseded(successor),
        FormationAction::Wait(reason) => return Some(BlockedReason { reason, is_lost: false }),
        FormationAction::RecoveredTwice { other } => {
            return Some(BlockedReason { reason: recovered_twice_message(other), is_lost: true });
        }
        FormationAction::AllDisksEmpty => {
            let reason = if is_clone { NOTHING_TO_CLONE } else { ALL_DISKS_EMPTY };
            return Some(BlockedReason { reason: reason.to_owned(), is_lost: true });
        }
        FormationAction::MajorityRestored { copies } => {
            return Some(BlockedReason {
                reason: majority_restored_message(&copies),
                is_lost: true,
            });
        }
        FormationAction::MajorityLost { surviving_node, lost } => {
            let dir = if surviving_node == local_id { core.lineage_store.data_dir() } else { None };
            let reason = majority_lost_message(surviving_node, &lost, dir);
            return Some(BlockedReason { reason, is_lost: true });
        }
    }
    None
}

async fn initialize(core: &Core, disks: BTreeMap<u64, Uuid>) {
    let voter = |(id, directory)| {
        let address = core.voters.get(&id).map(|(host, port)| format!("{host}:{port}"));
        (id, Voter { address: address.unwrap_or_default(), directory })
    };
    let voters: BTreeMap<u64, Voter> = disks.into_iter().map(voter).collect();
    match core.raft.initialize(voters).await {
        Ok(()) => tracing::info!(voters = core.voters_text(), "the quorum is formed"),
        Err(error) => tracing::error!(%error, "the quorum cannot be formed"),
    }
}

/// Returns this node's identity and status.
pub(super) fn hello(core: &Core) -> Hello {
    let metrics = core.raft.metrics();
    let metrics = metrics.borrow_watched();
    let members = metrics.membership_config.nodes();
    Hello {
        directory: if core.identity.disk.is_older_copy() {
            Uuid::ZERO
        } else {
            core.identity.directory
        },
        voters: core.voters_text(),
        is_empty: core.log.is_empty(),
        members: members.map(|(id, voter)| (*id, voter.directory)).collect(),
        lineage: core.lineage_store.current(),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::path::Path;

    use wire::Uuid;

    use super::{FormationAction, Hello, Lineage, decide_action, majority_lost_message};

    fn disk(id: u8) -> Uuid {
        Uuid([id; 16])
    }

    fn empty(id: u8) -> Hello {
        let voters = "1,2,3".to_owned();
        let (members, lineage) = (Vec::new(), Lineage::default());
        Hello { directory: disk(id), voters, is_empty: true, members, lineage }
    }

    fn with_data(id: u8) -> Hello {
        let members = vec![(1, disk(1)), (2, disk(2)), (3, disk(3))];
        Hello { is_empty: false, members, ..empty(id) }
    }

    /// Returns the action of node `local_id`, given the responses of the other two of nodes 1 to 3.
    fn action_for(local_id: u64, local: &Hello, peers: [Option<Hello>; 2]) -> FormationAction {
        let ids = (1..=3).filter(|id| *id != local_id);
        decide_action(local_id, local, &ids.zip(peers).collect::<BTreeMap<_, _>>(), true)
    }

    #[test]
    fn joining_node_never_initializes() {
        let decide =
            |peers: BTreeMap<u64, Option<Hello>>| decide_action(1, &empty(1), &peers, false);
        let both = |second| BTreeMap::from([(2, second), (3, Some(empty(3)))]);
        assert_eq!(decide(both(Some(empty(2)))), FormationAction::AllDisksEmpty);
        assert_waits(&decide(both(None)), "no response from 2");
        assert_eq!(decide(both(Some(with_data(2)))), FormationAction::Continue);
        assert_eq!(decide(BTreeMap::new()), FormationAction::AllDisksEmpty);
    }

    fn assert_waits(action: &FormationAction, expected: &str) {
        assert!(
            matches!(action, FormationAction::Wait(reason) if reason.contains(expected)),
            "{action:?}"
        );
    }

    #[test]
    fn only_the_lowest_of_all_empty_voters_initializes() {
        let disks = BTreeMap::from([(1, disk(1)), (2, disk(2)), (3, disk(3))]);
        let action = action_for(1, &empty(1), [Some(empty(2)), Some(empty(3))]);
        assert_eq!(action, FormationAction::Initialize(disks));
        assert_waits(&action_for(2, &empty(2), [Some(empty(1)), Some(empty(3))]), "lowest");
    }

    #[test]
    fn initialization_waits_until_all_voters_respond_and_agree() {
        assert_waits(&action_for(1, &empty(1), [Some(empty(2)), None]), "no response from 3");
        let other = Hello { voters: "1,2".to_owned(), ..empty(3) };
        assert_waits(&action_for(1, &empty(1), [Some(empty(2)), Some(other)]), "differs");
    }

    #[test]
    fn empty_node_continues_only_with_its_known_directory_id() {
        assert_eq!(action_for(1, &empty(1), [Some(with_data(2)), None]), FormationAction::Continue);
        let replaced = empty(9);
        assert_waits(&action_for(1, &replaced, [Some(with_data(2)), None]), "a different disk");
        let without = Hello { members: vec![(2, disk(2))], ..with_data(2) };
        assert_waits(&action_for(1, &empty(1), [Some(without), None]), "does not list node 1");
    }

    #[test]
    fn node_with_data_continues_unless_a_majority_lost_their_disks() {
        assert_eq!(action_for(1, &with_data(1), [None, None]), FormationAction::Continue);
        assert_eq!(action_for(1, &with_data(1), [Some(empty(9)), None]), FormationAction::Continue);
        assert_eq!(
            action_for(1, &with_data(1), [Some(empty(2)), Some(empty(3))]),
            FormationAction::Continue
        );
    }

    #[test]
    fn every_node_reports_a_lost_majority() {
        let lost = |surviving_node, lost: [u64; 2]| FormationAction::MajorityLost {
            surviving_node,
            lost: lost.into(),
        };
        assert_eq!(action_for(1, &with_data(1), [Some(empty(8)), Some(empty(9))]), lost(1, [2, 3]));
        assert_eq!(action_for(1, &empty(9), [Some(empty(8)), Some(with_data(3))]), lost(3, [1, 2]));
        // A node that does not respond may still have its disk.
        assert_eq!(action_for(1, &with_data(1), [Some(empty(8)), None]), FormationAction::Continue);
        let text = majority_lost_message(1, &[2, 3], Some(Path::new("/data")));
        assert!(text.contains("`klamm cluster recover --data-dir /data`"), "{text}");
        assert!(text.contains("(nodes 2, 3)") && text.contains("stop node 1"), "{text}");
    }

    #[test]
    fn older_copies_count_as_lost_disks() {
        let copy = |id| Hello { directory: Uuid::ZERO, ..with_data(id) };
        let restored = |copies: &[u64]| FormationAction::MajorityRestored { copies: copies.into() };
        assert_eq!(action_for(3, &with_data(3), [Some(copy(1)), Some(copy(2))]), restored(&[1, 2]));
        assert_eq!(action_for(1, &copy(1), [Some(empty(9)), Some(with_data(3))]), restored(&[1]));
        assert_eq!(action_for(1, &copy(1), [Some(with_data(2)), None]), FormationAction::Continue);
        let peers = BTreeMap::from([(2, Some(with_data(2))), (3, None)]);
        assert_eq!(
            super::no_leader_reason(1, &copy(1), &peers),
            "no response from voters 3; an older copy of the disk on voters 1"
        );
    }

    /// Returns the status of node 3 after a recovery that made it the only voter.
    fn recovered(id: u8) -> Hello {
        let lineage = Lineage { recoveries: 1, id: disk(id) };
        Hello { members: vec![(3, disk(3))], lineage, ..with_data(3) }
    }

    #[test]
    fn newer_lineage_supersedes_the_older_one() {
        let rejoin = FormationAction::Rejoin { successor: 3 };
        assert_eq!(action_for(1, &with_data(1), [Some(with_data(2)), Some(recovered(5))]), rejoin);
        // The recovered node ignores the older lineage, and an empty node follows the newer one.
        assert_eq!(
            action_for(3, &recovered(5), [Some(with_data(1)), Some(empty(9))]),
            FormationAction::Continue
        );
        let action = action_for(1, &empty(9), [Some(with_data(2)), Some(recovered(5))]);
        assert_waits(&action, "node 3 has metadata that does not list node 1");
        let conflicting = Hello { directory: disk(2), ..recovered(6) };
        assert_eq!(
            action_for(3, &recovered(5), [None, Some(conflicting)]),
            FormationAction::RecoveredTwice { other: 2 },
        );
    }
}
