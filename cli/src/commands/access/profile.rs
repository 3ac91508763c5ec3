//! `klamm profile`: connection settings saved under a name.

#![expect(clippy::disallowed_methods, reason = "world::Disk cannot set a file's permissions")]

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::Path;

use serde_json::json;

use crate::failure::Failure;
use crate::options::ConnectionArgs;
use crate::output::{self, Format, Table};
use crate::security::{self, files};
use crate::session;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum ProfileCommand {
    /// Save the bootstrap servers and security settings of this command line
    Save {
        /// Profile name
        name: String,
        /// Replace an existing profile
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        connect: ConnectionArgs,
    },
    /// Make a profile the default for commands that name no servers, profile or properties file
    Use {
        /// Profile name
        #[arg(required_unless_present = "none")]
        name: Option<String>,
        /// Use no profile by default
        #[arg(long, conflicts_with = "name")]
        none: bool,
    },
    /// List profiles
    #[command(visible_alias = "ls")]
    List {
        #[command(flatten)]
        output: Format,
    },
    /// Delete a profile
    #[command(visible_alias = "rm")]
    Delete {
        /// Profile name
        name: String,
    },
}

pub(crate) fn run(command: &ProfileCommand) -> Result<(), Failure> {
    match command {
        ProfileCommand::Save { name, force, connect } => save(name, *force, connect),
        ProfileCommand::Use { name, .. } => set_default(name.as_deref()),
        ProfileCommand::List { output } => list(*output),
        ProfileCommand::Delete { name } => {
            let path = files::existing_profile(name)?;
            fs::remove_file(&path).map_err(|error| {
                Failure::new(format!("cannot delete {}: {error}", path.display()))
            })?;
            output::line(format_args!("deleted profile {name}"))?;
            if files::default_profile()?.as_ref() == Some(name) {
                set_default(None)
            } else {
                Ok(())
            }
        }
    }
}

fn set_default(name: Option<&str>) -> Result<(), Failure> {
    name.map(files::read_profile).transpose()?;
    let path = files::default_profile_path()?;
    write_private(&path, name.unwrap_or_default())
        .map_err(|error| Failure::new(format!("cannot write {}: {error}", path.display())))?;
    let Some(name) = name else { return output::line("there is no default profile") };
    for variable in ["KLAMM_BOOTSTRAP", "KLAMM_PROFILE", "KLAMM_COMMAND_CONFIG"] {
        if std::env::var_os(variable).is_some() {
            output::warning(format_args!(
                "the default profile is not used while {variable} is set"
            ));
        }
    }
    output::line(format_args!("the default profile is {name}"))
}

fn save(name: &str, force: bool, connect: &ConnectionArgs) -> Result<(), Failure> {
    let path = files::profile_path(name)?;
    if path.exists() && !force {
        return Err(Failure::new(format!("profile {name} already exists"))
            .hint("use --force to replace it"));
    }
    if connect.timeout.is_some() {
        output::warning("--timeout is not saved in a profile");
    }
    let properties = session::properties(connect)?;
    session::run(async { security::check(properties.clone(), &session::world()) })?;
    write_private(&path, &files::format(&properties))
        .map_err(|error| Failure::new(format!("cannot write {}: {error}", path.display())))?;
    if let Some(base) = connect.security.profile.as_deref().filter(|it| !it.is_empty()) {
        output::note(format_args!("includes the settings of profile {base}"));
    }
    output::line(format_args!("saved {}", path.display()))
}

/// Atomically writes a file that only its owner can read.
fn write_private(path: &Path, text: &str) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path.with_file_name(""))?;
    let temporary = path.with_extension(format!("{}.tmp", std::process::id()));
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&temporary)?;
    let written = file
        .write_all(text.as_bytes())
        .and_then(|()| file.sync_all())
        .and_then(|()| fs::rename(&temporary, path));
    written.inspect_err(|_| drop(fs::remove_file(&temporary)))
}

fn list(format: Format) -> Result<(), Failure> {
    let directory = files::profile_directory()?;
    let mut entries: Vec<_> = match fs::read_dir(&directory) {
        Ok(entries) => entries.flatten().map(|entry| entry.file_name()).collect(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        Err(error) => return Err(Failure::new(crate::user_file::unreadable(&directory, error))),
    };
    entries.sort();
    let (mut table, mut rows) =
        (Table::new(&["NAME", "BOOTSTRAP", "PROTOCOL", "MECHANISM", "DEFAULT"]), Vec::new());
    let default = files::default_profile()?;
    for name in entries.iter().filter_map(|it| it.to_str()?.strip_suffix(files::PROFILE_SUFFIX)) {
        let properties = files::read_profile(name)
            .inspect_err(|it| output::warning(it.message()))
            .unwrap_or_default();
        let [bootstrap, protocol, mechanism] =
            [security::BOOTSTRAP, security::PROTOCOL, security::MECHANISM]
                .map(|key| properties.get(key).map(|it| it.trim()));
        let is_default = default.as_deref() == Some(name);
        table.row(
            [Some(name), bootstrap, protocol, mechanism, is_default.then_some("yes")]
                .map(|it| it.unwrap_or("-")),
        );
        rows.push(json!({
            "name": name, "bootstrap": bootstrap, "protocol": protocol, "mechanism": mechanism,
            "default": is_default,
        }));
    }
    format.print(&rows, |_| table.print())
}
