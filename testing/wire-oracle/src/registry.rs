//! The table of all messages, with their implementations in `wire`, `kafka-protocol` and Java.

use std::fmt::Debug;
use std::ops::RangeInclusive;

use bytes::{Bytes, BytesMut};
use kafka_protocol::protocol::{Decodable, Encodable, Message as ReferenceMessage};
use wire::{DecodeError, EncodeError, Message};

use crate::generated::{CODECS, SCHEMAS};
use crate::schema::{self, Struct};

/// A function that decodes bytes at a version and encodes the result again.
pub type RoundTripFn = fn(Bytes, i16) -> Result<Result<Bytes, EncodeError>, DecodeError>;

/// A message's implementation in `wire`.
#[derive(Clone, Debug)]
pub struct WireCodec {
    /// The message's name in Kafka.
    pub name: &'static str,
    /// The supported versions.
    pub versions: RangeInclusive<i16>,
    /// The first flexible version.
    pub flexible_from: i16,
    /// Decodes and re-encodes a message.
    pub round_trip: RoundTripFn,
    /// Decodes a message and returns its `Debug` output.
    pub debug: fn(Bytes, i16) -> Result<String, DecodeError>,
}

/// A message's implementation in `kafka-protocol`.
#[derive(Clone, Debug)]
pub struct KafkaProtocolCodec {
    /// The versions that `kafka-protocol` supports.
    pub versions: RangeInclusive<i16>,
    /// Decodes and re-encodes a message.
    pub round_trip: fn(Bytes, i16) -> anyhow::Result<Bytes>,
}

/// All implementations of one message.
#[derive(Clone, Debug)]
pub struct Codecs {
    /// The implementation in `wire`.
    pub wire_codec: WireCodec,
    /// The implementation in `kafka-protocol`, if any.
    pub reference_codec: Option<KafkaProtocolCodec>,
    /// The name of the Java class, if any.
    pub java: Option<&'static str>,
}

/// A message's implementations and schema.
#[derive(Clone, Debug)]
pub struct Entry {
    /// The message's implementations.
    pub codecs: &'static Codecs,
    /// The struct definitions; the first is the message itself.
    pub structs: Vec<Struct>,
}

impl Entry {
    /// Returns the message's name in Kafka.
    pub fn name(&self) -> &'static str {
        self.codecs.wire_codec.name
    }

    /// Returns the versions that `wire` supports.
    pub fn versions(&self) -> RangeInclusive<i16> {
        self.codecs.wire_codec.versions.clone()
    }

    /// Decodes and re-encodes `bytes` with `wire`.
    pub fn round_trip(
        &self,
        bytes: Bytes,
        version: i16,
    ) -> Result<Result<Bytes, EncodeError>, DecodeError> {
        (self.codecs.wire_codec.round_trip)(bytes, version)
    }
}

/// Returns an entry for every message.
pub fn messages() -> Vec<Entry> {
    let schemas = schema::parse(SCHEMAS);
    assert!(schemas.len() == CODECS.len(), "one schema per message");
    let entries = CODECS.iter().zip(schemas).map(|(codecs, (name, structs))| {
        assert!(name == codecs.wire_codec.name, "schemas and messages are in the same order");
        Entry { codecs, structs }
    });
    entries.collect()
}

pub(crate) const fn wire_codec<M: Message + Debug>() -> WireCodec {
    fn round_trip<M: Message>(
        bytes: Bytes,
        version: i16,
    ) -> Result<Result<Bytes, EncodeError>, DecodeError> {
        Ok(M::decode_exact(bytes, version)?.to_bytes(version))
    }
    fn debug<M: Message + Debug>(bytes: Bytes, version: i16) -> Result<String, DecodeError> {
        Ok(format!("{:?}", M::decode_exact(bytes, version)?))
    }
    WireCodec {
        name: M::NAME,
        versions: M::VERSIONS,
        flexible_from: M::FLEXIBLE_FROM,
        round_trip: round_trip::<M>,
        debug: debug::<M>,
    }
}

pub(crate) const fn reference_codec<M: ReferenceMessage + Encodable + Decodable>()
-> KafkaProtocolCodec {
    fn round_trip<M: Encodable + Decodable>(
        mut bytes: Bytes,
        version: i16,
    ) -> anyhow::Result<Bytes> {
        let message = M::decode(&mut bytes, version)?;
        anyhow::ensure!(bytes.is_empty(), "{} bytes left", bytes.len());
        let mut out = BytesMut::new();
        message.encode(&mut out, version)?;
        Ok(out.freeze())
    }
    let versions = M::VERSIONS;
    KafkaProtocolCodec { versions: versions.min..=versions.max, round_trip: round_trip::<M> }
}
