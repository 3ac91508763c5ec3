//! `klamm mirror reverse`: cuts over, and makes the source follow this cluster.

use std::collections::BTreeSet;

use client::Admin;
use client::admin::mirrors::{
    DescribedMirror, MirrorChange, MirrorOperation, MirrorSpec, MirrorState,
};
use engine::metadata::outdated_features;
use engine::mirror::Selection;

use super::promote::{Conditions, cut_over, report};
use super::{SourceArgs, Target, definition_of, describe, set_state, source_failure, status};
use crate::failure::Failure;
use crate::options::with_default_port;
use crate::output::{self, Format};
use crate::session::{self, Session};

/// The length up to which names are joined into one pattern.
const PATTERN_BYTES: usize = 600;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "The mirror is replaced by one with the same name and patterns in the former source. \
                        The command can be repeated after a failure."
)]
pub(crate) struct ReverseArgs {
    /// Addresses at which the source's brokers reach this cluster [default: its advertised ones]
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', value_parser = with_default_port)]
    address: Vec<String>,
    /// The source's brokers read this cluster's TLS and SASL settings from NAME.properties in their
    /// klamm.mirror.credentials.dir
    #[arg(long, value_name = "NAME")]
    credentials: Option<String>,
    /// URL of this cluster's schema registry; required if the mirror copies schemas
    #[arg(long, value_name = "URL")]
    schema_registry: Option<String>,
    #[command(flatten)]
    conditions: Conditions,
    #[command(flatten)]
    source: SourceArgs,
    #[command(flatten)]
    target: Target,
}

pub(super) async fn reverse(args: &ReverseArgs, session: &Session) -> Result<(), Failure> {
    let name = &args.target.name;
    let admin = session.admin()?;
    let mirror = describe(&admin, name, true).await?;
    if let Some(owner) = mirror.owner.as_deref() {
        return Err(Failure::new(format!("{owner} manages mirror {name}")).hint(
            "set its state to CutOver and wait, delete it, and apply a Mirror with `existing: Adopt` to the other Cluster",
        ));
    }
    let spec = definition_of(&mirror)?;
    let source = args.source.admin(&spec.bootstrap, session)?;
    let reversed = reversed(args, &admin, with_all_topics(spec, &mirror)?).await?;
    let cluster_id = source.describe_cluster().await.map_err(source_failure)?.cluster_id;
    if mirror.source_cluster_id.as_deref() != Some(&cluster_id) {
        return Err(Failure::new(format!(
            "cluster {cluster_id} is not the one that mirror {name} has copied from"
        )));
    }
    if !source.is_klamm().await.map_err(source_failure)? {
        return Err(Failure::new("the source is not Klamm")
            .hint("use `klamm mirror cutover` to move without a way back"));
    }
    let levels = source.finalized_levels().await.map_err(source_failure)?;
    if outdated_features(|name| levels.get(name).copied()).next().is_some() {
        return Err(Failure::new("the source has not finalized release 0.4.0 or a later one")
            .hint("upgrade it, and run `klamm cluster finalize` there"));
    }
    warn_of_new_topics(&admin, &source, &reversed).await?;
    // A paused mirror changes nothing, and shows that the source accepts the definition.
    let existing = source.describe_mirrors(Some(name), false).await.map_err(source_failure)?.pop();
    if existing.as_ref().is_some_and(|it| {
        definition_of(it)
            .is_ok_and(|it| (&it.topics, it.adopt_existing) != (&reversed.topics, true))
    }) {
        return Err(Failure::new(format!("the source has another mirror {name}"))
            .hint("delete it there first"));
    }
    let change = MirrorChange {
        spec: Some(&reversed),
        state: Some(MirrorState::Paused),
        ..MirrorChange::new(name, MirrorOperation::Apply)
    };
    source.alter_mirror(change).await.map_err(source_failure)?;
    let promoted = match cut_over(&admin, name, None, &args.conditions).await {
        Ok(promoted) => promoted,
        Err(failure) => {
            let removal = MirrorChange::new(name, MirrorOperation::Delete);
            if let Err(error) = source.alter_mirror(removal).await {
                output::warning(format_args!(
                    "the source keeps a paused mirror {name}, which does nothing: {error}"
                ));
            }
            return Err(failure);
        }
    };
    report(&promoted, Format::Text)?;
    let follow = async {
        set_state(&source, name, MirrorState::Mirroring).await?;
        status::wait_until_caught_up(&source, name).await
    };
    follow.await.map_err(|failure| {
        Failure::new(format!(
            "this cluster is writable, but the source does not follow it: {}",
            failure.message()
        ))
        .hint("see `mirror status` there, fix the cause or run `mirror repair` there, and repeat this command")
    })?;
    admin.alter_mirror(MirrorChange::new(name, MirrorOperation::Delete)).await.map_err(
        |error| {
            Failure::new(error)
                .context("the direction is reversed, but this cluster keeps its finished mirror")
                .hint(format!("remove it with `klamm mirror delete {name}`"))
        },
    )?;
    output::line(format_args!(
        "mirror {name} now runs in the former source, whose topics are read-only"
    ))
}

