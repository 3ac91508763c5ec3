//! Sockets: accepting, framing, ordered pipelining. Knows nothing of what a request means.

mod connection;
mod connection_quotas;
mod frame_buffers;
mod frames;
mod listener;
mod next_request;
mod output;

pub(crate) use connection::{Accepted, End, Limits, Moving, Placement, Reply, serve, until_true};
pub(crate) use connection_quotas::{ConnectionQuotas, Refusal};
pub(crate) use frame_buffers::FrameBuffers;
pub(crate) use frames::FrameError;
pub(crate) use listener::accept;
pub(crate) use next_request::NextRequest;
