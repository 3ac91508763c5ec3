//! Maps S3 and transport errors to [`BucketError`]s with a cause and a hint.

use std::error::Error;
use std::fmt;
use std::io;
use std::iter::successors;

use aws_credential_types::provider::error::CredentialsError;
use aws_sdk_s3::error::{ProvideErrorMetadata, SdkError};
use error_report::{ErrorReport, hinted};
use rustls::CertificateError;
use world::bucket::BucketError;

use super::Store;
use super::credentials::{KEY_ID, SECRET_KEY};

impl fmt::Display for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.access.endpoint.as_deref().unwrap_or("Amazon S3"))
    }
}

impl Store {
    /// Maps the error of a request for `key` that requires the IAM permission `action`.
    pub(super) fn map_error<E>(&self, error: &SdkError<E>, action: &str, key: &str) -> BucketError
    where
        E: Error + ProvideErrorMetadata + 'static,
    {
        let Some(raw) = error.raw_response() else { return self.map_transport_error(error) };
        let response = ErrorResponse {
            status: raw.status().as_u16(),
            code: error.code().unwrap_or_default(),
            message: error.message().unwrap_or_default(),
        };
        self.map_response(&response, action, key)
    }

    /// Maps the error of a response body that ended early.
    pub(super) fn incomplete_response(&self, error: &(dyn Error + 'static)) -> BucketError {
        BucketError::Unavailable(
            format!("incomplete response from {self}: {}", error_chain(error)).into(),
        )
    }

    fn map_response(&self, response: &ErrorResponse<'_>, action: &str, key: &str) -> BucketError {
        if let Some(hint) = self.store_rule_hint(response, action) {
            return BucketError::Refused(hinted(
                format!("{self} rejected the {action} request: {response}"),
                hint,
            ));
        }
        let Self { name, .. } = self;
        let refused = |cause: String, hint: &str| BucketError::Refused(hinted(cause, hint));
        // A rejected login says nothing about the objects, so it counts as an outage.
        let rejected_login =
            |cause: String, hint: &str| BucketError::Unavailable(hinted(cause, hint));
        match response.code {
            "NoSuchKey" => BucketError::NotFound(key.to_owned()),
            "NoSuchUpload" => {
                BucketError::NotFound(format!("{key}: the multipart upload was aborted"))
            }
            "InvalidRange" => {
                BucketError::NotFound(format!("{key} is shorter than the requested range"))
            }
            "PreconditionFailed" => BucketError::Conflict(key.to_owned()),
            "NoSuchBucket" => refused(
                format!("{self} has no bucket {name}"),
                "create it, or correct klamm.tier.bucket",
            ),
            "InvalidAccessKeyId" | "InvalidSecurity" | "Unauthorized" => rejected_login(
                format!("{self} does not recognize the access key id"),
                &self.credentials_hint(KEY_ID),
            ),
            "SignatureDoesNotMatch" => rejected_login(
                format!(
                    "{self} rejected the signature: the secret key does not match the access key \
                     id"
                ),
                &self.credentials_hint(SECRET_KEY),
            ),
            "ExpiredToken" | "InvalidToken" | "TokenRefreshRequired" => rejected_login(
                format!("{self} rejected the session token as expired or invalid"),
                &self.credentials_hint("the credentials"),
            ),
            "AccessDenied" if response.message.contains("kms:") => refused(
                format!("{self} cannot use the KMS key of bucket {name}: {response}"),
                "check that the key is enabled, and grant kms:GenerateDataKey and kms:Decrypt on it",
            ),
            "AccessDenied" | "AllAccessDisabled" | "AccountProblem" => refused(
                format!("{self} does not permit {action} on the bucket {name}: {response}"),
                &self.access_denied_hint(action),
            ),
            "RequestTimeTooSkewed" | "RequestExpired" => rejected_login(
                format!("the clock of this machine and that of {self} are too far apart"),
                "synchronize both clocks with NTP",
            ),
            "AuthorizationHeaderMalformed"
            | "PermanentRedirect"
            | "InvalidRegion"
            | "InvalidRegionName"
            | "IllegalLocationConstraintException" => refused(
                format!("the bucket {name} is in another region: {response}"),
                "correct klamm.tier.region",
            ),
            "InvalidBucketName" => {
                refused(format!("invalid bucket name {name}"), "correct klamm.tier.bucket")
            }
            "NotImplemented" | "MethodNotAllowed" => refused(
                format!("{self} does not support the {action} request: {response}"),
                "use an object store that supports it",
            ),
            _ => match response.status {
                412 => BucketError::Conflict(key.to_owned()),
                status if status == 501 || response.is_transient() => {
                    BucketError::Unavailable(format!("request to {self} failed: {response}").into())
                }
                _ if response.code.is_empty() => refused(
                    format!("{self} did not return an S3 response: {response}"),
                    "correct klamm.tier.endpoint",
                ),
                // The request body was corrupted in transit or arrived too slowly.
                _ if matches!(
                    response.code,
                    "BadDigest"
                        | "XAmzContentSHA256Mismatch"
                        | "XAmzContentChecksumMismatch"
                        | "RequestTimeout"
                ) =>
                {
                    BucketError::Unavailable(
                        format!("{self} received corrupt or incomplete data: {response}").into(),
                    )
                }
                _ => refused(
                    format!("{self} rejected the {action} request: {response}"),
                    "look up this error code in the store's documentation",
                ),
            },
        }
    }

    fn credentials_hint(&self, subject: &str) -> String {
        match &self.access.credentials_dir {
            Some(dir) => format!("correct {subject} in {}", dir.display()),
            None => format!("correct {subject}, or set klamm.tier.credentials.dir"),
        }
    }

    /// Maps the error of a request that received no response.
    fn map_transport_error<E: Error + 'static>(&self, error: &SdkError<E>) -> BucketError {
        let is_timeout = match error {
            SdkError::TimeoutError(_) => true,
            SdkError::DispatchFailure(failure) => failure.is_timeout(),
            _ => false,
        };
        if is_timeout {
            return BucketError::Unavailable(format!("request to {self} timed out").into());
        }
        let causes = || causes(error);
        if let Some(error) = causes().find_map(|it| it.downcast_ref::<CredentialsError>()) {
            return self.map_credentials_error(error);
        }
        if let Some(error) = causes().find_map(|it| it.downcast_ref::<rustls::Error>()) {
            return self.map_tls_error(error);
        }
        // Resolver errors have no distinct type or kind.
        if causes().any(|it| it.to_string() == "dns error") {
            return BucketError::Unavailable(hinted(
                format!("cannot resolve {self}: {}", error_chain(error)),
                "correct klamm.tier.endpoint, or check DNS",
            ));
        }
        let kind = causes().find_map(|it| it.downcast_ref::<io::Error>()).map(io::Error::kind);
        BucketError::Unavailable(match kind {
            Some(io::ErrorKind::ConnectionRefused) => hinted(
                format!("connection to {self} refused"),
                "start the store, or correct klamm.tier.endpoint or the proxy variables",
            ),
            _ => format!("no response from {self}: {}", error_chain(error)).into(),
        })
    }

