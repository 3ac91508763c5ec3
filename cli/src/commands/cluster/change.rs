//! `klamm cluster drain`, `undrain`, `cordon`, `uncordon` and `unregister`.

use std::collections::BTreeSet;
use std::time::Duration;

use client::Admin;
use client::admin::{BrokerDetails, DrainMode};

use crate::failure::Failure;
use crate::options::Wait;
use crate::output;
use crate::session::Session;

/// How often to poll the progress of a drain.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Replicas move to running brokers that are not cordoned or draining, at most \
                  klamm.drain.partitions.max at a time. The drain continues after this command \
                  exits."
)]
pub(super) struct DrainArgs {
    /// Broker id
    broker: i32,
    /// Move only leadership, until the broker restarts; its replicas stay in sync
    #[arg(long)]
    leadership: bool,
    #[command(flatten)]
    wait: Wait,
}

/// A broker.
#[derive(Debug, clap::Args)]
pub(super) struct BrokerArgs {
    /// Broker id
    broker: i32,
}

#[derive(Debug, clap::Args)]
pub(super) struct UnregisterArgs {
    /// Broker id
    broker: i32,
    /// Require this broker epoch, as shown by `klamm cluster brokers -o json`
    #[arg(long)]
    epoch: Option<i64>,
}

pub(super) async fn drain(args: &DrainArgs, session: &Session) -> Result<(), Failure> {
    let id = args.broker;
    let mode = if args.leadership { DrainMode::Leadership } else { DrainMode::All };
    let admin = session.admin()?;
    admin.drain_broker(id, mode).await.map_err(with_unknown_broker_hint)?;
    if !args.wait.is_wanted {
        return output::line(format_args!("draining broker {id}"));
    }
    wait(&admin, args, mode).await?;
    output::line(format_args!("drained broker {id}"))
}

async fn wait(admin: &Admin, args: &DrainArgs, mode: DrainMode) -> Result<(), Failure> {
    let clock = &admin.cluster().world().clock;
    let deadline = clock.tick() + args.wait.within;
    let remaining = |details: &BrokerDetails| match mode {
        DrainMode::All => u64::try_from(details.replicas).unwrap_or(0),
        DrainMode::Leadership | DrainMode::None => u64::try_from(details.leaders).unwrap_or(0),
    };
    let initial = describe_broker(admin, args.broker).await?;
    let bar = output::progress(remaining(&initial), "partitions");
    let mut reported_blockers = BTreeSet::new();
    loop {
        let details = describe_broker(admin, args.broker).await?;
        bar.set_position(remaining(&initial).saturating_sub(remaining(&details)));
        if details.is_drained {
            bar.finish_and_clear();
            return Ok(());
        }
        if details.drain == DrainMode::None {
            return Err(Failure::new(
                "the drain was cancelled by `klamm cluster undrain` or a restart",
            ));
        }
        if clock.tick() >= deadline {
            let drain_blockers = details.drain_blockers.join("; ");
            let failure = Failure::new(format!(
                "timed out with {} partitions remaining: {drain_blockers}",
                remaining(&details)
            ));
            return Err(failure.hint(
                "the drain continues in the background; cancel it with `klamm cluster undrain`",
            ));
        }
        bar.set_message(details.drain_blockers.join("; "));
        for blocker in details.drain_blockers {
            if bar.is_hidden() && reported_blockers.insert(blocker.clone()) {
                output::note(format_args!("waiting: {blocker}"));
            }
        }
        clock.sleep(POLL_INTERVAL).await;
    }
}

async fn describe_broker(admin: &Admin, id: i32) -> Result<BrokerDetails, Failure> {
    let brokers = admin.describe_brokers().await?;
    let details = brokers.into_iter().find(|broker| broker.id == id);
    details.ok_or_else(|| Failure::new(format!("broker {id} is no longer registered")))
}

pub(super) async fn undrain(args: &BrokerArgs, session: &Session) -> Result<(), Failure> {
    let admin = session.admin()?;
    admin.drain_broker(args.broker, DrainMode::None).await.map_err(with_unknown_broker_hint)?;
    output::line(format_args!("broker {} is no longer draining", args.broker))
}

pub(super) async fn cordon(args: &BrokerArgs, session: &Session) -> Result<(), Failure> {
    let admin = session.admin()?;
    admin.cordon_broker(args.broker, true).await.map_err(with_unknown_broker_hint)?;
    output::line(format_args!("cordoned broker {}", args.broker))
}

pub(super) async fn uncordon(args: &BrokerArgs, session: &Session) -> Result<(), Failure> {
    session.admin()?.cordon_broker(args.broker, false).await.map_err(with_unknown_broker_hint)?;
    output::line(format_args!("uncordoned broker {}", args.broker))
}

pub(super) async fn unregister(args: &UnregisterArgs, session: &Session) -> Result<(), Failure> {
    let admin = session.admin()?;
    admin.unregister_broker(args.broker, args.epoch).await.map_err(with_unknown_broker_hint)?;
    output::line(format_args!("unregistered broker {}", args.broker))
}

fn with_unknown_broker_hint(error: client::Error) -> Failure {
    let is_unknown = error.code() == Some(wire::ErrorCode::BrokerIdNotRegistered);
    let failure = Failure::from(error);
    match is_unknown {
        true => failure.hint("list the brokers with `klamm cluster brokers`"),
        false => failure,
    }
}
