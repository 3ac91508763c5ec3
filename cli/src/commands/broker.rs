//! `klamm broker`: one broker, from a properties file, the environment and the command line.

use std::path::PathBuf;
use std::time::Duration;

use broker::Broker;
use config::kafka_env::KafkaEnvironment;
use config::{Properties, Settings};
use operator::cluster::render::FENCED;
use world::World;

use crate::failure::Failure;
use crate::{environment, logging, session, user_file};

/// How often a broker that is kept stopped looks whether it still is.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Run a single broker from a properties file.
#[derive(Debug, clap::Args)]
#[command(after_help = "Precedence, from highest to lowest: --set, KLAMM_* variables \
                        (KLAMM_LOG_DIRS sets log.dirs), KAFKA_* variables with --kafka-env, the \
                        file, the defaults.")]
pub(crate) struct BrokerArgs {
    /// Properties file with Kafka setting names (at most 16 MiB)
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,

    /// Override a setting; may be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,

    /// Also read settings from KAFKA_* variables and CLUSTER_ID, as Kafka's container images do
    #[arg(long)]
    kafka_env: bool,
}

/// Runs until it is told to stop.
pub(crate) fn run(args: &BrokerArgs) -> Result<(), Failure> {
    let world = session::world();
    let (settings, is_fenced) = read(args)?;
    environment::warn_of_kafka_variables(args.kafka_env);
    settings.warnings().iter().for_each(|warning| tracing::warn!("{warning}"));
    if is_fenced {
        return stay_fenced(args, &world, settings);
    }
    session::run(async move {
        // One for both: a signal between two would be nobody's.
        let mut stop_asked = Box::pin(session::stop_asked());
        let running = tokio::select! {
            biased;
            asked = &mut stop_asked => {
                asked?;
                logging::announce("stopped during startup");
                return Ok(());
            }
            entered = session::enter_broker(&world, settings) => entered.map_err(Failure::new)?,
        };
        let serves = async {
            running.served().await;
            for (name, address) in running.addresses() {
                logging::announce(format_args!("listening on {address} ({name})"));
            }
            if let Some(address) = running.registry_address() {
                logging::announce(format_args!("schema registry on {address}"));
            }
            if let Some(address) = running.http_address() {
                logging::announce(format_args!("metrics and probes on http://{address}"));
            }
            std::future::pending::<()>().await;
        };
        tokio::select! {
            biased;
            asked = stop_asked => asked?,
            why = running.failed() => {
                let hint = "free space in log.dirs or replace the disk, then restart the broker";
                return Err(Failure::new(why).or_hint(hint));
            }
            () = serves => {}
        }
        logging::announce("stopping");
        tokio::select! {
            biased;
            () = running.wait_until_safe() => {}
            // Nobody is helped by waiting any more.
            why = running.failed() => logging::announce(why),
            again = session::stop_asked() => {
                again?;
                logging::announce("second signal received; stopping immediately");
            }
        }
        running.stop().await.map_err(|error| {
            Failure::new(format!("unclean shutdown: {error}"))
                .hint("the next start runs log recovery and takes longer")
        })
    })
}

/// The settings, and whether the broker is to be kept stopped.
fn read(args: &BrokerArgs) -> Result<(Settings, bool), Failure> {
    let file = args.config.as_deref().map(user_file::properties).transpose().map_err(|error| {
        Failure::new(error)
            .or_hint("--config takes a properties file with lines such as log.dirs=/var/lib/klamm")
    })?;
    let kafka = match args.kafka_env {
        true => KafkaEnvironment::read(environment::variables()).settings,
        false => Properties::new(),
    };
    let mut fixed = config::sources::merge_with_kafka(
        &file.unwrap_or_default(),
        kafka,
        environment::variables(),
        &args.set,
    )
    .map_err(|error| in_file(args, &error))?;
    let is_fenced = fixed.remove(FENCED).is_some_and(|it| it == "true");
    let settings = Settings::resolve(fixed).map_err(|error| in_file(args, &error))?;
    Ok((settings, is_fenced))
}

/// Does nothing but to answer probes, until it is told to stop or its file says something else. Kubernetes changes that
/// in its place, late, and starts the next process, which serves.
fn stay_fenced(args: &BrokerArgs, world: &World, settings: Settings) -> Result<(), Failure> {
    logging::announce("this broker is fenced and stays idle until `kubectl klamm unfence`");
    session::run(async {
        let is_over = async {
            while read(args).is_ok_and(|(_, is_fenced)| is_fenced) {
                world.clock.sleep(LOOK_EVERY).await;
            }
        };
        tokio::select! {
            biased;
            asked = session::stop_asked() => asked,
            failed = Broker::stay_fenced(world.clone(), settings) => failed.map_err(Failure::new),
            () = is_over => {
                logging::announce("this broker is no longer fenced; exiting so that it restarts");
                Ok(())
            }
        }
    })
}

fn in_file(args: &BrokerArgs, error: &config::ConfigError) -> Failure {
    match &args.config {
        Some(path) => Failure::new(format!("{}: {error}", path.display())),
        None => Failure::new(error),
    }
}
