//! Keys from files that somebody may replace at any time, as Kubernetes does with those of a Secret.

use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use aws_credential_types::provider::error::CredentialsError;
use aws_credential_types::provider::{ProvideCredentials, future};
use aws_sdk_s3::config::Credentials;
use world::Disk;

pub(super) const KEY_ID: &str = "AWS_ACCESS_KEY_ID";
pub(super) const SECRET_KEY: &str = "AWS_SECRET_ACCESS_KEY";
const SESSION_TOKEN: &str = "AWS_SESSION_TOKEN";

/// How often the files are read again because they changed meanwhile.
const TRIES_MAX: usize = 5;

/// Reads the files for each request: they are small and in memory, and what they hold may be refused from one
/// request to the next.
pub(super) struct KeyFiles {
    pub(super) folder: PathBuf,
    pub(super) disk: Arc<dyn Disk>,
}

impl fmt::Debug for KeyFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "KeyFiles({})", self.folder.display())
    }
}

impl KeyFiles {
    fn read(&self, name: &str) -> Result<String, CredentialsError> {
        let path = self.folder.join(name);
        let says = |what: &str| {
            CredentialsError::invalid_configuration(format!(
                "{}: {what}; hint: klamm.tier.credentials.dir needs the files {KEY_ID} and {SECRET_KEY}",
                path.display()
            ))
        };
        let bytes = self.disk.read(&path).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => says("file not found"),
            _ => says(&error.to_string()),
        })?;
        let text = String::from_utf8(bytes).map_err(|_| says("the file is not valid UTF-8"))?;
        match text.trim() {
            "" => Err(says("the file is empty")),
            text => Ok(text.to_owned()),
        }
    }

    fn credentials(&self) -> Result<Credentials, CredentialsError> {
        let mut id = self.read(KEY_ID)?;
        for _ in 0..TRIES_MAX {
            let secret = self.read(SECRET_KEY)?;
            let has_token = self.disk.exists(&self.folder.join(SESSION_TOKEN));
            let token = has_token.then(|| self.read(SESSION_TOKEN)).transpose()?;
            let again = self.read(KEY_ID)?;
            if again == id {
                return Ok(Credentials::new(id, secret, token, None, "files"));
            }
            // The others may be of the pair before.
            id = again;
        }
        Err(CredentialsError::provider_error("the credential files kept changing while being read"))
    }
}

impl ProvideCredentials for KeyFiles {
    fn provide_credentials<'a>(&'a self) -> future::ProvideCredentials<'a>
    where
        Self: 'a,
    {
        future::ProvideCredentials::ready(self.credentials())
    }
}
