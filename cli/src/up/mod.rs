//! `klamm up`: a whole system on one machine, from the YAML that Kubernetes takes.
//!
//! ```text
//! files.rs ─ declared ─▶ resources.rs ◀─ status ─ operator's planners ─▶ platform.rs ─▶ broker, client
//!                            │                                               │
//!                            │                    control.rs (klamm cluster kill) ─▶ seat.rs
//!                     status_file.rs (klamm get)                    figures.rs ─▶ view.rs (a person)
//! ```
//!
//! It decides nothing about resources: the planners of `operator` do. What it must never do is lose data
//! by accident: a document that vanishes changes nothing (`resources.rs`).

use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use operator::{Now, Reconciler};
use world::World;

use crate::failure::Failure;
use crate::{environment, session};

pub(crate) mod control;
pub(crate) mod deletions;
mod figures;
pub(crate) mod files;
mod platform;
mod resources;
mod seat;
mod secrets;
mod settings;
mod shrink;
mod view;

use figures::Figures;
use files::Files;
use platform::Laptop;
use settings::CommandLine;
use view::View;

/// How often files are looked at.
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// Run a local cluster, optionally from YAML manifests.
#[derive(Debug, clap::Args)]
#[command(after_help = "Without --file, this runs one broker in a cluster named \"local\". Data \
                        persists in the data directory. Ctrl-C shuts down gracefully. A manifest \
                        may be up to 16 MiB; if a resource is declared twice, the last \
                        declaration is used. Unlike in `klamm broker`, \
                        group.initial.rebalance.delay.ms defaults to 0, so a group's first member \
                        gets its partitions immediately.")]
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
    /// Address of the schema registry, if the Cluster has one; additional brokers use the following
    /// ports
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:8081")]
    pub(crate) schema_registry: String,
    /// Override a broker setting; may be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    pub(crate) set: Vec<String>,
}

/// Where the data of a cluster is kept, unless the command line says otherwise.
pub(crate) fn data_dir_of(cluster: &str) -> PathBuf {
    Path::new(".klamm").join(cluster)
}

/// Runs until it is told to stop.
pub(crate) fn run(args: &UpArgs) -> Result<(), Failure> {
    let command_line = CommandLine::read(args)
        .map_err(|(flag, error)| Failure::usage(format!("{flag}: {error}")))?;
    environment::warn_of_kafka_variables(false);
    session::run(async {
        let world = session::world();
        let mut files = Files::open(&args.file)?;
        let laptop = Rc::new(Laptop::new(world.clone(), args, command_line, files.declared())?);
        let worked = {
            let control = control::Control::default();
            let work = work(&world, &laptop, &mut files, &control);
            tokio::select! {
                biased;
                stopped = session::stop_asked() => stopped,
                failed = work => failed,
                () = control.serve(&laptop, &world) => Ok(()),
            }
        };
        let saved = laptop.save().await.map_err(Failure::new);
        let stopped = laptop.stop().await;
        worked.and(saved).and(stopped)
    })
}

async fn work(
    world: &World,
    laptop: &Rc<Laptop>,
    files: &mut Files,
    control: &control::Control,
) -> Result<(), Failure> {
    let mut reconciler = Reconciler::new(Rc::clone(laptop) as Rc<dyn operator::Platform>);
    let mut figures = Figures::default();
    let mut view = View::new(world.clock.tick());
    let mut pass = reconciler.reconcile_all(Now::of(&*world.clock)).await;
    let mut due = world.clock.tick() + pass.next;
    laptop.check_started()?;
    let mut duplicates = files.duplicates();
    loop {
        let is_changed = files.look();
        if is_changed {
            laptop.declare(files.declared(), files.problems());
            duplicates = files.duplicates();
        }
        if laptop.take_deletions() || is_changed {
            pass = reconciler.reconcile_all(Now::of(&*world.clock)).await;
            due = world.clock.tick() + pass.next;
        } else if world.clock.tick() >= due {
            pass = reconciler.reconcile_due(Now::of(&*world.clock)).await;
            due = world.clock.tick() + pass.next;
        }
        laptop.end_failed().await?;
        // A full disk is no reason to end: brokers still serve what they have, and there may be room again.
        let unsaved = laptop.save().await.err();
        if let Some(admin) = laptop.client() {
            figures.sample(&admin, world.clock.tick()).await;
        }
        // Whoever reads where it listens may ask at once.
        control.open(laptop);
        let problems =
            files.problems().into_iter().chain(duplicates.clone()).chain(unsaved).collect();
        view.show(&laptop.shown(problems), &figures, world)?;
        world.clock.sleep(LOOK_EVERY).await;
    }
}
