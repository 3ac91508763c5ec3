//! `klamm broker`: runs one broker, configured by a properties file, the environment and the
//! command line.

use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use broker::Broker;
use broker::StartError;
use config::kafka_env::KafkaEnvironment;
use config::{Properties, Settings};
use operator::cluster::render::FENCED;
use operator::platform::BrokerExit;
use world::World;

use crate::failure::{Failure, Kind};
use crate::{environment, logging, session, user_file};

/// How often a fenced broker checks whether it is still fenced.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long a broker that has begun to serve may still run code that only startup needs.
const STARTUP_TIME: Duration = Duration::from_secs(5);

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

    /// Wait until FILE is not empty, and use its content for ${env:NAME}; may be repeated
    #[arg(long, value_name = "NAME=FILE", value_parser = variable_source)]
    env_from_file: Vec<(String, PathBuf)>,
}

/// Runs the broker until it receives a shutdown signal or fails.
pub(crate) fn run(args: &BrokerArgs) -> Result<(), Failure> {
    let result = serve(args);
    if let Err(failure) = &result
        && std::env::var_os("KUBERNETES_SERVICE_HOST").is_some()
    {
        let exit = match failure.kind() {
            Kind::BrokerFailed => BrokerExit::Failed,
            _ => BrokerExit::InvalidConfig,
        };
        crate::output::note(exit.log_line());
    }
    result
}

fn start_failure(error: StartError) -> Failure {
    match error {
        StartError::DataDir(_)
        | StartError::Metadata(_)
        | StartError::Logs(_)
        | StartError::BrokerEpoch(_)
        | StartError::Copy(_)
        | StartError::Shard => Failure::of_kind(Kind::BrokerFailed, error),
        StartError::Bucket(_)
        | StartError::Listen { .. }
        | StartError::Config(_)
        | StartError::Security(_)
        | StartError::NotAnAddress(_)
        | StartError::ClusterId
        | StartError::CloneId
        | StartError::OlderCluster(_)
        | StartError::ShorterRetention { .. } => Failure::new(error),
    }
}

fn serve(args: &BrokerArgs) -> Result<(), Failure> {
    let world = session::world();
    let Some(variables) = wait_for_variables(args, &world)? else { return Ok(()) };
    let (settings, is_fenced) = read_settings(args, &variables)?;
    crate::packaging::reject_kafka_settings(args.config.as_deref())?;
    crate::packaging::warn_if_unoptimized();
    environment::warn_about_kafka_variables(args.kafka_env);
    settings.warnings().iter().for_each(|warning| tracing::warn!("{warning}"));
    if is_fenced {
        return stay_fenced(args, &variables, &world, settings);
    }
    let dir = PathBuf::from(&settings.broker.log_dir);
    let rejoins = || broker::rejoins_at_next_start(&*world.disk, &dir);
    let was_rejoining = rejoins();
    let result = run_until_stopped(&world, settings);
    match &result {
        Err(failure) if !was_rejoining && rejoins() => {
            tracing::warn!("restarting: {}", failure.message());
            tracing::error!(error = %restart(), "cannot restart");
        }
        Ok(()) | Err(_) => {}
    }
    result
}

/// Replaces this process with a new one that has the same arguments. Returns only if that fails.
fn restart() -> std::io::Error {
    match std::env::current_exe() {
        Ok(program) => Command::new(program).args(std::env::args_os().skip(1)).exec(),
        Err(error) => error,
    }
}

fn run_until_stopped(world: &World, settings: Settings) -> Result<(), Failure> {
    session::run(async move {
        // One signal listener covers both startup and serving, so that no signal is lost between
        // them.
        let mut shutdown = Box::pin(session::shutdown_signal());
        let running = tokio::select! {
            biased;
            result = &mut shutdown => {
                result?;
                logging::announce("stopped during startup");
                return Ok(());
            }
            launched = session::launch_broker(world, settings) => launched.map_err(start_failure)?,
        };
        let announce_addresses = async {
            running.wait_until_serving().await;
            for (name, address) in running.addresses() {
                logging::announce(format_args!("listening on {address} ({name})"));
            }
            if let Some(address) = running.registry_address() {
                logging::announce(format_args!("schema registry on {address}"));
            }
            if let Some(address) = running.http_address() {
                logging::announce(format_args!("metrics and probes on http://{address}"));
            }
            world.clock.sleep(STARTUP_TIME).await;
            world::real::release_startup_pages();
            std::future::pending::<()>().await;
        };
        tokio::select! {
            biased;
            result = shutdown => result?,
            error = running.failed() => {
                let hint = "free space in log.dirs or replace the disk, then restart the broker";
                return Err(Failure::of_kind(Kind::BrokerFailed, error).or_hint(hint));
            }
            () = announce_addresses => {}
        }
        logging::announce("stopping");
        tokio::select! {
            biased;
            () = running.wait_until_safe() => {}
            // Once the broker has failed, there is no point in waiting for a safe shutdown.
            error = running.failed() => logging::announce(error),
            second_signal = session::shutdown_signal() => {
                second_signal?;
                logging::announce("second signal received; stopping immediately");
            }
        }
        running.stop().await.map_err(|error| {
            Failure::of_kind(Kind::BrokerFailed, format!("unclean shutdown: {error}"))
                .hint("the next start runs log recovery and takes longer")
        })
    })
}

