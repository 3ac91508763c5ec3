//! Framing of requests and responses: the length prefix and the header.
//!
//! ```text
//! request    length | key  version  correlation  client id  [tags] | body
//! response   length | correlation  [tags]                          | body
//! ```
//!
//! The broker reads a frame into one buffer, gets its API and version from [`RequestHead::decode`],
//! and decodes the rest as that message. The header version depends on the API and version of the
//! body ([`ApiKey::request_header_version`]).

use bytes::{Buf, Bytes};

use crate::header::{RequestHeader, ResponseHeader};
use crate::{ApiKey, DecodeError, EncodeError, Message, Reader, Request, Response};
use crate::{Segments, Str, TraceContext, Writer};

/// Size of the length prefix.
pub const LENGTH_BYTES: usize = 4;

/// An error in decoding a request header.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestHeadError {
    /// The API key is unknown, so the connection must be closed.
    #[error("unknown API key: {0}")]
    UnknownKey(i16),
    /// The header is malformed.
    #[error("request header: {0}")]
    Decode(#[from] DecodeError),
}

/// A decoded request header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestHead {
    /// The requested API.
    pub key: ApiKey,
    /// The API version, not checked against the supported range.
    pub version: i16,
    /// The ID that the response must echo.
    pub correlation_id: i32,
    /// The client ID, which may be null or empty.
    pub client_id: Option<Str>,
    /// The trace context that the sender propagated, if any.
    pub trace: Option<TraceContext>,
}

impl RequestHead {
    /// Returns the API key and version of a frame without its length prefix, which is enough to
    /// route it.
    pub fn peek(frame: &[u8]) -> Option<(i16, i16)> {
        let (key, rest) = frame.split_first_chunk::<2>()?;
        let version = rest.first_chunk::<2>()?;
        Some((i16::from_be_bytes(*key), i16::from_be_bytes(*version)))
    }

    /// Decodes the header of a frame without its length prefix, leaving `r` at the body.
    ///
    /// An unsupported version is decoded with the header of the nearest supported one, so that the
    /// broker can still respond (ApiVersions, KIP-511).
    pub fn decode(r: &mut Reader) -> Result<Self, RequestHeadError> {
        let (number, version) = (r.i16()?, r.i16()?);
        let key = ApiKey::from_number(number).ok_or(RequestHeadError::UnknownKey(number))?;
        let correlation_id = r.i32()?;
        let client_id = client_id(r)?;
        let trace = TraceContext::read(&r.tags(has_tags(key, version))?);
        Ok(Self { key, version, correlation_id, client_id, trace })
    }
}

fn has_tags(key: ApiKey, version: i16) -> bool {
    key.request_header_version(version) >= 2
}

/// Reads the client ID, which uses the non-compact encoding in every header version (KIP-482).
fn client_id(r: &mut Reader) -> Result<Option<Str>, DecodeError> {
    let len = match r.i16()? {
        -1 => return Ok(None),
        len => usize::try_from(len).map_err(|_| DecodeError::InvalidLength(i64::from(len)))?,
    };
    Ok(Some(Str::from_utf8_lossy(&r.take(len)?)))
}

/// Encodes a request frame, including the length prefix.
pub fn request<R: Request>(
    body: &R,
    version: i16,
    correlation_id: i32,
    client_id: Option<&Str>,
) -> Result<Segments, EncodeError> {
    traced_request(body, version, correlation_id, client_id, None)
}

/// Like [`request`], but propagates a trace context. Versions without tagged fields omit it.
pub fn traced_request<R: Request>(
    body: &R,
    version: i16,
    correlation_id: i32,
    client_id: Option<&Str>,
    trace: Option<TraceContext>,
) -> Result<Segments, EncodeError> {
    let mut header = RequestHeader {
        request_api_key: R::API_KEY.number(),
        request_api_version: version,
        correlation_id,
        client_id: client_id.cloned(),
        ..Default::default()
    };
    if let Some(trace) = trace
        && has_tags(R::API_KEY, version)
    {
        trace.write(&mut header.unknown);
    }
    let mut w = Writer::new();
    w.i32(0);
    header.encode(&mut w, R::API_KEY.request_header_version(version))?;
    body.encode(&mut w, version)?;
    w.finish_frame()
}

/// Encodes a response frame, including the length prefix.
pub fn response<R: Response>(
    body: &R,
    version: i16,
    correlation_id: i32,
) -> Result<Segments, EncodeError> {
    let header = ResponseHeader { correlation_id, ..Default::default() };
    let mut w = Writer::new();
    w.i32(0);
    header.encode(&mut w, R::API_KEY.response_header_version(version))?;
    body.encode(&mut w, version)?;
    w.finish_frame()
}

/// Decodes a response frame without its length prefix into its correlation ID and body.
pub fn decode_response<R: Response>(frame: Bytes, version: i16) -> Result<(i32, R), DecodeError> {
    let mut r = Reader::new(frame);
    let header = ResponseHeader::decode(&mut r, R::API_KEY.response_header_version(version))?;
    let body = R::decode(&mut r, version)?;
    r.finish()?;
    Ok((header.correlation_id, body))
}

