//! Builds the AWS SDK client from the broker's settings.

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
use aws_sdk_s3::types::{ServerSideEncryption, StorageClass};
use aws_smithy_http_client::ConnectorBuilder;
use aws_smithy_http_client::proxy::ProxyConfig;
use aws_smithy_http_client::tls::rustls_provider::CryptoMode;
use aws_smithy_http_client::tls::{Provider, TlsContext, TrustStore};
use config::BrokerConfig;
use error_report::hinted;
use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use world::Disk;
use world::bucket::BucketError;

use super::credentials::CredentialFiles;

/// The region to use with a custom endpoint. Stores other than Amazon S3 accept it regardless of
/// their location.
const DEFAULT_REGION: &str = "us-east-1";

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout of one attempt. An 8 MiB part takes about this long at 1 Mbit/s.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(65);
const OPERATION_TIMEOUT: Duration = Duration::from_secs(150);
/// A response body that makes no progress for this long fails.
const STALL_TIMEOUT: Duration = Duration::from_secs(20);

const ATTEMPTS_MAX: u32 = 4;
const BACKOFF_MIN: Duration = Duration::from_millis(200);
const BACKOFF_MAX: Duration = Duration::from_secs(5);
/// The capacity of the retry token bucket. A retry costs 5 or 10 tokens, so the budget allows a
/// burst of up to 100 retries and then one per second.
const RETRY_BUDGET: usize = 500;
const RETRY_BUDGET_PER_SECOND: f32 = 5.0;

/// The settings for connecting to a bucket.
pub(super) struct ClientSettings {
    pub(super) endpoint: Option<String>,
    region: Option<String>,
    is_path_style: bool,
    /// Whether uploads carry CRC-32 checksums.
    pub(super) has_checksums: bool,
    pub(super) encryption: Option<ServerSideEncryption>,
    pub(super) kms_key_id: Option<String>,
    /// The storage class of large uploads.
    pub(super) storage_class: Option<StorageClass>,
    ca_file: Option<PathBuf>,
    pub(super) credentials_dir: Option<PathBuf>,
    disk: Arc<dyn Disk>,
}

impl ClientSettings {
    pub(super) fn new(config: &BrokerConfig, disk: Arc<dyn Disk>) -> Self {
        let endpoint = config.tier_endpoint.clone();
        Self {
            region: config.tier_region.clone(),
            is_path_style: config.tier_path_style.unwrap_or(endpoint.is_some()),
            has_checksums: match config.tier_checksum_mode.as_deref() {
                Some(mode) => mode == "when_supported",
                None => endpoint.is_none(),
            },
            encryption: match config.tier_encryption.as_deref() {
                Some(name) => Some(name.into()),
                None => config.tier_kms_key_id.as_ref().map(|_| ServerSideEncryption::AwsKms),
            },
            kms_key_id: config.tier_kms_key_id.clone(),
            storage_class: config.tier_storage_class.as_deref().map(StorageClass::from),
            ca_file: config.tier_ca_file.as_ref().map(PathBuf::from),
            credentials_dir: config.tier_credentials_dir.as_ref().map(PathBuf::from),
            endpoint,
            disk,
        }
    }

    /// Reads the current content of `klamm.tier.ca.file`, if it is set.
    pub(super) fn read_ca_bundle(&self) -> Result<Option<Vec<u8>>, BucketError> {
        let read = |file: &Path| {
            self.disk.read(file).map_err(|error| ca_file_error(file, &error.to_string()))
        };
        self.ca_file.as_deref().map(read).transpose()
    }

