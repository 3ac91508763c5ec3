//! `klamm schema import`: copies another registry. It can be repeated.

use std::collections::BTreeSet;

use client::Admin;
use client::admin::schemas::escape;
use serde_json::{Value, json};

use super::source::{Source, SourceArgs};
use super::{Common, get, items, text, versions_path};
use crate::failure::Failure;
use crate::output::counted;
use crate::session;

#[derive(Debug, clap::Args)]
pub(crate) struct ImportArgs {
    #[command(flatten)]
    source: SourceArgs,
    #[command(flatten)]
    common: Common,
}

struct Contents {
    /// Each with whether it is soft-deleted, after those that it references.
    versions: Vec<(Value, bool)>,
    /// Each with its path.
    configs: Vec<(String, Value)>,
}

pub(super) async fn run(args: &ImportArgs) -> Result<(), Failure> {
    let (source, admin) = (Source::new(&args.source, session::world())?, args.common.admin()?);
    let mut previous = get(&admin, "/mode").await?;
    if previous["mode"] == "IMPORT" {
        // An earlier import was killed.
        previous["mode"] = "READWRITE".into();
    }
    let contents = read(&source).await?;
    admin.registry("PUT", "/mode?force=true", &json!({"mode": "IMPORT"})).await?;
    let written = tokio::select! {
        biased;
        _ = session::stop_asked() => Err(Failure::new("the import was interrupted")),
        written = write(&admin, &contents) => written,
    };
    let restored = admin.registry("PUT", "/mode", &previous).await;
    written
        .map_err(|it| it.or_hint("what was imported is kept, and the import can be repeated"))?;
    restored?;
    let count = contents.versions.len();
    args.common
        .print(&json!({"versions": count}), &format!("imported {}", counted(count, "version")))
}

async fn read(source: &Source) -> Result<Contents, Failure> {
    let subjects = source.get("/subjects?deleted=true").await?;
    let subjects = subjects
        .as_array()
        .ok_or_else(|| Failure::new("the URL is not that of a schema registry"))?;
    let (mut versions, mut configs) =
        (Vec::new(), vec![("/config".to_owned(), source.get("/config").await?)]);
    for subject in subjects.iter().map(text) {
        let (path, config) = (versions_path(subject), format!("/config/{}", escape(subject)));
        // In this order, a version that is registered meanwhile is not taken for a deleted one.
        let (all, live) =
            (source.get(&format!("{path}?deleted=true")).await?, source.get(&path).await?);
        for number in items(&all) {
            versions.push((
                source.get(&format!("{path}/{number}?deleted=true")).await?,
                !items(&live).contains(number),
            ));
        }
        configs.push((config.clone(), source.get(&config).await?));
    }
    Ok(Contents { versions: in_reference_order(versions)?, configs })
}

fn in_reference_order(mut pending: Vec<(Value, bool)>) -> Result<Vec<(Value, bool)>, Failure> {
    let (mut ordered, mut placed) = (Vec::new(), BTreeSet::new());
    while let Some(first) = pending.first().map(|(it, _)| name(it)) {
        let before = ordered.len();
        ordered.extend(pending.extract_if(.., |(it, _)| {
            items(&it["references"]).iter().all(|it| placed.contains(&name(it)))
        }));
        if ordered.len() == before {
            return Err(Failure::new(format!(
                "{first} has a reference that the other registry lacks"
            )));
        }
        placed.extend(ordered[before..].iter().map(|(it, _)| name(it)));
    }
    Ok(ordered)
}

fn name(version: &Value) -> String {
    format!("version {} of {}", version["version"], version["subject"])
}

async fn write(admin: &Admin, Contents { versions, configs }: &Contents) -> Result<(), Failure> {
    for (version, _) in versions {
        let registered =
            admin.registry("POST", &versions_path(text(&version["subject"])), version).await;
        registered
            .map_err(|error| Failure::new(format!("cannot import {}: {error}", name(version))))?;
    }
    for (version, _) in versions.iter().rev().filter(|(_, is_deleted)| *is_deleted) {
        admin
            .registry(
                "DELETE",
                &format!("{}/{}", versions_path(text(&version["subject"])), version["version"]),
                &Value::Null,
            )
            .await?;
    }
    for (path, config) in configs.iter().filter(|(_, config)| config.is_object()) {
        let (level, normalize) = (&config["compatibilityLevel"], &config["normalize"]);
        admin
            .registry("PUT", path, &json!({"compatibility": level, "normalize": normalize}))
            .await?;
    }
    Ok(())
}
