//! The network layer: connection limits, framing and ordered pipelining. It does not interpret
//! requests.

mod connection;
mod connection_quotas;
mod frame_buffers;
mod frames;
mod next_request;
mod output;

pub use connection::{
    AcceptedConnection, CloseReason, Limits, Migration, Placement, Reply, serve, until_true,
};
pub use connection_quotas::{ConnectionQuotas, RejectReason};
pub use frame_buffers::FrameBuffers;
pub use frames::FrameError;
pub use next_request::NextRequest;
