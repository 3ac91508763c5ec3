//! Clients read a topic's whole history, mostly from the bucket.

use std::thread::sleep;
use std::time::Duration;

use anyhow::Result;

use super::super::failures::lose_disk;
use super::super::{klamm_internal, wait_until_healthy};
use super::{start_store, tiered_cluster, wait_for_bucket_condition, wait_for_remote_only};
use crate::kube::TestContext;
use crate::kube::store::Store;
use crate::kube::workload::{self, TOPIC, Workload};
use crate::s3::{GUEST, OWNER};

const COPY_LAG: Duration = Duration::from_secs(5);
/// The kubelet refreshes Secrets about every ten seconds.
const SECRET_SYNC_TIME: Duration = Duration::from_secs(30);
/// Enough records that some of their segments were uploaded entirely after the key rotation.
const NEW_RECORDS: i64 = 10_000;
/// The longest allowed gap in acknowledgements when a broker fails.
const PAUSE_MAX: Duration = Duration::from_secs(5);

pub(super) fn run(ctx: &mut TestContext<'_>) -> Result<()> {
    let store = start_store(ctx)?;
    Store::set_credentials(ctx, GUEST)?;
    workload::prepare_with(ctx, &tiered_cluster("demo", 3, &store.spec_fields(), COPY_LAG))?;
    let workload = Workload::start(ctx)?;
    wait_for_remote_only(ctx, TOPIC, 0)?;
    Store::set_credentials(ctx, OWNER)?;
    sleep(SECRET_SYNC_TIME);
    store.server.revoke_guest()?;
    let before = wait_for_remote_only(ctx, TOPIC, 0)?;
    wait_for_remote_only(ctx, TOPIC, before + NEW_RECORDS)?;
    wait_for_bucket_condition(ctx, "demo", &["True BucketAnswers"])?;

    lose_disk(ctx, "demo-1")?;
    let elapsed = wait_until_healthy(ctx, 3)?;
    klamm_internal(ctx, &["tier", "verify", TOPIC])?;
    ctx.record("filled_s", elapsed.as_secs_f64());
    // Finishing the workload reads everything back.
    workload.finish_within(ctx, PAUSE_MAX)
}
