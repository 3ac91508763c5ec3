//! Scenarios: bounds on how often each event may occur. Each defines a finite state space that is
//! searched exhaustively.

use crate::state::Action;

/// What a record needs before it is committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Durability {
    /// Every in-sync replica has written it.
    Replicated,
    /// All but the slowest have also synced it.
    Fsync,
}

/// How often each event may still occur. Recovery actions are unlimited: starts, fetches, proposals
/// and metadata updates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Budget {
    /// Produced records.
    pub records: u8,
    /// Process kills, in which the machine stays up.
    pub kills: u8,
    /// Power losses of one machine. With `durability=replicated`, the previous machine must have
    /// registered again and the others must have flushed.
    pub power_losses: u8,
    /// Power losses of all machines at once.
    pub outages: u8,
    /// Replacements of a disk by an empty one. With `durability=replicated`, another replica must have the committed
    /// records.
    pub lost_disks: u8,
    /// Machines that fail and never return, under the same condition.
    pub lost_machines: u8,
    /// Fencings of a live broker whose heartbeats were lost.
    pub fencings: u8,
    /// Demotions of a broker that runs, from which it returns by itself.
    pub demotions: u8,
    /// Losses of the controller, after which the metadata never change again.
    pub controller_losses: u8,
    /// Controlled shutdowns.
    pub stops: u8,
    /// Clock advances of one hour. A follower that has not caught up since the last one counts as
    /// lagging.
    pub hours: u8,
    /// ISR proposals that time out.
    pub proposal_timeouts: u8,
    /// Elections of the preferred leader.
    pub elections: u8,
    /// Reassignments that add or remove one replica.
    pub reassignments: u8,
    /// Fetches that are delivered late, and whose responses are discarded.
    pub delayed_fetches: u8,
    /// Writes and truncations of followers during which other events can occur.
    pub slow_jobs: u8,
}

/// A bounded space of histories.
#[derive(Clone, Copy, Debug)]
pub struct Scenario {
    /// The name, which summarizes the budget.
    pub name: &'static str,
    pub durability: Durability,
    /// The number of brokers, each with one replica.
    pub replicas: usize,
    /// The initial ISR size. The other replicas join by themselves, so a smaller size also covers
    /// every history that starts with all.
    pub in_sync: usize,
    /// The events that may occur.
    pub budget: Budget,
    /// The actions with which every history begins. They count against the budget.
    pub prefix: &'static [Action],
}

impl Scenario {
    /// Whether acknowledged records may be lost until they are flushed.
    pub(crate) fn may_lose_unflushed(&self) -> bool {
        self.budget.outages > 0 && self.durability == Durability::Replicated
    }
}

/// One record and no faults.
const NO_FAULTS: Budget = Budget {
    records: 1,
    kills: 0,
    power_losses: 0,
    outages: 0,
    lost_disks: 0,
    lost_machines: 0,
    fencings: 0,
    demotions: 0,
    controller_losses: 0,
    stops: 0,
    hours: 0,
    proposal_timeouts: 0,
    elections: 0,
    reassignments: 0,
    delayed_fetches: 0,
    slow_jobs: 0,
};

const fn scenario(name: &'static str, in_sync: usize, budget: Budget) -> Scenario {
    Scenario { name, durability: Durability::Replicated, replicas: 3, in_sync, budget, prefix: &[] }
}

/// A scenario with `fsync` durability, whose replicas all start in sync.
const fn fsync(name: &'static str, replicas: usize, budget: Budget) -> Scenario {
    Scenario {
        name,
        durability: Durability::Fsync,
        replicas,
        in_sync: replicas,
        budget,
        prefix: &[],
    }
}

/// Like [`fsync`], but every history begins with a record that all replicas have written and none has synced.
const fn written(name: &'static str, replicas: usize, budget: Budget) -> Scenario {
    const WRITES: &[Action] = &[
        Action::Produce(0),
        Action::Fetch(1),
        Action::Fetch(2),
        Action::Fetch(3),
        Action::Fetch(4),
    ];
    Scenario { prefix: WRITES.split_at(replicas).0, ..fsync(name, replicas, budget) }
}

const OUTAGE: Budget = Budget { outages: 1, ..NO_FAULTS };