/// Parses a frame's length prefix, or returns `None` if it is incomplete. Rejects lengths that are
/// negative or above `max`, so the caller never allocates for them.
pub fn length(mut prefix: &[u8], max: usize) -> Result<Option<usize>, DecodeError> {
    if prefix.len() < LENGTH_BYTES {
        return Ok(None);
    }
    let len = prefix.get_i32();
    let frame_len = usize::try_from(len).map_err(|_| DecodeError::InvalidLength(i64::from(len)))?;
    if frame_len > max {
        return Err(DecodeError::TooMany { found: frame_len, limit: max });
    }
    Ok(Some(frame_len))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ApiVersionsRequest, ApiVersionsResponse, FetchRequest, FetchResponse};

    fn strip_length_prefix(segments: Segments) -> Bytes {
        let mut frame = segments.into_bytes();
        let declared = length(&frame, usize::MAX).unwrap().unwrap();
        frame.advance(LENGTH_BYTES);
        assert_eq!(frame.len(), declared);
        frame
    }

    #[test]
    fn request_round_trips_with_any_client_id() {
        for version in ApiKey::Fetch.versions() {
            for client_id in [None, Some(Str::EMPTY), Some(Str::from_static("me"))] {
                let body = FetchRequest::default();
                let frame =
                    strip_length_prefix(request(&body, version, 7, client_id.as_ref()).unwrap());
                assert_eq!(RequestHead::peek(&frame), Some((1, version)));
                let mut r = Reader::new(frame);
                let header = RequestHead::decode(&mut r).unwrap();
                let key = ApiKey::Fetch;
                assert_eq!(
                    header,
                    RequestHead { key, version, correlation_id: 7, client_id, trace: None }
                );
                assert_eq!(FetchRequest::decode(&mut r, version), Ok(body));
                r.finish().unwrap();
            }
        }
    }

    #[test]
    fn trace_context_is_propagated_in_flexible_versions() {
        for (version, is_sampled) in [(11, true), (12, true), (12, false)] {
            let trace = Some(TraceContext { trace_id: u128::MAX - 1, span_id: 2, is_sampled });
            let body = FetchRequest::default();
            let frame = traced_request(&body, version, 7, None, trace).unwrap();
            let mut r = Reader::new(strip_length_prefix(frame));
            let expected = if version >= 12 { trace } else { None };
            assert_eq!(RequestHead::decode(&mut r).unwrap().trace, expected);
            assert_eq!(FetchRequest::decode(&mut r, version), Ok(body));
        }
    }

    #[test]
    fn client_id_may_be_invalid_utf8() {
        let client_id = Str::from_static("Zurich");
        let request = request(&FetchRequest::default(), 4, 7, Some(&client_id)).unwrap();
        let mut frame = strip_length_prefix(request).to_vec();
        // An ü in Latin-1.
        frame[11] = 0xfc;
        let header = RequestHead::decode(&mut Reader::new(frame.into())).unwrap();
        assert_eq!(header.client_id.as_deref(), Some("Z\u{fffd}rich"));
    }

    #[test]
    fn response_round_trips() {
        for version in ApiKey::Fetch.versions() {
            let body =
                FetchResponse { session_id: if version < 7 { 0 } else { 3 }, ..Default::default() };
            let frame = strip_length_prefix(response(&body, version, -5).unwrap());
            assert_eq!(decode_response(frame, version), Ok((-5, body)));
        }
    }

    #[test]
    fn api_versions_request_with_unknown_version_gets_a_response() {
        let request = request(&ApiVersionsRequest::default(), 5, 9, None).unwrap();
        let mut frame = strip_length_prefix(request).to_vec();
        frame[3] = 99;
        let header = RequestHead::decode(&mut Reader::new(frame.into())).unwrap();
        assert_eq!(
            (header.key, header.version, header.correlation_id),
            (ApiKey::ApiVersions, 99, 9)
        );
        let body = ApiVersionsResponse { error_code: 35, ..Default::default() };
        assert!(response(&body, 0, header.correlation_id).is_ok());
    }

    #[test]
    fn unknown_api_key_and_invalid_length_are_rejected() {
        let mut r = Reader::new(Bytes::from_static(&[0, 4, 0, 0, 0, 0, 0, 0]));
        assert_eq!(RequestHead::decode(&mut r), Err(RequestHeadError::UnknownKey(4)));
        assert_eq!(length(&[0x7f, 0xff, 0xff], 10), Ok(None));
        assert!(length(&[0x7f, 0xff, 0xff, 0xff], 10).is_err());
        assert!(length(&[0xff; 4], 10).is_err());
        assert_eq!(length(&[0, 0, 0, 10, 1], 10), Ok(Some(10)));
    }
}
