//! Executes the truncations that the replica state machine plans, and keeps the checkpoints consistent with them.

use engine::Offset;
use engine::replication::replica::{Event, State, Truncation, TruncationKind};
use storage::{Checkpoint, TruncateJob, TruncateOutcome};

use super::Partition;

impl Partition {
    pub(super) fn plan_truncation(&mut self, to: Offset, kind: TruncationKind, is_committed: bool) {
        let leader_epoch = self.leader_epoch();
        self.step(Event::PlanTruncation(Truncation { leader_epoch, to, kind, is_committed }));
    }

    /// Returns the offset from which a truncation removes records that may have been acknowledged, and that the
    /// leader may lack.
    pub(crate) fn first_offset_to_keep(&self, plan: Truncation) -> Option<Offset> {
        if plan.is_rewind() {
            return (self.log.state().start() < self.log.state().end()).then_some(plan.to);
        }
        let state = self.log.state();
        let last_epoch = self.log.epochs().epoch_of(state.end() - 1);
        let lost_from = last_epoch.and_then(|epoch| self.assignment().truncated_since(Some(epoch)));
        if plan.is_committed {
            return Some(if plan.is_full() {
                lost_from.unwrap_or(0).min(plan.to)
            } else {
                plan.to
            });
        }
        if plan.kind == TruncationKind::Suffix && self.log.unreplicated_end() > Some(plan.to) {
            return Some(plan.to);
        }
        if let Some(from) = self.remote_check.keep_from()
            && plan.kind == TruncationKind::ToRemoteEnd
        {
            return Some(lost_from.unwrap_or(from).min(from));
        }
        // After a crash, the stored high watermark is behind. The metadata knows of unclean elections.
        let lost_from = lost_from?;
        let from = if plan.kind == TruncationKind::Suffix { plan.to } else { lost_from };
        (from.max(state.start()) < state.end()).then_some(from)
    }

    /// Whether a stored checkpoint stays valid during a truncation. This requires that some local
    /// records remain, and that none of the checkpoint's offsets is beyond the truncation point.
    pub(crate) fn checkpoint_allows(&self, stored: &Checkpoint, plan: Truncation) -> bool {
        let Checkpoint { recovery_point, high_watermark, cleaned_offset: cleaned, .. } = stored;
        let checkpointed_offsets = [*recovery_point, *high_watermark, cleaned.unwrap_or(0)];
        let keeps_records = !plan.is_full() && plan.to > self.log.local_start();
        keeps_records && checkpointed_offsets.iter().all(|offset| *offset <= plan.to)
    }

    /// Starts a truncation unless it is obsolete. The checkpoints must allow it, and no job may be running.
    pub(crate) fn start_truncation(&mut self, plan: Truncation) -> Option<TruncateJob> {
        self.role.planned_truncation().filter(|own| *own == plan)?;
        self.step(Event::StartTruncation(plan));
        let remote_end = self.remote_check.take_reset();
        if !self.role.is_truncating() {
            return None;
        }
        let kind = match plan.kind {
            TruncationKind::Suffix | TruncationKind::Rewind { is_full: false } => {
                storage::Truncation::To(plan.to)
            }
            TruncationKind::Full | TruncationKind::Rewind { is_full: true } => {
                storage::Truncation::StartAt(plan.to)
            }
            TruncationKind::ToRemoteEnd => {
                storage::Truncation::ResetToRemoteEnd(remote_end.expect("it is set with the plan"))
            }
        };
        // A flush would record offsets that are being removed. Other tasks wait for this job as they do for a flush.
        self.jobs.begin_flush();
        self.log.discard_queued();
        Some(self.log.truncate_job(kind))
    }

    pub(crate) fn complete_truncation(&mut self, outcome: TruncateOutcome) {
        self.jobs.end_flush();
        // The partition may have been closed during the job.
        let State::Truncating(plan) = *self.role.replica().state() else { return };
        let (previous_end, watermark) = (self.log.state().end(), self.log.state().high_watermark());
        if let Err(error) = self.log.complete_truncation(outcome) {
            tracing::error!(partition = %self.name(), %error, "cannot truncate the log");
            return self.step(Event::TruncationFailed);
        }
        let to = self.log.state().end();
        self.acks.on_truncated(to);
        if plan.is_full() {
            self.readded.on_log_discarded();
        }
        if plan.kind == TruncationKind::ToRemoteEnd {
            tracing::info!(
                partition = %self.name(), from = previous_end, to,
                "restarted the local log at a later offset; earlier records are in remote storage"
            );
        } else if plan.is_rewind() {
            tracing::info!(partition = %self.name(), from = previous_end, to, "truncated the log to repair its mirror");
        } else if plan.is_committed {
            tracing::error!(
                partition = %self.name(), from = previous_end, to, watermark,
                "truncated committed records that the leader does not have"
            );
        } else {
            tracing::info!(
                partition = %self.name(), from = previous_end, to, "truncated the log to match the leader"
            );
        }
        self.step(Event::Truncated);
    }

    /// The offsets to store in the checkpoint files. They are lowered while a truncation is planned or running.
    pub(crate) fn checkpoint(&self) -> Checkpoint {
        let mut checkpoint = match self.role.replica().state() {
            State::TruncationPlanned(plan) | State::Truncating(plan) if plan.is_full() => {
                self.log.checkpoint_before_start_at(plan.to)
            }
            State::TruncationPlanned(plan) | State::Truncating(plan) => {
                self.log.checkpoint_before_truncation(plan.to)
            }
            _ => self.log.checkpoint(),
        };
        if self.settings.commit_rule.is_fsync() {
            // A log that ends below its stored high watermark counts as damaged, and the slowest disk may.
            checkpoint.high_watermark = checkpoint.high_watermark.min(self.stored().synced);
        }
        checkpoint
    }

    /// Reports that the checkpoint files record the result of `plan`.
    pub(crate) fn checkpointed(&mut self, plan: Truncation) {
        self.step(Event::Checkpointed(plan));
    }
}
