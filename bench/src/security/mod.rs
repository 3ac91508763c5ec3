//! The cost of TLS and ACLs, the accuracy of quotas, and the memory of unauthenticated connections.

mod load;

use std::net::TcpStream;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use e2e::kafka::Kafka;
use e2e::process::{Process, wait_until};
use e2e::security::{self, SecuredBroker};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use self::load::{Endpoint, RECORD_BYTES};
use crate::usage::resident_bytes;

const TIMEOUT: Duration = Duration::from_secs(90);
const DELETE_AT_ONCE: &str = "log.segment.delete.delay.ms=0";
const NO_AUTHORIZER: [&str; 3] =
    ["authorizer.class.name=", "klamm.super.listeners=", DELETE_AT_ONCE];
const GRANT: &str = "acl add --principal alice --producer --consumer --prefixed --topic bench-";

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The binary to measure.
    #[arg(long)]
    klamm: PathBuf,
    /// Run only these parts.
    #[arg(value_parser = ["tls", "acls", "quotas", "idle"])]
    parts: Vec<String>,
    /// MiB per round of the TLS comparison; the ACL comparison uses a quarter.
    #[arg(long, default_value_t = 512)]
    mib: usize,
    /// Seconds for each comparison and for the quotas. The first 40 % are warm-up.
    #[arg(long, default_value_t = 40)]
    seconds: u64,
    /// Idle connections.
    #[arg(long, default_value_t = 5000)]
    connections: u32,
}

/// Prints each measurement beside its target, and fails if a target is missed.
pub(crate) fn run(args: &Args) -> Result<()> {
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?;
    let parts =
        [("tls", tls as fn(&Args) -> _), ("acls", acls), ("quotas", quotas), ("idle", idle)];
    let mut meets_targets = true;
    for (name, part) in parts {
        if args.parts.is_empty() || args.parts.iter().any(|it| it == name) {
            meets_targets &= part(args).context(name)?;
        }
    }
    ensure!(meets_targets, "a target was missed");
    Ok(())
}

fn report_target(description: &str, value: f64, limit: f64) -> bool {
    let meets_targets = value <= limit;
    println!(
        "{description}: {value:.3} (at most {limit}: {})",
        if meets_targets { "met" } else { "MISSED" }
    );
    meets_targets
}

impl Args {
    fn start(&self, settings: &[&str]) -> Result<(SecuredBroker, Endpoint)> {
        let broker = SecuredBroker::start(&self.klamm, settings)?;
        let endpoint = Endpoint::new(broker.admin, broker.mtls, broker.process.id(), broker.dir())?;
        Ok((broker, endpoint))
    }

    /// The lengths of the warm-up and the measurement.
    fn phases(&self) -> [Duration; 2] {
        [0.4, 0.6].map(|share| Duration::from_secs(self.seconds).mul_f64(share))
    }

    /// Runs rounds on two brokers in alternating order, and checks the ratio of the first one's CPU
    /// time to the second's against `limit`.
    fn compare(
        &self,
        description: &str,
        pair: [&Endpoint; 2],
        limit: f64,
        round: impl Fn(&Endpoint, &str) -> Result<[f64; 2]>,
    ) -> Result<bool> {
        let (mut rounds, mut number) = (Vec::new(), 0);
        for length in self.phases() {
            rounds.clear();
            let started = Instant::now();
            while rounds.is_empty() || started.elapsed() < length {
                let mut cpu = [[0.0; 2]; 2];
                for side in [number % 2, 1 - number % 2] {
                    cpu[side] = round(pair[side], &format!("bench-{number}"))?;
                }
                rounds.push(cpu);
                number += 1;
            }
        }
        let mut meets_targets = true;
        for (index, api) in ["produce", "fetch"].into_iter().enumerate() {
            let [first, second] =
                [0, 1].map(|side| rounds.iter().map(|it| it[side][index]).sum::<f64>());
            meets_targets &=
                report_target(&format!("{api} CPU, {description}"), first / second, limit);
            let ratios: Vec<f64> = rounds.iter().map(|it| it[0][index] / it[1][index]).collect();
            println!("  {first:.2} s against {second:.2} s; by round: {ratios:.2?}");
        }
        Ok(meets_targets)
    }
}

