//! Makes the supervised tasks of a simulated process panic.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use slab::Slab;

use crate::supervisor::Policy;
use crate::sync::lock;

/// The supervised tasks of one process.
#[derive(Clone, Default)]
pub(super) struct InjectedPanics(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// Every task that has started so far.
    started: BTreeMap<&'static str, Policy>,
    running: Slab<(&'static str, Waker)>,
    /// The task that panics when it runs next.
    victim: Option<&'static str>,
}

impl InjectedPanics {
    pub(super) fn started_tasks(&self) -> BTreeMap<&'static str, Policy> {
        lock(&self.0).started.clone()
    }

    pub(super) fn inject(&self, name: &'static str) {
        let mut state = lock(&self.0);
        state.victim = Some(name);
        let victims = state.running.iter().filter(|(_, (running, _))| *running == name);
        victims.for_each(|(_, (_, waker))| waker.wake_by_ref());
    }

    /// Returns the future through which a starting task receives its panic.
    pub(super) fn receiver(&self, name: &'static str, policy: Policy) -> PanicReceiver {
        let mut state = lock(&self.0);
        let earlier = state.started.insert(name, policy);
        assert!(earlier.is_none_or(|it| it == policy), "the task {name} has two policies");
        let key = state.running.insert((name, Waker::noop().clone()));
        PanicReceiver { panics: self.clone(), key }
    }
}

pub(super) struct PanicReceiver {
    panics: InjectedPanics,
    key: usize,
}

impl Future for PanicReceiver {
    type Output = Infallible;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Infallible> {
        let mut state = lock(&self.panics.0);
        let (name, waker) = &mut state.running[self.key];
        let name = *name;
        waker.clone_from(cx.waker());
        if state.victim.take_if(|victim| *victim == name).is_some() {
            drop(state);
            panic!("an injected panic in the task {name}");
        }
        Poll::Pending
    }
}

impl Drop for PanicReceiver {
    fn drop(&mut self) {
        // The waker is dropped after the lock is released, because that may drop another task.
        let _entry = lock(&self.panics.0).running.remove(self.key);
    }
}