    fn map_credentials_error(&self, error: &CredentialsError) -> BucketError {
        // The credential files report their own errors.
        if let Some(report) = causes(error).find_map(|it| it.downcast_ref::<ErrorReport>()) {
            return BucketError::Unavailable(report.clone());
        }
        match error {
            CredentialsError::CredentialsNotLoaded(_)
            | CredentialsError::InvalidConfiguration(_) => BucketError::Unavailable(hinted(
                format!("no credentials found for {self}: {}", error_chain(error)),
                "set klamm.tier.credentials.dir, or give the broker an IAM role",
            )),
            _ => BucketError::Unavailable(
                format!("no credentials for {self}: {}", error_chain(error)).into(),
            ),
        }
    }

    fn map_tls_error(&self, error: &rustls::Error) -> BucketError {
        let (cause, hint) = match error {
            rustls::Error::InvalidCertificate(
                CertificateError::UnknownIssuer | CertificateError::BadSignature,
            ) => (
                "its certificate is not signed by a trusted authority".to_owned(),
                "put its CA certificate in klamm.tier.ca.file",
            ),
            rustls::Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            ) => (
                "its certificate does not match the host name".to_owned(),
                "use a name from the certificate in klamm.tier.endpoint",
            ),
            rustls::Error::InvalidCertificate(
                CertificateError::Expired
                | CertificateError::ExpiredContext { .. }
                | CertificateError::NotValidYet
                | CertificateError::NotValidYetContext { .. },
            ) => (
                "its certificate is expired or not yet valid".to_owned(),
                "renew it, or correct the clock of this machine",
            ),
            // rustls has no variant for this error of its verifier.
            rustls::Error::InvalidCertificate(CertificateError::Other(other))
                if other.to_string().contains("CaUsedAsEndEntity") =>
            {
                (
                    "its certificate is marked as a certificate authority (CA:TRUE)".to_owned(),
                    "issue the server certificate from a separate CA, or create a self-signed one with \
                 `openssl req -x509 -addext basicConstraints=critical,CA:FALSE`",
                )
            }
            rustls::Error::InvalidMessage(_) => {
                ("the endpoint does not use TLS".to_owned(), "use http:// in klamm.tier.endpoint")
            }
            other => (other.to_string(), "check the store's TLS configuration"),
        };
        BucketError::Refused(hinted(format!("TLS connection to {self} failed: {cause}"), hint))
    }
}