/// The first leader syncs a record that nobody fetches, and is killed. It returns as a follower.
const DIVERGED_LEADER: &[Action] = &[
    Action::Produce(0),
    Action::Flush(0),
    Action::Kill(0),
    Action::Start(0),
    Action::ApplyMetadata(1),
    Action::Heartbeat(0),
];

/// The scenarios that every test run checks, which take seconds each, and one takes minutes.
pub const SCENARIOS: &[Scenario] = &[
    scenario("two records, a kill", 2, Budget { records: 2, kills: 1, ..NO_FAULTS }),
    scenario("two kills", 2, Budget { kills: 2, ..NO_FAULTS }),
    scenario("two kills, a slow job", 2, Budget { kills: 2, slow_jobs: 1, ..NO_FAULTS }),
    scenario("two power losses", 2, Budget { power_losses: 2, ..NO_FAULTS }),
    fsync("fsync, two power losses", 3, Budget { power_losses: 2, ..NO_FAULTS }),
    Scenario { in_sync: 2, ..fsync("fsync, an outage", 3, OUTAGE) },
    written("fsync, an outage, a lost machine", 3, Budget { lost_machines: 1, ..OUTAGE }),
    written("fsync, an outage, a move", 3, Budget { reassignments: 1, ..OUTAGE }),
    Scenario {
        prefix: DIVERGED_LEADER,
        ..fsync("fsync, a truncation, an outage", 3, Budget { records: 2, kills: 1, ..OUTAGE })
    },
    fsync("two replicas, an outage, a lost machine", 2, Budget { lost_machines: 1, ..OUTAGE }),
    fsync("two replicas, an outage, a lost disk", 2, Budget { lost_disks: 1, ..OUTAGE }),
    scenario("an outage", 2, Budget { outages: 1, ..NO_FAULTS }),
    scenario("two records, a lost disk", 2, Budget { records: 2, lost_disks: 1, ..NO_FAULTS }),
    scenario("a stop, an election", 2, Budget { stops: 1, elections: 1, ..NO_FAULTS }),
    scenario("a silence, an election", 2, Budget { fencings: 1, elections: 1, ..NO_FAULTS }),
    scenario("a silence, a kill", 3, Budget { fencings: 1, kills: 1, ..NO_FAULTS }),
    scenario("a demotion, a lag", 3, Budget { demotions: 1, hours: 1, ..NO_FAULTS }),
    scenario("a demotion, a kill", 3, Budget { demotions: 1, kills: 1, ..NO_FAULTS }),
    scenario(
        "a silence, no controller",
        2,
        Budget { fencings: 1, controller_losses: 1, ..NO_FAULTS },
    ),
    scenario("a lag, a kill", 2, Budget { hours: 1, kills: 1, ..NO_FAULTS }),
    scenario("a lag, a late proposal", 2, Budget { hours: 1, proposal_timeouts: 1, ..NO_FAULTS }),
    scenario("a kill, a late proposal", 2, Budget { kills: 1, proposal_timeouts: 1, ..NO_FAULTS }),
    scenario(
        "a power loss, a late Fetch",
        2,
        Budget { power_losses: 1, delayed_fetches: 1, ..NO_FAULTS },
    ),
    scenario(
        "a power loss, a late proposal",
        2,
        Budget { power_losses: 1, proposal_timeouts: 1, ..NO_FAULTS },
    ),
    scenario(
        "a lost disk, a late proposal",
        2,
        Budget { lost_disks: 1, proposal_timeouts: 1, ..NO_FAULTS },
    ),
    scenario("a move", 2, Budget { reassignments: 1, ..NO_FAULTS }),
    scenario(
        "a move, a late proposal",
        2,
        Budget { reassignments: 1, proposal_timeouts: 1, ..NO_FAULTS },
    ),
    scenario("a move, an election", 2, Budget { reassignments: 1, elections: 1, ..NO_FAULTS }),
    scenario("a move, a stop", 2, Budget { reassignments: 1, stops: 1, ..NO_FAULTS }),
    scenario("two moves", 3, Budget { reassignments: 2, ..NO_FAULTS }),
];

