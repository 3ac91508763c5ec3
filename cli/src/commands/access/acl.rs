//! `klamm acl`: lists, adds and deletes ACLs, with the shorthands of `kafka-acls`.

use std::collections::BTreeSet;

use client::Admin;
use diagnostics::names::{check_acl, operation_names, visible};
use wire::acl::{Acl, AclFilter, CLUSTER_NAME, Operation, PatternType, Permission, ResourceType};

use crate::failure::Failure;
use crate::output::{self, Format, Table};
use crate::session::Session;

#[derive(Debug, clap::Args)]
pub(crate) struct AclArgs {
    #[command(subcommand)]
    command: AclCommand,
}

#[derive(Debug, clap::Subcommand)]
enum AclCommand {
    /// List ACLs; for a resource, includes the wildcard and prefixed ones that apply to it
    #[command(visible_alias = "ls")]
    List {
        #[command(flatten)]
        selection: Selection,
        #[command(flatten)]
        output: Format,
    },
    /// Add ACLs
    #[command(visible_alias = "create")]
    Add {
        #[command(flatten)]
        change: Change,
        /// Accept names that look like mistakes, such as those with invisible characters
        #[arg(long)]
        verbatim: bool,
    },
    /// Delete the ACLs that `add` creates with the same flags
    #[command(visible_alias = "rm")]
    Delete {
        #[command(flatten)]
        change: Change,
        /// Delete every ACL of the principal or resource, including denials
        #[arg(long, conflicts_with_all = ["operation", "producer", "consumer", "deny", "host"])]
        all: bool,
    },
}

#[derive(Debug, clap::Args)]
struct Selection {
    /// Principal, such as User:alice or alice; '*' is every user
    #[arg(long, visible_alias = "user", value_name = "NAME", value_parser = principal)]
    principal: Option<String>,
    /// Topic, or '*' for all; can be repeated
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    topic: Vec<String>,
    /// Consumer group, or '*' for all; can be repeated
    #[arg(long, value_name = "ID")]
    group: Vec<String>,
    /// Transactional id, or '*' for all; can be repeated
    #[arg(long, value_name = "ID")]
    transactional_id: Vec<String>,
    /// The cluster itself
    #[arg(long, alias = "cluster")]
    cluster_resource: bool,
    /// Treat the resource names as prefixes
    #[arg(long)]
    prefixed: bool,
}

#[derive(Debug, clap::Args)]
struct Change {
    #[command(flatten)]
    selection: Selection,
    /// Operations, separated by commas, such as Read, Write, Describe or All
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = operation)]
    operation: Vec<Operation>,
    /// Write, Describe and Create on the topics; Write and Describe on transactional ids
    #[arg(long, requires = "topic", conflicts_with = "deny")]
    producer: bool,
    /// Read and Describe on the topics; Read on groups
    #[arg(long, requires = "topic", conflicts_with = "deny")]
    consumer: bool,
    /// Deny the operations; this takes precedence over ACLs that allow them
    #[arg(long)]
    deny: bool,
    /// Client IP address or CIDR range
    #[arg(long, value_name = "ADDRESS", default_value = "*")]
    host: String,
    /// Show the ACLs without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    output: Format,
}

fn principal(text: &str) -> Result<String, &'static str> {
    match text.split_once(':') {
        _ if ["", "User:"].contains(&text) => Err("the name is empty"),
        Some((kind, _)) if kind.bytes().all(|it| it.is_ascii_alphabetic()) => Ok(text.to_owned()),
        // Kept as it is, so that `add` refuses it and `delete` finds it.
        Some((kind, _)) if kind.replace(crds::invisible::is_invisible, "").trim() == "User" => {
            Ok(text.to_owned())
        }
        _ => Ok(format!("User:{text}")),
    }
}

fn operation(name: &str) -> Result<Operation, String> {
    Operation::parse(name.trim())
        .ok_or_else(|| format!("expected one of {}", operation_names(Operation::ALL)))
}

impl Selection {
    fn resources(&self) -> Vec<(ResourceType, &str, PatternType)> {
        let pattern = if self.prefixed { PatternType::Prefixed } else { PatternType::Literal };
        let named = [
            (ResourceType::Topic, &self.topic),
            (ResourceType::Group, &self.group),
            (ResourceType::TransactionalId, &self.transactional_id),
        ];
        let named = named
            .into_iter()
            .flat_map(|(kind, names)| names.iter().map(move |name| (kind, name.as_str(), pattern)));
        named
            .chain(self.cluster_resource.then_some((
                ResourceType::Cluster,
                CLUSTER_NAME,
                PatternType::Literal,
            )))
            .collect()
    }

