//! Users that no resource declares any more, and deleted topics that are offline.

use super::{Finding, Urgency, suggested_command};
use crate::facts::Facts;

pub(super) fn find(facts: &Facts) -> Vec<Finding> {
    let findings = facts.orphaned_users.iter().map(|(user, owner)| {
        let revoke = suggested_command("user revoke", user, "");
        let remedy = match user.starts_with("CN=") {
            true => format!("apply the resource and delete it, which revokes its certificate; {revoke} removes only its ACLs"),
            false => format!("apply the resource again, or run {revoke}"),
        };
        Finding::new(Urgency::Soon, "user-orphaned", format!("user {user} still has access, but {owner} no longer exists"), remedy)
    });
    let offline = facts.offline_deleted_topics.iter().map(|name| {
        Finding::new(
            Urgency::Soon,
            "deleted-topic-offline",
            format!("the deleted topic {name} has a partition without a leader, which holds up its transactions"),
            format!("start its brokers. If their disks are lost, undelete it and request an unclean election. If nobody needs it, erase it with {}", suggested_command("topic purge", name, "")),
        )
    });
    findings.chain(offline).collect()
}
