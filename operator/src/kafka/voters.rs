//! Adds designated voters that will not request a vote themselves. A broker requests its first vote
//! itself, but never does so again after it was removed as a voter (`docs/internals/quorum.md`).

use std::collections::BTreeSet;

use client::cluster::split_address;
use client::{Admin, Error};

/// Adds each of these brokers as a voter, unless it already votes with its current disk.
/// Unavailable brokers are skipped, and the next reconcile retries them.
///
/// # Errors
/// If a broker does not catch up, or a request fails.
pub(crate) async fn add_voters(admin: &Admin, ids: &BTreeSet<i32>) -> Result<(), Error> {
    for id in ids {
        let mut quorum = admin.describe_quorum().await?;
        let brokers = admin.describe_brokers().await?;
        let broker = brokers.iter().find(|it| it.id == *id && !it.is_voter && !it.is_fenced);
        let Some(broker) = broker else { continue };
        if quorum.voters.contains_key(id) {
            // The broker votes with a replaced disk. The quorum does not report its new directory
            // ID until that voter is removed.
            admin.remove_voter(*id).await?;
            quorum = admin.describe_quorum().await?;
        }
        let Some(directory) = quorum.observers.get(id) else { continue };
        admin.add_voter(*id, *directory, split_address(&broker.address)?).await?;
    }
    Ok(())
}
