//! Secrets, and the ownership check that precedes every write. Nothing here implements `Debug` for their data.

use std::collections::BTreeMap;
use std::rc::Rc;

use crds::security::SecretTemplate;
use crds::{Cluster, Connect, Key, Kind, User};
use error_report::hinted;
use kube::core::ObjectMeta;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::SecurityPlatform;
use crate::platform_error::PlatformError;

/// The key under which the operator keeps its state. The other keys are derived from it.
const STATE: &str = "state.json";

/// The text values of a Secret.
pub(crate) type Data = BTreeMap<String, String>;

/// A Kubernetes Secret, or a directory under `klamm up`.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Secret {
    /// The Secret's namespace.
    pub namespace: String,
    /// The Secret's name.
    pub name: String,
    /// The Secret's values, without those that are not text.
    pub data: BTreeMap<String, String>,
    /// The resource that the operator created the Secret for.
    pub owner: Option<Owner>,
    /// The labels and annotations that its owner asks for.
    #[serde(default)]
    pub template: SecretTemplate,
    /// The resource version, which changes with every write.
    pub version: String,
}

/// The resource that a Secret belongs to, in the same namespace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner {
    /// The owner's kind.
    pub kind: String,
    /// The owner's name.
    pub name: String,
    /// The owner's UID; `None` if the Secret outlives its owner, or was orphaned or restored from a
    /// backup.
    pub uid: Option<String>,
}

impl Secret {
    pub(crate) fn require(&self, key: &str) -> Result<&str, PlatformError> {
        let value = self.data.get(key).filter(|value| !value.is_empty());
        value.map(String::as_str).ok_or_else(|| self.invalid(format!("{key} is missing or empty")))
    }

    pub(crate) fn invalid(&self, problem: impl std::fmt::Display) -> PlatformError {
        PlatformError::Invalid(format!("Secret {}/{}: {problem}", self.namespace, self.name).into())
    }
}

/// Reads a Secret that a spec refers to.
pub(crate) async fn read_referenced(
    platform: &dyn SecurityPlatform,
    namespace: &str,
    name: &str,
) -> Result<Rc<Secret>, PlatformError> {
    platform.read_secret(namespace, name).await?.ok_or_else(|| {
        let hint = match platform.secret_directory(namespace, name) {
            Some(directory) => format!("create {directory} with one file per key"),
            None => "create it, or correct its name".to_owned(),
        };
        PlatformError::Invalid(hinted(format!("Secret {namespace}/{name} does not exist"), hint))
    })
}

/// A Secret that belongs to a resource, or does not exist yet.
pub(crate) struct OwnedSecret<'a> {
    platform: &'a dyn SecurityPlatform,
    empty: Secret,
    pub(crate) stored: Option<Rc<Secret>>,
}

impl<'a> OwnedSecret<'a> {
    pub(crate) async fn for_cluster(
        platform: &'a dyn SecurityPlatform,
        cluster: &Cluster,
        name: String,
    ) -> Result<Self, PlatformError> {
        let template = cluster.spec.secret_template.as_ref();
        Self::read(platform, Kind::Cluster, &cluster.metadata, template, name).await
    }

    pub(crate) async fn for_user(
        platform: &'a dyn SecurityPlatform,
        user: &User,
    ) -> Result<Self, PlatformError> {
        let template = user.spec.secret_template.as_ref();
        Self::read(platform, Kind::User, &user.metadata, template, user.secret_name()).await
    }

    pub(crate) async fn for_connect(
        platform: &'a dyn SecurityPlatform,
        connect: &Connect,
        name: String,
    ) -> Result<Self, PlatformError> {
        Self::read(platform, Kind::Connect, &connect.metadata, None, name).await
    }

    /// Opens a Secret that has outlived its owner, to update its state.
    pub(super) fn orphan(platform: &'a dyn SecurityPlatform, stored: Rc<Secret>) -> Self {
        let empty = Secret { data: Data::new(), ..Secret::clone(&stored) };
        Self { platform, empty, stored: Some(stored) }
    }

    /// From the next write on, the Secret is no longer deleted with its owner.
    pub(super) fn outlive_owner(&mut self) {
        if let Some(owner) = &mut self.empty.owner {
            owner.uid = None;
        }
    }

    async fn read(
        platform: &'a dyn SecurityPlatform,
        kind: Kind,
        meta: &ObjectMeta,
        template: Option<&SecretTemplate>,
        name: String,
    ) -> Result<Self, PlatformError> {
        let Key { namespace, name: owner_name, .. } = crds::resource::key(kind, meta);
        let owner = Owner { kind: kind.to_string(), name: owner_name, uid: meta.uid.clone() };
        let stored = platform.read_secret(&namespace, &name).await?;
        if let Some(error) = stored.as_ref().and_then(|it| ownership_error(it, &owner)) {
            platform.forget_secret(&namespace, &name);
            return Err(error);
        }
        let template = super::template::usable(template);
        let empty = Secret { namespace, name, owner: Some(owner), template, ..Secret::default() };
        Ok(Self { platform, empty, stored })
    }

    pub(crate) fn state<T: DeserializeOwned>(&self) -> Result<Option<T>, PlatformError> {
        let Some(secret) = &self.stored else { return Ok(None) };
        // The parser's error could quote a key.
        let state = secret.data.get(STATE).and_then(|text| serde_json::from_str(text).ok());
        state.map(Some).ok_or_else(|| {
            secret.invalid(format!("{STATE} is damaged; hint: restore the Secret from a backup"))
        })
    }

    /// Stores `state` and the `files` derived from it. Returns whether anything changed.
    pub(crate) async fn save(
        &mut self,
        state: &impl Serialize,
        mut files: Data,
    ) -> Result<bool, PlatformError> {
        let state = serde_json::to_string(state).expect("the state has only string keys");
        files.insert(STATE.to_owned(), state);
        let previous = self.stored.as_deref();
        let is_current = |it: &Secret| {
            it.data == files && it.owner == self.empty.owner && it.template == self.empty.template
        };
        if previous.is_some_and(is_current) {
            return Ok(false);
        }
        self.platform.write_secret(Secret { data: files, ..self.empty.clone() }, previous).await?;
        self.stored = self.platform.read_secret(&self.empty.namespace, &self.empty.name).await?;
        Ok(true)
    }
}

fn ownership_error(secret: &Secret, owner: &Owner) -> Option<PlatformError> {
    let Owner { kind, name, uid } = owner;
    match secret.owner.as_ref().filter(|it| it.kind == *kind && it.name == *name) {
        None => Some(secret.invalid(format!(
            "it exists and does not belong to {kind} {name}; hint: {}",
            if kind == "User" {
                "declare the User with another spec.secretName"
            } else {
                "use another name"
            }
        ))),
        Some(current) if current.uid.is_some() && current.uid != *uid => {
            Some(PlatformError::Failed(
                format!(
                    "Secret {} belongs to an earlier {kind} of this name and is being removed",
                    secret.name
                )
                .into(),
            ))
        }
        Some(_) => None,
    }
}
