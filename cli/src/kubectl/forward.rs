//! Forwards a local port to each broker.
//!
//! The `forward` listener advertises 127.0.0.1, with port 9092 for broker 0, 9093 for broker 1, and
//! so on. One `kubectl port-forward` per broker serves these addresses. Clients bootstrap from port
//! 9092 by default.

#![expect(
    clippy::disallowed_methods,
    reason = "child processes are supervised in real time while a command runs on the main thread"
)]

use std::io::{BufRead as _, BufReader, Read};
use std::net::TcpListener;
use std::process::Child;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use serde_json::Value;

use super::runner::{Kubectl, name_of};
use crate::failure::Failure;
use crate::{output, session};

/// The local port of broker 0, which matches the advertised one.
const FIRST_PORT: i64 = 9092;
/// The port of the `forward` listener in each pod.
const POD_PORT: u16 = 9091;
/// The delay before restarting a forward that has exited, which gives its pod time to be
/// re-created.
const RECONNECT_DELAY: Duration = Duration::from_secs(1);

/// A supervised port forward to one broker.
pub(super) struct PortForward {
    stop: Arc<AtomicBool>,
    supervisor: Option<JoinHandle<()>>,
    address: String,
}

/// Keeps the forwards open until Ctrl-C.
pub(super) fn run_until_stopped(kubectl: &Kubectl, cluster: &Value) -> Result<(), Failure> {
    let forwards = open(kubectl, cluster)?;
    let bootstrap = addresses(&forwards).join(",");
    output::note(format_args!(
        "forwarding {bootstrap} to the brokers of {}; press Ctrl-C to stop",
        name_of(cluster)
    ));
    output::line(bootstrap)?;
    session::run(session::shutdown_signal())
}

/// Keeps the forwards open while `work` runs.
pub(super) fn with_forwards(
    kubectl: &Kubectl,
    cluster: &Value,
    work: impl FnOnce() -> Result<(), Failure>,
) -> Result<(), Failure> {
    let forwards = open(kubectl, cluster)?;
    let mut brokers = cluster["status"]["brokers"].as_array().into_iter().flatten();
    if brokers.any(|it| it["id"] == 0 && it["state"] != "Ready" && it["state"] != "Leaving") {
        let bootstrap = addresses(&forwards).join(",");
        output::note(format_args!(
            "broker 0, the default bootstrap server, is not ready; if the command fails, add \
             --bootstrap {bootstrap}"
        ));
    }
    let result = work();
    drop(forwards);
    result
}

/// Forwards a local port to `target`, such as `pod/NAME`, and runs `work` with that port. `ports` is
/// `LOCAL:REMOTE`, or `:REMOTE` for any free port.
pub(super) fn with_forward<T>(
    kubectl: &Kubectl,
    target: &str,
    ports: &str,
    work: impl FnOnce(u16) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let mut child = kubectl.spawn(&["port-forward", "--address=127.0.0.1", target, ports])?;
    let line = wait_until_open(&mut child)?;
    let result = match parse_local_port(&line) {
        Some(port) => {
            discard_output(&mut child);
            work(port)
        }
        None => Err(Failure::new(format!("unexpected output from kubectl port-forward: {line}"))),
    };
    let _ = child.kill();
    let _ = child.wait();
    result
}

/// Parses the local port from `Forwarding from 127.0.0.1:40123 -> 9644`.
fn parse_local_port(line: &str) -> Option<u16> {
    let (local, _) = line.split_once(" -> ")?;
    local.rsplit_once(':')?.1.parse().ok()
}

