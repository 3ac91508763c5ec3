//! Shares a broker's disk among its kinds of work (ADR 0057).
//!
//! | Decision | Module |
//! | --- | --- |
//! | Whether a log is synced through the journal or by itself | `sync_cost` |
//! | The kinds of heavy work, and their order | `work` |
//! | How fast one kind may go | `lane` |
//! | Which writes are live traffic, and which wait | `allowance` |
//! | When to slow down, and which kinds | `scheduler` |

mod allowance;
mod lane;
mod scheduler;
mod sync_cost;
mod work;

pub use self::allowance::{Allowance, Load};
pub use self::lane::{WAIT_MAX, WAIT_MIN};
pub use self::scheduler::Scheduler;
pub use self::sync_cost::SyncCost;
pub use self::work::Work;
