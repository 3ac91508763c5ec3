//! The decision whether missing heartbeats are the active controller's own fault.
//!
//! If only its port is closed, fencing the nodes that it does not hear would stop the cluster.

/// What the active controller knows of another unfenced node.
#[derive(Clone, Copy, Debug)]
pub struct Contact {
    /// Whether its heartbeats arrive.
    pub is_heard: bool,
    /// Whether it answers this controller's quorum messages, or the probes of another voter.
    pub is_known_to_run: bool,
}

/// Whether the controller hears no node of a group, although at least two of them run. One alone
/// does not show which end is at fault.
pub fn is_cut_off_from(group: &[Contact]) -> bool {
    let running = group.iter().filter(|it| it.is_known_to_run).count();
    running >= 2 && group.iter().all(|it| !it.is_heard)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn controller_is_at_fault_if_it_hears_none_of_several_that_run() {
        // A node is heard, runs unheard, or is silent.
        let contact = |it: char| Contact { is_heard: it == 'h', is_known_to_run: it != 's' };
        for (group, expected) in [
            ("", false),
            ("r", false),
            ("rr", true),
            ("rs", false),
            ("rrs", true),
            ("rrh", false),
            ("sss", false),
        ] {
            let contacts: Vec<Contact> = group.chars().map(contact).collect();
            assert_eq!(is_cut_off_from(&contacts), expected, "{group}");
        }
    }
}