/// Names the standby's own topics, and those that the source has deleted.
async fn warn_of_new_topics(
    admin: &Admin,
    source: &Admin,
    spec: &MirrorSpec,
) -> Result<(), Failure> {
    let selection = Selection::new(spec).map_err(Failure::new)?;
    let there = source.cluster().metadata(None).await.map_err(source_failure)?;
    for name in admin.cluster().metadata(None).await?.topics.keys() {
        if selection.has_topic(name) && !there.topics.contains_key(name) {
            output::warning(format_args!(
                "topic {name} is only here; it is copied too, and becomes read-only here at the next reversal"
            ));
        }
    }
    Ok(())
}

/// Adds the mirror's topics that no longer match, which would otherwise be writable in both clusters.
fn with_all_topics(mut spec: MirrorSpec, mirror: &DescribedMirror) -> Result<MirrorSpec, Failure> {
    let unmatched = |spec: &MirrorSpec| -> Result<Vec<&str>, Failure> {
        let selection = Selection::new(spec).map_err(Failure::new)?;
        Ok(mirror
            .topics
            .iter()
            .map(|topic| &*topic.name)
            .filter(|name| !selection.has_topic(name))
            .collect())
    };
    let included = MirrorSpec { exclude_topics: Vec::new(), ..spec.clone() };
    let mut patterns: Vec<String> = Vec::new();
    for name in unmatched(&included)?.iter().map(|name| name.replace('.', r"\.")) {
        match patterns.last_mut().filter(|pattern| pattern.len() + name.len() < PATTERN_BYTES) {
            Some(pattern) => pattern.extend(["|", &name]),
            None => patterns.push(name),
        }
    }
    spec.topics.extend(patterns);
    for name in unmatched(&spec)? {
        output::warning(format_args!(
            "topic {name} is excluded, so both clusters will accept writes to it"
        ));
    }
    Ok(spec)
}

async fn reversed(
    args: &ReverseArgs,
    admin: &Admin,
    spec: MirrorSpec,
) -> Result<MirrorSpec, Failure> {
    if spec.schema_registry.is_some() && args.schema_registry.is_none() {
        return Err(Failure::usage("the mirror copies schemas")
            .hint("give this cluster's registry with --schema-registry"));
    }
    let mut bootstrap = args.address.clone();
    if bootstrap.is_empty() && session::forwarded_bootstrap().is_some() {
        return Err(Failure::usage("the source cannot reach this cluster through a port forward")
            .hint("give a listener's address with --address; `kubectl klamm status` lists them"));
    }
    if bootstrap.is_empty() {
        bootstrap = admin
            .describe_cluster()
            .await?
            .brokers
            .into_iter()
            .map(|it| it.address)
            .take(5)
            .collect();
    }
    let (credentials, schema_registry) = (args.credentials.clone(), args.schema_registry.clone());
    let accepted = BTreeSet::new();
    Ok(MirrorSpec {
        bootstrap,
        credentials,
        schema_registry,
        adopt_existing: true,
        accepted,
        ..spec
    })
}
