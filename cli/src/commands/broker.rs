//! `klamm broker`: one broker, from a properties file, the environment and the command line.

use std::path::PathBuf;
use std::time::Duration;

use broker::Broker;
use config::kafka_env::KafkaEnvironment;
use config::{Properties, Settings};
use operator::cluster::render::FENCED;
use world::World;

use crate::failure::Failure;
use crate::{environment, output, session, user_file};

/// How often a broker that is kept stopped looks whether it still is.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Run one broker, from a properties file.
#[derive(Debug, clap::Args)]
#[command(after_help = "A setting is looked up on the command line, then in the environment \
                        (KLAMM_LOG_DIRS is log.dirs), then in the file, then in the defaults.")]
pub(crate) struct BrokerArgs {
    /// Settings by Kafka's names, as Java properties
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,

    /// One more setting, which wins over file and environment; may be repeated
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
                output::note("stopped before it served");
                return Ok(());
            }
            entered = session::enter_broker(&world, settings) => entered.map_err(Failure::new)?,
        };
        let serves = async {
            running.served().await;
            for (name, address) in running.addresses() {
                output::note(format_args!("listening on {address} ({name})"));
            }
            if let Some(address) = running.http_address() {
                output::note(format_args!("metrics and probes on http://{address}"));
            }
            std::future::pending::<()>().await;
        };
        tokio::select! {
            biased;
            asked = stop_asked => asked?,
            why = running.failed() => {
                let hint = "give its log.dirs room, or another disk, and start it again";
                return Err(Failure::new(why).or_hint(hint));
            }
            () = serves => {}
        }
        output::note("stopping");
        tokio::select! {
            biased;
            () = running.wait_until_safe() => {}
            // Nobody is helped by waiting any more.
            why = running.failed() => output::note(why),
            again = session::stop_asked() => {
                again?;
                output::note("told again: stopping at once");
            }
        }
        running.stop().await.map_err(|error| {
            Failure::new(format!("stopped, but not cleanly: {error}"))
                .hint("nothing is lost; the next start checks the logs and takes longer")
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
    output::note("fenced: nothing is started until `kubectl klamm unfence`");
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
                output::note("fenced no more: the next process serves");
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
