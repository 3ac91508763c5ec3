//! `klamm get`: shows resources with their conditions, as last saved by `klamm up`. If `klamm up`
//! is not running, it queries the brokers.

use std::path::PathBuf;

use clap::ValueEnum;
use crds::{Kind, Resource};
use serde_json::json;

use crate::commands::{group, topic};
use crate::failure::Failure;
use crate::output::{self, Format, Table};
use crate::session::{self, Session};
use crate::status_file::{self, StatusFile};

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Resources are read from the status.json of a `klamm up` that runs in this \
                  directory or in --data-dir. If there is none, the brokers are queried."
)]
pub(crate) struct GetArgs {
    /// Kind of resource
    #[arg(default_value = "all")]
    kind: KindArg,
    /// Show only resources with this name
    name: Option<String>,
    /// Data directory of `klamm up` [default: every directory in .klamm]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    #[command(flatten)]
    output: Format,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum KindArg {
    All,
    #[value(alias = "cluster", alias = "klc")]
    Clusters,
    #[value(alias = "topic", alias = "klt")]
    Topics,
    #[value(alias = "group", alias = "consumergroups", alias = "consumergroup", alias = "klg")]
    Groups,
    #[value(alias = "user", alias = "klu")]
    Users,
    #[value(alias = "schema", alias = "kls")]
    Schemas,
    #[value(alias = "mirror", alias = "klm")]
    Mirrors,
    #[value(alias = "connect", alias = "klcn")]
    Connects,
    #[value(alias = "connector", alias = "klcr")]
    Connectors,
}

impl KindArg {
    fn includes(self, kind: Kind) -> bool {
        match self {
            Self::All => true,
            Self::Users => kind == Kind::User,
            Self::Schemas => kind == Kind::Schema,
            Self::Mirrors => kind == Kind::Mirror,
            Self::Connects => kind == Kind::Connect,
            Self::Connectors => kind == Kind::Connector,
            Self::Clusters => kind == Kind::Cluster,
            Self::Topics => kind == Kind::Topic,
            Self::Groups => kind == Kind::ConsumerGroup,
        }
    }
}

/// Prints the selected resources.
pub(crate) async fn run(args: &GetArgs, session: &Session) -> Result<(), Failure> {
    let world = session::world();
    let files = status_file::find(&*world.disk, args.data_dir.as_deref())?;
    if files.is_empty() {
        return from_brokers(args, session).await;
    }
    files.iter().flat_map(|file| &file.file_errors).for_each(output::warning);
    let selected: Vec<(&StatusFile, &Resource)> = files
        .iter()
        .flat_map(|file| file.resources.iter().map(move |resource| (file, resource)))
        .filter(|(_, resource)| args.kind.includes(resource.kind()))
        .filter(|(_, it)| args.name.as_ref().is_none_or(|name| it.key().name == *name))
        .collect();
    if selected.is_empty() && args.name.is_some() {
        return Err(Failure::new(format!(
            "resource {} not found",
            args.name.as_deref().unwrap_or_default()
        ))
        .hint("list the resources with `klamm get`"));
    }
    match args.output {
        Format::Json => {
            let items: Vec<_> = selected.iter().map(|(_, it)| Resource::to_json(it)).collect();
            output::json(&items)
        }
        Format::Text => print(&selected),
    }
}

fn print(selected: &[(&StatusFile, &Resource)]) -> Result<(), Failure> {
    let mut is_first = true;
    for kind in Kind::ALL {
        let mut table = table(kind);
        let mut is_empty = true;
        for (file, resource) in selected.iter().filter(|(_, it)| it.kind() == kind) {
            let mut cells = row(resource);
            if file.unmanaged.contains(&resource.key().to_string()) {
                cells.push("unmanaged: not declared in any file".to_owned());
            }
            table.row(cells);
            is_empty = false;
        }
        if !is_empty {
            if !is_first {
                output::line("")?;
            }
            table.print()?;
            is_first = false;
        }
    }
    Ok(())
}

/// Returns an empty table with the columns of a kind, as `kubectl get` shows them.
pub(crate) fn table(kind: Kind) -> Table {
    Table::new(match kind {
        Kind::Cluster => {
            &["CLUSTER", "READY", "BROKERS", "DESIRED", "STATUS", "BOOTSTRAP", "MESSAGE"]
        }
        Kind::Schema => &["SCHEMA", "CLUSTER", "SUBJECT", "VERSION", "READY", "STATUS", "MESSAGE"],
        Kind::Mirror => &["MIRROR", "CLUSTER", "STATE", "LAG", "READY", "STATUS", "MESSAGE"],
        Kind::Connect => &["CONNECT", "CLUSTER", "WORKERS", "READY", "STATUS", "MESSAGE"],
        Kind::Connector => &["CONNECTOR", "CONNECT", "TYPE", "TASKS", "READY", "STATUS", "MESSAGE"],
        Kind::User => &["USER", "CLUSTER", "PRINCIPAL", "SECRET", "READY", "STATUS", "MESSAGE"],
        Kind::Topic => {
            &["TOPIC", "CLUSTER", "PARTITIONS", "REPLICAS", "READY", "STATUS", "MESSAGE"]
        }
        Kind::ConsumerGroup => {
            &["GROUP", "CLUSTER", "STATE", "MEMBERS", "LAG", "RESET", "READY", "STATUS", "MESSAGE"]
        }
    })
}

/// Returns a resource's row in the table of its kind.
pub(crate) fn row(resource: &Resource) -> Vec<String> {
    let (ready, status, message) = status_file::ready_columns(resource);
    let number = |number: Option<i32>| number.map_or(String::new(), |number| number.to_string());
    let name = resource.key().name;
    match resource {
        Resource::Cluster(it) => {
            let resource_status = it.status.clone().unwrap_or_default();
            let bootstrap = resource_status.listeners.first().map(|it| it.bootstrap.clone());
            let brokers = resource_status.ready_replicas.to_string();
            let desired = it.spec.node_count().to_string();
            vec![name, ready, brokers, desired, status, bootstrap.unwrap_or_default(), message]
        }
        Resource::Schema(it) => {
            let version = it
                .status
                .as_ref()
                .and_then(|it| it.version)
                .map_or(String::new(), |it| it.to_string());
            vec![
                name,
                it.spec.cluster_ref.name.clone(),
                it.subject(),
                version,
                ready,
                status,
                message,
            ]
        }
        Resource::Mirror(it) => {
            let observed = it.status.clone().unwrap_or_default();
            let lag = observed.lag.map_or(String::new(), |lag| lag.records.to_string());
            let (cluster, state) =
                (it.spec.cluster_ref.name.clone(), observed.state.unwrap_or_default());
            vec![name, cluster, state, lag, ready, status, message]
        }
        Resource::Connect(it) => {
            let workers = number(it.status.as_ref().map(|it| it.ready_replicas));
            vec![name, it.spec.cluster_ref.name.clone(), workers, ready, status, message]
        }
        Resource::Connector(it) => {
            let observed = it.status.clone().unwrap_or_default();
            let tasks = format!("{}/{}", observed.running_tasks, observed.tasks.len());
            vec![
                name,
                it.spec.connect_ref.name.clone(),
                observed.type_.unwrap_or_default(),
                tasks,
                ready,
                status,
                message,
            ]
        }
        Resource::User(it) => {
            let resource_status = it.status.clone().unwrap_or_default();
            let (principal, secret) = (
                resource_status.principal.unwrap_or_default(),
                resource_status.secret_name.unwrap_or_default(),
            );
            vec![name, it.spec.cluster_ref.name.clone(), principal, secret, ready, status, message]
        }
        Resource::Topic(it) => {
            let resource_status = it.status.clone().unwrap_or_default();
            let (partitions, replicas) =
                (number(resource_status.partitions), number(resource_status.replicas));
            let cluster = it.spec.cluster_ref.name.clone();
            vec![name, cluster, partitions, replicas, ready, status, message]
        }
        Resource::ConsumerGroup(it) => {
            let resource_status = it.status.clone().unwrap_or_default();
            let state = resource_status.state.map_or(String::new(), |state| format!("{state:?}"));
            let lag = resource_status.lag.map_or(String::new(), |lag| lag.total.to_string());
            let reset = resource_status
                .last_reset
                .map_or(String::new(), |last| format!("{:?}", last.phase));
            let (cluster, members) =
                (it.spec.cluster_ref.name.clone(), resource_status.members.to_string());
            vec![name, cluster, state, members, lag, reset, ready, status, message]
        }
    }
}

async fn from_brokers(args: &GetArgs, session: &Session) -> Result<(), Failure> {
    if args.kind == KindArg::Schemas {
        return Err(Failure::new("Schema resources need a running `klamm up`")
            .hint("set --data-dir, or list the subjects with `klamm schema list`"));
    }
    if args.kind == KindArg::Mirrors {
        return Err(Failure::new("Mirror resources need a running `klamm up`")
            .hint("set --data-dir, or ask the brokers with `klamm mirror status`"));
    }
    if matches!(args.kind, KindArg::Connects | KindArg::Connectors) {
        return Err(Failure::new("Connect and Connector resources need a running `klamm up`")
            .hint("set --data-dir"));
    }
    if args.kind == KindArg::Users {
        return Err(Failure::new("User resources need a running `klamm up`")
            .hint("set --data-dir, or list the brokers' credentials with `klamm user list`"));
    }
    let admin = session.admin()?;
    let cluster = admin.describe_cluster().await?;
    let is_selected = |name: &str| args.name.as_deref().is_none_or(|filter| filter == name);
    let mut topics = Vec::new();
    if args.kind.includes(Kind::Topic) {
        topics = topic::gather(&admin, false).await?;
        topics.retain(|row| is_selected(&row.name));
    }
    let mut groups = Vec::new();
    if args.kind.includes(Kind::ConsumerGroup) {
        groups = group::gather(&admin, None).await?;
        groups.retain(|row| is_selected(&row.name));
    }
    let addresses: Vec<_> = cluster.brokers.iter().map(|it| it.address.clone()).collect();
    if args.output == Format::Json {
        let id = &cluster.cluster_id;
        let cluster = json!({ "clusterId": id, "brokers": addresses });
        return output::json(&json!({ "cluster": cluster, "topics": topics, "groups": groups }));
    }
    if args.kind.includes(Kind::Cluster) {
        let mut table = Table::new(&["CLUSTER", "BROKERS", "BOOTSTRAP"]);
        let brokers = addresses.len().to_string();
        table.row([cluster.cluster_id, brokers, addresses.join(",")]);
        table.print()?;
    }
    if !topics.is_empty() {
        output::line("")?;
        topic::table(&topics).print()?;
    }
    if !groups.is_empty() {
        output::line("")?;
        group::table(&groups).print()?;
    }
    Ok(())
}
