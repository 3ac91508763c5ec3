//! An S3 server for brokers in pods: a real one on this machine, and the way to it, which begins on the testbed's
//! first node and on which a scenario can do harm.

use std::net::SocketAddr;

use anyhow::Result;
use serde_json::json;

use super::{Environment, TestContext};
use crate::s3::{Proxy, S3Server};

/// Its bucket.
pub const BUCKET: &str = "tier";
/// How a Cluster says who its brokers are: by a Secret that [`Store::give_keys`] makes.
pub const CREDENTIALS_FIELD: &str = ", credentials: {secretName: store}";

/// The server, and the way to it. Both end when this is dropped.
pub struct Store {
    /// The server.
    pub server: S3Server,
    /// The way.
    pub proxy: Proxy,
}

impl Store {
    /// Starts it.
    ///
    /// # Errors
    /// When it cannot be built, or this is no testbed.
    pub fn open(env: &Environment) -> Result<Self> {
        let server = S3Server::start(&[BUCKET], false)?;
        let listener = env.listen(SocketAddr::new(env.node_address()?, 0))?;
        let proxy = Proxy::start_on(listener, server.address())?;
        Ok(Self { server, proxy })
    }

    /// Gives these keys, an id and its secret, to the brokers of a stage, in the place of others.
    ///
    /// # Errors
    /// When the API server refuses.
    pub fn set_credentials(ctx: &TestContext<'_>, (id, secret): (&str, &str)) -> Result<()> {
        let secret = json!({
            "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "store" },
            "stringData": { "AWS_ACCESS_KEY_ID": id, "AWS_SECRET_ACCESS_KEY": secret },
        });
        ctx.apply(&secret.to_string()).map(drop)
    }

    /// What a Cluster says of it in `tieredStorage`, without the braces.
    pub fn spec_fields(&self) -> String {
        let endpoint = self.proxy.endpoint();
        format!(
            "enabledByDefault: true, bucket: \"s3://{BUCKET}\", endpoint: \"{endpoint}\"{CREDENTIALS_FIELD}"
        )
    }
}