fn tls(args: &Args) -> Result<bool> {
    let (jars, dir) =
        (Kafka::find()?.context("Apache Kafka needs Java and Maven")?, tempfile::tempdir()?);
    let [plaintext, secure, controller] =
        [launch::free_address()?, launch::free_address()?, launch::free_address()?];
    let settings = format!(
        "listeners=PLAINTEXT://{plaintext},SSL://{secure},CONTROLLER://{controller}
         advertised.listeners=PLAINTEXT://{plaintext},SSL://{secure}
         listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL
         controller.quorum.voters=1@{controller}
         ssl.client.auth=required
         log.initial.task.delay.ms=0
         log.segment.delete.delay.ms=1000\n{}",
        security::write_credentials(dir.path())?.join("\n")
    );
    let (config, _) = jars.prepare(dir.path(), &settings)?;
    let mut java = jars.broker_command(&config, &e2e::kafka::JVM_OPTIONS);
    let process: Process = Process::start("kafka", &mut java, |_| None)?;
    let kafka = Endpoint::new(plaintext, secure, process.id(), dir.path())?;
    wait_until("Kafka accepts TLS", TIMEOUT, || Ok(kafka.connect().ok()))
        .with_context(|| process.recent_output())?;
    let (_broker, klamm) = args.start(&NO_AUTHORIZER)?;
    args.compare("Klamm / Kafka with TLS", [&klamm, &kafka], 0.6, |broker, topic| {
        broker.round(topic, args.mib << 20, 64, 1 << 20)
    })
}

/// Uses batches of 16 KiB, the Java producer's default, because authorization is a cost per request.
fn acls(args: &Args) -> Result<bool> {
    let ((broker, with_acls), (_other, without_acls)) =
        (args.start(&[DELETE_AT_ONCE])?, args.start(&NO_AUTHORIZER)?);
    broker.administer(GRANT)?;
    // Names close to those in use, half of them prefixes, and some of them for the same principal.
    for user in 0..20 {
        let topics: Vec<String> = (0..500).map(|it| format!("bench-{it}-{user}")).collect();
        let principal = if user < 2 { "alice".to_owned() } else { format!("user-{user}") };
        let pattern = if user % 2 == 0 { "--prefixed" } else { "" };
        broker.administer(&format!(
            "acl add --principal {principal} --operation All {pattern} --topic {}",
            topics.join(",")
        ))?;
    }
    ensure!(broker.administer("acl list")?.lines().count() > 10_000, "ACLs are missing");
    args.compare(
        "10,000 ACLs / no authorizer",
        [&with_acls, &without_acls],
        1.03,
        |broker, topic| broker.round(topic, args.mib << 18, 16, 64 << 10),
    )
}

/// The clients ignore the throttle time in responses, so the broker has to enforce it.
fn quotas(args: &Args) -> Result<bool> {
    const RATE: u32 = 4 << 20;
    const TOPIC: &str = "bench-quota";
    let (broker, endpoint) = args.start(&[])?;
    broker.administer(GRANT)?;
    endpoint.create_topic(TOPIC)?;
    let (mut producer, mut consumer) = (endpoint.connect()?, endpoint.connect()?);
    load::produce(&mut producer, TOPIC, 0, 64, 8)?;
    broker.administer(&format!(
        "quota set --user alice --producer-byte-rate {RATE} --consumer-byte-rate {RATE}"
    ))?;
    let check_rate = |api: &str, request: &mut dyn FnMut() -> Result<u64>| {
        let mut rate = 0.0;
        for length in args.phases() {
            let (started, mut records) = (Instant::now(), 0);
            while started.elapsed() < length {
                records += request()?;
            }
            rate = records as f64 * RECORD_BYTES as f64 / started.elapsed().as_secs_f64();
        }
        let description =
            format!("{api} quota of {RATE} B/s gave {rate:.0} B/s of values; deviation");
        anyhow::Ok(report_target(&description, (rate / f64::from(RATE) - 1.0).abs(), 0.1))
    };
    std::thread::scope(|scope| {
        let produced = scope.spawn(|| {
            check_rate("produce", &mut || {
                load::produce(&mut producer, TOPIC, 1, 64, 5).map(|()| 64 * 5)
            })
        });
        let fetched =
            check_rate("fetch", &mut || Ok(load::fetch(&mut consumer, TOPIC, 0, 0, 1 << 20)?.1));
        Ok(produced.join().expect("the load does not panic")? & fetched?)
    })
}

fn idle(args: &Args) -> Result<bool> {
    let mut meets_targets = true;
    for (state, has_handshake) in [("before", false), ("after", true)] {
        // The login deadline must not close connections before they are counted.
        let (broker, endpoint) = args.start(&["klamm.login.timeout.ms=600000"])?;
        let before = resident_bytes(broker.process.id())?;
        let connect = |_| {
            Ok(if has_handshake {
                endpoint.handshake(broker.sasl)?.sock
            } else {
                TcpStream::connect(broker.sasl)?
            })
        };
        let sockets = (0..args.connections).map(connect).collect::<Result<Vec<_>>>()?;
        wait_until("the broker holds all connections", Duration::from_secs(10), || {
            Ok((broker.metric("klamm_connections")? >= f64::from(args.connections)).then_some(()))
        })?;
        let added =
            resident_bytes(broker.process.id())?.saturating_sub(before) as f64 / f64::from(1 << 20);
        meets_targets &= report_target(
            &format!("MiB for {} connections idle {state} the TLS handshake", sockets.len()),
            added,
            100.0,
        );
    }
    Ok(meets_targets)
}
