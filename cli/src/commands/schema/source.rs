//! The flags that name another registry.

use std::path::PathBuf;

use client::remote_registry::{RemoteRegistry, SetupError};
use world::World;

use crate::failure::Failure;
use crate::security::password;

#[derive(Debug, clap::Args)]
pub(super) struct SourceArgs {
    /// URL of the other registry
    url: String,
    /// User name or API key for the other registry
    #[arg(long, value_name = "NAME", requires = "source_password_file")]
    source_user: Option<String>,
    /// File with its password or API secret
    #[arg(long, value_name = "FILE", requires = "source_user")]
    source_password_file: Option<PathBuf>,
    /// PEM file with the CAs to trust for the other registry [default: the system's]
    #[arg(long, value_name = "FILE")]
    source_ca: Option<String>,
}

impl SourceArgs {
    pub(super) fn open(&self, world: World) -> Result<RemoteRegistry, Failure> {
        let password = self.source_password_file.as_deref().map(password::read).transpose()?;
        let user_info = self.source_user.as_ref().zip(password);
        let user_info = user_info.map(|(user, password)| format!("{user}:{password}"));
        let trust = self.source_ca.clone().map(|path| auth::Source::File("--source-ca", path));
        RemoteRegistry::new(world, &self.url, user_info.as_deref(), trust).map_err(|error| {
            match error {
                SetupError::InvalidUrl => Failure::usage(error),
                SetupError::Trust(_) => Failure::new(error),
            }
        })
    }
}
