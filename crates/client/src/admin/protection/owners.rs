//! Reads and records who declares a topic, group, subject or user.

use std::collections::BTreeMap;

use error_report::ErrorReport;
use wire::alter_owners::request::OwnerChange;
use wire::{
    AlterOwnersRequest, AlterOwnersResponse, DescribeOwnersRequest, DescribeOwnersResponse,
    ErrorCode, Str,
};

use super::{Change, Claim, Object, ObjectKind, Owner, Ownership};
use crate::admin::call::Target;
use crate::{Admin, Error};

const CLAIMS_PER_REQUEST: usize = 1000;

impl Admin {
    /// Returns the owner of an object. Nothing has one in a cluster that does not record owners.
    pub async fn owner(&self, object: &Object) -> Result<Option<Ownership>, Error> {
        Ok(self.read_owners(&request_for(object, None)).await?.into_values().next())
    }

    /// Returns the owners of all objects of a kind that the user may describe.
    pub async fn owners(&self, kind: ObjectKind) -> Result<BTreeMap<Object, Ownership>, Error> {
        self.read_owners(&DescribeOwnersRequest {
            kind: Some(kind.name().into()),
            ..Default::default()
        })
        .await
    }

    /// Returns why the brokers would refuse a change by the [current actor](crate::actor), if they would.
    pub async fn refusal(
        &self,
        object: &Object,
        change: Change,
    ) -> Result<Option<ErrorReport>, Error> {
        if !self.is_klamm().await? {
            return Ok(None);
        }
        Ok(self
            .describe_owners(&request_for(object, Some(change)), 0)
            .await?
            .refusal
            .as_deref()
            .map(ErrorReport::from_wire))
    }

    /// Like [`Self::refusal`], but never from a broker whose metadata lags. Needs Alter on the cluster.
    pub async fn latest_refusal(
        &self,
        object: &Object,
        change: Change,
    ) -> Result<Option<ErrorReport>, Error> {
        let response = self.describe_latest(&request_for(object, Some(change))).await?;
        Ok(response.and_then(|it| it.refusal).as_deref().map(ErrorReport::from_wire))
    }

    /// Returns all owners as the controller knows them, or `None` if the cluster records none. Needs Alter on the cluster.
    pub async fn latest_owners(&self) -> Result<Option<BTreeMap<Object, Ownership>>, Error> {
        Ok(self.describe_latest(&DescribeOwnersRequest::default()).await?.as_ref().map(parse))
    }

    /// Records and releases owners. Returns the refusal of each claim, if it has one.
    pub async fn alter_owners(&self, claims: &[Claim]) -> Result<Vec<Option<ErrorReport>>, Error> {
        let mut refusals = Vec::new();
        for claims in claims.chunks(CLAIMS_PER_REQUEST) {
            let results = self.send_claims(claims).await?.results;
            refusals.extend(
                results.into_iter().map(|it| it.refusal.as_deref().map(ErrorReport::from_wire)),
            );
        }
        Ok(refusals)
    }

    async fn send_claims(&self, claims: &[Claim]) -> Result<AlterOwnersResponse, Error> {
        let request = AlterOwnersRequest {
            changes: claims.iter().map(to_wire).collect(),
            ..Default::default()
        };
        self.call(&request, "cannot record owners").await
    }

    async fn read_owners(
        &self,
        request: &DescribeOwnersRequest,
    ) -> Result<BTreeMap<Object, Ownership>, Error> {
        if !self.is_klamm().await? {
            return Ok(BTreeMap::new());
        }
        Ok(parse(&self.describe_owners(request, 0).await?))
    }

    async fn describe_latest(
        &self,
        request: &DescribeOwnersRequest,
    ) -> Result<Option<DescribeOwnersResponse>, Error> {
        if !self.is_klamm().await? {
            return Ok(None);
        }
        let version = self.send_claims(&[]).await?.metadata_version;
        self.describe_owners(request, version).await.map(Some)
    }

    async fn describe_owners(
        &self,
        request: &DescribeOwnersRequest,
        version_min: i64,
    ) -> Result<DescribeOwnersResponse, Error> {
        self.cluster
            .retry(async || {
                let response = self.attempt(Target::Any, request, "cannot describe owners").await?;
                if response.metadata_version < version_min {
                    return Err(Error::refused(
                        "the broker's metadata is behind",
                        ErrorCode::RequestTimedOut,
                    ));
                }
                Ok(response)
            })
            .await
    }
}

fn request_for(object: &Object, change: Option<Change>) -> DescribeOwnersRequest {
    DescribeOwnersRequest {
        kind: Some(object.kind.name().into()),
        name: Some((*object.name).into()),
        change: change.map(|it| it.name().into()),
        ..Default::default()
    }
}

/// Leaves out the kinds of a newer version.
fn parse(response: &DescribeOwnersResponse) -> BTreeMap<Object, Ownership> {
    let objects = response.objects.iter().filter_map(|it| {
        let ownership = Ownership::parse(&it.owner, &it.protection, it.used_by.as_deref())?;
        Some((
            Object::new(ObjectKind::parse(&it.kind)?, &it.name),
            Ownership { is_orphaned: it.is_orphaned, ..ownership }.with_memory(&it.memory),
        ))
    });
    objects.collect()
}

fn to_wire(claim: &Claim) -> OwnerChange {
    let text = |owner: &Owner| Str::from(owner.to_string());
    let ownership = claim.ownership.as_ref();
    OwnerChange {
        kind: claim.object.kind.name().into(),
        name: (*claim.object.name).into(),
        owner: ownership.map(|it| text(&it.owner)),
        protection: ownership.map_or("", |it| it.protection.name()).into(),
        used_by: ownership.and_then(|it| it.used_by.as_ref()).map(text),
        previous_owner: claim.previous_owner.as_ref().map(text),
        may_adopt: claim.may_adopt,
        memory: ownership.and_then(|it| it.memory.as_deref()).unwrap_or_default().into(),
        ..Default::default()
    }
}
