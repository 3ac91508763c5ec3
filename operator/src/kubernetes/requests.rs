//! Counts requests to the API server by verb, resource and status code. It is a layer of the
//! client, so every request passes through it. A request that is retried after a 429 or 503 counts
//! once, with its last status code.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};

use axum::http::{Method, Request, Response, Uri};
use kube::client::{Body, ClientBuilder};
use kube::{Client, Config};
use tower::{Layer, Service};

/// The request counts since the operator started.
#[derive(Clone, Default)]
pub(super) struct RequestCounts(Arc<Mutex<BTreeMap<RequestLabels, u64>>>);

/// The labels by which a request is counted.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RequestLabels {
    /// The RBAC verb, such as `get`, `list`, `watch` or `patch`.
    pub(super) verb: &'static str,
    /// The RBAC resource, such as `pods` or `topics/status`.
    pub(super) resource: String,
    /// The HTTP status code; `None` if there was no response.
    pub(super) code: Option<u16>,
}

impl RequestCounts {
    /// Returns a client whose requests are counted here.
    ///
    /// # Errors
    /// If the configuration is invalid.
    pub(super) fn client(&self, config: Config) -> Result<Client, kube::Error> {
        Ok(ClientBuilder::try_from(config)?.with_layer(self).build())
    }

    /// Returns the current counts.
    pub(super) fn snapshot(&self) -> BTreeMap<RequestLabels, u64> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn record(&self, labels: RequestLabels) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner).entry(labels).or_default() += 1;
    }
}

impl<S> Layer<S> for RequestCounts {
    type Service = CountingService<S>;

    fn layer(&self, inner: S) -> CountingService<S> {
        CountingService { inner, requests: self.clone() }
    }
}

/// A service that counts the requests that it forwards to the API server.
pub(super) struct CountingService<S> {
    inner: S,
    requests: RequestCounts,
}

impl<S, B> Service<Request<Body>> for CountingService<S>
where
    S: Service<Request<Body>, Response = Response<B>> + 'static,
    S::Future: Send + 'static,
    B: 'static,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = Pin<Box<dyn Future<Output = Result<S::Response, S::Error>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let (verb, resource) = classify(request.method(), request.uri());
        let (requests, response) = (self.requests.clone(), self.inner.call(request));
        Box::pin(async move {
            let response = response.await;
            let code = response.as_ref().ok().map(|response| response.status().as_u16());
            requests.record(RequestLabels { verb, resource, code });
            response
        })
    }
}

/// Returns the RBAC verb and resource of a request.
fn classify(method: &Method, uri: &Uri) -> (&'static str, String) {
    let mut parts = uri.path().trim_matches('/').split('/');
    // The path starts with `api/VERSION` or `apis/GROUP/VERSION`.
    let version = if parts.next() == Some("api") { 1 } else { 2 };
    let parts: Vec<&str> = parts.skip(version).collect();
    let parts = match parts.as_slice() {
        ["namespaces", _, rest @ ..] if !rest.is_empty() => rest,
        all => all,
    };
    let resource = match parts {
        [resource, _, subresource, ..] => format!("{resource}/{subresource}"),
        [resource, ..] => (*resource).to_owned(),
        [] => String::new(),
    };
    let mut query = uri.query().into_iter().flat_map(|query| query.split('&'));
    let is_watch = query.any(|it| it == "watch=true");
    let verb = match (method.as_str(), parts.len()) {
        ("GET", 0 | 1) if is_watch => "watch",
        ("GET", 0 | 1) => "list",
        ("GET", _) => "get",
        ("POST", _) => "create",
        ("PUT", _) => "update",
        ("PATCH", _) => "patch",
        ("DELETE", _) => "delete",
        _ => "other",
    };
    (verb, resource)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_classified_by_rbac_verb_and_resource() {
        let describe = |method: Method, uri: &'static str| {
            let (verb, resource) = classify(&method, &Uri::from_static(uri));
            format!("{verb} {resource}")
        };
        let status = "/apis/klamm.io/v1alpha1/namespaces/shop/topics/orders/status?force=true";
        assert_eq!(describe(Method::PATCH, status), "patch topics/status");
        assert_eq!(describe(Method::GET, "/api/v1/pods?&limit=100"), "list pods");
        assert_eq!(
            describe(Method::GET, "/api/v1/pods?&watch=true&timeoutSeconds=290"),
            "watch pods"
        );
        assert_eq!(describe(Method::DELETE, "/api/v1/namespaces/shop/pods/demo-0"), "delete pods");
        let events = "/apis/events.k8s.io/v1/namespaces/shop/events";
        assert_eq!(describe(Method::POST, events), "create events");
        assert_eq!(
            describe(Method::GET, "/api/v1/persistentvolumes/pv-1"),
            "get persistentvolumes"
        );
    }
}
