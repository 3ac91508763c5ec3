//! Waits for new records, for live streams and long polls.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use client::Cluster;
use client::membership::PARTITION_REFRESH_INTERVAL;
use tokio::sync::OwnedSemaphorePermit;

use super::{Reader, Step};
use crate::context::Context;
use crate::problem::Result;

/// A wait lasts until all leaders have responded, so with several this delays a record.
const WAIT: Duration = Duration::from_millis(250);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

pub(crate) struct Follower {
    pub(crate) reader: Reader,
    /// Connections on which the brokers wait. Each response holds a batch, so only some followers
    /// have them, and the others poll the end offsets.
    waiting: Option<(Cluster, OwnedSemaphorePermit)>,
    refresh_at: Duration,
    _stream: OwnedSemaphorePermit,
}

impl Follower {
    pub(crate) async fn new(ctx: &Context, reader: Reader) -> Result<Self> {
        let stream = ctx.console.admit_stream()?;
        let waiting = Arc::clone(&ctx.console.memory.waits).try_acquire_owned();
        if !reader.can_continue() {
            // Only a fetch shows whether the user may read.
            match reader.wait(ctx.admin().cluster(), Duration::ZERO).await {
                Err(problem) if !problem.is_outage() => return Err(problem),
                _ => {}
            }
        }
        Ok(Self {
            refresh_at: reader.now() + PARTITION_REFRESH_INTERVAL,
            reader,
            waiting: waiting.map(|permit| (ctx.session.new_cluster(), permit)).ok(),
            _stream: stream,
        })
    }

    /// Returns the next records, or none after a short wait.
    pub(crate) async fn next(&mut self, limit: usize) -> Result<Step> {
        let console = Rc::clone(&self.reader.console);
        let mut has_news = false;
        if !self.reader.can_continue() {
            let waited = match &self.waiting {
                Some((cluster, _)) if self.reader.outage().is_none() => {
                    self.reader.wait(cluster, WAIT).await
                }
                _ => {
                    console.world.clock.sleep(POLL_INTERVAL).await;
                    self.reader.outage().map_or(Ok(true), Err)
                }
            };
            match waited {
                Err(problem) if problem.is_outage() => {
                    self.refresh_at = Duration::ZERO;
                    console.world.clock.sleep(WAIT).await;
                }
                waited => has_news = waited?,
            }
        }
        if self.reader.now() >= self.refresh_at {
            self.reader.refresh_metadata().await?;
            self.refresh_at = self.reader.now() + PARTITION_REFRESH_INTERVAL;
            has_news = true;
        }
        if has_news && let Err(problem) = self.reader.extend().await {
            // The offsets may be those of a topic that was created again.
            self.reader.refresh_metadata().await?;
            return Err(problem);
        }
        self.reader.step(limit).await
    }
}
