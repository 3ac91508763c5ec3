//! The network layer: connection limits, framing and ordered pipelining. It does not interpret
//! requests.

mod connection;
mod connection_quotas;
mod frame_buffers;
mod frames;
mod next_request;
mod output;

pub(crate) use connection::{
    AcceptedConnection, CloseReason, Limits, Migration, Placement, Reply, serve, until_true,
};
pub(crate) use connection_quotas::{ConnectionQuotas, RejectReason};
pub(crate) use frame_buffers::FrameBuffers;
pub(crate) use frames::FrameError;
pub(crate) use next_request::NextRequest;
