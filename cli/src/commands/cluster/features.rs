//! `klamm cluster features` and `finalize`.

use client::Admin;
use client::admin::FeatureDescription;
use error_report::{ErrorReport, hinted};
use serde::Serialize;

use crate::failure::Failure;
use crate::output::{self, Format, Table};
use crate::session::Session;

/// The feature that `--level` refers to by default.
const METADATA_VERSION: &str = "klamm.metadata.version";

#[derive(Debug, clap::Args)]
pub(super) struct FeaturesArgs {
    #[command(flatten)]
    output: Format,
}

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Upgrade the brokers one at a time first. You can roll back until the new level \
                  is finalized; after that, brokers that do not support it cannot join. A level \
                  cannot be lowered."
)]
pub(super) struct FinalizeArgs {
    /// Target level [default: the highest that all brokers support]
    #[arg(long)]
    level: Option<i16>,
    /// Feature name [default: all features, or klamm.metadata.version with --level]
    #[arg(long, value_name = "NAME")]
    feature: Option<String>,
    /// Validate the change without applying it
    #[arg(long)]
    dry_run: bool,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Row {
    feature: String,
    finalized: i16,
    #[serde(rename = "newestOfAll")]
    max_common_level: Option<i16>,
    brokers: Vec<BrokerRow>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct BrokerRow {
    id: i32,
    min: Option<i16>,
    max: Option<i16>,
}

fn row((feature, description): (String, FeatureDescription)) -> Row {
    let broker = |(id, levels): (&i32, &Option<(i16, i16)>)| BrokerRow {
        id: *id,
        min: levels.map(|(min, _)| min),
        max: levels.map(|(_, max)| max),
    };
    Row {
        feature,
        finalized: description.finalized,
        max_common_level: description.max_common_level(),
        brokers: description.brokers.iter().map(broker).collect(),
    }
}

pub(super) async fn features(args: &FeaturesArgs, session: &Session) -> Result<(), Failure> {
    let mut features = Vec::from_iter(session.admin()?.features().await?);
    // Existing scripts expect the metadata version in the first row.
    features.sort_by_key(|(name, _)| name != METADATA_VERSION);
    let rows: Vec<Row> = features.into_iter().map(row).collect();
    if args.output == Format::Json {
        return output::json(&rows);
    }
    let mut table = Table::new(&["FEATURE", "FINALIZED", "HIGHEST COMMON", "BROKERS"]);
    for row in rows {
        let max_common = row.max_common_level.map_or("none".to_owned(), |level| level.to_string());
        let brokers = row.brokers.iter().map(|it| match (it.min, it.max) {
            (Some(min), Some(max)) => format!("{}: {min} to {max}", it.id),
            _ => format!("{}: none", it.id),
        });
        let brokers = brokers.collect::<Vec<_>>().join(", ");
        table.row([row.feature, row.finalized.to_string(), max_common, brokers]);
    }
    table.print()
}

pub(super) async fn finalize(args: &FinalizeArgs, session: &Session) -> Result<(), Failure> {
    let admin = session.admin()?;
    finalize_feature(&admin, args.feature.as_deref().unwrap_or(METADATA_VERSION), args).await?;
    if args.feature.is_none() && args.level.is_none() {
        for (name, description) in admin.features().await? {
            if name != METADATA_VERSION
                && description.max_common_level() > Some(description.finalized)
            {
                finalize_feature(&admin, &name, args).await?;
            }
        }
    }
    Ok(())
}

async fn finalize_feature(
    admin: &Admin,
    feature: &str,
    args: &FinalizeArgs,
) -> Result<(), Failure> {
    let description = describe_feature(admin, feature).await?;
    let level = args.level.or_else(|| description.max_common_level()).ok_or_else(|| {
        Failure::new(format!("no level of {feature} is supported by all brokers"))
            .hint("list the supported levels with `klamm cluster features`")
    })?;
    admin.update_feature(feature, level, args.dry_run).await?;
    if let Some(warning) = held_back(feature, &description)
        && args.level.is_none()
    {
        output::warning(warning);
    }
    let from = description.finalized;
    output::line(match (args.dry_run, from == level) {
        (_, true) => format!("{feature} is already finalized at level {level}"),
        (true, false) => format!("{feature} would go from level {from} to {level}"),
        (false, false) => format!("{feature} went from level {from} to {level}"),
    })
}

/// Names the brokers that keep a feature below the highest level of the others, if there are any.
fn held_back(feature: &str, description: &FeatureDescription) -> Option<ErrorReport> {
    let highest = |levels: &Option<(i16, i16)>| levels.map_or(0, |(_, max)| max);
    let newest = description.brokers.values().map(highest).max()?;
    let older = description.brokers.iter().filter(|(_, levels)| highest(levels) < newest);
    let ids: Vec<String> = older.map(|(id, _)| id.to_string()).collect();
    (!ids.is_empty()).then(|| {
        hinted(
            format!("broker(s) {} do not support level {newest} of {feature}", ids.join(", ")),
            "upgrade them, and finalize again",
        )
    })
}

async fn describe_feature(admin: &Admin, feature: &str) -> Result<FeatureDescription, Failure> {
    admin.features().await?.remove(feature).ok_or_else(|| {
        Failure::new(format!("no broker supports the feature {feature}"))
            .hint("list the features with `klamm cluster features`")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brokers_that_are_not_upgraded_are_named() {
        let warning = |highest: [i16; 3]| {
            let brokers = (1..).zip(highest.map(|max| Some((1, max)))).collect();
            held_back(METADATA_VERSION, &FeatureDescription { finalized: 9, brokers })
        };
        assert_eq!(warning([12, 12, 12]), None);
        let mixed = warning([12, 9, 9]).expect("two brokers are older").message;
        assert!(mixed.starts_with("broker(s) 2, 3 do not support level 12 of klamm."), "{mixed}");
    }
}
