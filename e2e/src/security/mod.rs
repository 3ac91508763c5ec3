//! One broker with the authorizer, and a listener for each way to authenticate.

mod credentials;

use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::Result;
use tempfile::TempDir;

pub use credentials::{PASSWORD, write_credentials};

use crate::process::Process;
use crate::{cache, forwarder, monitoring, requests};

/// The setting that enables ACLs.
pub const AUTHORIZER: &str =
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const TIMEOUT: Duration = Duration::from_secs(60);

/// A broker with the user `alice`, who has no ACLs yet. Her certificate and token map to the same principal.
pub struct SecuredBroker {
    /// The broker's process.
    pub process: Process,
    /// A plaintext listener whose clients are super users.
    pub admin: SocketAddr,
    /// A listener that requires a client certificate.
    pub mtls: SocketAddr,
    /// A `SASL_SSL` listener with all mechanisms.
    pub sasl: SocketAddr,
    /// Like `sasl`, with sessions of two seconds.
    pub reauth: SocketAddr,
    /// Connections to `reauth`, which a proxy counts.
    reauth_connections: Arc<AtomicU32>,
    http: SocketAddr,
    binary: std::path::PathBuf,
    dir: TempDir,
}

impl SecuredBroker {
    /// Starts `binary`, with `overrides` as `key=value`.
    ///
    /// # Errors
    /// When the broker does not become ready.
    pub fn start(binary: &Path, overrides: &[&str]) -> Result<Self> {
        let dir = tempfile::Builder::new().prefix("klamm-e2e-").tempdir()?;
        let [admin, mtls, sasl, proxied, http] = [
            launch::free_address()?,
            launch::free_address()?,
            launch::free_address()?,
            launch::free_address()?,
            launch::free_address()?,
        ];
        let (reauth, reauth_connections) = counting_proxy(proxied)?;
        let listeners = format!("ADMIN://{admin},MTLS://{mtls},SASL://{sasl},REAUTH://");
        let settings = format!(
            "listeners={listeners}{proxied}
             advertised.listeners={listeners}{reauth}
             listener.security.protocol.map=ADMIN:PLAINTEXT,MTLS:SSL,SASL:SASL_SSL,REAUTH:SASL_SSL
             inter.broker.listener.name=ADMIN
             klamm.http.listener={http}
             log.dirs=data
             offsets.topic.num.partitions=1
             group.initial.rebalance.delay.ms=0
             {AUTHORIZER}
             klamm.super.listeners=ADMIN
             listener.name.mtls.ssl.client.auth=required
             ssl.principal.mapping.rules=RULE:^CN=(.*)$/$1/
             listener.name.reauth.connections.max.reauth.ms=2000
             sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER
             sasl.oauthbearer.jwks.endpoint.url=file:{}/jwks.json
             sasl.oauthbearer.expected.issuer=issuer
             sasl.oauthbearer.expected.audience=kafka\n{}\n{}",
            dir.path().display(),
            write_credentials(dir.path())?.join("\n"),
            overrides.join("\n")
        );
        std::fs::write(dir.path().join("server.properties"), settings)?;
        let binary = std::path::absolute(binary)?;
        let mut command = command(&binary, dir.path(), "broker --config server.properties");
        let process = launch::start("broker", &mut command, || {
            requests::get(http, "/readyz", TIMEOUT).is_ok()
        })?;
        let broker =
            Self { process, admin, mtls, sasl, reauth, reauth_connections, http, binary, dir };
        broker.administer("user create alice --password-file password")?;
        Ok(broker)
    }

    /// The directory with the files of [`write_credentials`].
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// `klamm` with these arguments. It runs in [`Self::dir`] and keeps its profiles there.
    pub fn command(&self, line: &str) -> Command {
        command(&self.binary, self.dir(), line)
    }

    /// Runs `klamm` as a super user and returns its output.
    ///
    /// # Errors
    /// When the command fails.
    pub fn administer(&self, line: &str) -> Result<String> {
        cache::run(&mut self.command(&format!("{line} -b {}", self.admin)))
    }

    /// The sum of a metric's series, or 0 if it has none.
    ///
    /// # Errors
    /// When the broker does not respond.
    pub fn metric(&self, series: &str) -> Result<f64> {
        Ok(monitoring::sum(&requests::get(self.http, "/metrics", TIMEOUT)?, series)
            .unwrap_or_default())
    }

    /// Successful logins on `reauth` minus its connections. Only a re-authentication raises this; a reconnect does not.
    ///
    /// # Errors
    /// When the broker does not respond.
    pub fn reauthentications(&self) -> Result<f64> {
        let logins =
            self.metric(r#"klamm_authentications_total{listener="REAUTH",result="success"}"#)?;
        Ok(logins - f64::from(self.reauth_connections.load(Ordering::SeqCst)))
    }
}

fn command(binary: &Path, dir: &Path, line: &str) -> Command {
    let mut command = launch::isolated(binary);
    command.args(line.split_whitespace()).current_dir(dir).env("XDG_CONFIG_HOME", dir);
    command
}

fn counting_proxy(target: SocketAddr) -> Result<(SocketAddr, Arc<AtomicU32>)> {
    let (listener, count) = (TcpListener::bind("127.0.0.1:0")?, Arc::new(AtomicU32::new(0)));
    let proxy = (listener.local_addr()?, Arc::clone(&count));
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            count.fetch_add(1, Ordering::SeqCst);
            std::thread::spawn(move || forwarder::forward(&client, target, &Arc::default()));
        }
    });
    Ok(proxy)
}
