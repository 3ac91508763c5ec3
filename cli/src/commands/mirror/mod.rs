//! `klamm mirror`: copies topics from another cluster with their offsets, and promotes them.

mod batches;
mod check;
mod define;
mod inventory;
mod promote;
mod repair;
mod reverse;
mod status;
mod verify;

use std::path::PathBuf;

use client::Admin;
use client::admin::mirrors::{
    DescribedMirror, MirrorChange, MirrorOperation, MirrorSpec, MirrorState, spec_of,
};
use client::remote_registry::RemoteRegistry;
use error_report::{ErrorReport, ToReport};

use crate::failure::Failure;
use crate::options::{ConnectionArgs, with_default_port};
use crate::output;
use crate::session::{self, Connected, Session};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum MirrorCommand {
    /// Report what a mirror would copy, and what would not carry over; exits with 1 on an error
    Check(Connected<check::CheckArgs>),
    /// Start copying from another cluster
    Create(Connected<define::CreateArgs>),
    /// Show the state, lag and problems of mirrors
    #[command(visible_aliases = ["list", "ls"])]
    Status(Connected<status::StatusArgs>),
    /// Read both clusters and compare everything that the mirror copies; exits with 1 if they differ
    Verify(Connected<verify::VerifyArgs>),
    /// Make the topics writable, once the source is idle and nothing is missing
    Cutover(Connected<promote::CutoverArgs>),
    /// Make the topics writable now, without the source
    Failover(Connected<promote::FailoverArgs>),
    /// Cut over, and make the source follow this cluster; both must be Klamm
    Reverse(Connected<reverse::ReverseArgs>),
    /// Stop copying for now
    Pause(Connected<Target>),
    /// Continue copying, and withdraw a pending cut-over
    Resume(Connected<Target>),
    /// Compare the stopped partitions with the source again
    Retry(Connected<Target>),
    /// Let stopped partitions continue: set diverged records aside, or copy a partition again
    Repair(Connected<repair::RepairArgs>),
    /// Delete a mirror and keep its topics; they stay read-only unless they were promoted
    Delete(Connected<Target>),
}

#[derive(Debug, clap::Args)]
pub(crate) struct Target {
    /// Name of the mirror
    name: String,
}

/// How this command, rather than the brokers, reaches the source.
#[derive(Debug, clap::Args)]
struct SourceArgs {
    /// client.properties file with which this command connects to the source
    #[arg(long, value_name = "FILE", conflicts_with = "source_profile")]
    source_config: Option<PathBuf>,
    /// Profile with which this command connects to the source
    #[arg(long, value_name = "NAME")]
    source_profile: Option<String>,
}

impl SourceArgs {
    /// The servers in a file or profile take precedence, so that its credentials go nowhere else.
    fn admin(&self, bootstrap: &[String], session: &Session) -> Result<Admin, Failure> {
        let mut source = ConnectionArgs::plaintext(
            bootstrap.iter().flat_map(|it| with_default_port(it)).collect(),
        );
        source.bootstrap_source.is_flag = false;
        source.timeout = session.timeout();
        source.security.command_config.clone_from(&self.source_config);
        source.security.profile.clone_from(&self.source_profile);
        Session::new(source).admin_of_other_cluster()
    }

    /// Opens the source's registry with the same keys that the brokers read from their file.
    fn registry(&self, url: &str) -> Result<RemoteRegistry, ErrorReport> {
        let mut properties = config::Properties::new();
        if let Some(path) = &self.source_config {
            let text = crate::user_file::properties(path)?;
            // The parser's message may quote a secret.
            properties = config::properties::parse(&text)
                .map_err(|_| format!("{} has an invalid line", path.display()))?;
        }
        RemoteRegistry::from_properties(session::world(), url, &properties)
    }
}

/// Describes an error of the source. The usual hints name the flags for this cluster.
fn source_failure(error: impl ToReport) -> Failure {
    Failure::new(error)
        .context("the source")
        .hint("check its address, and give its TLS and SASL settings with --source-config")
}

pub(crate) fn run(command: &MirrorCommand) -> Result<(), Failure> {
    match command {
        MirrorCommand::Check(args) => args.run(check::run),
        MirrorCommand::Create(args) => args.run(define::create),
        MirrorCommand::Status(args) => args.run(status::run),
        MirrorCommand::Verify(args) => args.run(verify::run),
        MirrorCommand::Cutover(args) => args.run(promote::cutover),
        MirrorCommand::Failover(args) => args.run(promote::failover),
        MirrorCommand::Reverse(args) => args.run(reverse::reverse),
        MirrorCommand::Pause(args) => args.run(pause),
        MirrorCommand::Resume(args) => args.run(resume),
        MirrorCommand::Retry(args) => args.run(retry),
        MirrorCommand::Repair(args) => args.run(repair::run),
        MirrorCommand::Delete(args) => args.run(delete),
    }
}

async fn describe(
    admin: &Admin,
    name: &str,
    include_topics: bool,
) -> Result<DescribedMirror, Failure> {
    let found = admin.describe_mirrors(Some(name), include_topics).await?.pop();
    found.ok_or_else(|| {
        Failure::new(format!("there is no mirror {name}"))
            .hint("list them with `klamm mirror status`")
    })
}

fn state_of(mirror: &DescribedMirror) -> Result<MirrorState, Failure> {
    MirrorState::parse(&mirror.state).ok_or_else(too_new)
}

fn definition_of(mirror: &DescribedMirror) -> Result<MirrorSpec, Failure> {
    spec_of(mirror).ok_or_else(too_new)
}

fn too_new() -> Failure {
    Failure::new("a newer version of klamm has defined this mirror").hint("upgrade this command")
}

async fn set_state(admin: &Admin, name: &str, state: MirrorState) -> Result<(), client::Error> {
    admin
        .alter_mirror(MirrorChange {
            state: Some(state),
            ..MirrorChange::new(name, MirrorOperation::SetState)
        })
        .await
}

async fn pause(Target { name }: &Target, session: &Session) -> Result<(), Failure> {
    set_state(&session.admin()?, name, MirrorState::Paused).await?;
    output::line(format_args!("paused mirror {name}"))
}

async fn resume(Target { name }: &Target, session: &Session) -> Result<(), Failure> {
    set_state(&session.admin()?, name, MirrorState::Mirroring).await?;
    output::line(format_args!("resumed mirror {name}"))
}

async fn retry(Target { name }: &Target, session: &Session) -> Result<(), Failure> {
    session.admin()?.alter_mirror(MirrorChange::new(name, MirrorOperation::Retry)).await?;
    output::line(format_args!("mirror {name} checks its stopped partitions again"))
}

async fn delete(Target { name }: &Target, session: &Session) -> Result<(), Failure> {
    let admin = session.admin()?;
    let mirror = describe(&admin, name, false).await?;
    admin.alter_mirror(MirrorChange::new(name, MirrorOperation::Delete)).await?;
    if let Some(owner) = mirror.owner.as_deref()
        && mirror.state != MirrorState::Detached.name()
    {
        output::warning(output::printable(&format!(
            "{owner} creates the mirror again if it still exists"
        )));
    }
    if mirror.late_records > 0 {
        status::warn_of_notices(&mirror);
    }
    if mirror.topic_count > 0 && !state_of(&mirror)?.is_promoted() {
        output::note(format_args!(
            "its topics stay read-only; create the mirror again to continue, or make them writable with \
             `klamm mirror failover {name}`"
        ));
    }
    output::line(format_args!("deleted mirror {name}"))
}
