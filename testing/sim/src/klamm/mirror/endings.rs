//! The three ways in which a run of the mirror workload ends.

use std::time::Duration;

use client::admin::OffsetSpec;
use client::admin::mirrors::MirrorState;
use client::{Admin, Error, Isolation};
use world::simulated::HostId;

use super::clients::RecordSets;
use super::{Run, partitions};
use crate::checks::mirror::Ending;

/// How long a healthy mirror gets to copy what the source has.
const CATCH_UP: Duration = Duration::from_secs(60);
/// Longer than a failover takes.
const LONG_TRANSACTION_MS: i32 = 600_000;

impl Run {
    /// Ends the mirror and stops all clients. Returns the records that the copy must have.
    pub(super) async fn end(&self, source_clients: &[HostId]) -> RecordSets {
        self.simulation.record(format_args!("ending: {:?}", self.ending));
        let mut required = match self.ending {
            Ending::CutOver => self.cut_over(source_clients).await,
            Ending::Failover => self.fail_over(source_clients).await,
            Ending::SourceLoss => return self.lose_source_records(source_clients).await,
        };
        self.copy.clients.write_once(&self.world).await;
        let clients = self.copy.clients.start(&self.simulation, false);
        self.restart_one(&self.copy).await;
        self.sleep_up_to("calm", 3000).await;
        self.stop(&clients);
        for (partition, records) in self.copy.clients.committed.take() {
            required.entry(partition).or_default().extend(records);
        }
        required
    }

    pub(super) fn stop(&self, clients: &[HostId]) {
        clients.iter().for_each(|it| self.simulation.kill(*it));
    }

    /// Requests the state, and may restart a broker before the mirror gets there.
    pub(super) async fn promote(&self, state: MirrorState) {
        self.set_state(state).await;
        if self.draw("interrupt", 2) == 0 {
            self.sleep_up_to("delay", 3000).await;
            self.restart_one(&self.copy).await;
        }
        self.wait_for(|it| *it.state == *state.name()).await;
    }

    async fn cut_over(&self, source_clients: &[HostId]) -> RecordSets {
        self.stop(source_clients);
        self.promote(MirrorState::CutOver).await;
        self.source.clients.committed.take()
    }

    async fn fail_over(&self, source_clients: &[HostId]) -> RecordSets {
        let (is_caught_up, mut required) = (self.draw("caught-up", 2) == 0, RecordSets::new());
        if is_caught_up {
            self.retry(&self.source, async |_| self.commit_around_open_transaction().await).await;
            required = self.source.clients.committed.take();
            self.wait_until_copied().await;
        }
        self.separate_clusters();
        self.promote(MirrorState::FailedOver).await;
        self.stop(source_clients);
        if is_caught_up {
            // The new instance aborts the transaction.
            self.source.clients.new_transactional(&self.world, "long", LONG_TRANSACTION_MS).await;
        }
        self.simulation.heal_all();
        required
    }

    /// Leaves a transaction open between the records and the marker of another.
    async fn commit_around_open_transaction(&self) -> Result<(), Error> {
        let (clients, world) = (&self.source.clients, &self.world);
        let mut short = clients.new_transactional(world, "short", LONG_TRANSACTION_MS).await;
        let mut long = clients.new_transactional(world, "long", LONG_TRANSACTION_MS).await;
        let written = clients.write_batches(world, &mut short).await?;
        clients.write_batches(world, &mut long).await?;
        clients.commit(&mut short, written).await
    }

    /// Waits until each partition has stopped or has what the source has now, or for [`CATCH_UP`].
    async fn wait_until_copied(&self) {
        // A commit is acknowledged before its markers are written.
        self.simulation.sleep(Duration::from_secs(2)).await;
        let all = partitions().into();
        let list = async |admin: &Admin| {
            admin.offsets_or_end(OffsetSpec::Latest, &all, Isolation::Uncommitted).await
        };
        let ends = self.retry(&self.source, list).await;
        let copied = self.wait_for(|mirror| {
            ends.iter().all(|(wanted, end)| {
                let topics = mirror.topics.iter().filter(|it| *it.name == *wanted.topic);
                let mut partitions =
                    topics.flat_map(|it| &it.partitions).filter(|it| it.index == wanted.partition);
                partitions.any(|it| {
                    it.stop_reason.is_some()
                        || it.end_offset == *end
                        || (it.end_offset > *end && self.ending != Ending::SourceLoss)
                })
            })
        });
        self.simulation.timeout(CATCH_UP, copied).await;
    }

    /// The source loses power. It may write past the copy's end before the mirror reaches it again.
    async fn lose_source_records(&self, source_clients: &[HostId]) -> RecordSets {
        self.source.hosts.iter().for_each(|it| self.simulation.power_loss(*it));
        if self.draw("hidden", 3) > 0 {
            self.separate_clusters();
        }
        self.start_stopped(&self.source);
        self.wait_until_in_sync(&self.source).await;
        self.sleep_up_to("regrow", 20_000).await;
        self.simulation.heal_all();
        self.stop(source_clients);
        // Abandoned transactions time out, and connections that were cut off do too.
        self.simulation.sleep(Duration::from_secs(15)).await;
        self.wait_until_copied().await;
        RecordSets::new()
    }
}
