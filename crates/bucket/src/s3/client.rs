//! Amazon's client, set up as the settings say.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use aws_config::BehaviorVersion;
use aws_sdk_s3::Client;
use aws_sdk_s3::config::retry::{RetryConfig, RetryPartition, TokenBucket};
use aws_sdk_s3::config::timeout::TimeoutConfig;
use aws_sdk_s3::config::{
    Builder, IdentityCache, Region, RequestChecksumCalculation, ResponseChecksumValidation,
    RuntimeComponents, SharedHttpClient, StalledStreamProtectionConfig,
};
use aws_smithy_http_client::ConnectorBuilder;
use aws_smithy_http_client::proxy::ProxyConfig;
use aws_smithy_http_client::tls::rustls_provider::CryptoMode;
use aws_smithy_http_client::tls::{Provider, TlsContext, TrustStore};
use config::BrokerConfig;
use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use world::Disk;
use world::bucket::BucketError;

use super::credentials::KeyFiles;

/// What stores other than Amazon's take, whatever it is.
const REGION: &str = "us-east-1";

const CONNECT_LIMIT: Duration = Duration::from_secs(5);
/// A part of 8 MiB takes that long at 1 Mbit/s.
const TRY_LIMIT: Duration = Duration::from_secs(65);
const REQUEST_LIMIT: Duration = Duration::from_secs(150);
/// An answer that stands still for so long has ended.
const STALL_LIMIT: Duration = Duration::from_secs(20);

const TRIES_MAX: u32 = 4;
const PAUSE_MIN: Duration = Duration::from_millis(200);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// What tries after the first cost, 5 or 10 each, is taken from here, and so much comes back per second: 100 tries at
/// once, and then one per second.
const RETRY_BUDGET: usize = 500;
const RETRY_BUDGET_PER_SECOND: f32 = 5.0;

/// How a bucket is reached.
pub(super) struct Access {
    pub(super) endpoint: Option<String>,
    region: Option<String>,
    is_path_style: bool,
    /// Whether the store is told checksums of what is written, CRC-32.
    pub(super) has_checksums: bool,
    ca_file: Option<PathBuf>,
    pub(super) credentials_dir: Option<PathBuf>,
    disk: Arc<dyn Disk>,
}

impl Access {
    pub(super) fn new(config: &BrokerConfig, disk: Arc<dyn Disk>) -> Self {
        let endpoint = config.tier_endpoint.clone();
        Self {
            region: config.tier_region.clone(),
            is_path_style: config.tier_path_style.unwrap_or(endpoint.is_some()),
            has_checksums: match config.tier_checksum_mode.as_deref() {
                Some(mode) => mode == "when_supported",
                None => endpoint.is_none(),
            },
            ca_file: config.tier_ca_file.as_ref().map(PathBuf::from),
            credentials_dir: config.tier_credentials_dir.as_ref().map(PathBuf::from),
            endpoint,
            disk,
        }
    }

    /// What `klamm.tier.ca.file` holds now, if it is set.
    pub(super) fn authorities(&self) -> Result<Option<Vec<u8>>, BucketError> {
        let read = |file: &Path| {
            self.disk.read(file).map_err(|error| no_authorities(file, &error.to_string()))
        };
        self.ca_file.as_deref().map(read).transpose()
    }

