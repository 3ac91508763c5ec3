//! Collects the users that no resource declares any more, and deleted topics that are offline.

use client::Admin;
use client::admin::protection::ObjectKind;

use super::Facts;

/// Fills [`Facts::orphaned_users`] and [`Facts::offline_deleted_topics`].
pub(super) async fn add(admin: &Admin, facts: &mut Facts) {
    match admin.owners(ObjectKind::User).await {
        Ok(owners) => {
            let orphans = owners.into_iter().filter(|(_, it)| it.is_orphaned);
            facts.orphaned_users =
                orphans.map(|(user, it)| (user.name.to_string(), it.owner.to_string())).collect();
        }
        Err(error) => facts.record_unknown("the owners of users", &error),
    }
    let offline = async {
        let deleted = admin.deleted_topics().await?.topics;
        let offline = admin.offline_deleted_topics(&deleted).await?;
        Ok::<_, client::Error>(offline.iter().map(|it| it.current_name.to_string()).collect())
    };
    match offline.await {
        Ok(names) => facts.offline_deleted_topics = names,
        Err(error) => facts.record_unknown("the deleted topics", &error),
    }
}