fn variable_source(text: &str) -> Result<(String, PathBuf), String> {
    match text.split_once('=') {
        Some((name, file)) if !name.is_empty() && !file.is_empty() => {
            Ok((name.into(), file.into()))
        }
        _ => Err("expected NAME=FILE".to_owned()),
    }
}

/// The variables of `--env-from-file`, or `None` if the broker is stopped while it waits for them.
fn wait_for_variables(
    args: &BrokerArgs,
    world: &World,
) -> Result<Option<Vec<(String, String)>>, Failure> {
    if args.env_from_file.is_empty() {
        return Ok(Some(Vec::new()));
    }
    let read_all = async {
        let mut variables = Vec::new();
        for (name, file) in &args.env_from_file {
            let content =
                || user_file::text(file).map(|it| it.trim().to_owned()).map_err(Failure::new);
            if content()?.is_empty() {
                logging::announce(format_args!("waiting for {name} in {}", file.display()));
            }
            while content()?.is_empty() {
                world.clock.sleep(POLL_INTERVAL / 5).await;
            }
            variables.push((name.clone(), content()?));
        }
        Ok(Some(variables))
    };
    session::run(async {
        tokio::select! {
            biased;
            variables = read_all => variables,
            result = session::shutdown_signal() => result.map(|()| None),
        }
    })
}

/// Returns the settings, and whether the broker is fenced and must stay stopped.
fn read_settings(
    args: &BrokerArgs,
    variables: &[(String, String)],
) -> Result<(Settings, bool), Failure> {
    let file = args.config.as_deref().map(user_file::properties).transpose().map_err(|error| {
        Failure::new(error)
            .or_hint("--config takes a properties file with lines such as log.dirs=/var/lib/klamm")
    })?;
    let kafka = match args.kafka_env {
        true => KafkaEnvironment::read(environment::variables()).settings,
        false => Properties::new(),
    };
    let mut properties = config::sources::merge_with_kafka(
        &file.unwrap_or_default(),
        kafka,
        environment::variables().chain(variables.iter().cloned()),
        &args.set,
    )
    .map_err(|error| config_failure(args, &error))?;
    crate::packaging::set_image_data_dir(&mut properties);
    let is_fenced = properties.remove(FENCED).is_some_and(|it| it == "true");
    let settings = Settings::resolve(properties).map_err(|error| config_failure(args, &error))?;
    Ok((settings, is_fenced))
}

/// Serves only the probes, until a shutdown signal arrives or the configuration no longer fences
/// the broker. Kubernetes updates the file in place, after a delay. The process then exits, and its
/// replacement serves normally.
fn stay_fenced(
    args: &BrokerArgs,
    variables: &[(String, String)],
    world: &World,
    settings: Settings,
) -> Result<(), Failure> {
    logging::announce("this broker is fenced and stays idle until `kubectl klamm unfence`");
    session::run(async {
        let unfenced = async {
            while read_settings(args, variables).is_ok_and(|(_, is_fenced)| is_fenced) {
                world.clock.sleep(POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            result = session::shutdown_signal() => result,
            result = Broker::run_fenced(world.clone(), settings) => result.map_err(Failure::new),
            () = unfenced => {
                logging::announce("this broker is no longer fenced; exiting so that it restarts");
                Ok(())
            }
        }
    })
}

fn config_failure(args: &BrokerArgs, error: &config::ConfigError) -> Failure {
    // The image's own file is valid, so the error is in a variable.
    match args.config.as_ref().filter(|path| !path.ends_with(crate::packaging::IMAGE_SETTINGS)) {
        Some(path) => Failure::new(error).context(path.display()),
        None => Failure::new(error),
    }
}
