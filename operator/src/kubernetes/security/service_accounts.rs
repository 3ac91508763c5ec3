//! Reads the keys with which the API server signs tokens, and writes the ConfigMaps of ServiceAccounts' Users.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use crds::{Kind, User};
use error_report::hinted;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{Api, ObjectMeta, Patch, PatchParams};
use serde_json::Value;

use super::secrets::OWNER_ANNOTATION;
use crate::cluster::render::manifest::controller_reference;
use crate::kubernetes::write::{FIELD_MANAGER, Writer, api_error};
use crate::platform::PlatformError;
use crate::security::TokenIssuer;

/// How long a new or withdrawn key can go unnoticed.
const CACHE_TTL: Duration = Duration::from_secs(30);

/// The issuer, with the time at which it is read again.
#[derive(Default)]
pub(super) struct IssuerCache(RefCell<Option<(TokenIssuer, Duration)>>);

impl IssuerCache {
    pub(super) async fn read(
        &self,
        writer: &Writer,
        now: Duration,
    ) -> Result<TokenIssuer, PlatformError> {
        let cached = self.0.borrow().clone();
        if let Some((issuer, _)) = cached.filter(|(_, expires_at)| now < *expires_at) {
            return Ok(issuer);
        }
        let discovery = get(writer, "/.well-known/openid-configuration").await?;
        let mut keys = get(writer, "/openid/v1/jwks").await?;
        let list = keys.get_mut("keys").and_then(Value::as_array_mut).filter(|it| !it.is_empty());
        let (Some(name), Some(list)) = (discovery["issuer"].as_str(), list) else {
            let message = "the API server names no issuer or no keys for ServiceAccount tokens";
            return Err(PlatformError::Failed(message.into()));
        };
        // Several API servers may list them in different orders.
        list.sort_by_key(|key| key["kid"].to_string());
        let issuer = TokenIssuer { name: name.to_owned(), keys: keys.to_string() };
        self.0.replace(Some((issuer.clone(), now + CACHE_TTL)));
        Ok(issuer)
    }
}

async fn get(writer: &Writer, path: &str) -> Result<Value, PlatformError> {
    let request = axum::http::Request::get(path).body(Vec::new()).expect("the path is valid");
    let _permit = writer.permit().await;
    writer.client().request(request).await.map_err(|error| api_error("GET", path, &error))
}

pub(super) async fn write_client_settings(
    writer: &Writer,
    user: &User,
    name: &str,
    files: BTreeMap<String, String>,
) -> Result<(), PlatformError> {
    let key = crds::resource::key(Kind::User, &user.metadata);
    let owner = format!("User/{}", key.name);
    let metadata = ObjectMeta {
        name: Some(name.to_owned()),
        annotations: Some([(OWNER_ANNOTATION.to_owned(), owner.clone())].into()),
        owner_references: Some(vec![controller_reference(Kind::User, &user.metadata)]),
        ..ObjectMeta::default()
    };
    let desired = ConfigMap { metadata, data: Some(files), ..ConfigMap::default() };
    let api: Api<ConfigMap> = Api::namespaced(writer.client().clone(), &key.namespace);
    let to_error = |error| api_error("ConfigMap", name, &error);
    let _permit = writer.write_permit().await?;
    if let Some(ConfigMap { metadata, data, .. }) = api.get_opt(name).await.map_err(to_error)? {
        if metadata.annotations.unwrap_or_default().get(OWNER_ANNOTATION) != Some(&owner) {
            return Err(PlatformError::Invalid(hinted(
                format!("ConfigMap {name} exists and does not belong to {key}"),
                "give the User another name, and set authentication.serviceAccountName",
            )));
        }
        if data == desired.data && metadata.owner_references == desired.metadata.owner_references {
            return Ok(());
        }
    }
    let parameters = PatchParams::apply(FIELD_MANAGER).force();
    api.patch(name, &parameters, &Patch::Apply(desired)).await.map(drop).map_err(to_error)
}