    /// A client that trusts these authorities, or whom the system trusts. It looks for region and credentials where
    /// Amazon's tools do, if the settings name none.
    pub(super) async fn client(&self, authorities: Option<&[u8]>) -> Result<Client, BucketError> {
        let mut found = aws_config::defaults(BehaviorVersion::latest());
        let look_alikes = self.endpoint.as_ref().map(|_| REGION.to_owned());
        if let Some(region) = self.region.clone().or(look_alikes) {
            found = found.region(Region::new(region));
        }
        if let Some(folder) = &self.credentials_dir {
            let (folder, disk) = (folder.clone(), Arc::clone(&self.disk));
            found = found
                .credentials_provider(KeyFiles { folder, disk })
                .identity_cache(IdentityCache::no_cache());
        }
        // Boxed, for it is large.
        let found = Box::pin(found.load()).await;
        if found.region().is_none() {
            return Err(BucketError::Refused(
                "the region of the bucket is unknown; hint: set klamm.tier.region".to_owned(),
            ));
        }
        let retries = RetryPartition::custom("tier").token_bucket(
            TokenBucket::builder()
                .capacity(RETRY_BUDGET)
                .refill_rate(RETRY_BUDGET_PER_SECOND)
                .build(),
        );
        let mut builder = Builder::from(&found)
            .http_client(self.http_client(authorities)?)
            .force_path_style(self.is_path_style)
            .retry_partition(retries.build())
            .retry_config(
                RetryConfig::standard()
                    .with_max_attempts(TRIES_MAX)
                    .with_initial_backoff(PAUSE_MIN)
                    .with_max_backoff(PAUSE_MAX),
            )
            .timeout_config(
                TimeoutConfig::builder()
                    .connect_timeout(CONNECT_LIMIT)
                    .operation_attempt_timeout(TRY_LIMIT)
                    .operation_timeout(REQUEST_LIMIT)
                    .build(),
            )
            .stalled_stream_protection(
                StalledStreamProtectionConfig::enabled().grace_period(STALL_LIMIT).build(),
            );
        if !self.has_checksums {
            builder = builder
                .request_checksum_calculation(RequestChecksumCalculation::WhenRequired)
                .response_checksum_validation(ResponseChecksumValidation::WhenRequired);
        }
        if let Some(endpoint) = &self.endpoint {
            builder = builder.endpoint_url(endpoint);
        }
        Ok(Client::from_conf(builder.build()))
    }

    /// The same client with connections of its own. What it knows of credentials, and how often it may try again, stays.
    pub(super) fn reconnected(
        &self,
        client: &Client,
        authorities: Option<&[u8]>,
    ) -> Result<Client, BucketError> {
        let config = client.config().to_builder().http_client(self.http_client(authorities)?);
        Ok(Client::from_conf(config.build()))
    }

    fn http_client(&self, authorities: Option<&[u8]>) -> Result<SharedHttpClient, BucketError> {
        let is_plain = self.endpoint.as_ref().is_some_and(|it| it.starts_with("http://"));
        let trusted = match self.ca_file.as_deref().zip(authorities) {
            Some((file, pem)) => {
                check(file, pem)?;
                TrustStore::empty().with_pem_certificate(pem)
            }
            // Where nobody needs them, none have to be there.
            None if is_plain => TrustStore::empty(),
            None => TrustStore::default(),
        };
        let context = TlsContext::builder().with_trust_store(trusted).build();
        let context = context.map_err(|error| BucketError::Refused(error.to_string()))?;
        // `build_https` would ignore HTTP_PROXY, HTTPS_PROXY and NO_PROXY.
        let builder = aws_smithy_http_client::Builder::new();
        Ok(builder.build_with_connector_fn(move |settings, components| {
            let mut connector = ConnectorBuilder::default()
                .tls_provider(Provider::Rustls(CryptoMode::AwsLc))
                .tls_context(context.clone())
                .proxy_config(ProxyConfig::from_env());
            connector.set_connector_settings(settings.cloned());
            connector.set_sleep_impl(components.and_then(RuntimeComponents::sleep_impl));
            connector.build()
        }))
    }
}

/// Makes sure that these are certificates: the client takes them as given, and panics.
fn check(file: &Path, pem: &[u8]) -> Result<(), BucketError> {
    let mut store = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(pem) {
        let certificate = certificate.map_err(|error| no_authorities(file, &error.to_string()))?;
        store.add(certificate).map_err(|error| no_authorities(file, &error.to_string()))?;
    }
    match store.is_empty() {
        true => Err(no_authorities(file, "the file contains no certificate")),
        false => Ok(()),
    }
}

fn no_authorities(file: &Path, why: &str) -> BucketError {
    let file = file.display();
    BucketError::Refused(format!(
        "{file}: {why}; hint: klamm.tier.ca.file must contain PEM certificates, starting with \
         -----BEGIN CERTIFICATE-----"
    ))
}
