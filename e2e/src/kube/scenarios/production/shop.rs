//! Starts and stops the applications of `shop.py`, and keeps their ledger.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::TIMEOUT;
use super::ledger::{EVENTS, Entry, INVOICES, JOBS, Ledger, ORDERS};
use crate::kube::TestContext;
use crate::process::{Process, wait_until_every};

pub(super) const PRODUCERS: [&str; 3] = ["order", "track", "enqueue"];
const CONSUMERS: [&str; 2] = ["bill", "work"];
/// Each start of a producer has its own range of record numbers.
const NUMBERS_PER_START: u64 = 10_000_000;
const READ_TIMEOUT: Duration = Duration::from_secs(900);
const POLL_INTERVAL: Duration = Duration::from_secs(2);

pub(super) struct Shop<'a> {
    ctx: &'a TestContext<'a>,
    program: Vec<String>,
    settings: tempfile::TempDir,
    running: BTreeMap<&'static str, Process<Entry>>,
    starts: u64,
    pub(super) ledger: Ledger,
}

fn finish(process: &mut Process<Entry>, timeout: Duration) -> Result<()> {
    process.close_input();
    let status = process.wait(timeout)?;
    ensure!(status.success(), "{}: {status}\n{}", process.name(), process.recent_output());
    Ok(())
}

impl<'a> Shop<'a> {
    pub(super) fn new(ctx: &'a TestContext<'a>) -> Result<Self> {
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("clients/python");
        Ok(Self {
            ctx,
            program: crate::library::python(&source, "shop.py")?,
            settings: tempfile::tempdir()?,
            running: BTreeMap::new(),
            starts: 0,
            ledger: Ledger::default(),
        })
    }

    fn spawn(&self, cluster: &str, role: &str, argument: u64) -> Result<Process<Entry>> {
        let secret = self.ctx.secret(&format!("{cluster}-shop"))?;
        let settings = json!({
            "bootstrap.servers": secret["bootstrap.servers"],
            "security.protocol": "SASL_SSL",
            "sasl.mechanism": secret["sasl.mechanism"],
            "sasl.username": secret["username"],
            "sasl.password": secret["password"],
            "ssl.ca.pem": secret["ca.crt"],
        });
        let file = self.settings.path().join(role);
        std::fs::write(&file, settings.to_string())?;
        let mut command = self.ctx.env().command(&self.program[0]);
        command.args(&self.program[1..]).arg(file).args([role, &argument.to_string()]);
        Process::start(role, &mut command, |line| serde_json::from_str(line).ok())
    }

    pub(super) fn seed(&mut self, cluster: &str, branches: u64) -> Result<()> {
        self.running.insert("seed", self.spawn(cluster, "seed", branches)?);
        self.stop(&["seed"])
    }

    /// Starts the applications that do not run.
    pub(super) fn open(&mut self, cluster: &str) -> Result<()> {
        self.starts += 1;
        for role in PRODUCERS.into_iter().chain(CONSUMERS) {
            if !self.running.contains_key(role) {
                self.running
                    .insert(role, self.spawn(cluster, role, self.starts * NUMBERS_PER_START)?);
            }
        }
        self.await_progress()
    }

    pub(super) fn stop(&mut self, roles: &[&'static str]) -> Result<()> {
        for role in roles {
            let Some(mut process) = self.running.remove(role) else { continue };
            finish(&mut process, TIMEOUT)?;
            for line in process.take_events() {
                self.ledger.add(line.event, line.at);
            }
        }
        Ok(())
    }

    /// Stops the consumers first, so that they leave work for their successors.
    pub(super) fn close(&mut self) -> Result<()> {
        self.stop(&CONSUMERS)?;
        self.stop(&PRODUCERS)
    }

    /// Updates the ledger, and checks that no application has ended.
    pub(super) fn poll(&mut self) -> Result<()> {
        for (role, process) in &mut self.running {
            ensure!(process.is_running()?, "{role} has ended\n{}", process.recent_output());
            for line in process.take_events() {
                self.ledger.add(line.event, line.at);
            }
        }
        Ok(())
    }

    /// Waits until each application has done more work.
    pub(super) fn await_progress(&mut self) -> Result<()> {
        let counts = |ledger: &Ledger| {
            let mut counts = Vec::from(
                [ORDERS, INVOICES, EVENTS, JOBS].map(|topic| (topic, ledger.count(topic))),
            );
            counts.push(("finished jobs", ledger.done_jobs()));
            counts
        };
        self.poll()?;
        let before = counts(&self.ledger);
        self.wait_for(|ledger| {
            let mut stalled = counts(ledger);
            stalled.retain(|count| before.contains(count));
            ensure!(stalled.is_empty(), "these do not advance: {stalled:?}");
            Ok(())
        })
    }

    pub(super) fn wait_for(&mut self, check: impl Fn(&Ledger) -> Result<()>) -> Result<()> {
        let waited = wait_until_every(POLL_INTERVAL, "the applications catch up", TIMEOUT, || {
            self.poll()?;
            Ok(check(&self.ledger).ok())
        });
        waited.with_context(|| {
            let output: String = self.running.values().map(Process::recent_output).collect();
            format!("{:?}\n{output}", check(&self.ledger))
        })
    }

    /// Reads a whole cluster, and checks it against the ledger. Returns the records with their offsets.
    pub(super) fn audit(&self, cluster: &str) -> Result<Vec<Entry>> {
        let mut reader = self.spawn(cluster, "read", 0)?;
        finish(&mut reader, READ_TIMEOUT)?;
        let mut records = Vec::from_iter(reader.take_events().into_iter().map(|line| line.event));
        self.ledger.check_stored(&records).with_context(|| format!("the records of {cluster}"))?;
        records.sort();
        Ok(records)
    }
}
