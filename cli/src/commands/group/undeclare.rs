//! Takes topics out of a queue's declaration after its state in them was deleted, so that it does not
//! follow them when they are re-created.

use client::{Admin, Error};

/// Does nothing if the settings are refused. They need ACLs of their own, and Kafka 3 has none.
pub(super) async fn run(
    admin: &Admin,
    group: &str,
    is_deleted: impl Fn(&String) -> bool,
) -> Result<(), Error> {
    let change = async {
        let mut topics = admin.queue_topics(group).await?;
        if topics.extract_if(.., is_deleted).count() > 0 {
            admin.set_queue_topics(group, topics).await?;
        }
        Ok(())
    };
    match change.await {
        Err(Error::Refused { .. }) => Ok(()),
        result => result,
    }
}
