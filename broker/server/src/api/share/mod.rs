//! The APIs of share groups (KIP-932).

pub(super) mod alter_share_group_offsets;
pub(super) mod delete_share_group_offsets;
pub(super) mod describe_share_group_offsets;
pub(super) mod read_share_group_state;
mod session;
pub(super) mod share_acknowledge;
pub(super) mod share_fetch;
pub(super) mod share_group_describe;
pub(super) mod share_group_heartbeat;
pub(super) mod write_share_group_state;

use engine::share::ShareError;
use wire::Str;

pub(super) use self::session::SessionOwner;

/// Splits a result into its value or a default, and the error code and message of a response.
fn into_response_fields<T: Default>(result: Result<T, ShareError>) -> (T, i16, Option<Str>) {
    match result {
        Ok(value) => (value, 0, None),
        Err(error) => (T::default(), error.code.number(), Some(Str::from(error.message))),
    }
}
