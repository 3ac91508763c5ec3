//! The flags that define a mirror, and `klamm mirror create`.

use client::admin::mirrors::{MirrorChange, MirrorOperation, MirrorSpec};
use error_report::ToReport;

use super::{Target, status};
use crate::failure::Failure;
use crate::options::with_default_port;
use crate::output;
use crate::session::Session;

#[derive(Debug, clap::Args)]
pub(super) struct Definition {
    /// Bootstrap servers of the source, separated by commas
    #[arg(long, required = true, value_name = "HOST:PORT", value_delimiter = ',', value_parser = with_default_port)]
    source: Vec<String>,
    /// Regular expression for the whole names of the topics to copy; can be repeated
    #[arg(long, required = true, value_name = "REGEX", value_parser = pattern)]
    topics: Vec<String>,
    /// Regular expression for topics to leave out; can be repeated
    #[arg(long, value_name = "REGEX", value_parser = pattern)]
    exclude_topics: Vec<String>,
    /// Regular expression for the groups whose offsets and settings are copied; can be repeated [default: none]
    #[arg(long, value_name = "REGEX", value_parser = pattern)]
    groups: Vec<String>,
    /// Also copy the ACLs of the topics and groups, and those of their producers' transactional ids
    #[arg(long)]
    acls: bool,
    /// Also copy the schemas of the source's registry, with their ids
    #[arg(long, value_name = "URL")]
    schema_registry: Option<String>,
    /// Let topics that already have records become read-only and continue from the source
    #[arg(long)]
    adopt_existing: bool,
}

pub(super) fn pattern(text: &str) -> Result<String, String> {
    diagnostics::names::check_name("pattern", text).map_err(|it| it.to_report().to_string())?;
    Ok(text.to_owned())
}

impl Definition {
    pub(super) fn spec(&self) -> MirrorSpec {
        MirrorSpec {
            bootstrap: self.source.clone(),
            topics: self.topics.clone(),
            exclude_topics: self.exclude_topics.clone(),
            groups: self.groups.clone(),
            acls: self.acls,
            schema_registry: self.schema_registry.clone(),
            adopt_existing: self.adopt_existing,
            ..MirrorSpec::default()
        }
    }
}

#[derive(Debug, clap::Args)]
pub(crate) struct CreateArgs {
    #[command(flatten)]
    definition: Definition,
    /// The brokers read the source's TLS and SASL settings from NAME.properties in their
    /// klamm.mirror.credentials.dir
    #[arg(long, value_name = "NAME")]
    credentials: Option<String>,
    /// Bytes per second that each broker may read from the source, such as 50Mi
    #[arg(long, value_name = "SIZE", value_parser = records::units::byte_rate)]
    rate_limit: Option<u64>,
    /// Replication factor of new topics [default: the source's or this cluster's, whichever is higher]
    #[arg(long, value_name = "COUNT")]
    replicas: Option<i16>,
    /// Delete records here when the source deletes them
    #[arg(long)]
    follow_log_start: bool,
    /// Replace the definition if the mirror exists
    #[arg(long)]
    replace: bool,
    /// Show the progress until the mirror has caught up
    #[arg(long)]
    wait: bool,
    #[command(flatten)]
    target: Target,
}

pub(super) async fn create(args: &CreateArgs, session: &Session) -> Result<(), Failure> {
    let name = &args.target.name;
    let admin = session.admin()?;
    let spec = MirrorSpec {
        credentials: args.credentials.clone(),
        rate_limit: args.rate_limit,
        replication_factor: args.replicas,
        follow_log_start: args.follow_log_start,
        ..args.definition.spec()
    };
    engine::mirror::check_spec(name, &spec).map_err(Failure::usage)?;
    if !admin.is_klamm().await? {
        return Err(Failure::new("this cluster is not Klamm, so it cannot have mirrors")
            .hint("connect to the cluster that is to hold the copy"));
    }
    let operation = if args.replace { MirrorOperation::Apply } else { MirrorOperation::Create };
    admin
        .alter_mirror(MirrorChange { spec: Some(&spec), ..MirrorChange::new(name, operation) })
        .await?;
    output::line(format_args!(
        "{} mirror {name}",
        if args.replace { "applied" } else { "created" }
    ))?;
    if spec.groups.is_empty() {
        output::note("no group offsets are copied; add --groups '.*' with --replace to copy them");
    }
    if args.wait {
        return status::wait_until_caught_up(&admin, name).await;
    }
    output::note(format_args!("follow it with `klamm mirror status {name} --wait`"));
    Ok(())
}
