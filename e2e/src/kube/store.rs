//! A real S3 server on this machine for brokers in pods, behind a fault-injecting proxy on the
//! testbed's first node.

use std::net::SocketAddr;

use anyhow::Result;
use serde_json::json;

use super::{Environment, TestContext};
use crate::s3::{Proxy, S3Server};

/// The bucket's name.
pub const BUCKET: &str = "tier";
/// The Cluster field that refers to the Secret of [`Store::set_credentials`].
pub const CREDENTIALS_FIELD: &str = ", credentials: {secretName: store}";

/// The S3 server and its proxy. Both stop when this is dropped.
pub struct Store {
    /// The S3 server.
    pub server: S3Server,
    /// The proxy that brokers connect to.
    pub proxy: Proxy,
}

impl Store {
    /// Starts the server and the proxy.
    ///
    /// # Errors
    /// If the server cannot be built, or this is not the testbed.
    pub fn open(env: &Environment) -> Result<Self> {
        let server = S3Server::start(&[BUCKET], false)?;
        let listener = env.listen(SocketAddr::new(env.node_address()?, 0))?;
        let proxy = Proxy::start_on(listener, server.address())?;
        Ok(Self { server, proxy })
    }

    /// Creates or replaces the Secret with the brokers' access key ID and secret key.
    ///
    /// # Errors
    /// If the API server rejects the request.
    pub fn set_credentials(ctx: &TestContext<'_>, (id, secret): (&str, &str)) -> Result<()> {
        let secret = json!({
            "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "store" },
            "stringData": { "AWS_ACCESS_KEY_ID": id, "AWS_SECRET_ACCESS_KEY": secret },
        });
        ctx.apply(&secret.to_string()).map(drop)
    }

    /// Returns the fields of a Cluster's `tieredStorage` for this store, without braces.
    pub fn spec_fields(&self) -> String {
        let endpoint = self.proxy.endpoint();
        format!(
            "enabledByDefault: true, bucket: \"s3://{BUCKET}\", endpoint: \"{endpoint}\"{CREDENTIALS_FIELD}"
        )
    }
}
