//! Delivers confidential values to the workers as files, so that a configuration holds only their names.
//!
//! A file's name is a digest of its value. A rotation therefore changes the configuration, which restarts
//! the tasks, and a rejected configuration leaves the files of the running one alone.

use std::rc::Rc;

use crds::Connect;

use crate::connect::references::{Redactor, Resolvable, Salt};
use crate::connect::rest::{Rest, RestError};
use crate::connect::settings::PROVIDER;
use crate::connect::values_secret_name;
use crate::platform::PlatformError;
use crate::security::SecurityPlatform;
use crate::security::secret::{Data, OwnedSecret, Secret};

/// The content of the file by which a worker shows that it has a set of values. It is a valid number of tasks.
const MARKER: &str = "1";
/// Kubernetes limits a Secret to 1 MiB.
const BYTES_MAX: usize = 900 << 10;

/// One connector's files in its Connect's Secret.
pub(super) struct Values<'a> {
    security: &'a dyn SecurityPlatform,
    connect: &'a Connect,
    directory: String,
    pub(super) salt: Salt,
    /// The start of this connector's file names.
    prefix: String,
    desired: Data,
    /// The whole Secret, as it was when this was opened.
    stored: Rc<Secret>,
}

impl<'a> Values<'a> {
    /// Also adds the connector's stored values to `redactor`.
    pub(super) async fn open(
        security: &'a dyn SecurityPlatform,
        connect: &'a Connect,
        (connector, directory): (&str, String),
        redactor: &mut Redactor,
    ) -> Result<Self, PlatformError> {
        let secret =
            OwnedSecret::for_connect(security, connect, values_secret_name(connect)).await?;
        let missing = || {
            PlatformError::Failed(
                format!("waiting for Secret {}", values_secret_name(connect)).into(),
            )
        };
        let salt: Salt = secret.state()?.ok_or_else(missing)?;
        let prefix = format!("{}.", salt.digest(connector));
        let stored = secret.stored.ok_or_else(missing)?;
        for (_, value) in stored.data.iter().filter(|(name, _)| name.starts_with(&prefix)) {
            redactor.add(value);
        }
        Ok(Self { security, connect, directory, salt, prefix, desired: Data::new(), stored })
    }

    pub(super) fn resolvable(&self) -> Resolvable<'_> {
        Resolvable { connect: self.connect, directory: &self.directory, files: &self.stored.data }
    }

    /// Adds a value, and returns the text that a worker replaces with it.
    pub(super) fn add(&mut self, value: &str) -> String {
        let name = format!("{}{}", self.prefix, self.salt.digest(value));
        self.desired.insert(name.clone(), value.to_owned());
        self.placeholder(&name)
    }

    fn placeholder(&self, name: &str) -> String {
        format!("${{{PROVIDER}:{}:{name}}}", self.directory)
    }

    /// The name of the marker file; `None` if there are no values.
    pub(super) fn marker(&self) -> Option<String> {
        let names: String = self.desired.keys().map(String::as_str).collect();
        (!names.is_empty()).then(|| format!("{}{}.marker", self.prefix, self.salt.digest(&names)))
    }

    /// Stores the added values. Of the connector's others, it keeps those that the configurations `in_use` refer to.
    pub(super) async fn store(&self, in_use: &[&Data]) -> Result<(), PlatformError> {
        let _guard = self.security.ledger_lock().lock().await;
        let mut secret =
            OwnedSecret::for_connect(self.security, self.connect, values_secret_name(self.connect))
                .await?;
        let mut files = secret.stored.as_ref().map(|it| it.data.clone()).unwrap_or_default();
        files.retain(|name, _| {
            !name.starts_with(&self.prefix)
                || in_use.iter().flat_map(|config| config.values()).any(|it| it.contains(name))
        });
        files.extend(self.desired.clone());
        files.extend(self.marker().map(|name| (name, MARKER.to_owned())));
        if files.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>() > BYTES_MAX {
            return Err(PlatformError::Invalid(
                "the values of this Connect's connectors exceed 900 KiB".into(),
            ));
        }
        secret.save(&self.salt, files).await.map(drop)
    }

    /// Whether every ready worker can read the added values.
    ///
    /// The API cannot list a worker's files, and shows no resolved value. So this validates a connector of `class` whose
    /// number of tasks refers to the marker file. An unresolved reference is not a number.
    pub(super) async fn is_delivered(&self, rest: &Rest, class: &str) -> Result<bool, RestError> {
        let Some(marker) = self.marker() else { return Ok(true) };
        for worker in rest.each_worker() {
            match worker.accepts_tasks(class, &self.placeholder(&marker)).await {
                Ok(true) => {}
                Err(error @ (RestError::Unreachable(_) | RestError::Unauthorized)) => {
                    return Err(error);
                }
                _ => return Ok(false),
            }
        }
        Ok(true)
    }
}
