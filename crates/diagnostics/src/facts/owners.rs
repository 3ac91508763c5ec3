//! Collects the users that the operator created and that no resource declares any more.

use client::Admin;
use client::admin::protection::ObjectKind;

use super::Facts;

/// Fills [`Facts::orphaned_users`].
pub(super) async fn add(admin: &Admin, facts: &mut Facts) {
    match admin.owners(ObjectKind::User).await {
        Ok(owners) => {
            let orphans = owners.into_iter().filter(|(_, it)| it.is_orphaned);
            facts.orphaned_users =
                orphans.map(|(user, it)| (user.name.to_string(), it.owner.to_string())).collect();
        }
        Err(error) => facts.record_unknown("the owners of users", &error),
    }
}
