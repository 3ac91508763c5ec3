//! The console of a secured Cluster, with two replicas behind its Service.

use std::io::Write;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::{CLUSTER, TIMEOUT, apply_user};
use crate::cache::run as run_command;
use crate::kube::TestContext;
use crate::kube::context::wait_until;
use crate::kube::scenarios::{cluster_with, klamm_internal};
use crate::process::Process;

const ROUND: u64 = 200;
const ROUNDS: u64 = 12;

pub(super) fn run(ctx: &mut TestContext<'_>) -> Result<()> {
    let fields = "console: {replicas: 2}, authorization: {}, \
                  listeners: [{name: client, port: 9092, tls: true, authentication: {type: SCRAM}}]";
    ctx.apply(&cluster_with(3, fields))?;
    apply_user(
        ctx,
        "web",
        "SCRAM",
        json!({ "producer": { "topics": ["orders"] }, "consumer": { "topics": ["orders"] } }),
    )?;
    ctx.wait_for_ready(CLUSTER, "demo", "True Available", TIMEOUT)?;
    ctx.kubectl(&["wait", "--for=condition=Ready", "klu/web", "--timeout=60s"])?;
    ctx.kubectl(&["rollout", "status", "deployment/demo-console", "--timeout=90s"])?;
    klamm_internal(ctx, &["topic", "create", "orders", "-p", "3"])?;
    let reconnections = follow_through_kills(ctx)?;
    ctx.record("reconnections", reconnections as f64);
    check_plugin(ctx)?;

    let brokers = ctx.pod_uids("demo")?;
    ctx.patch(CLUSTER, "demo", &json!({ "console": null }))?;
    wait_until("the console is removed", TIMEOUT, || {
        Ok(["deployment", "service", "networkpolicy"]
            .iter()
            .all(|kind| ctx.get(kind, "demo-console").is_err())
            .then_some(()))
    })?;
    ensure!(ctx.pod_uids("demo")? == brokers, "the brokers were restarted");
    Ok(())
}

/// Reads a live stream while each of the two pods is killed. Returns how often it had to reconnect.
fn follow_through_kills(ctx: &TestContext<'_>) -> Result<usize> {
    let url = format!("http://demo-console.{}.svc:8080/topics/orders", ctx.namespace());
    let login = format!("web:{}", ctx.secret("web")?["password"]);
    let curl = |arguments: &[&str]| {
        let mut curl = ctx.env().command("curl");
        curl.args([
            "--silent",
            "--fail",
            "--no-buffer",
            "--noproxy",
            "*",
            "--connect-timeout",
            "2",
        ])
        .args(arguments);
        curl
    };
    ensure!(run_command(&mut curl(&[&format!("{url}/records")])).is_err(), "it needs no login");
    let pods = ctx.kubectl(&[
        "get",
        "pods",
        "-l",
        "klamm.io/console=demo",
        "-o",
        "jsonpath={.items[*].metadata.name}",
    ])?;
    let (mut pods, mut reader) = (pods.split_whitespace(), Reader::default());
    for round in 0..ROUNDS {
        let mut file = tempfile::NamedTempFile::new()?;
        (round * ROUND..(round + 1) * ROUND).try_for_each(|it| writeln!(file, "{it}:{it}"))?;
        klamm_internal(
            ctx,
            &["produce", "orders", "-K", ":", "--file", &file.path().to_string_lossy()],
        )?;
        if round % 5 == 3 {
            ctx.signal(pods.next().context("the console has two pods")?, "KILL")?;
        }
        wait_until("the stream has the records", TIMEOUT, || {
            reader.poll(|last_id| {
                curl(&["-u", &login, "-H", last_id, &format!("{url}/events?from=beginning")])
            })?;
            Ok((reader.values.len() as u64 >= (round + 1) * ROUND).then_some(()))
        })?;
    }
    reader.values.sort_unstable();
    ensure!(
        reader.values.iter().copied().eq(0..ROUNDS * ROUND),
        "the stream has a gap or a duplicate"
    );
    ensure!(reader.connections > 1, "no kill hit the stream");
    Ok(reader.connections - 1)
}

/// A client of server-sent events that reconnects as a browser does.
#[derive(Default)]
struct Reader {
    curl: Option<Process<String>>,
    connections: usize,
    values: Vec<u64>,
    last_id: String,
    /// The id of the event that is being received.
    next_id: String,
}

impl Reader {
    fn poll(&mut self, command: impl Fn(&str) -> std::process::Command) -> Result<()> {
        let Some(curl) = &mut self.curl else {
            // curl leaves out a header without a value.
            let mut command = command(&format!("Last-Event-ID:{}", self.last_id));
            self.curl = Some(Process::start("curl", &mut command, |line| Some(line.to_owned()))?);
            self.connections += 1;
            return Ok(());
        };
        let has_ended = !curl.is_running()? && curl.wait(Duration::from_secs(5)).is_ok();
        for line in curl.take_events() {
            if let Some(id) = line.event.strip_prefix("id: ") {
                id.clone_into(&mut self.next_id);
            } else if let Some(Ok(data)) =
                line.event.strip_prefix("data: ").map(serde_json::from_str::<Value>)
            {
                let records = data.as_array().into_iter().flatten();
                self.values
                    .extend(records.filter_map(|it| it["value"].as_str()?.parse::<u64>().ok()));
                self.last_id.clone_from(&self.next_id);
            }
        }
        self.curl.take_if(|_| has_ended);
        Ok(())
    }
}

fn check_plugin(ctx: &TestContext<'_>) -> Result<()> {
    ctx.kubectl(&["rollout", "status", "deployment/demo-console", "--timeout=90s"])?;
    let dir = tempfile::tempdir()?;
    let plugin = dir.path().join("kubectl-klamm");
    std::os::unix::fs::symlink(crate::server::klamm_binary()?, &plugin)?;
    let mut command = ctx.env().command(plugin);
    command.args(["console", "--port", "0", "-n", ctx.namespace()]);
    let mut plugin = Process::start("plugin", &mut command, |line| {
        line.strip_prefix("console on ").map(str::to_owned)
    })?;
    let url = wait_until("the forward is open", TIMEOUT, || Ok(plugin.take_events().pop()))
        .with_context(|| plugin.recent_output())?
        .event;
    let page = run_command(ctx.env().command("curl").args([
        "--silent",
        "--location",
        "--noproxy",
        "*",
        &url,
    ]));
    plugin.stop()?;
    ensure!(page?.contains("Log in"), "the console does not show its login page");
    Ok(())
}
