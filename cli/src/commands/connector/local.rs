//! Finds a Connector and its worker under `klamm up`.

use std::path::PathBuf;

use crds::Resource;
use operator::connect::{PROPERTIES_FILE, login, settings_secret_name};

use super::ConnectorCommand;
use crate::failure::Failure;
use crate::{session, status_file, user_file};

#[derive(Debug, clap::Args)]
pub(crate) struct LocalArgs {
    #[command(subcommand)]
    command: ConnectorCommand,
    /// Data directory of `klamm up` [default: .klamm/CLUSTER]
    #[arg(long, global = true, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Namespace of the Connector; required if several have one of this name
    #[arg(short, long, global = true, value_name = "NAMESPACE")]
    namespace: Option<String>,
}

pub(crate) fn run_local(args: &LocalArgs) -> Result<(), Failure> {
    let disk = session::world().disk;
    let hint = "set --data-dir to that of a running `klamm up`; on Kubernetes, use `kubectl klamm connector`";
    let dir = match &args.data_dir {
        Some(dir) if status_file::is_running(&*disk, dir) => dir.clone(),
        Some(dir) => {
            return Err(
                Failure::new(format!("`klamm up` is not running in {}", dir.display())).hint(hint)
            );
        }
        None => status_file::single_running_dir(&*disk).map_err(|failure| failure.hint(hint))?,
    };
    let resources = status_file::read(&*disk, &dir)?.unwrap_or_default().resources;
    let name = args.command.name();
    let mut found = resources.iter().filter(|resource| {
        let key = resource.key();
        key.kind == crds::Kind::Connector
            && key.name == name
            && args.namespace.as_ref().is_none_or(|wanted| *wanted == key.namespace)
    });
    let Some(Resource::Connector(connector)) = found.next() else {
        return Err(Failure::new(format!("there is no Connector {name}"))
            .hint("list them with `klamm get connectors`"));
    };
    if found.next().is_some() {
        return Err(Failure::usage(format!("several namespaces have a Connector {name}"))
            .hint("select one with --namespace"));
    }
    let key = connector.connect_key();
    let no_worker =
        || Failure::new(format!("{key} has no ready worker")).hint("see `klamm get connects`");
    let Some(Resource::Connect(connect)) = resources.iter().find(|resource| resource.key() == key)
    else {
        return Err(no_worker());
    };
    if connect.status.as_ref().is_none_or(|status| status.ready_replicas == 0) {
        return Err(no_worker());
    }
    let secrets = dir.join("secrets").join(&key.namespace);
    let read = |secret: String, file: &str| {
        user_file::text(&secrets.join(secret).join(file)).map_err(Failure::new)
    };
    let settings = read(settings_secret_name(connect), PROPERTIES_FILE)?;
    let port = settings
        .lines()
        .find_map(|line| line.strip_prefix("listeners=")?.rsplit(':').next()?.parse().ok());
    let password = read(login::secret_name(connect), login::PASSWORD_KEY)?;
    super::run(&args.command, connector, port.ok_or_else(no_worker)?, Some(password))
}