/// Opens a forward to each broker. Fails only if none can be opened; the others are retried until
/// their pods run.
pub(super) fn open(kubectl: &Kubectl, cluster: &Value) -> Result<Vec<PortForward>, Failure> {
    let pods = broker_pods(cluster);
    if pods.is_empty() {
        return Err(Failure::new(format!("Cluster {} has no brokers yet", name_of(cluster)))
            .hint("follow the progress with `kubectl klamm status`"));
    }
    let mut forwards = Vec::new();
    let mut errors = Vec::new();
    for (id, pod) in pods {
        let (forward, opened) = PortForward::open(kubectl, id, &pod)?;
        forwards.push(forward);
        errors.extend(opened.err());
    }
    if errors.len() < forwards.len() { Ok(forwards) } else { Err(errors.swap_remove(0)) }
}

/// Whether `address` is one of those that [`open`] forwards to a broker of `cluster`.
pub(super) fn is_forwarded(cluster: &Value, address: &str) -> bool {
    let Ok(("127.0.0.1" | "localhost", port)) = client::cluster::split_address(address) else {
        return false;
    };
    broker_pods(cluster).iter().any(|(id, _)| FIRST_PORT + id == i64::from(port))
}

/// Returns the local addresses of the forwards.
pub(super) fn addresses(forwards: &[PortForward]) -> Vec<String> {
    forwards.iter().map(|forward| forward.address.clone()).collect()
}

/// Returns each broker's pod with the id that determines its local port. Clients bootstrap from the
/// port of broker 0, so without such a broker that port leads to a ready one.
fn broker_pods(cluster: &Value) -> Vec<(i64, String)> {
    let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
    let (name, pools) = (name_of(cluster), list(&cluster["spec"]["nodePools"]));
    let is_controller = |pod: &str| {
        let stateful_set = pod.rsplit_once('-').map(|(stateful_set, _)| stateful_set);
        let pool = stateful_set
            .and_then(|stateful_set| stateful_set.strip_prefix(&name)?.strip_prefix('-'));
        pools.iter().any(|it| it["roles"] == "Controller" && it["name"].as_str() == pool)
    };
    let pod = |broker: &Value| {
        let pod = broker["pod"].as_str().filter(|pod| !is_controller(pod))?;
        Some((broker["id"].as_i64()?, pod.to_owned()))
    };
    let brokers = list(&cluster["status"]["brokers"]);
    let mut pods: Vec<(i64, String)> = brokers.iter().filter_map(pod).collect();
    if pods.iter().all(|(id, _)| *id != 0) {
        let serving = brokers.iter().filter(|it| it["state"] == "Ready").find_map(pod);
        if let Some((_, pod)) = serving.or_else(|| pods.first().cloned()) {
            pods.insert(0, (0, pod));
        }
    }
    pods
}

impl PortForward {
    /// Starts a forward. The inner result says whether the first attempt to open it succeeded.
    fn open(kubectl: &Kubectl, id: i64, pod: &str) -> Result<(Self, Result<(), Failure>), Failure> {
        let port = u16::try_from(FIRST_PORT + id).map_err(|_| {
            Failure::new(format!("broker id {id} is too high to map to a local port"))
        })?;
        let address = format!("127.0.0.1:{port}");
        TcpListener::bind(&address).map_err(|error| {
            Failure::new(format!("{address}: {error}")).hint(
                "brokers advertise this exact address; stop the process that uses the port, for \
                 example `klamm up`",
            )
        })?;
        let ports = format!("{port}:{POD_PORT}");
        let target = format!("pod/{pod}");
        let start = {
            let kubectl = kubectl.clone();
            move || kubectl.spawn(&["port-forward", "--address=127.0.0.1", &target, &ports])
        };
        let mut child = start()?;
        let opened = wait_until_open(&mut child).map(drop);
        discard_output(&mut child);
        let stop = Arc::new(AtomicBool::new(false));
        let supervisor = std::thread::spawn({
            let stop = stop.clone();
            move || supervise(child, &stop, start)
        });
        Ok((Self { stop, supervisor: Some(supervisor), address }, opened))
    }
}

impl Drop for PortForward {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(supervisor) = self.supervisor.take() {
            // The thread ends within one poll interval. If it panicked, its child process still
            // ends with this one.
            let _ = supervisor.join();
        }
    }
}

