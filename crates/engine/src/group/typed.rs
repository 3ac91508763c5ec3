//! Pairs each request with its reply type, so that callers need not match on [`Reply`].

use std::sync::Arc;

use wire::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, StreamsGroupHeartbeatRequest,
};

use super::{
    Caller, CommitReply, CommitRequest, DeleteOffsetsReply, DeleteOffsetsRequest, GroupError,
    HeartbeatError, ImportReply, ImportRequest, JoinReply, JoinRequest, LeaveReply, LeaveRequest,
    Reply, Request, ResetReply, ResetRequest, StreamsReply, SyncReply, SyncRequest,
};

/// One kind of [`Request`].
pub trait TypedRequest: Send + 'static {
    /// The content of its [`Reply`].
    type Reply;

    /// Wraps the request for [`super::Groups::step`].
    fn into_request(self) -> Request;

    /// Unwraps the reply that carried this request's token.
    fn unwrap_reply(reply: Reply) -> Self::Reply;
}

/// A heartbeat of the consumer protocol (KIP-848).
#[derive(Debug)]
pub struct ConsumerHeartbeat(pub ConsumerGroupHeartbeatRequest, pub Caller);

/// A heartbeat of the streams protocol (KIP-1071).
#[derive(Debug)]
pub struct StreamsHeartbeat(pub StreamsGroupHeartbeatRequest, pub Caller);

/// Deletes the group with this id.
#[derive(Debug)]
pub struct DeleteGroup(pub Arc<str>);

macro_rules! typed_requests {
    ($($request:ty => $variant:ident($reply:ty), |$name:ident| ($($field:expr),+);)+) => {$(
        impl TypedRequest for $request {
            type Reply = $reply;

            fn into_request(self) -> Request {
                let $name = self;
                Request::$variant($($field),+)
            }

            fn unwrap_reply(reply: Reply) -> $reply {
                match reply {
                    Reply::$variant(reply) => reply,
                    other => unreachable!("{other:?} is no reply to {}", stringify!($variant)),
                }
            }
        }
    )+};
}

typed_requests! {
    JoinRequest => Join(JoinReply), |it| (it);
    SyncRequest => Sync(Result<SyncReply, GroupError>), |it| (it);
    LeaveRequest => Leave(LeaveReply), |it| (it);
    CommitRequest => Commit(CommitReply), |it| (it);
    DeleteOffsetsRequest => DeleteOffsets(Result<DeleteOffsetsReply, GroupError>), |it| (it);
    DeleteGroup => DeleteGroup(Result<(), GroupError>), |it| (it.0);
    ResetRequest => Reset(Result<ResetReply, GroupError>), |it| (it);
    ImportRequest => Import(Result<ImportReply, GroupError>), |it| (it);
    ConsumerHeartbeat => ConsumerHeartbeat(Result<ConsumerGroupHeartbeatResponse, HeartbeatError>),
        |it| (Box::new(it.0), it.1);
    StreamsHeartbeat => StreamsHeartbeat(Result<Box<StreamsReply>, HeartbeatError>),
        |it| (Box::new(it.0), it.1);
}
