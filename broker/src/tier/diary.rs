//! What a leader remembers of a partition between two turns.

use std::time::Duration;

use engine::LeaderEpoch;
use tokio::sync::oneshot;

use super::compact::Pass;

/// Pauses after a turn that has failed: doubled each time, up to the longest.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// How many objects were removed that nothing named, or why none were.
pub(crate) type Swept = Result<usize, String>;

/// What is remembered of a partition.
pub(super) struct Diary {
    pub(super) epoch: LeaderEpoch,
    pub(super) looked_at: Duration,
    pub(super) is_busy: bool,
    /// After a failure it is left alone for a while.
    rests_until: Duration,
    pause: Duration,
    /// When it is looked at what is too old, and what may be removed.
    pub(super) expires_at: Duration,
    /// When objects are looked for that nothing names.
    pub(super) sweeps_at: Duration,
    /// When that is due for the last time, for what has failed.
    leftovers_at: Duration,
    /// Who wants to hear of that.
    asked: Vec<oneshot::Sender<Swept>>,
    /// When it is looked whether what is in the bucket is to be compacted.
    pub(super) compacts_at: Duration,
    /// That is under way.
    pub(super) pass: Option<Pass>,
    /// What went wrong last.
    told: String,
}

impl Diary {
    /// A leader begins. Whoever led before may have left something: that is looked for after `grace`.
    pub(super) fn new(epoch: LeaderEpoch, now: Duration, grace: Duration) -> Self {
        Self {
            epoch,
            looked_at: now,
            is_busy: false,
            rests_until: now,
            pause: PAUSE_MIN,
            expires_at: now,
            sweeps_at: now + grace,
            leftovers_at: now + grace,
            asked: Vec::new(),
            compacts_at: now,
            pass: None,
            told: String::new(),
        }
    }

    pub(super) fn is_due(&self, now: Duration, compacts: bool) -> bool {
        now >= self.expires_at || now >= self.sweeps_at || (compacts && now >= self.compacts_at)
    }

    pub(super) fn rests(&self, now: Duration) -> bool {
        now < self.rests_until
    }

    /// Somebody wants it to be looked now for what nothing names.
    pub(super) fn ask_for_sweep(&mut self, now: Duration, tell: oneshot::Sender<Swept>) {
        self.sweeps_at = now;
        self.asked.push(tell);
    }

    /// It was looked for that. What was left a moment ago a store may not have listed yet.
    pub(super) fn swept(&mut self, swept: &Swept, now: Duration, pause: Duration) {
        let leftovers_at = Some(self.leftovers_at).filter(|at| *at > now);
        self.sweeps_at = (now + pause).min(leftovers_at.unwrap_or(Duration::MAX));
        self.tell(swept);
    }

    /// Something may have been left, which may go after `grace`. What was left before does not wait for that.
    pub(super) fn left_something(&mut self, now: Duration, grace: Duration) {
        self.leftovers_at = now + grace;
        self.sweeps_at = self.sweeps_at.min(self.leftovers_at);
    }

    /// A pointer may have been changed, or may yet be: what seems to be named by nothing may come to count.
    pub(super) fn doubt(&mut self, now: Duration, grace: Duration) {
        self.sweeps_at = now + grace;
    }

    /// What the pass has done so far is in the manifest that counts.
    pub(super) fn committed(&mut self) {
        if let Some(pass) = &mut self.pass {
            pass.is_ahead = false;
        }
    }

    fn tell(&mut self, swept: &Swept) {
        for tell in self.asked.drain(..) {
            // Whoever asked may have left.
            let _ = tell.send(swept.clone());
        }
    }

    /// A turn has ended well.
    pub(super) fn did_well(&mut self) {
        self.pause = PAUSE_MIN;
        self.told.clear();
    }

    /// A turn has failed. Says whether that is news.
    pub(super) fn failed(&mut self, now: Duration, grace: Duration, why: &str) -> bool {
        self.rests_until = now + self.pause;
        self.pause = (self.pause * 2).min(PAUSE_MAX);
        self.left_something(now, grace);
        self.tell(&Err(why.to_owned()));
        // A pass may take hours, so it outlasts a failure that has lost nothing of it; but others wait for its memory.
        self.pass.take_if(|pass| pass.is_ahead || self.pause == PAUSE_MAX);
        let is_news = self.told != why;
        why.clone_into(&mut self.told);
        is_news
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whoever_asks_for_a_sweep_hears_of_the_next_one_or_why_there_was_none() {
        let (second, grace) = (Duration::from_secs(1), Duration::from_secs(60));
        let mut diary = Diary::new(LeaderEpoch(1), second, grace);
        diary.expires_at = Duration::MAX;
        assert!(!diary.is_due(second, false) && diary.is_due(second, true));
        let ask = |diary: &mut Diary| {
            let (tell, told) = oneshot::channel();
            diary.ask_for_sweep(second, tell);
            told
        };
        let mut told = ask(&mut diary);
        assert!(diary.is_due(second, false));
        diary.swept(&Ok(3), second, grace);
        assert_eq!((told.try_recv(), diary.is_due(second, false)), (Ok(Ok(3)), false));
        let mut told = ask(&mut diary);
        assert!(diary.failed(second, grace, "gone") && !diary.failed(second, grace, "gone"));
        assert_eq!(told.try_recv(), Ok(Err("gone".to_owned())));
        assert!(diary.rests(2 * second) && !diary.rests(4 * second));
    }

    #[test]
    fn a_sweep_follows_each_failure_and_only_a_doubt_puts_one_off() {
        let (at, grace) = (Duration::from_secs, Duration::from_secs(60));
        let mut diary = Diary::new(LeaderEpoch(1), at(0), grace);
        diary.failed(at(50), grace, "gone");
        assert_eq!(diary.sweeps_at, at(60));
        diary.swept(&Ok(0), at(60), at(1000));
        assert_eq!(diary.sweeps_at, at(110));
        diary.doubt(at(100), grace);
        diary.failed(at(100), grace, "no answer");
        assert_eq!(diary.sweeps_at, at(160));
        diary.swept(&Ok(0), at(160), at(1000));
        assert_eq!(diary.sweeps_at, at(1160));
    }
}