/// Waits until a forward is listening and returns its first line of output.
fn wait_until_open(child: &mut Child) -> Result<String, Failure> {
    let mut line = String::new();
    if let Some(stdout) = &mut child.stdout {
        // kubectl prints a line once it is listening. Without one, it has exited.
        let _ = BufReader::new(stdout).read_line(&mut line);
    }
    if !line.is_empty() {
        return Ok(line);
    }
    let mut message = String::new();
    if let Some(stderr) = &mut child.stderr {
        let _ = stderr.read_to_string(&mut message);
    }
    let _ = child.wait();
    Err(Failure::new(message.trim()).hint(
        "check that the pod is running and that you have permission to create pods/portforward",
    ))
}

/// Discards the child's output. kubectl prints a line per connection and would eventually block on
/// a full pipe.
fn discard_output(child: &mut Child) {
    let outputs: [Option<Box<dyn Read + Send>>; 2] = [
        child.stdout.take().map(|it| Box::new(it) as Box<dyn Read + Send>),
        child.stderr.take().map(|it| Box::new(it) as Box<dyn Read + Send>),
    ];
    for mut output in outputs.into_iter().flatten() {
        // The thread ends when the child exits.
        std::thread::spawn(move || std::io::copy(&mut output, &mut std::io::sink()));
    }
}

/// Restarts the forward whenever it exits, until `stop` is set.
fn supervise(mut child: Child, stop: &AtomicBool, start: impl Fn() -> Result<Child, Failure>) {
    const POLL_INTERVAL: Duration = Duration::from_millis(50);
    let mut downtime = Duration::ZERO;
    loop {
        if stop.load(Ordering::Relaxed) {
            let _ = child.kill();
            let _ = child.wait();
            return;
        }
        std::thread::sleep(POLL_INTERVAL);
        if let Ok(None) = child.try_wait() {
            continue;
        }
        downtime += POLL_INTERVAL;
        if downtime >= RECONNECT_DELAY {
            downtime = Duration::ZERO;
            if let Ok(mut restarted) = start() {
                discard_output(&mut restarted);
                child = restarted;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::{broker_pods, parse_local_port};

    fn format_pods(pools: &Value, brokers: &[(i64, &str, &str)]) -> String {
        let broker =
            |(id, pod, state): &(i64, &str, &str)| json!({ "id": id, "pod": pod, "state": state });
        let pods = broker_pods(&json!({
            "metadata": { "name": "demo" }, "spec": { "nodePools": pools },
            "status": { "brokers": brokers.iter().map(broker).collect::<Vec<_>>() },
        }));
        pods.iter().map(|(id, pod)| format!("{id}:{pod}")).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn port_of_broker_0_is_forwarded_even_without_broker_0() {
        let brokers = [(0, "demo-0", "Ready"), (1, "demo-1", "Ready")];
        assert_eq!(format_pods(&json!([]), &brokers), "0:demo-0 1:demo-1");
        let pools = json!([{ "name": "b", "firstId": 100 }]);
        let brokers = [(100, "demo-b-0", "Starting"), (101, "demo-b-1", "Ready")];
        assert_eq!(format_pods(&pools, &brokers), "0:demo-b-1 100:demo-b-0 101:demo-b-1");
        assert_eq!(format_pods(&pools, &[]), "");
    }

    #[test]
    fn local_port_is_parsed_from_kubectl_output() {
        assert_eq!(parse_local_port("Forwarding from 127.0.0.1:40123 -> 9644\n"), Some(40123));
        assert_eq!(parse_local_port("error: no such pod"), None);
    }

    #[test]
    fn dedicated_controllers_are_not_forwarded() {
        let pools = json!([{ "name": "votes", "roles": "Controller" }, { "name": "b" }]);
        let brokers = [(0, "demo-votes-0", "Starting"), (100, "demo-b-0", "Ready")];
        assert_eq!(format_pods(&pools, &brokers), "0:demo-b-0 100:demo-b-0");
    }
}
