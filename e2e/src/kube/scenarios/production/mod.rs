//! An hour of production: a shop and its standby go through an upgrade, faults, a drill and a restore.
//!
//! | Module | Content |
//! | --- | --- |
//! | `site` | The Clusters, and the limits of their disks, bucket and network |
//! | `shop` | The applications |
//! | `ledger` | The checker, which accounts for every record and job |

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::json;

use self::ledger::{DEAD_LETTERS, EVENTS, INVOICES, JOBS, Ledger, ORDERS};
use self::shop::{PRODUCERS, Shop};
use self::site::{Sites, Surroundings, resource};
use super::frozen_volume::FrozenVolume;
use super::rolls::wait_until_rolled;
use super::runbooks::KubectlSession;
use super::upgrades::{from_release, upgrade_operator};
use super::{active_controller, wait_until_healthy};
use crate::kube::{Scenario, TestContext};
use crate::monitoring::{Alerts, Prometheus, Rules};
use crate::process::wait_until;

mod ledger;
mod shop;
mod site;

pub(super) const ALL: &[Scenario] = &[Scenario {
    number: 112,
    name: "an hour of production loses no record or job, and its faults show in alerts",
    time_limit: Duration::from_secs(7200),
    is_smoke: false,
    needs_testbed: true,
    run: |ctx| from_release(ctx, run),
}];

const CLUSTER: &str = "cluster.klamm.io";
const MIRROR: &str = "mirror.klamm.io";
const PRIMARY: &str = "demo";
const STANDBY: &str = "standby";
const TIMEOUT: Duration = Duration::from_secs(300);
const ALERT_TIMEOUT: Duration = Duration::from_secs(900);
/// Shorter than the time after which a frozen volume is thawed in any case.
const FROZEN_ALERT_TIMEOUT: Duration = Duration::from_secs(360);
/// The broker that is restored from a snapshot.
const RESTORED_BROKER: u32 = 1;
const COPY_LAG: Duration = Duration::from_secs(60);
/// The time after which the bucket has the last records, the metadata and the committed offsets.
const BACKUP_TIME: Duration = Duration::from_secs(150);
const BACKOFF: Duration = Duration::from_secs(2);
/// The number of further topics, each with a group.
const BRANCHES: u64 = 200;
/// At 20 kB each, this many events are half again as large as a volume.
const EVENTS_MIN: usize = 80_000;

struct Production<'a> {
    ctx: &'a TestContext<'a>,
    admin: KubectlSession<'a>,
    shop: Shop<'a>,
    sites: Sites<'a>,
    alerts: Alerts<'a>,
    started_at: Instant,
}

fn run(ctx: &mut TestContext<'_>) -> Result<()> {
    let prometheus = Prometheus::start_with_discovery(ctx.env(), Rules::AsShipped)?;
    ctx.expect_claim_deletions(&[&format!("data-{PRIMARY}-{RESTORED_BROKER}")]);
    let surroundings = Surroundings::start(ctx)?;
    let production = Production {
        ctx,
        admin: KubectlSession::new(ctx)?,
        shop: Shop::new(ctx)?,
        sites: Sites::new(ctx, surroundings),
        alerts: Alerts::new(&prometheus),
        started_at: Instant::now(),
    };
    let ledger = production.run()?;
    for topic in [ORDERS, EVENTS, JOBS] {
        ctx.record(topic, ledger.count(topic) as f64);
    }
    ctx.record("repeated_jobs", ledger.repeated_jobs as f64);
    Ok(())
}

fn topic(name: &str, partitions: u32) -> String {
    resource("Topic", name, PRIMARY, json!({ "partitions": partitions }))
}

