//! The cluster state after a prefix of the metadata log, and the encoding of log entries and
//! snapshots.

use bytes::{Buf, BufMut, Bytes};
use config::Settings;
use engine::BrokerId;
use engine::DecodeError;
use engine::group::ClusterView;
use engine::metadata::{Controller, Image, Record, Resource};
use error_report::{ErrorReport, ToReport, hinted};

/// The state after a prefix of the metadata log. It is immutable once published.
#[derive(Clone, Debug)]
pub struct State {
    /// The topics, brokers and dynamic settings.
    pub image: Image,
    /// This broker's settings, including the dynamic ones.
    pub settings: Settings,
    /// Increases by one with each applied metadata change, which may have several records. Brokers
    /// report it as their metadata offset. It is unrelated to `metadata.version`.
    pub version: u64,
}

impl ClusterView for State {
    fn image(&self) -> &Image {
        &self.image
    }

    fn settings(&self) -> &Settings {
        &self.settings
    }
}

impl State {
    /// Returns the state before the first metadata change.
    pub fn new(settings: &Settings) -> Self {
        Self { image: Image::default(), settings: settings.clone(), version: 0 }
    }

    /// Returns the controller logic, with this state as its input.
    pub fn controller(&self) -> Controller<'_> {
        Controller::new(&self.image, &self.settings)
    }

    /// Applies the records of one metadata change. `node` selects the per-broker settings.
    pub fn apply(&mut self, records: &[Record], node: BrokerId) {
        for record in records {
            self.image.apply(record);
        }
        if records.iter().any(is_broker_config) {
            self.settings = dynamic_settings(&self.settings, &self.image, node);
        }
        self.version += 1;
    }

    /// Encodes the whole state: its version, followed by the records that rebuild it.
    pub fn to_snapshot(&self) -> Bytes {
        let mut out = Vec::new();
        out.put_u64(self.version);
        encode_records(&self.image.to_records(), &mut out);
        out.into()
    }

    /// Replaces the state with one that [`Self::to_snapshot`] has encoded.
    pub fn restore(&mut self, mut snapshot: Bytes, node: BrokerId) -> Result<(), RecordsError> {
        let version = snapshot.try_get_u64().map_err(|_| RecordsError::Truncated)?;
        let records = decode_records(&snapshot)?;
        self.image = Image::default();
        self.apply(&records, node);
        // Recompute the settings even if the snapshot has none, because the previous state may have
        // had some.
        self.settings = dynamic_settings(&self.settings, &self.image, node);
        self.version = version;
        Ok(())
    }
}

/// The reason why records cannot be decoded.
#[derive(Debug, thiserror::Error)]
#[error("{}", self.to_report())]
pub enum RecordsError {
    Record(#[from] DecodeError),
    Truncated,
}

impl ToReport for RecordsError {
    fn to_report(&self) -> ErrorReport {
        match self {
            Self::Record(error) => hinted(error, "run a newer version of klamm")
                .context("cannot decode a metadata record"),
            Self::Truncated => "a metadata entry is truncated".into(),
        }
    }
}

/// Appends each record to `out`, with a 4-byte length prefix.
pub fn encode_records(records: &[Record], out: &mut Vec<u8>) {
    for record in records {
        let start = out.len();
        out.extend_from_slice(&[0; 4]);
        record.encode(out);
        let length = u32::try_from(out.len() - start - 4).expect("a record is far below 4 GiB");
        out[start..start + 4].copy_from_slice(&length.to_be_bytes());
    }
}

/// Decodes the output of [`encode_records`].
pub fn decode_records(mut entry: &[u8]) -> Result<Vec<Record>, RecordsError> {
    let mut records = Vec::new();
    while !entry.is_empty() {
        let (length, rest) = entry.split_first_chunk::<4>().ok_or(RecordsError::Truncated)?;
        let length = u32::from_be_bytes(*length) as usize;
        let (record, rest) = rest.split_at_checked(length).ok_or(RecordsError::Truncated)?;
        records.push(Record::decode(record)?);
        entry = rest;
    }
    Ok(records)
}

fn is_broker_config(record: &Record) -> bool {
    matches!(record, Record::Config { resource: Resource::Broker(_) | Resource::AllBrokers, .. })
}

/// Layers the image's dynamic settings over the static ones. Values were validated when they were
/// set, and those that only a newer version accepts are skipped.
fn dynamic_settings(settings: &Settings, image: &Image, node: BrokerId) -> Settings {
    let cluster = image.config(&Resource::AllBrokers);
    let broker = image.config(&Resource::Broker(node));
    let dynamic = settings.with_dynamic((*cluster).clone(), (*broker).clone());
    let dynamic = dynamic.or_else(|error| {
        tracing::error!(%error, "ignoring an invalid dynamic broker setting");
        settings.with_dynamic_lenient(&cluster, &broker)
    });
    dynamic.unwrap_or_else(|error| {
        tracing::error!(%error, "ignoring all dynamic broker settings");
        settings.clone()
    })
}
