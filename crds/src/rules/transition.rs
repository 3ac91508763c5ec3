//! Rules that judge a change against what exists. A value is fixed only once the status shows that
//! it has taken effect, so a typo can be corrected and a commit reverted.

/// Lists the transitions of a kind that manages one object. Its `clusterRef`, its `names` and its
/// `others` are fixed once `exists` holds for the old resource. A name defaults to the resource's.
macro_rules! identity {
    (
        exists: $exists_cel:literal;
        $(cluster: $cluster_message:literal;)?
        names: [$(($name:literal, $name_message:literal)),*];
        others: [$(($field:literal, $same_cel:literal, $message:literal)),*];
        more: [$($more:expr),*];
    ) => {
        &[
            $(
                // `namespace` is a reserved word. Without the escape, the API server cannot estimate the cost.
                identity!(@ $exists_cel, ".clusterRef", $cluster_message,
                    "self.spec.clusterRef.name == oldSelf.spec.clusterRef.name && \
                     (!has(self.spec.clusterRef.__namespace__) || !has(oldSelf.spec.clusterRef.__namespace__) || \
                     self.spec.clusterRef.__namespace__ == oldSelf.spec.clusterRef.__namespace__)"),
                identity!(@ $exists_cel, ".clusterRef", $cluster_message,
                    "has(self.spec.clusterRef.namespace) == has(oldSelf.spec.clusterRef.namespace) || \
                     (has(self.spec.clusterRef.namespace) ? self.spec.clusterRef.namespace : \
                     oldSelf.spec.clusterRef.namespace) == oldSelf.metadata.namespace"),
            )?
            $(identity!(@ $exists_cel, concat!(".", $name), $name_message,
                concat!(
                    "(has(self.spec.", $name, ") ? self.spec.", $name, " : self.metadata.name) == ",
                    "(has(oldSelf.spec.", $name, ") ? oldSelf.spec.", $name, " : self.metadata.name)"
                )),)*
            $(identity!(@ $exists_cel, $field, $message, $same_cel),)*
            $($more,)*
        ]
    };
    (@ $exists_cel:literal, $field:expr, $message:literal, $same_cel:expr) => {
        Rule {
            field: $field,
            cel: concat!("!(has(oldSelf.status) && ", $exists_cel, ") || (", $same_cel, ")"),
            message: $message,
        }
    };
}
pub(super) use identity;
