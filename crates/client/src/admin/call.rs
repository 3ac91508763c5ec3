//! Sends an admin request: chooses the broker, retries, and turns error codes into errors.
//!
//! | Method | Fails on | Repeats after a lost response |
//! | --- | --- | --- |
//! | [`Admin::call`], [`Admin::call_at`] | Any error code | Yes |
//! | [`Admin::call_non_idempotent`] | Any error code | No |
//! | [`Admin::call_batch`], [`Admin::call_coordinator`] | The outermost error code | Yes |
//! | [`Admin::call_unchecked`] | No error code | Yes |
//!
//! `context` starts the message of an error, and names what the request is about.

use wire::{ErrorCode, Request, Response};

use super::Admin;
use crate::Error;

/// The broker that is to serve a request.
#[derive(Clone, Copy)]
pub(super) enum Target {
    Any,
    /// A broker that the user has named.
    Broker(i32),
}

impl Admin {
    pub(super) async fn call<R: Request>(
        &self,
        request: &R,
        context: &str,
    ) -> Result<R::Response, Error> {
        self.call_at(Target::Any, request, context).await
    }

    pub(super) async fn call_at<R: Request>(
        &self,
        target: Target,
        request: &R,
        context: &str,
    ) -> Result<R::Response, Error> {
        let attempt = async || self.attempt(target, request, context).await;
        self.retry_unless(is_unknown_topic, attempt).await
    }

    pub(super) async fn call_non_idempotent<R: Request>(
        &self,
        request: &R,
        context: &str,
    ) -> Result<R::Response, Error> {
        self.retry_non_idempotent(async || self.attempt(Target::Any, request, context).await).await
    }

    /// For a request whose items can fail one by one. The caller reads their results.
    pub(super) async fn call_batch<R: Request>(
        &self,
        request: &R,
        context: &str,
    ) -> Result<R::Response, Error> {
        let attempt = async || check_outermost(self.cluster.send_to_any(request).await?, context);
        self.cluster.retry(attempt).await
    }

    /// Like [`Self::call_batch`], for one group. Also returns the coordinator's ID.
    pub(super) async fn call_coordinator<R: Request>(
        &self,
        group: &str,
        request: &R,
    ) -> Result<(i32, R::Response), Error> {
        let attempt = async || {
            let coordinator = self.cluster.coordinator(group).await?;
            let response = self.cluster.send_to_broker(coordinator, request).await?;
            Ok((coordinator, check_outermost(response, &format!("group {group}"))?))
        };
        self.cluster.retry(attempt).await
    }

    pub(super) async fn call_unchecked<R: Request>(
        &self,
        request: &R,
    ) -> Result<R::Response, Error> {
        self.cluster.retry(async || self.cluster.send_to_any(request).await).await
    }

    /// Like [`Self::call_at`], without retries.
    pub(super) async fn attempt<R: Request>(
        &self,
        target: Target,
        request: &R,
        context: &str,
    ) -> Result<R::Response, Error> {
        let response = match target {
            Target::Any => self.cluster.send_to_any(request).await?,
            Target::Broker(id) => self.cluster.send_to_explicit_broker(id, request).await?,
        };
        check(response, context)
    }

    /// Retries only the errors which show that the request has not taken effect.
    pub(super) async fn retry_non_idempotent<T>(
        &self,
        attempt: impl AsyncFnMut() -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.cluster.discover().await?;
        self.retry_unless(|it| may_be_applied(it) || is_unknown_topic(it), attempt).await
    }

    /// Like [`Cluster::retry`](crate::Cluster::retry), but returns an error at once if it `is_final`.
    pub(super) async fn retry_unless<T>(
        &self,
        is_final: fn(&Error) -> bool,
        mut attempt: impl AsyncFnMut() -> Result<T, Error>,
    ) -> Result<T, Error> {
        let attempt = async || match attempt().await {
            Err(error) if is_final(&error) => Ok(Err(error)),
            other => other.map(Ok),
        };
        self.cluster.retry(attempt).await?
    }
}

/// Whether the response was lost, so that the request may have taken effect.
pub(super) fn may_be_applied(error: &Error) -> bool {
    matches!(error, Error::Disconnected { .. } | Error::TimedOut { .. })
}

/// Kafka calls these errors retriable, because a reader's metadata can be stale. A request that
/// describes or changes a topic would only repeat them.
pub(super) fn is_unknown_topic(error: &Error) -> bool {
    matches!(error.code(), Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId))
}

/// Returns the response, or its first error. A response without any code lacks the requested item.
pub(super) fn check<R: Response>(response: R, context: &str) -> Result<R, Error> {
    let response = check_outermost(response, context)?;
    for (code, message) in response.errors() {
        Error::check(code, || context.to_owned(), message)?;
    }
    Ok(response)
}

/// Like [`check`], for the response's own code or, if it has none, that of its first item.
pub(super) fn check_outermost<R: Response>(response: R, context: &str) -> Result<R, Error> {
    let (code, message) = response.errors().next().ok_or_else(|| missing_result(context))?;
    Error::check(code, || context.to_owned(), message)?;
    Ok(response)
}

/// Creates the error for a response that lacks the requested resource.
pub(super) fn missing_result(context: &str) -> Error {
    Error::Refused {
        context: context.to_owned(),
        code: ErrorCode::UnknownServerError,
        message: Some("missing from the broker's response".into()),
    }
}

#[cfg(test)]
mod tests {
    use wire::create_topics::response::CreatableTopicResult;
    use wire::update_features::response::UpdatableFeatureResult;
    use wire::{CreateTopicsResponse, UpdateFeaturesResponse};

    use super::*;

    fn message<R>(result: Result<R, Error>) -> String {
        result.map_or_else(|error| error.to_string(), |_| "ok".to_owned())
    }

    #[test]
    fn error_of_an_item_fails_a_call_but_not_a_batch() {
        let failed = UpdatableFeatureResult {
            error_code: ErrorCode::InvalidRequest.number(),
            error_message: Some("item".into()),
            ..Default::default()
        };
        let results = vec![UpdatableFeatureResult::default(), failed];
        let mut response = UpdateFeaturesResponse { results, ..Default::default() };
        assert_eq!(message(check(response.clone(), "x")), "x: item (INVALID_REQUEST)");
        assert_eq!(message(check_outermost(response.clone(), "x")), "ok");

        response.error_code = ErrorCode::NotController.number();
        response.error_message = Some("whole".into());
        assert_eq!(message(check(response.clone(), "x")), "x: whole (NOT_CONTROLLER)");
        assert_eq!(message(check_outermost(response, "x")), "x: whole (NOT_CONTROLLER)");
    }

    #[test]
    fn response_without_the_requested_item_is_an_error() {
        let mut response = CreateTopicsResponse::default();
        assert_eq!(
            message(check(response.clone(), "topic t")),
            "topic t: missing from the broker's response (UNKNOWN_SERVER_ERROR)"
        );
        let hidden_settings = ErrorCode::TopicAuthorizationFailed.number();
        response.topics.push(CreatableTopicResult {
            topic_config_error_code: hidden_settings,
            ..Default::default()
        });
        assert_eq!(message(check(response, "topic t")), "ok");
    }
}