/// Larger scenarios, which are run manually and take minutes each.
pub const DEEP_SCENARIOS: &[Scenario] = &[
    scenario("two records, an outage", 2, Budget { records: 2, outages: 1, ..NO_FAULTS }),
    scenario("a lost disk, an outage", 2, Budget { lost_disks: 1, outages: 1, ..NO_FAULTS }),
    scenario("two records, two kills", 3, Budget { records: 2, kills: 2, ..NO_FAULTS }),
    scenario("a kill, a power loss", 2, Budget { kills: 1, power_losses: 1, ..NO_FAULTS }),
    scenario("a kill, a lost disk", 2, Budget { kills: 1, lost_disks: 1, ..NO_FAULTS }),
    scenario(
        "a lost disk, a power loss",
        2,
        Budget { lost_disks: 1, power_losses: 1, ..NO_FAULTS },
    ),
    scenario("a silence, a power loss", 2, Budget { fencings: 1, power_losses: 1, ..NO_FAULTS }),
    scenario("a stop, a power loss", 2, Budget { stops: 1, power_losses: 1, ..NO_FAULTS }),
    scenario("a stop, a kill", 2, Budget { stops: 1, kills: 1, ..NO_FAULTS }),
    scenario("a lag, a power loss", 2, Budget { hours: 1, power_losses: 1, ..NO_FAULTS }),
    scenario(
        "a power loss, a lag, a late Fetch",
        2,
        Budget { power_losses: 1, hours: 1, delayed_fetches: 1, ..NO_FAULTS },
    ),
    scenario("two demotions, a lag", 2, Budget { demotions: 2, hours: 1, ..NO_FAULTS }),
    scenario(
        "two records, a kill, no controller",
        2,
        Budget { records: 2, kills: 1, controller_losses: 1, ..NO_FAULTS },
    ),
    scenario("three moves", 2, Budget { reassignments: 3, ..NO_FAULTS }),
    scenario("two moves, a kill", 2, Budget { reassignments: 2, kills: 1, ..NO_FAULTS }),
    scenario("a move, a kill", 2, Budget { reassignments: 1, kills: 1, ..NO_FAULTS }),
    scenario("a move, a power loss", 2, Budget { reassignments: 1, power_losses: 1, ..NO_FAULTS }),
    scenario(
        "two lags, two late proposals",
        2,
        Budget { hours: 2, proposal_timeouts: 2, ..NO_FAULTS },
    ),
    scenario(
        "two records, a kill, a lag, a late proposal",
        2,
        Budget { records: 2, kills: 1, hours: 1, proposal_timeouts: 1, ..NO_FAULTS },
    ),
    scenario(
        "two records, a silence, an election, a kill",
        2,
        Budget { records: 2, fencings: 1, elections: 1, kills: 1, ..NO_FAULTS },
    ),
    fsync("fsync, a power loss, a kill", 3, Budget { power_losses: 1, kills: 1, ..NO_FAULTS }),
    written("fsync, an outage, a lost disk", 3, Budget { lost_disks: 1, ..OUTAGE }),
    fsync("fsync, two outages", 3, Budget { outages: 2, ..NO_FAULTS }),
    fsync(
        "fsync, a late record, an outage, a lost machine",
        3,
        Budget { lost_machines: 1, ..OUTAGE },
    ),
    written(
        "fsync, an outage, a lag, a lost disk",
        3,
        Budget { hours: 1, lost_disks: 1, ..OUTAGE },
    ),
    written(
        "fsync, an outage, a late Fetch, a lost disk",
        3,
        Budget { delayed_fetches: 1, lost_disks: 1, ..OUTAGE },
    ),
    written("fsync, an outage, two moves", 3, Budget { reassignments: 2, ..OUTAGE }),
    written(
        "fsync, an outage, a move, a lost disk",
        3,
        Budget { reassignments: 1, lost_disks: 1, ..OUTAGE },
    ),
    written(
        "fsync, an outage, a move, a lost machine",
        3,
        Budget { reassignments: 1, lost_machines: 1, ..OUTAGE },
    ),
    fsync(
        "two replicas, two records, two outages, a lost disk",
        2,
        Budget { records: 2, outages: 2, lost_disks: 1, ..NO_FAULTS },
    ),
    written("five replicas, an outage, a lost machine", 5, Budget { lost_machines: 1, ..OUTAGE }),
];
