//! Defines, promotes and describes mirrors. Only Klamm serves these requests.

use wire::alter_mirror::request::MirrorSetting;
pub use wire::describe_mirrors::response::DescribedMirror;
pub use wire::mirror::{MirrorOperation, MirrorSpec, MirrorState, ProblemReason};
use wire::{AlterMirrorRequest, DescribeMirrorsRequest, Str};

use super::Admin;
use crate::Error;

/// A change to a mirror.
#[derive(Clone, Copy, Debug)]
pub struct MirrorChange<'a> {
    /// The mirror's name.
    pub name: &'a str,
    /// What to do.
    pub operation: MirrorOperation,
    /// The definition, for the operations that create or update.
    pub spec: Option<&'a MirrorSpec>,
    /// The state to enter.
    pub state: Option<MirrorState>,
    /// The resource that manages the mirror.
    pub owner: Option<&'a str>,
}

impl<'a> MirrorChange<'a> {
    /// An operation without arguments.
    pub fn new(name: &'a str, operation: MirrorOperation) -> Self {
        Self { name, operation, spec: None, state: None, owner: None }
    }
}

/// Returns a mirror's definition, or `None` if it has settings from a newer version.
pub fn spec_of(mirror: &DescribedMirror) -> Option<MirrorSpec> {
    MirrorSpec::from_settings(mirror.settings.iter().map(|it| (&*it.key, &*it.value))).ok()
}

impl Admin {
    /// Whether the cluster is Klamm, at a feature level with mirrors.
    pub async fn supports_mirrors(&self) -> Result<bool, Error> {
        Ok(self.finalized_level("klamm.metadata.version").await? >= Some(6))
    }

    /// Creates, changes or deletes a mirror.
    pub async fn alter_mirror(&self, change: MirrorChange<'_>) -> Result<(), Error> {
        let settings = change.spec.map(MirrorSpec::to_settings).unwrap_or_default().into_iter();
        let request = AlterMirrorRequest {
            name: change.name.into(),
            operation: change.operation as i8,
            owner: change.owner.map(Str::from),
            state: change.state.map(|it| it.name().into()),
            settings: settings
                .map(|(key, value)| MirrorSetting {
                    key: key.into(),
                    value: value.into(),
                    ..Default::default()
                })
                .collect(),
            ..Default::default()
        };
        let send = async || {
            let response = self.cluster.send_to_any(&request).await?;
            let context = || format!("mirror {}", change.name);
            Error::check(response.error_code, context, response.error_message.as_ref())
        };
        match change.operation {
            MirrorOperation::Create | MirrorOperation::Delete => {
                self.retry_non_idempotent(send).await
            }
            _ => self.cluster.retry(send).await,
        }
    }

    /// Describes all mirrors, or the one with this name if it exists.
    pub async fn describe_mirrors(
        &self,
        name: Option<&str>,
        include_topics: bool,
    ) -> Result<Vec<DescribedMirror>, Error> {
        let name = name.map(Str::from);
        let request = DescribeMirrorsRequest { name, include_topics, ..Default::default() };
        self.cluster
            .retry(async || {
                let response = self.cluster.send_to_any(&request).await?;
                let context = || "cannot describe mirrors".to_owned();
                Error::check(response.error_code, context, response.error_message.as_ref())?;
                Ok(response.mirrors)
            })
            .await
    }
}
