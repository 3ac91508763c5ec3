//! `klamm console`: serves the web console and the HTTP API for a cluster.

use std::path::PathBuf;
use std::time::Duration;

use console::{Environment, OidcOptions, Options, Target};

use crate::console_address::{DEFAULT_ADDRESS, listen};
use crate::failure::Failure;
use crate::options;
use crate::session::{self, Session};
use crate::{output, user_file};

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Users log in with their own passwords or tokens, so give only the TLS settings. With a \
                        login or client certificate, every visitor acts as that user, and the console listens \
                        only on loopback."
)]
pub(crate) struct ConsoleArgs {
    /// Address to listen on
    #[arg(long, value_name = "HOST:PORT", default_value = DEFAULT_ADDRESS)]
    listen: String,
    /// URL at which users reach the console, such as that of a proxy that adds TLS. It may have a path
    #[arg(long, value_name = "URL", value_parser = public_url)]
    url: Option<String>,
    /// Also answer to this host name, besides localhost, IP addresses and that of --url; may be repeated
    #[arg(long, value_name = "NAME")]
    allow_host: Vec<String>,
    /// Let pages of this site use the HTTP API, with their own credentials; may be repeated
    #[arg(long, value_name = "URL", value_parser = origin)]
    allow_origin: Vec<String>,
    /// Believe the X-Forwarded-For of proxies in this range when failed logins are counted; may be repeated
    #[arg(long, value_name = "CIDR")]
    trusted_proxy: Vec<console::IpNet>,
    /// The name that pages show for the cluster [default: its address]
    #[arg(long, value_name = "NAME", env = "CONSOLE_CLUSTER_NAME")]
    cluster_name: Option<String>,
    /// Refuse all changes, including producing records
    #[arg(long)]
    read_only: bool,
    /// Store a posted JSON key with its white space and escapes, unless the request has keys=compact
    #[arg(long)]
    keys_as_written: bool,
    /// Read a posted Avro decimal as a string of bytes, as Confluent's REST Proxy does, unless the request has decimals=digits
    #[arg(long)]
    decimals_as_bytes: bool,
    /// How long a login lasts
    #[arg(long, value_name = "TIME", default_value = "8h", value_parser = options::duration)]
    session_lifetime: Duration,
    #[command(flatten)]
    oidc: OidcArgs,
}

#[derive(Debug, clap::Args)]
struct OidcArgs {
    /// Offer single sign-on with this OpenID Connect issuer; its redirect URI is /login/callback
    #[arg(long, value_name = "URL", requires = "oidc_client_id")]
    oidc_issuer: Option<String>,
    /// The console's client id at the issuer
    #[arg(long, value_name = "ID", requires = "oidc_issuer")]
    oidc_client_id: Option<String>,
    /// File with the client's secret, unless it is a public client
    #[arg(long, value_name = "FILE", requires = "oidc_issuer")]
    oidc_client_secret_file: Option<PathBuf>,
    /// Scopes to request, separated by spaces
    #[arg(long, value_name = "SCOPES", default_value = "openid")]
    oidc_scope: String,
    /// PEM file of the issuer's CA certificates [default: the system's]
    #[arg(long, value_name = "FILE", requires = "oidc_issuer")]
    oidc_ca: Option<String>,
}

impl OidcArgs {
    fn options(&self) -> Result<Option<OidcOptions>, Failure> {
        let Some((issuer, client_id)) = self.oidc_issuer.clone().zip(self.oidc_client_id.clone())
        else {
            return Ok(None);
        };
        let secret = self
            .oidc_client_secret_file
            .as_deref()
            .map(user_file::text)
            .transpose()
            .map_err(Failure::new)?;
        Ok(Some(OidcOptions {
            issuer,
            client_id,
            client_secret: secret.map(|it| it.trim().to_owned()),
            scope: self.oidc_scope.clone(),
            trust: self.oidc_ca.clone().map(|path| auth::Source::File("--oidc-ca", path)),
        }))
    }
}

fn origin(url: &str) -> Result<String, &'static str> {
    let url = url.trim_end_matches('/').to_ascii_lowercase();
    let host = url.strip_prefix("https://").or(url.strip_prefix("http://"));
    match host.filter(|it| !it.is_empty() && !it.contains(['/', '?', '#', '@', ' ', '*'])) {
        Some(_) => Ok(url),
        None => Err("expected http://HOST[:PORT] or https://HOST[:PORT], without a path"),
    }
}

fn public_url(url: &str) -> Result<String, &'static str> {
    const EXPECTED: &str =
        "expected http[s]://HOST[:PORT][/PATH], with letters, digits, - and _ in the path";
    let url = url.trim_end_matches('/');
    let (site, path) = url.split_at(url.match_indices('/').nth(2).map_or(url.len(), |(at, _)| at));
    if path.contains("//")
        || !path.chars().all(|it| it.is_ascii_alphanumeric() || "/-_".contains(it))
    {
        return Err(EXPECTED);
    }
    Ok(origin(site).map_err(|_| EXPECTED)? + path)
}

pub(crate) async fn run(args: &ConsoleArgs, session: &Session) -> Result<(), Failure> {
    let options = Options {
        public_url: args.url.clone(),
        allowed_hosts: args.allow_host.clone(),
        allowed_origins: args.allow_origin.clone(),
        trusted_proxies: args.trusted_proxy.clone(),
        cluster_name: args.cluster_name.clone(),
        is_read_only: args.read_only,
        keeps_keys_as_written: args.keys_as_written,
        reads_decimals_as_bytes: args.decimals_as_bytes,
        session_lifetime: args.session_lifetime,
        oidc: args.oidc.options()?,
    };
    let client::ClusterOptions { bootstrap, security, .. } = session.options()?;
    let has_identity = security.login.is_some()
        || security.tls.as_ref().is_some_and(|it| it.certificate.is_some());
    let (world, environment) = (session::world(), Environment::default());
    let listener = listen(&world, &args.listen)?;
    if has_identity && !listener.local().ip().is_loopback() {
        return Err(Failure::usage("every visitor would act with these credentials")
            .hint("listen on 127.0.0.1, or leave the credentials out so that users log in"));
    }
    environment.set_target(Target { bootstrap, security, has_identity });
    output::line(format_args!("console on http://{}", listener.local()))?;
    tokio::select! {
        biased;
        stopped = session::shutdown_signal() => stopped,
        () = Box::pin(console::serve(world, options, environment, listener)) => Ok(()),
    }
}