    /// Builds a client that trusts `ca_bundle`, or the system's CAs without one. A region or
    /// credentials that the settings do not specify come from the SDK's default provider chain.
    pub(super) async fn build_client(
        &self,
        ca_bundle: Option<&[u8]>,
    ) -> Result<Client, BucketError> {
        let mut sdk_config = aws_config::defaults(BehaviorVersion::latest());
        let default_region = self.endpoint.as_ref().map(|_| DEFAULT_REGION.to_owned());
        if let Some(region) = self.region.clone().or(default_region) {
            sdk_config = sdk_config.region(Region::new(region));
        }
        if let Some(dir) = &self.credentials_dir {
            let (dir, disk) = (dir.clone(), Arc::clone(&self.disk));
            sdk_config = sdk_config
                .credentials_provider(CredentialFiles { dir, disk })
                .identity_cache(IdentityCache::no_cache());
        }
        // The future is large, so it is boxed.
        let sdk_config = Box::pin(sdk_config.load()).await;
        if sdk_config.region().is_none() {
            return Err(BucketError::Refused(hinted(
                "the region of the bucket is unknown",
                "set klamm.tier.region",
            )));
        }
        let retries = RetryPartition::custom("tier").token_bucket(
            TokenBucket::builder()
                .capacity(RETRY_BUDGET)
                .refill_rate(RETRY_BUDGET_PER_SECOND)
                .build(),
        );
        let mut builder = Builder::from(&sdk_config)
            .http_client(self.http_client(ca_bundle)?)
            .force_path_style(self.is_path_style)
            .retry_partition(retries.build())
            .retry_config(
                RetryConfig::standard()
                    .with_max_attempts(ATTEMPTS_MAX)
                    .with_initial_backoff(BACKOFF_MIN)
                    .with_max_backoff(BACKOFF_MAX),
            )
            .timeout_config(
                TimeoutConfig::builder()
                    .connect_timeout(CONNECT_TIMEOUT)
                    .operation_attempt_timeout(ATTEMPT_TIMEOUT)
                    .operation_timeout(OPERATION_TIMEOUT)
                    .build(),
            )
            .stalled_stream_protection(
                StalledStreamProtectionConfig::enabled().grace_period(STALL_TIMEOUT).build(),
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

    /// Returns a copy of `client` with a new connection pool. It keeps the credentials cache and
    /// the retry budget.
    pub(super) fn with_new_connections(
        &self,
        client: &Client,
        ca_bundle: Option<&[u8]>,
    ) -> Result<Client, BucketError> {
        let config = client.config().to_builder().http_client(self.http_client(ca_bundle)?);
        Ok(Client::from_conf(config.build()))
    }

    /// Returns an HTTP client with an empty connection pool.
    pub(super) fn http_client(
        &self,
        ca_bundle: Option<&[u8]>,
    ) -> Result<SharedHttpClient, BucketError> {
        let is_plaintext = self.endpoint.as_ref().is_some_and(|it| it.starts_with("http://"));
        let trust_store = match self.ca_file.as_deref().zip(ca_bundle) {
            Some((file, pem)) => {
                check_certificates(file, pem)?;
                TrustStore::empty().with_pem_certificate(pem)
            }
            // A plaintext endpoint must work even if the system has no CA certificates.
            None if is_plaintext => TrustStore::empty(),
            None => TrustStore::default(),
        };
        let context = TlsContext::builder().with_trust_store(trust_store).build();
        let context = context.map_err(|error| BucketError::Refused(error.to_string().into()))?;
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

/// Checks that `pem` contains valid certificates, because the SDK panics on invalid ones.
fn check_certificates(file: &Path, pem: &[u8]) -> Result<(), BucketError> {
    let mut store = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(pem) {
        let certificate = certificate.map_err(|error| ca_file_error(file, &error.to_string()))?;
        store.add(certificate).map_err(|error| ca_file_error(file, &error.to_string()))?;
    }
    match store.is_empty() {
        true => Err(ca_file_error(file, "the file contains no certificate")),
        false => Ok(()),
    }
}

fn ca_file_error(file: &Path, reason: &str) -> BucketError {
    let file = file.display();
    BucketError::Refused(hinted(
        format!("{file}: {reason}"),
        "klamm.tier.ca.file must contain PEM certificates, starting with -----BEGIN \
         CERTIFICATE-----",
    ))
}