    /// One filter per resource. `literal` is how a name is compared without `--prefixed`.
    fn filters(&self, literal: PatternType) -> Vec<AclFilter> {
        let any = AclFilter {
            principal: self.principal.clone(),
            pattern_type: self.prefixed.then_some(PatternType::Prefixed),
            ..AclFilter::default()
        };
        let filters = self.resources().into_iter().map(|(kind, name, pattern)| AclFilter {
            resource_type: Some(kind),
            resource_name: Some(name.to_owned()),
            pattern_type: Some(if pattern == PatternType::Literal { literal } else { pattern }),
            ..any.clone()
        });
        if filters.len() == 0 { vec![any] } else { filters.collect() }
    }
}

impl Change {
    fn acls(&self) -> Result<Vec<Acl>, Failure> {
        use Operation::{Create, Describe, Read, Write};
        let principal = self
            .selection
            .principal
            .as_ref()
            .ok_or_else(|| Failure::usage("--principal is required"))?;
        let mut acls = BTreeSet::new();
        for (resource_type, name, pattern_type) in self.selection.resources() {
            let (producer, consumer): (&[_], &[_]) = match resource_type {
                ResourceType::Topic => (&[Write, Describe, Create], &[Read, Describe]),
                ResourceType::Group => (&[], &[Read]),
                ResourceType::TransactionalId => (&[Write, Describe], &[]),
                _ => (&[], &[]),
            };
            let mut operations = self.operation.clone();
            if self.producer {
                operations.extend(producer);
            }
            if self.consumer {
                operations.extend(consumer);
            }
            if operations.is_empty() {
                return Err(Failure::usage(format!(
                    "no operation is given for {} {name:?}",
                    resource_type.name()
                ))
                .hint("use --operation, --producer or --consumer"));
            }
            acls.extend(operations.into_iter().map(|operation| Acl {
                resource_type,
                resource_name: name.to_owned(),
                pattern_type,
                principal: principal.clone(),
                host: self.host.clone(),
                operation,
                permission: if self.deny { Permission::Deny } else { Permission::Allow },
            }));
        }
        if acls.is_empty() {
            return Err(Failure::usage("no resource is selected")
                .hint("use --topic, --group, --transactional-id or --cluster-resource"));
        }
        Ok(acls.into_iter().collect())
    }

    fn report(&self, acls: &[Acl], verb_applied: &str, verb_dry_run: &str) -> Result<(), Failure> {
        let verb = if self.dry_run { verb_dry_run } else { verb_applied };
        output::note(format_args!("{verb} {}", output::pluralize(acls.len(), "ACL")));
        print(acls, self.output)
    }
}

pub(crate) async fn run(args: &AclArgs, session: &Session) -> Result<(), Failure> {
    let admin = session.admin()?;
    match &args.command {
        AclCommand::List { selection, output } => {
            print(&find(&admin, &selection.filters(PatternType::Match)).await?, *output)
        }
        AclCommand::Add { change, verbatim } => {
            let acls = change.acls()?;
            if !verbatim {
                acls.iter().try_for_each(check_acl)?;
            }
            if !change.dry_run {
                admin.create_acls(&acls).await?;
            }
            change.report(&acls, "added", "would add")
        }
        AclCommand::Delete { change, all } => delete(&admin, change, *all).await,
    }
}

async fn delete(admin: &Admin, change: &Change, all: bool) -> Result<(), Failure> {
    let selection = &change.selection;
    let filters = if !all {
        change.acls()?.into_iter().map(AclFilter::from).collect()
    } else if selection.principal.is_none() && selection.resources().is_empty() {
        return Err(Failure::usage("--all needs a principal or a resource"));
    } else {
        selection.filters(PatternType::Literal)
    };
    let acls = if change.dry_run {
        find(admin, &filters).await?
    } else {
        admin.delete_acls(&filters).await?
    };
    if acls.is_empty() {
        return Err(Failure::new("no ACL matches")
            .hint("compare the pattern and host with `klamm acl list`"));
    }
    change.report(&acls, "deleted", "would delete")
}

async fn find(admin: &Admin, filters: &[AclFilter]) -> Result<Vec<Acl>, Failure> {
    let mut acls = BTreeSet::new();
    for filter in filters {
        acls.extend(admin.describe_acls(filter).await?);
    }
    Ok(acls.into_iter().collect())
}

fn print(acls: &[Acl], format: Format) -> Result<(), Failure> {
    const FIELDS: [&str; 7] = [
        "principal",
        "permission",
        "operation",
        "resourceType",
        "resourceName",
        "patternType",
        "host",
    ];
    let mut table = Table::new(&[
        "PRINCIPAL",
        "PERMISSION",
        "OPERATION",
        "RESOURCE",
        "NAME",
        "PATTERN",
        "HOST",
    ]);
    let mut rows = Vec::<serde_json::Value>::new();
    for acl in acls {
        let cells = [
            acl.principal.as_str(),
            acl.permission.name(),
            acl.operation.name(),
            acl.resource_type.name(),
            &acl.resource_name,
            acl.pattern_type.name(),
            &acl.host,
        ];
        table.row(cells.map(visible));
        rows.push(FIELDS.into_iter().zip(cells).collect());
    }
    format.print(&rows, |_| table.print())
}
