//! The sticky task assignor for streams groups. Subtopologies and members are identified by index,
//! and a task is a [`Slot`]: (partition, subtopology index). Each member is a stream thread.
//!
//! Active tasks are balanced like partitions in the uniform assignor. A task without an owner goes
//! to a member that has its standby. Among equally balanced choices, processes get tasks in
//! proportion to their threads. The active and standby copies of a task are on different processes.

use std::collections::{BTreeMap, BTreeSet};

use super::assignor::{MAX_BALANCE_PASSES, Slot, Subscriptions};

/// The tasks of each member.
pub(super) struct Placement {
    pub(super) active: Vec<Vec<Slot>>,
    pub(super) standby: Vec<Vec<Slot>>,
}

pub(super) struct Tasks<'a> {
    /// The task count of each subtopology.
    pub(super) counts: Vec<i32>,
    /// The standbys per task of each subtopology; 0 for a stateless one.
    pub(super) standbys: Vec<usize>,
    /// The process of each member.
    pub(super) processes: Vec<&'a str>,
}

fn members_by_task(tasks: &[Vec<Slot>]) -> BTreeMap<Slot, Vec<usize>> {
    let mut members_by_task: BTreeMap<Slot, Vec<usize>> = BTreeMap::new();
    for (member, slots) in tasks.iter().enumerate() {
        slots.iter().for_each(|slot| members_by_task.entry(*slot).or_default().push(member));
    }
    members_by_task
}

impl Tasks<'_> {
    pub(super) fn assign(&self, previous: Placement) -> Placement {
        let (owners, mut with_state) =
            (members_by_task(&previous.active), members_by_task(&previous.standby));
        let mut active = previous.active;
        for (slot, members) in with_state.iter().filter(|(slot, _)| !owners.contains_key(slot)) {
            let promoted =
                members.iter().min_by_key(|it| active[**it].len()).expect("it has a holder");
            active[*promoted].push(*slot);
        }
        let input = Subscriptions {
            partitions: self.counts.clone(),
            sets: vec![(0..self.counts.len()).collect()],
            members: vec![0; self.processes.len()],
        };
        let mut active = input.uniform(active);
        self.spread_over_processes(&mut active);
        for (slot, members) in owners {
            with_state.entry(slot).or_default().extend(members);
        }
        Placement { standby: self.assign_standbys(&active, &with_state), active }
    }

    /// Balances active tasks across processes. The members' task counts already differ by at most
    /// one. An extra task moves only if its old process is left with at least as many tasks per
    /// thread as its new process.
    fn spread_over_processes(&self, active: &mut [Vec<Slot>]) {
        // The tasks and threads of each process.
        let mut loads: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
        for (process, slots) in self.processes.iter().zip(&*active) {
            let load = loads.entry(process).or_default();
            *load = (load.0 + slots.len(), load.1 + 1);
        }
        let least = active.iter().map(Vec::len).min().unwrap_or(0);
        let per_thread = |a: (usize, usize), b: (usize, usize)| (a.0 * b.1).cmp(&(b.0 * a.1));
        for _ in 0..active.len() {
            let after = |member: usize, change: isize| {
                let (tasks, threads) = loads[self.processes[member]];
                (tasks.strict_add_signed(change), threads)
            };
            let (donors, receivers): (Vec<_>, Vec<_>) =
                (0..active.len()).partition(|it| active[*it].len() > least);
            let donor = donors.into_iter().max_by(|a, b| per_thread(after(*a, -1), after(*b, -1)));
            let receiver =
                receivers.into_iter().min_by(|a, b| per_thread(after(*a, 1), after(*b, 1)));
            let Some((donor, receiver)) = donor.zip(receiver) else { return };
            let (given, taken) = (after(donor, -1), after(receiver, 1));
            if per_thread(given, taken).is_lt() {
                return;
            }
            loads.extend([(self.processes[donor], given), (self.processes[receiver], taken)]);
            let slot = active[donor].pop().expect("it has more than the least");
            active[receiver].push(slot);
            active[receiver].sort_unstable();
        }
    }

    fn assign_standbys(
        &self,
        active: &[Vec<Slot>],
        with_state: &BTreeMap<Slot, Vec<usize>>,
    ) -> Vec<Vec<Slot>> {
        let process_count = BTreeSet::from_iter(&self.processes).len();
        let desired_copies = |slot: &Slot| (1 + self.standbys[slot.1]).min(process_count);
        // Whether `member` may hold the copy at index `at`.
        let fits = |copies: &[usize], at: usize, member: usize| {
            copies
                .iter()
                .enumerate()
                .all(|(index, it)| index == at || self.processes[*it] != self.processes[member])
        };
        // For each task, the members that have a copy. The first is active and the rest are
        // standbys.
        let mut tasks = members_by_task(active);
        let mut loads: Vec<usize> = active.iter().map(Vec::len).collect();
        for (slot, copies) in &mut tasks {
            for member in with_state.get(slot).into_iter().flatten() {
                if copies.len() < desired_copies(slot) && fits(copies, copies.len(), *member) {
                    copies.push(*member);
                    loads[*member] += 1;
                }
            }
        }
        let mut ordered: BTreeSet<(usize, usize)> = loads.iter().copied().zip(0..).collect();
        for pass in 0..MAX_BALANCE_PASSES {
            // The first pass only adds missing standbys, which may restore the balance without
            // moving any.
            let mut is_settled = pass > 0;
            for (slot, copies) in &mut tasks {
                let first = if pass == 0 { copies.len() } else { 1 };
                for at in first..desired_copies(slot) {
                    let holder = copies.get(at).copied();
                    let mut lighter = ordered
                        .iter()
                        .take_while(|(load, _)| holder.is_none_or(|it| load + 1 < loads[it]));
                    let Some(&(_, receiver)) = lighter.find(|(_, it)| fits(copies, at, *it)) else {
                        continue;
                    };
                    for (member, change) in
                        holder.map(|it| (it, -1)).into_iter().chain([(receiver, 1)])
                    {
                        ordered.remove(&(loads[member], member));
                        loads[member] = loads[member].strict_add_signed(change);
                        ordered.insert((loads[member], member));
                    }
                    match copies.get_mut(at) {
                        Some(copy) => *copy = receiver,
                        None => copies.push(receiver),
                    }
                    is_settled = false;
                }
            }
            if is_settled {
                break;
            }
        }
        let mut standby = vec![Vec::new(); active.len()];
        for (slot, copies) in tasks {
            copies[1..].iter().for_each(|member| standby[*member].push(slot));
        }
        standby
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tasks_are_spread_over_processes_and_then_stay() {
        for (threads, expected) in [("a a a a b b b b", &[2, 2][..]), ("a a b b c c", &[1, 1, 2])] {
            let tasks = Tasks {
                counts: vec![4],
                standbys: vec![0],
                processes: threads.split(' ').collect(),
            };
            let none = vec![Vec::new(); tasks.processes.len()];
            let assign = |active| tasks.assign(Placement { active, standby: none.clone() }).active;
            let active = assign(none.clone());
            let by_process = active.chunks(active.len() / expected.len());
            let mut counts: Vec<_> = by_process.map(|it| it.concat().len()).collect();
            counts.sort_unstable();
            assert_eq!(counts, expected);
            assert_eq!(assign(active.clone()), active);
        }
    }
}
