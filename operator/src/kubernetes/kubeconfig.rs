//! Finds the API server, and the proxy that leads to it.

use hyper_util::client::proxy::matcher::Matcher;
use kube::{Client, Config};

/// The kubeconfig or the pod's service account, honouring `HTTPS_PROXY` and `NO_PROXY`.
pub(super) async fn infer() -> Result<Config, kube::Error> {
    let mut config = Config::infer().await.map_err(kube::Error::InferConfig)?;
    // kube compares NO_PROXY with the address of the proxy instead of that of the API server.
    let mut variables = ["HTTPS_PROXY", "https_proxy"].into_iter();
    if let Some(proxy) = variables.find_map(|name| std::env::var(name).ok()?.parse().ok())
        && config.proxy_url == Some(proxy)
        && Matcher::from_env().intercept(&config.cluster_url).is_none()
    {
        config.proxy_url = None;
    }
    Ok(config)
}

/// A client for the configuration that [`infer`] finds.
pub(super) async fn client() -> Result<Client, kube::Error> {
    Client::try_from(infer().await?)
}
