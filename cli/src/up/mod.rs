//! `klamm up`: runs brokers and the reconciler on one machine, from the same YAML that Kubernetes
//! accepts.
//!
//! | Module | Purpose |
//! | --- | --- |
//! | `files` | watches the manifests |
//! | `resources` | holds the declared resources and their status |
//! | `platform` | implements the operator's `Platform`, and saves the status for `klamm get` |
//! | `local_broker` | runs one broker inside this process |
//! | `worker` | runs one Kafka Connect worker as a child process |
//! | `control` | serves `klamm cluster kill`, `stop` and `start` |
//! | `console` | serves the web console |
//! | `stats`, `view` | sample the cluster and display it |
//!
//! All decisions about resources are made by the planners in `operator`. Data must never be lost by
//! accident, so removing a document deletes nothing (`resources.rs`).

use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use operator::{Now, Reconciler};
use world::World;

use crate::failure::Failure;
use crate::{environment, session};

mod console;
pub(crate) mod control;
pub(crate) mod deletions;
pub(crate) mod files;
mod local_broker;
mod platform;
mod resources;
mod scale_down;
mod secrets;
mod settings;
mod stats;
mod view;
mod worker;

use self::console::LocalConsole;
use files::Files;
use platform::LocalPlatform;
use settings::CommandLine;
use stats::Stats;
use view::View;

/// How often the manifests are checked for changes.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Without --file, this runs one broker in a cluster named \"local\", with a schema registry. Data \
                        persists in the data directory. Ctrl-C shuts down gracefully. A manifest \
                        may be up to 16 MiB; if a resource is declared twice, the last \
                        declaration is used. Unlike in `klamm broker`, \
                        group.initial.rebalance.delay.ms defaults to 0, so a group's first member \
                        gets its partitions immediately."
)]
pub(crate) struct UpArgs {
    /// Manifest file or directory to apply and watch, or - for standard input; may be repeated
    #[arg(short, long, value_name = "FILE")]
    pub(crate) file: Vec<PathBuf>,
    /// Data directory [default: .klamm/CLUSTER]
    #[arg(long, value_name = "DIR")]
    pub(crate) data_dir: Option<PathBuf>,
    /// Address for clients; additional brokers use the following ports
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:9092")]
    pub(crate) listen: String,
    /// Address to advertise if it differs from --listen, for example for clients in containers
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) advertise: Option<String>,
    /// Address for metrics and probes, or "off"; additional brokers use the following ports
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:9644")]
    pub(crate) http: String,
    /// Address of the schema registry, or "off". It runs without --file or if the Cluster has one; additional brokers use the
    /// following ports [default: 127.0.0.1:8081; without --file, only if that is free, and any port if --listen is not on 9092]
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) schema_registry: Option<String>,
    /// Address of the web console and the HTTP API, or "off" [default: 127.0.0.1:8080, if that is free]
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) console: Option<String>,
    /// Override a broker setting; may be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    pub(crate) set: Vec<String>,
}

/// Returns the default data directory of a cluster.
pub(crate) fn default_data_dir(cluster: &str) -> PathBuf {
    Path::new(".klamm").join(cluster)
}

/// Runs the cluster until a shutdown signal arrives.
pub(crate) fn run(args: &UpArgs) -> Result<(), Failure> {
    let command_line = CommandLine::parse(args)
        .map_err(|(flag, error)| Failure::usage(format!("{flag}: {error}")))?;
    crate::packaging::warn_if_unoptimized();
    if crate::packaging::is_in_image() && args.listen.starts_with("127.") {
        crate::output::warning(
            "only clients in this container's network can connect; for a published port, add \
             --listen 0.0.0.0:9092 --advertise localhost:9092",
        );
    }
    environment::warn_about_kafka_variables(false);
    session::run(async {
        let world = session::world();
        let mut files = Files::open(&args.file)?;
        let platform =
            Rc::new(LocalPlatform::new(world.clone(), args, command_line, files.declared())?);
        let console = LocalConsole::start(args.console.as_deref())?;
        let result = {
            let control = control::ControlServer::default();
            let work = reconcile_loop(&world, &platform, &mut files, &control, console);
            tokio::select! {
                biased;
                stopped = session::shutdown_signal() => stopped,
                result = work => result,
                () = control.serve(&platform, &world) => Ok(()),
            }
        };
        let saved = platform.save().await.map_err(Failure::new);
        let stopped = platform.stop().await;
        result.and(saved).and(stopped)
    })
}

async fn reconcile_loop(
    world: &World,
    platform: &Rc<LocalPlatform>,
    files: &mut Files,
    control: &control::ControlServer,
    mut console: Option<LocalConsole>,
) -> Result<(), Failure> {
    let mut reconciler = Reconciler::new(Rc::clone(platform) as Rc<dyn operator::Platform>);
    let mut stats = Stats::default();
    let mut view = View::new(world.clock.tick(), console.as_ref().map(|it| it.url.clone()));
    let mut pass = reconciler.reconcile_all(Now::from_clock(&*world.clock)).await;
    let mut due = world.clock.tick() + pass.next;
    platform.check_started()?;
    let mut duplicates = files.duplicates();
    loop {
        let is_changed = files.poll();
        if is_changed {
            platform.declare(files.declared(), files.problems());
            duplicates = files.duplicates();
        }
        if platform.take_deletions() || is_changed {
            pass = reconciler.reconcile_all(Now::from_clock(&*world.clock)).await;
            due = world.clock.tick() + pass.next;
        } else if world.clock.tick() >= due {
            pass = reconciler.reconcile_due(Now::from_clock(&*world.clock)).await;
            due = world.clock.tick() + pass.next;
        }
        platform.reap_failed().await?;
        // A full disk is not fatal: brokers can still serve reads, and space may be freed.
        let save_error = platform.save().await.err();
        if let Some(admin) = platform.client() {
            stats.sample(&admin, world.clock.tick()).await;
        }
        // Open the socket before printing the address, because a script may send a command as soon
        // as it sees that.
        control.open(platform);
        let problems = files
            .problems()
            .iter()
            .map(ToString::to_string)
            .chain(duplicates.clone())
            .chain(save_error)
            .collect();
        let snapshot = platform.snapshot(problems);
        console.iter_mut().for_each(|it| it.update(platform, &snapshot, world));
        view.show(&snapshot, &stats, world)?;
        world.clock.sleep(POLL_INTERVAL).await;
    }
}
