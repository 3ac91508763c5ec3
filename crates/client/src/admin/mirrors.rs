//! Defines, promotes and describes mirrors. Only Klamm serves these requests.

use wire::alter_mirror::request::MirrorSetting;
pub use wire::describe_mirrors::response::{DescribedMirror, MirrorProblem};
pub use wire::mirror::{MirrorOperation, MirrorSpec, MirrorState, ProblemReason};
use wire::{AlterMirrorRequest, AlterMirrorResponse, DescribeMirrorsRequest, Str};

use super::Admin;
use crate::Error;

#[derive(Clone, Copy, Debug)]
pub struct MirrorChange<'a> {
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
        let is_idempotent =
            !matches!(change.operation, MirrorOperation::Create | MirrorOperation::Delete);
        self.send_alter_mirror(&request, is_idempotent).await.map(drop)
    }

    /// Repairs a mirror's stopped partitions, or only those of a topic, or one partition. Returns what
    /// was done, or with `is_preview` what would be.
    pub async fn repair_mirror(
        &self,
        name: &str,
        topic: Option<&str>,
        partition: Option<i32>,
        is_preview: bool,
    ) -> Result<AlterMirrorResponse, Error> {
        let operation =
            if is_preview { MirrorOperation::PreviewRepair } else { MirrorOperation::Repair };
        let request = AlterMirrorRequest {
            name: name.into(),
            operation: operation as i8,
            topic: topic.map(Str::from),
            partition: partition.unwrap_or(-1),
            ..Default::default()
        };
        self.send_alter_mirror(&request, is_preview).await
    }

    async fn send_alter_mirror(
        &self,
        request: &AlterMirrorRequest,
        is_idempotent: bool,
    ) -> Result<AlterMirrorResponse, Error> {
        let context = format!("mirror {}", request.name);
        if is_idempotent {
            self.call(request, &context).await
        } else {
            self.call_non_idempotent(request, &context).await
        }
    }

    /// Returns the metadata record of what promoted mirrors from the cluster `source_id` have left, if any.
    pub async fn former_mirror(&self, source_id: &str) -> Result<Option<bytes::Bytes>, Error> {
        if !self.is_klamm().await? {
            return Ok(None);
        }
        let request = DescribeMirrorsRequest {
            name: Some(Str::EMPTY),
            former_source: Some(source_id.into()),
            ..Default::default()
        };
        let record = self.call(&request, "cannot describe mirrors").await?.former_mirror;
        Ok(if record.is_empty() { None } else { Some(record) })
    }

    /// Describes all mirrors, or the one with this name if it exists.
    pub async fn describe_mirrors(
        &self,
        name: Option<&str>,
        include_topics: bool,
    ) -> Result<Vec<DescribedMirror>, Error> {
        let name = name.map(Str::from);
        let request = DescribeMirrorsRequest { name, include_topics, ..Default::default() };
        Ok(self.call(&request, "cannot describe mirrors").await?.mirrors)
    }
}
