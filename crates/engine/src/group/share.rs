//! Share groups use the same namespace of ids as all other groups.

use super::Groups;

impl Groups {
    /// Whether the id belongs to a share group, so that no other type may take it.
    pub(super) fn is_share_group(&self, id: &str) -> bool {
        self.groups.get(id).is_some_and(|group| group.listed().kind == super::GroupType::Share)
    }
}
