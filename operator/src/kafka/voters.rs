//! Votes on the metadata for brokers that are to have one and do not ask for it. A broker asks for its first vote itself;
//! one whose vote was taken never does again (`docs/internals/quorum.md`).

use std::collections::BTreeSet;

use client::cluster::split_address;
use client::{Admin, Error};

/// Gives each of these brokers a vote, unless it has one with the disk that it uses. One that is not there is left out: the
/// next look asks again.
///
/// # Errors
/// When one does not catch up, or nobody answers.
pub(super) async fn add_voters(admin: &Admin, ids: &BTreeSet<i32>) -> Result<(), Error> {
    for id in ids {
        let mut quorum = admin.describe_quorum().await?;
        let brokers = admin.describe_brokers().await?;
        let broker = brokers.iter().find(|it| it.id == *id && !it.is_voter && !it.is_fenced);
        let Some(broker) = broker else { continue };
        if quorum.voters.contains_key(id) {
            // It votes with a disk that was replaced. As long as it does, nobody tells which one it has now.
            admin.remove_voter(*id).await?;
            quorum = admin.describe_quorum().await?;
        }
        let Some(directory) = quorum.observers.get(id) else { continue };
        admin.add_voter(*id, *directory, split_address(&broker.address)?).await?;
    }
    Ok(())
}
