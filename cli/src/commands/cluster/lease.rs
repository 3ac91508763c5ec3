//! `klamm cluster lease`: manages the disruption lease, which permits taking one broker out of
//! service.

use std::time::Duration;

use clap::Subcommand;
use client::Admin;

use super::show::Lease;
use crate::failure::Failure;
use crate::options;
use crate::output::{self, Format};
use crate::session::Session;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "The disruption lease permits taking one broker out of service. A cluster has \
                  one lease. It is granted only if the broker can be stopped safely, and it \
                  expires unless renewed. Without a subcommand, the current lease is shown."
)]
pub(super) struct LeaseArgs {
    #[command(subcommand)]
    command: Option<LeaseCommand>,
    #[command(flatten)]
    output: Format,
}

#[derive(Debug, Subcommand)]
enum LeaseCommand {
    /// Acquire the lease for a broker
    Acquire(AcquireArgs),
    /// Renew the lease
    Renew(HolderArgs),
    /// Release the lease
    Release(HolderArgs),
}

#[derive(Debug, clap::Args)]
struct AcquireArgs {
    /// Id of the broker to take out of service
    broker: i32,
    /// Name of the lease holder
    #[arg(long, value_name = "NAME", default_value = "cli")]
    holder: String,
    /// Time until the lease expires, unless renewed
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = options::duration)]
    ttl: Duration,
}

#[derive(Debug, clap::Args)]
struct HolderArgs {
    /// Id of the broker that the lease was acquired for
    broker: i32,
    /// Name of the lease holder
    #[arg(long, value_name = "NAME", default_value = "cli")]
    holder: String,
}

pub(super) async fn run(args: &LeaseArgs, session: &Session) -> Result<(), Failure> {
    let admin = session.admin()?;
    match &args.command {
        None => {}
        Some(LeaseCommand::Acquire(AcquireArgs { broker, holder, ttl })) => {
            admin.acquire_lease(*broker, holder, *ttl).await.map_err(with_lease_hint)?;
        }
        Some(LeaseCommand::Renew(HolderArgs { broker, holder })) => {
            admin.renew_lease(*broker, holder).await.map_err(with_lease_hint)?;
        }
        Some(LeaseCommand::Release(HolderArgs { broker, holder })) => {
            admin.release_lease(*broker, holder).await.map_err(with_lease_hint)?;
        }
    }
    show(args, &admin).await
}

fn with_lease_hint(error: client::Error) -> Failure {
    let is_rejected = error.code().is_some();
    let failure = Failure::from(error);
    match is_rejected {
        true => {
            failure.hint("`klamm cluster lease` shows the current holder and the time remaining")
        }
        false => failure,
    }
}

async fn show(args: &LeaseArgs, admin: &Admin) -> Result<(), Failure> {
    let lease = admin.lease().await?.map(Lease::from);
    match (args.output, lease) {
        (Format::Json, lease) => output::json(&lease),
        (Format::Text, None) => output::line("the lease is not held"),
        (Format::Text, Some(lease)) => output::line(lease),
    }
}
