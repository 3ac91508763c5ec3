//! `klamm quota`: limits by user, client id or IP address.

use std::net::IpAddr;

use client::Admin;
use client::admin::QuotaEntity;
use diagnostics::names::{check_name, visible};
use serde_json::json;

use crate::failure::Failure;
use crate::output::{self, Format, Table};
use crate::session::Session;

const KEYS: [&str; 4] =
    ["producer_byte_rate", "consumer_byte_rate", "request_percentage", "connection_creation_rate"];

#[derive(Debug, clap::Args)]
pub(crate) struct QuotaArgs {
    #[command(subcommand)]
    command: QuotaCommand,
}

#[derive(Debug, clap::Subcommand)]
enum QuotaCommand {
    /// List quotas
    #[command(visible_alias = "ls")]
    List {
        #[command(flatten)]
        entity: EntityArgs,
        #[command(flatten)]
        output: Format,
    },
    /// Set quotas, which apply to each broker separately
    Set {
        #[command(flatten)]
        entity: EntityArgs,
        #[command(flatten)]
        limits: Limits,
        /// Accept names that look like mistakes, such as those with invisible characters
        #[arg(long)]
        verbatim: bool,
    },
    /// Delete quotas
    #[command(visible_alias = "rm")]
    Delete {
        #[command(flatten)]
        entity: EntityArgs,
        /// Delete only these quotas
        #[arg(value_parser = KEYS)]
        quotas: Vec<String>,
    },
}

#[derive(Debug, clap::Args)]
struct EntityArgs {
    /// User name, without the `User:` prefix
    #[arg(long, value_name = "NAME", group = "users")]
    user: Option<String>,
    /// Each user without a quota of its own
    #[arg(long, group = "users")]
    default_user: bool,
    /// Client id
    #[arg(long, value_name = "ID", group = "clients")]
    client_id: Option<String>,
    /// Each client id without a quota of its own
    #[arg(long, group = "clients")]
    default_client_id: bool,
    /// IP address
    #[arg(long, value_name = "ADDRESS", conflicts_with_all = ["users", "clients"])]
    ip: Option<IpAddr>,
    /// Each IP address without a quota of its own
    #[arg(long, conflicts_with_all = ["users", "clients", "ip"])]
    default_ip: bool,
}

#[derive(Debug, clap::Args)]
#[group(required = true)]
struct Limits {
    /// Bytes produced per second, such as 10Mi
    #[arg(long, value_name = "SIZE", value_parser = byte_rate)]
    producer_byte_rate: Option<f64>,
    /// Bytes fetched per second
    #[arg(long, value_name = "SIZE", value_parser = byte_rate)]
    consumer_byte_rate: Option<f64>,
    /// Time spent on requests, in percent of one thread
    #[arg(long, value_name = "PERCENT", value_parser = percentage)]
    request_percentage: Option<f64>,
    /// New connections per second
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(i32).range(1..))]
    connection_creation_rate: Option<i32>,
}

fn byte_rate(text: &str) -> Result<f64, String> {
    match records::units::byte_rate(text) {
        Ok(bytes @ 1..) => Ok(bytes as f64),
        _ => Err("expected a positive size, such as 500k or 10Mi".to_owned()),
    }
}

fn percentage(text: &str) -> Result<f64, &'static str> {
    let number = text.trim_end_matches('%').parse::<f64>().ok();
    number.filter(|it| it.is_finite() && *it > 0.0).ok_or("expected a positive number")
}

impl EntityArgs {
    fn filter(&self) -> QuotaEntity {
        let parts = [
            ("user", self.user.clone(), self.default_user),
            ("client-id", self.client_id.clone(), self.default_client_id),
            ("ip", self.ip.map(|ip| ip.to_string()), self.default_ip),
        ];
        let given = parts.into_iter().filter(|(_, name, is_default)| name.is_some() || *is_default);
        given.map(|(kind, name, _)| (kind.to_owned(), name)).collect()
    }

    fn required(&self) -> Result<QuotaEntity, Failure> {
        if self.user.as_ref().is_some_and(|name| name.starts_with("User:")) {
            output::warning("quotas match the user name without the `User:` prefix of ACLs");
        }
        Some(self.filter()).filter(|entity| !entity.is_empty()).ok_or_else(|| {
            Failure::usage("no entity is selected")
                .hint("use --user, --client-id, --ip or a --default flag")
        })
    }
}

fn describe(entity: &QuotaEntity) -> String {
    let parts = entity
        .iter()
        .rev()
        .map(|(kind, name)| format!("{kind}={}", visible(name.as_deref().unwrap_or("<default>"))));
    parts.collect::<Vec<_>>().join(" ")
}

pub(crate) async fn run(args: &QuotaArgs, session: &Session) -> Result<(), Failure> {
    let admin = session.admin()?;
    match &args.command {
        QuotaCommand::List { entity, output } => list(&admin, &entity.filter(), *output).await,
        QuotaCommand::Set { entity, limits, verbatim } => {
            let entity = entity.required()?;
            if !verbatim {
                for (kind, name) in &entity {
                    check_name(kind, name.as_deref().unwrap_or_default())?;
                }
            }
            let values = [
                limits.producer_byte_rate,
                limits.consumer_byte_rate,
                limits.request_percentage,
                limits.connection_creation_rate.map(f64::from),
            ];
            let changes: Vec<_> =
                KEYS.into_iter().zip(values).filter(|(_, it)| it.is_some()).collect();
            admin.alter_quotas(&entity, &changes).await?;
            output::line(format_args!(
                "set {} for {}",
                output::pluralize(changes.len(), "quota"),
                describe(&entity)
            ))
        }
        QuotaCommand::Delete { entity, quotas } => {
            let entity = entity.required()?;
            let stored = admin.describe_quotas(&entity).await?.remove(&entity).unwrap_or_default();
            let selected = stored.keys().filter(|key| quotas.is_empty() || quotas.contains(key));
            let changes: Vec<_> = selected.map(|key| (key.as_str(), None)).collect();
            if changes.is_empty() {
                return Err(Failure::new(format!("{} has no such quota", describe(&entity)))
                    .hint("see `klamm quota list`"));
            }
            admin.alter_quotas(&entity, &changes).await?;
            output::line(format_args!(
                "deleted {} of {}",
                output::pluralize(changes.len(), "quota"),
                describe(&entity)
            ))
        }
    }
}

async fn list(admin: &Admin, filter: &QuotaEntity, format: Format) -> Result<(), Failure> {
    let (mut table, mut rows) = (Table::new(&["ENTITY", "QUOTA", "LIMIT"]), Vec::new());
    for (entity, quotas) in admin.describe_quotas(filter).await? {
        for (key, &value) in &quotas {
            let limit = if key.ends_with("byte_rate") {
                format!("{}/s", output::bytes(value as i64))
            } else {
                value.to_string()
            };
            table.row([&describe(&entity), key, &limit]);
        }
        rows.push(json!({ "entity": entity, "quotas": quotas }));
    }
    format.print(&rows, |_| table.print())
}
