//! Reads the settings of the source's topics and groups.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use wire::describe_configs::request::DescribeConfigsResource;
use wire::describe_configs::response::DescribeConfigsResult;
use wire::mirror::SourceSettings;
use wire::{DescribeConfigsRequest, ErrorCode, ListConfigResourcesRequest, Message, Tag};

use super::{MirrorSource, check, explain, is_denied, no_result};
use crate::Error;
use crate::admin::ConfigSource;

const RESOURCES_PER_REQUEST: usize = 100;

/// What has settings, with Kafka's number for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SettingsKind {
    Topic = 2,
    Group = 32,
}

/// What the source tells of one topic or group.
#[derive(Clone, Debug)]
pub struct DescribedSettings {
    /// The values.
    pub settings: SourceSettings,
    /// The keys that are set on the resource itself, other than by a mirror.
    pub own_keys: BTreeSet<String>,
    /// See [`Tag::FormerLink`].
    pub former_link: Option<Bytes>,
}

impl DescribedSettings {
    fn unread(error: &Error) -> Self {
        use ErrorCode::{InvalidRequest, UnsupportedForMessageFormat, UnsupportedVersion};
        let settings = match (error, error.code()) {
            (Error::Unsupported { .. }, _)
            | (_, Some(InvalidRequest | UnsupportedForMessageFormat | UnsupportedVersion)) => {
                SourceSettings::Unsupported
            }
            _ if is_denied(error) => SourceSettings::Denied,
            _ => SourceSettings::Failed(explain(error).context("its settings cannot be read")),
        };
        Self { settings, own_keys: BTreeSet::new(), former_link: None }
    }

    fn parse(kind: SettingsKind, result: DescribeConfigsResult) -> Self {
        if let Err(error) = check(result.error_code) {
            return Self::unread(&error);
        }
        let mut values = BTreeMap::new();
        let mut own_keys = BTreeSet::new();
        for (key, entry) in result.configs.into_iter().map(crate::admin::configs::config_entry) {
            let is_override = matches!(entry.source, ConfigSource::Topic | ConfigSource::Group);
            if is_override && !entry.is_mirrored {
                own_keys.insert(key.clone());
            }
            if (is_override || kind == SettingsKind::Topic)
                && let Some(value) = entry.value
            {
                values.insert(key, value);
            }
        }
        let settings = match kind {
            SettingsKind::Topic if values.is_empty() => SourceSettings::Unsupported,
            _ => SourceSettings::Read(values),
        };
        let link = result.unknown.get(Tag::FormerLink);
        Self { settings, own_keys, former_link: link.cloned() }
    }
}

impl MirrorSource {
    /// Returns a result for each name. The topics in `with_links` are also asked for their former link.
    pub async fn read_settings(
        &self,
        kind: SettingsKind,
        names: &[String],
        with_links: &BTreeSet<String>,
    ) -> BTreeMap<String, DescribedSettings> {
        let mut described = BTreeMap::new();
        for names in names.chunks(RESOURCES_PER_REQUEST) {
            let mut response =
                self.cluster.retry(async || self.describe(kind, names, with_links).await).await;
            for name in names {
                let result = match response.as_mut().map(|results| results.remove(name)) {
                    Ok(Some(result)) => DescribedSettings::parse(kind, result),
                    Ok(None) => DescribedSettings::unread(&no_result()),
                    Err(error) => DescribedSettings::unread(error),
                };
                described.insert(name.clone(), result);
            }
        }
        described
    }

    async fn describe(
        &self,
        kind: SettingsKind,
        names: &[String],
        with_links: &BTreeSet<String>,
    ) -> Result<BTreeMap<String, DescribeConfigsResult>, Error> {
        let connection = self.cluster.any_connection().await?;
        let version = connection.version::<DescribeConfigsRequest>(i16::MAX)?;
        let mut request = DescribeConfigsRequest::default();
        for name in names {
            let mut resource = DescribeConfigsResource {
                resource_type: kind as i8,
                resource_name: name.into(),
                configuration_keys: None,
                ..Default::default()
            };
            if with_links.contains(name) && version >= DescribeConfigsRequest::FLEXIBLE_FROM {
                resource.unknown.add(Tag::FormerLink, Bytes::new());
            }
            request.resources.push(resource);
        }
        let response = connection
            .send_with_version(&request, version, self.cluster.options().request_timeout)
            .await?;
        Ok(response
            .results
            .into_iter()
            .map(|result| (result.resource_name.to_string(), result))
            .collect())
    }

    /// Lists the groups that have settings, even if they have never run. Returns `None` if the source
    /// refuses this user.
    ///
    /// # Errors
    /// If the request fails for another reason.
    pub async fn configured_groups(&self) -> Result<Option<Vec<String>>, Error> {
        let connection = self.cluster.any_connection().await?;
        if !matches!(connection.version::<ListConfigResourcesRequest>(i16::MAX), Ok(1..)) {
            return Ok(Some(Vec::new()));
        }
        let request = ListConfigResourcesRequest {
            resource_types: vec![SettingsKind::Group as i8],
            ..Default::default()
        };
        let response = connection.send(&request, self.cluster.options().request_timeout).await?;
        match check(response.error_code) {
            Ok(()) => Ok(Some(
                response.config_resources.iter().map(|it| it.resource_name.to_string()).collect(),
            )),
            Err(error) if error.is_retriable() => Err(error),
            Err(_) => Ok(None),
        }
    }
}
