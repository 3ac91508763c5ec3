//! The fault budget: limits a schedule to the failures that brokers must tolerate. A run beyond it
//! would only violate guarantees that do not exist.

use world::simulated::SeededRng;

use super::{FaultKind, Schedule};

impl Schedule {
    /// Whether several machines may lose unflushed writes, so that only `fsync` topics are safe.
    pub fn may_lose_unflushed(&self) -> bool {
        let kinds = || self.faults.iter().map(|fault| fault.kind);
        kinds().any(|kind| kind == FaultKind::PowerLossAll)
            || kinds()
                .filter(|kind| kind.causes_unclean_restart() || *kind == FaultKind::DiskLost)
                .count()
                > 1
    }

    /// Restricts bit rot to one machine, and then also restricts power and disk losses to that
    /// machine. In half of the clusters, at most one machine loses unflushed writes, so that no
    /// topic may lose records.
    pub(super) fn apply_budget(&mut self, rng: &mut SeededRng, brokers: usize) {
        let bit_rot = self.faults.iter().find(|fault| fault.kind == FaultKind::BitRot);
        if let Some(target) = bit_rot.map(|bit_rot| bit_rot.target) {
            for fault in &mut self.faults {
                if fault.kind == FaultKind::PowerLossAll {
                    fault.kind = FaultKind::KillAll;
                }
                let damages_disk = matches!(fault.kind, FaultKind::BitRot | FaultKind::DiskLost);
                if damages_disk || fault.kind.loses_unflushed_writes() {
                    fault.target = target;
                }
            }
        }
        self.keep_voters_if_a_disk_is_lost();
        if brokers == 1 || rng.chance(1, 2) {
            return;
        }
        let mut has_lost = false;
        for fault in &mut self.faults {
            fault.kind = match fault.kind {
                kind if kind.loses_unflushed_writes() && std::mem::replace(&mut has_lost, true) => {
                    FaultKind::Kill
                }
                FaultKind::PowerLossAll => FaultKind::KillAll,
                kind => kind,
            };
        }
    }

    /// Removes no voter in a run that loses a disk: the other voters are needed until the new disk
    /// has rejoined the quorum.
    fn keep_voters_if_a_disk_is_lost(&mut self) {
        if !self.faults.iter().any(|fault| fault.kind == FaultKind::DiskLost) {
            return;
        }
        for fault in self.faults.iter_mut().filter(|fault| fault.kind == FaultKind::RemoveVoter) {
            fault.kind = FaultKind::Drain;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bit_rot_confines_power_and_disk_losses_to_one_machine() {
        let mut with_bit_rot = 0;
        for seed in 0..1000 {
            let schedule = Schedule::generate(&mut SeededRng::new(seed, &["faults"]), 3);
            let of_kind = |kind| schedule.faults.iter().filter(move |fault| fault.kind == kind);
            let Some(bit_rot) = of_kind(FaultKind::BitRot).next() else { continue };
            with_bit_rot += 1;
            assert_eq!(of_kind(FaultKind::PowerLossAll).count(), 0);
            let mut others = of_kind(FaultKind::BitRot)
                .chain(of_kind(FaultKind::PowerLoss))
                .chain(of_kind(FaultKind::DiskLost));
            assert!(others.all(|other| other.target % 3 == bit_rot.target % 3));
        }
        assert!(with_bit_rot > 100, "{with_bit_rot} of 1000");
    }

    #[test]
    fn many_schedules_lose_power_on_at_most_one_machine() {
        let machines = |seed| {
            let schedule = Schedule::generate(&mut SeededRng::new(seed, &["faults"]), 3);
            let lost = schedule.faults.iter().map(|fault| match fault.kind {
                kind if kind.loses_unflushed_writes() => 1,
                FaultKind::PowerLossAll => 3,
                _ => 0,
            });
            lost.sum::<usize>()
        };
        let at_most_one = (0..1000).filter(|seed| machines(*seed) <= 1).count();
        assert!((500..900).contains(&at_most_one), "{at_most_one} of 1000");
        assert!((0..1000).any(|seed| machines(seed) == 1));
    }

    #[test]
    fn no_voter_is_removed_if_a_disk_is_lost() {
        let mut lost = 0;
        for seed in 0..1000 {
            let schedule = Schedule::generate(&mut SeededRng::new(seed, &["faults"]), 3);
            let has = |kind| schedule.faults.iter().any(|fault| fault.kind == kind);
            lost += i32::from(has(FaultKind::DiskLost));
            assert!(!has(FaultKind::DiskLost) || !has(FaultKind::RemoveVoter), "seed {seed}");
        }
        assert!(lost > 100, "{lost} of 1000");
    }
}
