//! Contract tests for the directory and simulated buckets, and for the capability probe.

#![allow(clippy::unwrap_used, reason = "tests fail by panicking")]

use std::ops::Range;

use bucket::{Capabilities, DirectoryBucket, probe};
use bytes::Bytes;
use world::bucket::{BucketError, Condition, Object, PART_BYTES_MIN, Upload};
use world::clock::LocalFuture;
use world::real::RealOptions;
use world::simulated::{BucketFaults, Simulation, SimulationOptions};
use world::{Bucket, World};

mod suite;

fn run(test: impl Future<Output = ()>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(test);
}

#[test]
fn directory_bucket_meets_the_contract() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::real(RealOptions::default());
    run(async {
        let bucket = DirectoryBucket::new(dir.path().join("made/when/needed"), world.clone());
        assert_eq!(bucket.list("", None, 10).await.unwrap(), [""; 0]);
        assert_eq!(
            probe(&bucket, &*world.rng).await,
            Ok(Capabilities { conditional_writes: true })
        );
        assert_eq!(bucket.list("", None, 10).await.unwrap(), [""; 0]);
        suite::check(&bucket, false).await;
        for invalid_key in ["", "a//b", "../a", "a/.lock", "/a"] {
            let result = bucket.put(invalid_key, Bytes::new(), Condition::None).await;
            assert!(matches!(result, Err(BucketError::Refused(_))), "{invalid_key}");
        }
    });
}

#[test]
fn directory_bucket_keeps_objects_after_power_loss() {
    let simulation = Simulation::new(SimulationOptions::new(3));
    simulation.run(async {
        let host = simulation.add_host("a");
        let bucket = || DirectoryBucket::new("/srv/tier", simulation.world(host));
        suite::check(&bucket(), false).await;
        bucket().put("a/b/c", Bytes::from_static(b"x"), Condition::None).await.unwrap();
        simulation.power_loss(host);
        assert_eq!(bucket().get("a/b/c").await.unwrap().bytes, Bytes::from_static(b"x"));
    });
}

/// Otherwise each retry would use up more of the remaining disk space.
#[test]
fn failed_writes_to_a_full_disk_leave_no_temporary_files() {
    let simulation = Simulation::new(SimulationOptions::new(4));
    simulation.run(async {
        let host = simulation.add_host("a");
        let bucket = DirectoryBucket::new("/srv/tier", simulation.world(host));
        simulation.disk(host).set_capacity(1 << 20);
        let part = || Bytes::from(vec![7; PART_BYTES_MIN]);
        bucket.put("a", part(), Condition::None).await.unwrap_err();
        assert_eq!(bucket.abort_uploads("", i64::MAX).await, Ok(0), "a partial object remains");
        let upload = bucket.upload("a");
        for _ in 0..2 {
            upload.add_part(0, part()).await.unwrap_err();
        }
        upload.abort().await.unwrap();
        assert_eq!(bucket.abort_uploads("", i64::MAX).await, Ok(0), "an uploaded part remains");
    });
}

#[test]
fn simulated_bucket_meets_the_contract() {
    let simulation = Simulation::new(SimulationOptions::new(1));
    simulation.run(async {
        let host = simulation.add_host("a");
        let bucket = simulation.bucket(host);
        let rng = simulation.world(host).rng;
        suite::check(&*bucket, false).await;
        assert_eq!(probe(&*bucket, &*rng).await, Ok(Capabilities { conditional_writes: true }));
        simulation.set_bucket_faults(BucketFaults { refused: 1000, ..BucketFaults::default() });
        assert!(matches!(probe(&*bucket, &*rng).await, Err(BucketError::Unavailable(_))));
    });
}

#[test]
fn probe_detects_stores_that_ignore_or_reject_conditional_writes() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::real(RealOptions::default());
    run(async {
        for rejects in [false, true] {
            let inner = DirectoryBucket::new(dir.path(), world.clone());
            let bucket = NoConditionalWrites { inner, rejects };
            assert_eq!(
                probe(&bucket, &*world.rng).await,
                Ok(Capabilities { conditional_writes: false })
            );
        }
    });
}

/// A bucket that ignores write conditions, or rejects them if `rejects` is set.
struct NoConditionalWrites {
    inner: DirectoryBucket,
    rejects: bool,
}

impl Bucket for NoConditionalWrites {
    fn put(
        &self,
        key: &str,
        bytes: Bytes,
        condition: Condition,
    ) -> LocalFuture<Result<String, BucketError>> {
        if self.rejects && condition != Condition::None {
            return Box::pin(async { Err(BucketError::Refused("not implemented".into())) });
        }
        self.inner.put(key, bytes, Condition::None)
    }

    fn upload(&self, key: &str) -> Box<dyn Upload> {
        self.inner.upload(key)
    }

    fn get(&self, key: &str) -> LocalFuture<Result<Object, BucketError>> {
        self.inner.get(key)
    }

    fn get_range(&self, key: &str, range: Range<u64>) -> LocalFuture<Result<Bytes, BucketError>> {
        self.inner.get_range(key, range)
    }

    fn delete(&self, key: &str) -> LocalFuture<Result<(), BucketError>> {
        self.inner.delete(key)
    }

    fn list(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> LocalFuture<Result<Vec<String>, BucketError>> {
        self.inner.list(prefix, after, limit)
    }

    fn abort_uploads(
        &self,
        prefix: &str,
        before_ms: i64,
    ) -> LocalFuture<Result<usize, BucketError>> {
        self.inner.abort_uploads(prefix, before_ms)
    }
}
