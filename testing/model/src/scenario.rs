//! Scenarios: bounds on how often each event may occur. Each defines a finite state space that is
//! searched exhaustively.

/// When a replica counts a record as stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Durability {
    /// Once it is written.
    Replicated,
    /// Once it is flushed to disk.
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
    /// Disk losses, provided that another replica has the committed records.
    pub lost_disks: u8,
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
    /// When a replica counts a record as stored.
    pub durability: Durability,
    /// The initial ISR size, out of three replicas. The third replica joins by itself, so starting
    /// with two also covers every history that starts with three.
    pub in_sync: usize,
    /// The events that may occur.
    pub budget: Budget,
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
    Scenario { name, durability: Durability::Replicated, in_sync, budget }
}

/// The scenarios that every test run checks, which take a few seconds each.
pub const SCENARIOS: &[Scenario] = &[
    scenario("two records, a kill", 2, Budget { records: 2, kills: 1, ..NO_FAULTS }),
    scenario("two kills", 2, Budget { kills: 2, ..NO_FAULTS }),
    scenario("two kills, a slow job", 2, Budget { kills: 2, slow_jobs: 1, ..NO_FAULTS }),
    scenario("two power losses", 2, Budget { power_losses: 2, ..NO_FAULTS }),
    Scenario {
        durability: Durability::Fsync,
        ..scenario("fsync, power losses at once", 3, Budget { power_losses: 2, ..NO_FAULTS })
    },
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
    Scenario {
        durability: Durability::Fsync,
        ..scenario(
            "fsync, a power loss, a kill",
            2,
            Budget { power_losses: 1, kills: 1, ..NO_FAULTS },
        )
    },
];
