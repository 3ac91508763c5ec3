//! The object store of tiered nemesis runs: a real S3 server behind a fault-injecting proxy.

use std::ops::Range;
use std::time::Duration;

use anyhow::{Result, ensure};
use world::simulated::SeededRng;

use crate::network::Network;
use crate::s3::{Fault, OWNER, Proxy, S3Server};

use super::PARTITIONS;

const BUCKET: &str = "tier";
/// The range of injected response delays.
const DELAY: Range<Duration> = Duration::from_millis(100)..Duration::from_secs(3);
/// The storage limit per second of outage, chosen so that the disks fill during the outage but not
/// immediately.
const LIMIT_BYTES_PER_SECOND: u64 = 40_000;

/// Topic settings that upload segments and delete them locally within seconds.
pub(super) const TOPIC_SETTINGS: [(&str, &str); 4] = [
    ("remote.storage.enable", "true"),
    ("klamm.remote.copy.max.lag.ms", "2000"),
    ("local.retention.bytes", "1"),
    ("file.delete.delay.ms", "0"),
];

/// A failure mode of the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreFault {
    /// One request in ten fails, is delayed or gets a stale response.
    Flaky,
    /// Every request fails, for longer than the disks can buffer.
    Outage,
}

/// An S3 server with an empty bucket, and its proxy.
pub(super) struct Store {
    server: S3Server,
    proxy: Proxy,
    fault: StoreFault,
}

impl Store {
    /// Starts a store that every broker in `network` can reach.
    pub(super) fn start(network: &Network, fault: StoreFault) -> Result<Self> {
        let server = S3Server::start(&[BUCKET], false)?;
        let proxy = Proxy::start(network.host_address(), server.address())?;
        Ok(Self { server, proxy, fault })
    }

    /// Returns the broker settings for a run of this duration.
    pub(super) fn settings(&self, duration: Duration) -> Result<Vec<String>> {
        let mut settings = vec![
            format!("klamm.tier.bucket=s3://{BUCKET}"),
            format!("klamm.tier.endpoint={}", self.proxy.endpoint()),
            format!(
                "klamm.tier.credentials.dir={}",
                self.server.write_credentials("keys", OWNER)?.display()
            ),
            "klamm.tier.grace.ms=60000".to_owned(),
            "log.retention.check.interval.ms=5000".to_owned(),
        ];
        if self.fault == StoreFault::Outage {
            let limit = duration.as_secs() * LIMIT_BYTES_PER_SECOND;
            settings.push(format!("klamm.storage.limit.bytes={limit}"));
        }
        Ok(settings)
    }

    /// Starts injecting faults.
    pub(super) fn inject(&self, seed: u64) {
        let (fault, mut rng) = (self.fault, SeededRng::new(seed, &["bucket"]));
        self.proxy.inject(move |_| match fault {
            StoreFault::Flaky => draw(&mut rng),
            StoreFault::Outage => Some(Fault::Status(503)),
        });
    }

    /// Stops injecting faults.
    pub(super) fn heal(&self) {
        self.proxy.heal();
    }

    /// Checks that segments were uploaded, because otherwise the run proves nothing.
    pub(super) fn check(&self) -> Result<()> {
        let objects = self.server.object_count(BUCKET)?;
        ensure!(objects > usize::try_from(PARTITIONS)?, "the bucket has only {objects} objects");
        Ok(())
    }
}

fn draw(rng: &mut SeededRng) -> Option<Fault> {
    match rng.index(60) {
        0 => Some(Fault::Status(500)),
        1 => Some(Fault::Status(503)),
        2 => Some(Fault::Slow(rng.duration(&DELAY))),
        3 => Some(Fault::TruncatedResponse),
        4 => Some(Fault::LostResponse),
        5 => Some(Fault::StaleList),
        _ => None,
    }
}
