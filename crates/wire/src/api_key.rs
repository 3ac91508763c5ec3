//! API keys, with their names, versions and header versions.
//!
//! The list is generated from Kafka's and Klamm's message specifications.

use std::fmt;
use std::ops::RangeInclusive;

pub use crate::generated::api_key::ApiKey;

/// The first API key of Klamm's private APIs, which are served only on internal listeners.
pub const FIRST_PRIVATE: i16 = 10_000;

impl ApiKey {
    /// Returns the API with this key. Keys 4 to 7 were removed from Kafka and return `None`.
    pub fn from_number(number: i16) -> Option<Self> {
        let index = Self::ALL.binary_search_by_key(&number, |key| key.number()).ok()?;
        Some(Self::ALL[index])
    }

    /// Returns the API key as sent on the wire.
    pub const fn number(self) -> i16 {
        self as i16
    }

    /// Returns the API's name in Kafka, such as `Fetch`.
    pub const fn name(self) -> &'static str {
        self.info().name
    }

    /// Whether this is one of Klamm's private APIs.
    pub const fn is_private(self) -> bool {
        self.number() >= FIRST_PRIVATE
    }

    /// Returns the versions that are stable in Kafka 4.4. A broker may advertise them once it
    /// implements them fully.
    pub const fn versions(self) -> RangeInclusive<i16> {
        let spec = self.info();
        spec.first..=(spec.last - spec.latest_unstable as i16)
    }

    /// Returns all versions that the codec supports, including one that Kafka marks as unstable.
    pub const fn all_versions(self) -> RangeInclusive<i16> {
        let spec = self.info();
        spec.first..=spec.last
    }

    /// Whether bodies of this version have compact lengths and tagged fields (KIP-482).
    pub const fn is_flexible(self, version: i16) -> bool {
        version >= self.info().flexible_from
    }

    /// Returns the request header version for an API version.
    pub const fn request_header_version(self, version: i16) -> i16 {
        if self.is_flexible(version) { 2 } else { 1 }
    }

    /// Returns the response header version for an API version. ApiVersions always uses header
    /// version 0, because the client does not yet know which versions the broker supports
    /// (KIP-511).
    pub const fn response_header_version(self, version: i16) -> i16 {
        if self.is_flexible(version) && !matches!(self, Self::ApiVersions) { 1 } else { 0 }
    }
}

impl fmt::Display for ApiKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn from_number_finds_every_api() {
        for &key in ApiKey::ALL {
            assert_eq!(ApiKey::from_number(key.number()), Some(key));
        }
        assert_eq!(ApiKey::from_number(0), Some(ApiKey::Produce));
        assert_eq!(ApiKey::from_number(10_000), Some(ApiKey::ResetGroupOffsets));
        assert!(ApiKey::ResetGroupOffsets.is_private());
        for retired in [-1, 4, 5, 6, 7, 95, i16::MAX] {
            assert_eq!(ApiKey::from_number(retired), None);
        }
        assert_eq!(ApiKey::ALL.iter().filter(|key| !key.is_private()).count(), 91);
    }

    #[test]
    fn versions_exclude_an_unstable_version() {
        assert_eq!(ApiKey::InitProducerId.versions(), 0..=5);
        assert_eq!(ApiKey::InitProducerId.all_versions(), 0..=6);
        assert_eq!(ApiKey::Fetch.versions(), 4..=18);
    }

    #[test]
    fn api_versions_response_always_uses_header_v0() {
        assert_eq!(ApiKey::ApiVersions.request_header_version(3), 2);
        assert_eq!(ApiKey::ApiVersions.response_header_version(3), 0);
        assert_eq!(ApiKey::Fetch.response_header_version(11), 0);
        assert_eq!(ApiKey::Fetch.response_header_version(12), 1);
        assert_eq!(ApiKey::SaslHandshake.request_header_version(1), 1);
    }
}
