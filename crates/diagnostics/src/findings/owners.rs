//! Users that the operator created and that no resource declares any more.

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
    findings.collect()
}
