//! Rules that judge a change against what exists. A value is fixed only once the status shows that
//! it has taken effect, so a typo can be corrected and a commit reverted.

/// A rule about an update of the resource `T`, in CEL and in Rust.
pub struct Transition<T: 'static> {
    /// The field to report, relative to the spec, such as `.partitions`.
    pub field: &'static str,
    /// The CEL expression. `self` and `oldSelf` are the new and old resource.
    pub cel: &'static str,
    /// The error message if the rule is violated.
    pub message: &'static str,
    /// Whether the new resource (first argument) may replace the old one.
    pub is_allowed: fn(&T, &T) -> bool,
}

impl<T> Transition<T> {
    /// Whether the rule reads the namespace, which the rules of a CRD cannot see.
    pub fn needs_policy(&self) -> bool {
        self.cel.contains("metadata.namespace")
    }
}

/// Lists the transitions of a kind that manages one object. Its `clusterRef`, its `names` and its
/// `others` are fixed once `exists` holds for the old resource. A name defaults to the resource's.
macro_rules! identity {
    (
        exists: $exists_cel:literal, $exists:expr;
        $(cluster: $cluster_message:literal;)?
        names: [$(($name:literal, $name_of:expr, $name_message:literal)),*];
        others: [$(($field:literal, $same_cel:literal, $is_same:expr, $message:literal)),*];
        more: [$($more:expr),*];
    ) => {
        &[
            $(
                // `namespace` is a reserved word. Without the escape, the API server cannot estimate the cost.
                identity!(@ $exists_cel, $exists, ".clusterRef", $cluster_message,
                    "self.spec.clusterRef.name == oldSelf.spec.clusterRef.name && \
                     (!has(self.spec.clusterRef.__namespace__) || !has(oldSelf.spec.clusterRef.__namespace__) || \
                     self.spec.clusterRef.__namespace__ == oldSelf.spec.clusterRef.__namespace__)",
                    |new, old| {
                        let (new, old) = (&new.spec.cluster_ref, &old.spec.cluster_ref);
                        let mut namespaces = new.namespace.iter().zip(&old.namespace);
                        new.name == old.name && namespaces.all(|(new, old)| new == old)
                    }),
                identity!(@ $exists_cel, $exists, ".clusterRef", $cluster_message,
                    "has(self.spec.clusterRef.namespace) == has(oldSelf.spec.clusterRef.namespace) || \
                     (has(self.spec.clusterRef.namespace) ? self.spec.clusterRef.namespace : \
                     oldSelf.spec.clusterRef.namespace) == oldSelf.metadata.namespace",
                    |new, old| {
                        let own = crate::resource::key(crate::Kind::Cluster, &old.metadata).namespace;
                        match (&new.spec.cluster_ref.namespace, &old.spec.cluster_ref.namespace) {
                            (Some(named), None) | (None, Some(named)) => *named == own,
                            (Some(_), Some(_)) | (None, None) => true,
                        }
                    }),
            )?
            $(identity!(@ $exists_cel, $exists, concat!(".", $name), $name_message,
                concat!(
                    "(has(self.spec.", $name, ") ? self.spec.", $name, " : self.metadata.name) == ",
                    "(has(oldSelf.spec.", $name, ") ? oldSelf.spec.", $name, " : self.metadata.name)"
                ),
                |new, old| $name_of(new) == $name_of(old)),)*
            $(identity!(@ $exists_cel, $exists, $field, $message, $same_cel, $is_same),)*
            $($more,)*
        ]
    };
    (@ $exists_cel:literal, $exists:expr, $field:expr, $message:literal, $same_cel:expr, $is_same:expr) => {
        Transition {
            field: $field,
            cel: concat!("!(has(oldSelf.status) && ", $exists_cel, ") || (", $same_cel, ")"),
            message: $message,
            is_allowed: |new, old| {
                super::transition::holds_once(new, old, $exists, $is_same)
            },
        }
    };
}
pub(super) use identity;

/// Whether `is_same` holds, or the old resource has not taken effect.
pub(super) fn holds_once<T>(
    new: &T,
    old: &T,
    exists: fn(&T) -> bool,
    is_same: fn(&T, &T) -> bool,
) -> bool {
    !exists(old) || is_same(new, old)
}
