//! Credentials from files that can be replaced at any time, such as those of a mounted Kubernetes
//! Secret.

use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use aws_credential_types::provider::error::CredentialsError;
use aws_credential_types::provider::{ProvideCredentials, future};
use aws_sdk_s3::config::Credentials;
use error_report::hinted;
use world::Disk;

pub(super) const KEY_ID: &str = "AWS_ACCESS_KEY_ID";
pub(super) const SECRET_KEY: &str = "AWS_SECRET_ACCESS_KEY";
const SESSION_TOKEN: &str = "AWS_SESSION_TOKEN";

/// The maximum number of attempts to read a consistent set of files.
const ATTEMPTS_MAX: usize = 5;

/// Reads the credential files for every request. They are small and cached in memory, and old
/// credentials can be revoked at any moment.
pub(super) struct CredentialFiles {
    pub(super) dir: PathBuf,
    pub(super) disk: Arc<dyn Disk>,
}

impl fmt::Debug for CredentialFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CredentialFiles({})", self.dir.display())
    }
}

impl CredentialFiles {
    fn read(&self, name: &str) -> Result<String, CredentialsError> {
        let path = self.dir.join(name);
        let config_error = |problem: &str| {
            CredentialsError::invalid_configuration(hinted(
                format!("{}: {problem}", path.display()),
                format!("klamm.tier.credentials.dir needs the files {KEY_ID} and {SECRET_KEY}"),
            ))
        };
        let bytes = self.disk.read(&path).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => config_error("file not found"),
            _ => config_error(&error.to_string()),
        })?;
        let text =
            String::from_utf8(bytes).map_err(|_| config_error("the file is not valid UTF-8"))?;
        match text.trim() {
            "" => Err(config_error("the file is empty")),
            text => Ok(text.to_owned()),
        }
    }

    fn credentials(&self) -> Result<Credentials, CredentialsError> {
        let mut id = self.read(KEY_ID)?;
        for _ in 0..ATTEMPTS_MAX {
            let secret = self.read(SECRET_KEY)?;
            let has_token = self.disk.exists(&self.dir.join(SESSION_TOKEN));
            let token = has_token.then(|| self.read(SESSION_TOKEN)).transpose()?;
            let current_id = self.read(KEY_ID)?;
            if current_id == id {
                return Ok(Credentials::new(id, secret, token, None, "files"));
            }
            // The key ID changed during the read, so the secret and the token may belong to the
            // previous key.
            id = current_id;
        }
        Err(CredentialsError::provider_error("the credential files kept changing while being read"))
    }
}

impl ProvideCredentials for CredentialFiles {
    fn provide_credentials<'a>(&'a self) -> future::ProvideCredentials<'a>
    where
        Self: 'a,
    {
        future::ProvideCredentials::ready(self.credentials())
    }
}
