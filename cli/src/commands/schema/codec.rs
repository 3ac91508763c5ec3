//! The flags with which `klamm produce` and `klamm consume` encode and decode records.

use std::borrow::Cow;

use client::{Admin, Cluster, ConsumedRecord};
use records::codec::{self, Decoded, Encoder, Part, SchemaChoice};

use crate::failure::Failure;
use crate::output;

#[derive(Debug, clap::Args)]
pub(crate) struct EncodeArgs {
    /// Encode JSON values with the latest schema of a subject [default subject: the topic's, or TOPIC-value]
    #[arg(long, value_name = "SUBJECT", num_args = 0..=1, require_equals = true, default_missing_value = "")]
    encode: Option<String>,
    /// Encode JSON keys in the same way [default subject: the topic's, or TOPIC-key]
    #[arg(long, value_name = "SUBJECT", num_args = 0..=1, require_equals = true, default_missing_value = "")]
    encode_key: Option<String>,
    /// Protobuf message of the values [default: the first in the schema]
    #[arg(long, value_name = "NAME", requires = "encode")]
    message: Option<String>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct DecodeArgs {
    /// Decode values to JSON with their registered schemas
    #[arg(long)]
    decode: bool,
    /// Decode keys in the same way
    #[arg(long)]
    decode_key: bool,
}

impl EncodeArgs {
    pub(crate) async fn encoder(&self, cluster: &Cluster, topic: &str) -> Result<Encoder, Failure> {
        let choose = |subject: String| {
            if subject.is_empty() { SchemaChoice::Topic } else { SchemaChoice::Subject(subject) }
        };
        let choices = [&self.encode_key, &self.encode].map(|it| it.clone().map(choose));
        let encoder =
            Encoder::new(&Admin::new(cluster.clone()), topic, choices, self.message.clone())
                .await?;
        if let Some(message) = self.message.as_ref().filter(|_| encoder.is_message_ambiguous()) {
            output::warning(format_args!(
                "only Java consumers will read these records as {message}, because a map field precedes \
                 it in the schema; declare nested messages before map fields"
            ));
        }
        Ok(encoder)
    }
}

pub(crate) struct Decoder {
    decoder: codec::Decoder,
    /// Whether keys and values are decoded.
    parts: [bool; 2],
}

impl Decoder {
    pub(crate) fn new(args: &DecodeArgs, cluster: &Cluster) -> Self {
        Self {
            decoder: codec::Decoder::new(Admin::new(cluster.clone())),
            parts: [args.decode_key, args.decode],
        }
    }

    /// Decodes a record. Data that cannot be decoded is left unchanged, with a warning. Fails only
    /// if the registry does.
    pub(crate) async fn decode<'a>(
        &mut self,
        record: &'a ConsumedRecord,
    ) -> Result<Cow<'a, ConsumedRecord>, records::Error> {
        let (mut decoded, ConsumedRecord { topic, partition, offset, .. }) =
            (Cow::Borrowed(record), record);
        for part in Part::ALL.into_iter().filter(|it| self.parts[*it as usize]) {
            match (self.decoder.decode(record, part).await?, part) {
                (Decoded::Unchanged, _) => {}
                (Decoded::Json(_, json), Part::Key) => decoded.to_mut().key = Some(json.into()),
                (Decoded::Json(_, json), Part::Value) => decoded.to_mut().value = Some(json.into()),
                (Decoded::Failed(error), _) => output::warning(format_args!(
                    "{topic}-{partition}, offset {offset}: cannot decode the {}: {error}",
                    part.name()
                )),
            }
        }
        Ok(decoded)
    }
}
