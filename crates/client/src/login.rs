//! Authenticates a new connection with SASL.

use std::time::Duration;

use auth::Login;
use auth::sasl::scram;
use error_report::{ErrorReport, ToReport};
use wire::{ErrorCode, SaslAuthenticateRequest, SaslHandshakeRequest, Str};
use world::World;

use crate::Error;
use crate::connection::{CONNECT_TIMEOUT, Connection};

/// Logs in. Returns the lifetime of the session, if it has one.
pub(crate) async fn log_in(
    connection: &Connection,
    world: &World,
    login: &Login,
) -> Result<Option<Duration>, Error> {
    let failed = |reason: ErrorReport| Error::Authentication {
        address: connection.address().to_owned(),
        reason,
    };
    let mechanism = login.mechanism().name();
    let request =
        SaslHandshakeRequest { mechanism: Str::from_static(mechanism), ..Default::default() };
    let response = connection.send_with_version(&request, 1, CONNECT_TIMEOUT).await?;
    match ErrorCode::from_number(response.error_code) {
        Some(ErrorCode::None) => {}
        Some(ErrorCode::UnsupportedSaslMechanism) => {
            return Err(failed(
                format!(
                    "{mechanism} is not enabled; the listener offers {}",
                    response.mechanisms.join(", ")
                )
                .into(),
            ));
        }
        _ => return Err(failed("the listener does not use SASL".into())),
    }
    let send = async |message: String| {
        let request = SaslAuthenticateRequest { auth_bytes: message.into(), ..Default::default() };
        match connection.send(&request, CONNECT_TIMEOUT).await? {
            response if response.error_code == 0 => Ok(response),
            response => {
                Err(failed(ErrorReport::from_wire(&response.error_message.unwrap_or_default())))
            }
        }
    };
    let response = match login {
        Login::Password { scram: None, user, password } => {
            send(format!("\0{user}\0{password}")).await?
        }
        Login::Password { scram: Some(hash), user, password } => {
            let client =
                scram::Client { hash: *hash, user, password, nonce: &scram::nonce(&*world.rng) };
            let challenge = send(client.first()).await?.auth_bytes;
            let (proof, expected) =
                client.respond(&challenge).map_err(|error| failed(error.to_report()))?;
            let response = send(proof).await?;
            if response.auth_bytes != expected {
                return Err(failed("the server's SCRAM signature is invalid".into()));
            }
            response
        }
        Login::Token(source) => {
            let token = source.token(world).await.map_err(|error| failed(error.to_report()))?;
            let response = send(source.initial_response(&token)).await;
            if !response.as_ref().is_ok_and(|response| response.auth_bytes.is_empty()) {
                source.on_rejected().await;
            }
            let response = response?;
            // Kafka reports a rejected token in a challenge.
            if !response.auth_bytes.is_empty() {
                return Err(failed(
                    String::from_utf8_lossy(&response.auth_bytes).into_owned().into(),
                ));
            }
            response
        }
    };
    Ok(u64::try_from(response.session_lifetime_ms)
        .ok()
        .filter(|ms| *ms > 0)
        .map(Duration::from_millis))
}