impl Production<'_> {
    fn run(mut self) -> Result<Ledger> {
        self.step("start on the last release", Self::start)?;
        self.step("upgrade", Self::upgrade)?;
        self.step("add the standby", Self::add_standby)?;
        self.step("roll", |this| this.roll("restart"))?;
        self.step("take a snapshot of a volume", Self::take_snapshot)?;
        self.step("delete and undelete a topic", Self::undelete)?;
        self.step("delete a Topic, and revert that", Self::revert_deletion)?;
        self.step("restore the snapshot", Self::restore_snapshot)?;
        self.step("freeze a disk", Self::freeze_disk)?;
        self.step("cut a node's power", Self::cut_power)?;
        self.step("switch to the standby", |this| this.switch(PRIMARY, STANDBY))?;
        self.step("switch back", |this| this.switch(STANDBY, PRIMARY))?;
        self.step("outgrow the volumes", Self::outgrow_volumes)?;
        self.step("lose all disks, and restore", Self::restore)?;
        self.step("account for everything", Self::audit)?;
        self.step("wait for all alerts to end", |this| {
            this.alerts.wait_until_resolved(ALERT_TIMEOUT)
        })?;
        Ok(self.shop.ledger)
    }

    fn step(&mut self, name: &'static str, step: fn(&mut Self) -> Result<()>) -> Result<()> {
        println!("{:>5} s  {name}", self.started_at.elapsed().as_secs());
        step(self).context(name)
    }

    fn plugin(&self, arguments: &str) -> Result<String> {
        self.admin.run(&format!("kubectl klamm {arguments} --cluster {PRIMARY}"))
    }

    fn await_resources(&self) -> Result<()> {
        self.ctx
            .kubectl(&["wait", "--for=condition=Ready", "klamm", "--all", "--timeout=300s"])
            .map(drop)
    }

    fn start(&mut self) -> Result<()> {
        self.sites.create(PRIMARY, json!({}))?;
        let mut yaml =
            [topic(ORDERS, 12), topic(INVOICES, 12), topic(EVENTS, 6), topic(JOBS, 3)].concat();
        yaml.extend((0..BRANCHES).map(|number| topic(&format!("shop.branch-{number}"), 1)));
        let dead_letters = json!({ "config": { "errors.deadletterqueue.group.enable": "true" } });
        yaml += &resource("Topic", DEAD_LETTERS, PRIMARY, dead_letters);
        let queue =
            json!({ "queue": { "startFrom": "Earliest", "deadLetterTopic": DEAD_LETTERS } });
        yaml += &resource("ConsumerGroup", "shop.workers", PRIMARY, queue);
        self.ctx.apply(&yaml)?;
        self.await_resources()?;
        self.shop.seed(PRIMARY, BRANCHES)?;
        self.shop.open(PRIMARY)
    }

    fn upgrade(&mut self) -> Result<()> {
        self.admin.unpack_dist()?;
        upgrade_operator(self.ctx)?;
        self.roll("upgrade")?;
        self.plugin("cluster finalize")?;
        self.ctx.patch(CLUSTER, PRIMARY, &json!({ "deletedTopicRetention": "1d" }))?;
        let backoff = format!("{}s", BACKOFF.as_secs());
        let queue =
            json!({ "queue": { "topics": [JOBS], "retry": { "after": backoff, "max": backoff } } });
        self.ctx.patch("consumergroup.klamm.io", "shop.workers", &queue)?;
        self.ctx.wait_for_ready("consumergroup.klamm.io", "shop.workers", "True", TIMEOUT)?;
        self.check_backoff()
    }

    fn check_backoff(&mut self) -> Result<()> {
        self.shop.poll()?;
        self.shop.ledger.retry_waits.clear();
        self.shop
            .wait_for(|ledger| ledger.retry_waits.get(20).map(drop).context("no job is retried"))?;
        let waits = &mut self.shop.ledger.retry_waits;
        waits.sort();
        ensure!(waits[waits.len() / 2] > BACKOFF / 2, "failed jobs came back after {waits:?}");
        Ok(())
    }

    fn roll(&mut self, command: &str) -> Result<()> {
        let pods = self.ctx.pod_uids(PRIMARY)?;
        self.plugin(command)?;
        wait_until_rolled(self.ctx, &pods)?;
        self.sites.settle(PRIMARY)?;
        self.shop.await_progress()
    }

    fn add_standby(&mut self) -> Result<()> {
        self.sites.create(STANDBY, json!({}))?;
        self.sites.follow(PRIMARY, STANDBY)
    }

    fn await_deletion_notice(&self, is_expected: bool) -> Result<()> {
        wait_until("the Mirror says whether its source has the topic", TIMEOUT, || {
            let status = self.ctx.get(MIRROR, &format!("from-{PRIMARY}"))?["status"].to_string();
            Ok((status.contains("SourceTopicDeleted") == is_expected).then_some(()))
        })
    }

    fn undelete(&mut self) -> Result<()> {
        self.delete_events()?;
        self.plugin(&format!("topic undelete {EVENTS}"))?;
        self.declare_events(&topic(EVENTS, 6))
    }

    /// Applies the same manifest again, as a `git revert` does.
    fn revert_deletion(&mut self) -> Result<()> {
        let manifest =
            resource("Topic", EVENTS, PRIMARY, json!({ "partitions": 6, "undelete": true }));
        self.declare_events(&manifest)?;
        self.delete_events()?;
        self.declare_events(&manifest)
    }

    /// The topic is tiered and mirrored.
    fn delete_events(&mut self) -> Result<()> {
        self.shop.stop(&["track"])?;
        self.ctx.kubectl(&["delete", "topic.klamm.io", EVENTS, "--timeout=120s"])?;
        self.await_deletion_notice(true)
    }

    fn declare_events(&mut self, manifest: &str) -> Result<()> {
        self.ctx.apply(manifest)?;
        self.ctx.wait_for_ready("topic.klamm.io", EVENTS, "True", TIMEOUT)?;
        self.shop.open(PRIMARY)?;
        self.await_deletion_notice(false)
    }

    fn take_snapshot(&mut self) -> Result<()> {
        FrozenVolume::of(self.ctx, &format!("{PRIMARY}-{RESTORED_BROKER}"))?.take_snapshot()?;
        wait_until_healthy(self.ctx, 3)?;
        self.shop.await_progress()
    }

    /// The snapshot predates both deletions of the topic.
    fn restore_snapshot(&mut self) -> Result<()> {
        self.plugin(&format!("replace {RESTORED_BROKER} --wait"))?;
        wait_until_healthy(self.ctx, 3)?;
        let log = self.ctx.kubectl(&["logs", &format!("{PRIMARY}-{RESTORED_BROKER}")])?;
        ensure!(
            log.contains("this disk is an older copy"),
            "the broker did not start on the snapshot"
        );
        self.sites.settle(PRIMARY)?;
        self.shop.await_progress()
    }

    fn freeze_disk(&mut self) -> Result<()> {
        self.alerts.expect(&["KlammBrokerDegraded", "KlammDiskHangs"], PRIMARY);
        let frozen = FrozenVolume::of(self.ctx, &active_controller(self.ctx)?)?;
        self.alerts.wait_for_expected(FROZEN_ALERT_TIMEOUT)?;
        self.shop.await_progress()?;
        drop(frozen);
        wait_until_healthy(self.ctx, 3)?;
        self.sites.settle(PRIMARY)
    }

    fn cut_power(&mut self) -> Result<()> {
        for cluster in [PRIMARY, STANDBY] {
            self.alerts.expect(&["KlammBrokerMissing"], cluster);
            // These wait about as long, so the node may be back before they fire.
            self.alerts.allow("KlammVoterBehind", cluster);
            let resource = format!("Cluster {}/{cluster}", self.ctx.namespace());
            self.alerts.allow("KlammClusterNotReady", &resource);
        }
        self.ctx.env().run_testbed(&["node", "2", "cut"])?;
        let result =
            self.alerts.wait_for_expected(ALERT_TIMEOUT).and_then(|()| self.shop.await_progress());
        self.ctx.env().run_testbed(&["node", "2", "boot"])?;
        result?;
        wait_until_healthy(self.ctx, 3)?;
        self.sites.settle(PRIMARY)?;
        self.sites.settle(STANDBY)
    }

    /// Follows "Switch direction" in the guide to disaster recovery.
    fn switch(&mut self, from: &str, to: &str) -> Result<()> {
        self.shop.close()?;
        let mirror = format!("from-{from}");
        // The queue is not drained, so some finished jobs are behind one that waits for a retry.
        let cut_over = json!({ "state": "CutOver", "accept": ["JobsRepeat"] });
        self.ctx.patch(MIRROR, &mirror, &cut_over)?;
        self.ctx.kubectl(&[
            "wait",
            MIRROR,
            &mirror,
            "--for=jsonpath={.status.state}=CutOver",
            "--timeout=300s",
        ])?;
        self.ctx.kubectl(&["delete", MIRROR, &mirror, "--timeout=120s"])?;
        self.sites.follow(to, from)?;
        self.shop.open(to)?;
        self.check_backoff()
    }

    fn outgrow_volumes(&mut self) -> Result<()> {
        while self.shop.ledger.count(EVENTS) < EVENTS_MIN {
            self.shop.await_progress()?;
        }
        Ok(())
    }

    /// The applications stop first, because a restore loses what was not uploaded.
    fn restore(&mut self) -> Result<()> {
        self.shop.close()?;
        sleep(BACKUP_TIME);
        self.ctx.wait_for_condition(CLUSTER, PRIMARY, "Restorable", "True")?;
        let id = self.ctx.get(CLUSTER, PRIMARY)?["status"]["clusterId"].take();
        self.admin.run_page("restore.md", &[])?;
        self.alerts.expect(&["KlammMirrorDegraded"], STANDBY);
        self.alerts.wait_for_expected(ALERT_TIMEOUT)?;
        self.sites
            .create(PRIMARY, json!({ "bootstrap": { "fromBucket": { "clusterId": id } } }))?;
        self.await_resources()?;
        self.shop.open(PRIMARY)?;
        self.check_backoff()
    }

    fn audit(&mut self) -> Result<()> {
        self.shop.stop(&PRODUCERS)?;
        self.shop.wait_for(Ledger::check_processed)?;
        // The last jobs that always fail use up their attempts.
        sleep(15 * BACKOFF);
        self.shop.close()?;
        ensure!(
            self.shop.audit(PRIMARY)? == self.shop.audit(STANDBY)?,
            "the standby has other offsets"
        );
        Ok(())
    }
}