/// An error response from the store.
pub(super) struct ErrorResponse<'a> {
    pub(super) status: u16,
    pub(super) code: &'a str,
    pub(super) message: &'a str,
}

impl ErrorResponse<'_> {
    /// Whether this is a timeout, a concurrent write to the object, throttling or a server error.
    pub(super) fn is_transient(&self) -> bool {
        // KMS throttles with status 400, and completing an upload can fail with status 200.
        matches!(self.status, 408 | 409 | 429 | 500 | 502..)
            || self.code.contains("Throttling")
            || matches!(self.code, "InternalError" | "SlowDown" | "TemporaryRedirect")
    }
}

impl fmt::Display for ErrorResponse<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { status, code, message } = self;
        match (code.is_empty(), message.is_empty()) {
            (true, _) => write!(f, "status {status}"),
            (false, true) => write!(f, "{code}"),
            (false, false) => write!(f, "{code}, {message}"),
        }
    }
}

/// Iterates over an error and its causes.
fn causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    successors(Some(error), |&error| match error.downcast_ref::<io::Error>() {
        // `io::Error::source` would skip the wrapped error itself.
        Some(error) => error.get_ref().map(|inner| inner as &(dyn Error + 'static)),
        None => error.source(),
    })
}

/// Formats an error and its causes, without repetitions.
fn error_chain(error: &(dyn Error + 'static)) -> String {
    let mut messages: Vec<String> = Vec::new();
    for cause in causes(error).map(ToString::to_string) {
        if !messages.iter().any(|message| message.contains(&cause)) {
            messages.push(cause);
        }
    }
    messages.join(": ")
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use config::{Properties, Settings};
    use expect_test::expect;
    use tokio::sync::{Mutex, Semaphore};
    use world::World;
    use world::buffers::BufferPool;
    use world::real::RealOptions;

    use super::*;
    use crate::s3::client::ClientSettings;

    fn store(settings: &[(&str, &str)]) -> Store {
        let pairs = settings.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        let settings = Settings::resolve(pairs.collect::<Properties>()).unwrap();
        let disk = Arc::clone(&World::real(RealOptions::default()).disk);
        Store {
            name: "tier".to_owned(),
            key_prefix: String::new(),
            access: ClientSettings::new(&settings.broker, disk),
            cached_client: Mutex::default(),
            permits: Semaphore::new(1),
            buffers: BufferPool::new(0, 0),
        }
    }

    #[test]
    fn error_responses_map_to_messages_with_hints() {
        let keys = ("klamm.tier.credentials.dir", "/run/keys");
        let store = store(&[("klamm.tier.endpoint", "https://s3.example"), keys]);
        let mut output = String::new();
        for (status, code) in [
            (404, "NoSuchKey"),
            (412, "PreconditionFailed"),
            (404, "NoSuchBucket"),
            (403, "InvalidAccessKeyId"),
            (403, "SignatureDoesNotMatch"),
            (400, "ExpiredToken"),
            (403, "AccessDenied"),
            (403, "RequestTimeTooSkewed"),
            (400, "AuthorizationHeaderMalformed"),
            (501, "NotImplemented"),
            (409, "ConditionalRequestConflict"),
            (503, "SlowDown"),
            (400, "BadDigest"),
            (400, "EntityTooLarge"),
            (502, ""),
            (404, ""),
        ] {
            let response = ErrorResponse {
                status,
                code,
                message: if code.is_empty() { "" } else { "MESSAGE" },
            };
            let error = store.map_response(&response, "s3:PutObject", "a/key");
            output += &format!("{code}: {error}\n");
        }
        expect![[r#"
            NoSuchKey: no object: a/key
            PreconditionFailed: object exists or has changed: a/key
            NoSuchBucket: https://s3.example has no bucket tier; hint: create it, or correct klamm.tier.bucket
            InvalidAccessKeyId: bucket unavailable: https://s3.example does not recognize the access key id; hint: correct AWS_ACCESS_KEY_ID in /run/keys
            SignatureDoesNotMatch: bucket unavailable: https://s3.example rejected the signature: the secret key does not match the access key id; hint: correct AWS_SECRET_ACCESS_KEY in /run/keys
            ExpiredToken: bucket unavailable: https://s3.example rejected the session token as expired or invalid; hint: correct the credentials in /run/keys
            AccessDenied: https://s3.example does not permit s3:PutObject on the bucket tier: AccessDenied, MESSAGE; hint: grant that permission to the credentials, or use other credentials; if a policy requires encryption headers, set klamm.tier.encryption or klamm.tier.kms.key.id
            RequestTimeTooSkewed: bucket unavailable: the clock of this machine and that of https://s3.example are too far apart; hint: synchronize both clocks with NTP
            AuthorizationHeaderMalformed: the bucket tier is in another region: AuthorizationHeaderMalformed, MESSAGE; hint: correct klamm.tier.region
            NotImplemented: https://s3.example does not support the s3:PutObject request: NotImplemented, MESSAGE; hint: use an object store that supports it
            ConditionalRequestConflict: bucket unavailable: request to https://s3.example failed: ConditionalRequestConflict, MESSAGE
            SlowDown: bucket unavailable: request to https://s3.example failed: SlowDown, MESSAGE
            BadDigest: bucket unavailable: https://s3.example received corrupt or incomplete data: BadDigest, MESSAGE
            EntityTooLarge: https://s3.example rejected the s3:PutObject request: EntityTooLarge, MESSAGE; hint: look up this error code in the store's documentation
            : bucket unavailable: request to https://s3.example failed: status 502
            : https://s3.example did not return an S3 response: status 404; hint: correct klamm.tier.endpoint
        "#]]
        .assert_eq(&output);
    }

    #[test]
    fn hint_suggests_a_credentials_directory_if_none_is_set() {
        let response = ErrorResponse { status: 403, code: "InvalidAccessKeyId", message: "" };
        let error = store(&[]).map_response(&response, "s3:GetObject", "a/key");
        assert_eq!(
            error.to_string(),
            "bucket unavailable: Amazon S3 does not recognize the access key id; hint: correct AWS_ACCESS_KEY_ID, or set klamm.tier.credentials.dir"
        );
    }

    #[test]
    fn kms_denial_names_the_kms_permissions() {
        let message = "User: broker is not authorized to perform: kms:GenerateDataKey";
        let response = ErrorResponse { status: 403, code: "AccessDenied", message };
        let error = store(&[]).map_response(&response, "s3:PutObject", "a/key").to_string();
        assert!(error.contains(message) && error.contains("kms:Decrypt"), "{error}");
        assert!(!error.contains("s3:PutObject"), "{error}");
    }

    #[test]
    fn ca_certificate_on_the_server_has_a_hint() {
        let cause = rustls::OtherError(Arc::new(io::Error::other("CaUsedAsEndEntity")));
        let error = store(&[]).map_tls_error(&CertificateError::Other(cause).into()).to_string();
        assert!(error.contains("(CA:TRUE); hint: ") && error.contains("CA:FALSE"), "{error}");
    }
}
