//! The deterministic simulator: whole brokers on one thread, with seeded fault injection and
//! property checks.
//!
//! A run is fully determined by its seed. The system under test implements [`runner::System`], its
//! clients record a [`history::History`], [`checks`] verify that history, and [`campaign`]
//! aggregates many runs.
//!
//! | Module | Purpose |
//! | --- | --- |
//! | `runner` | the phases of one run |
//! | `faults` | fault schedules and their injection |
//! | `history` | the operations and observations of clients |
//! | `txn_history` | the events of the transaction workload |
//! | `oracle` | the committed offsets that a client may observe |
//! | `checks/` | one property per file |
//! | `panics` | captures panics in spawned tasks |
//! | `klamm/` | real brokers and their client workloads |
//! | `campaign` | resumable runs of many seeds |

pub mod campaign;
pub mod checks;
pub mod faults;
pub mod history;
pub mod klamm;
pub mod oracle;
pub mod panics;
pub mod results;
pub mod runner;
pub mod txn_history;
