//! Reads the gauges and sums of an OTLP `MetricsData` message.
//!
//! The message is walked in place. Generated Protobuf types would allocate about a hundred times
//! the size of a message that consists of empty elements, before any limit could be checked.

use std::collections::BTreeMap;

/// The label names. The first four are OTLP attributes, and the last label combines all other
/// attributes.
pub const LABELS: [&str; 5] = ["group_id", "topic", "partition", "node_id", "attributes"];

/// The maximum number of series in one push.
const SERIES_MAX: usize = 2000;
/// The maximum size of a series' name and attributes.
const SERIES_BYTES_MAX: usize = 1024;
const CUMULATIVE: u64 = 2;

/// Identifies a series of one client.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SeriesKey {
    /// The metric's name, such as `org.apache.kafka.producer.record.send.total`.
    pub name: Box<str>,
    /// The values of [`LABELS`]. Absent ones are empty.
    pub labels: [Box<str>; 5],
    /// Whether the value only grows.
    pub is_counter: bool,
}

/// The latest value of each series.
pub type Series = BTreeMap<SeriesKey, f64>;

/// Why a push cannot be read.
#[derive(Debug, PartialEq, Eq)]
pub enum InvalidMetrics {
    /// It is not valid Protobuf.
    Malformed,
    /// It has too many series, or one with too long a name and attributes.
    TooLarge,
}

type Attributes = BTreeMap<String, String>;

/// Returns the series of the requested metrics. Histograms and summaries are skipped.
pub fn read_metrics(
    message: &[u8],
    is_requested: impl Fn(&str) -> bool,
) -> Result<Series, InvalidMetrics> {
    let (mut series, mut points) = (Series::new(), 0);
    for_each_field(message, 1, |resource_metrics| {
        let mut common = Attributes::new();
        for_each_field(resource_metrics, 1, |resource| read_attributes(resource, 1, &mut common))?;
        for_each_field(resource_metrics, 2, |scope_metrics| {
            for_each_field(scope_metrics, 2, |metric| {
                let mut name = "";
                for_each_field(metric, 1, |bytes| text(bytes).map(|it| name = it))?;
                if name.len() > SERIES_BYTES_MAX {
                    return Err(InvalidMetrics::TooLarge);
                }
                if name.is_empty() || !is_requested(name) {
                    return Ok(());
                }
                let mut add = |point, is_counter| {
                    points += 1;
                    if points > SERIES_MAX {
                        return Err(InvalidMetrics::TooLarge);
                    }
                    series.extend(read_point(point, name, common.clone(), is_counter)?);
                    Ok(())
                };
                for_each_field(metric, 5, |gauge| {
                    for_each_field(gauge, 1, |point| add(point, false))
                })?;
                for_each_field(metric, 7, |sum| {
                    let is_counter =
                        number(sum, 2)? == Some(CUMULATIVE) && number(sum, 3)? == Some(1);
                    for_each_field(sum, 1, |point| add(point, is_counter))
                })
            })
        })
    })?;
    Ok(series)
}

/// Reads a `NumberDataPoint`. `None` if it has no value.
fn read_point(
    point: &[u8],
    name: &str,
    mut attributes: Attributes,
    is_counter: bool,
) -> Result<Option<(SeriesKey, f64)>, InvalidMetrics> {
    read_attributes(point, 7, &mut attributes)?;
    if name.len() + size(&attributes) > SERIES_BYTES_MAX {
        return Err(InvalidMetrics::TooLarge);
    }
    let value =
        number(point, 4)?.map(f64::from_bits).or(number(point, 6)?.map(|it| it as i64 as f64));
    let mut labels: [Box<str>; 5] = Default::default();
    for (label, key) in labels.iter_mut().zip(&LABELS[..4]) {
        *label = attributes.remove(*key).unwrap_or_default().into();
    }
    let others: Vec<_> = attributes.iter().map(|(key, value)| format!("{key}={value}")).collect();
    labels[4] = others.join(",").into();
    Ok(value.map(|value| (SeriesKey { name: name.into(), labels, is_counter }, value)))
}

/// Adds the `KeyValue` elements of a field that have a string, boolean or integer value.
fn read_attributes(
    message: &[u8],
    field: u64,
    attributes: &mut Attributes,
) -> Result<(), InvalidMetrics> {
    for_each_field(message, field, |pair| {
        let (mut key, mut value) = ("", String::new());
        for_each_field(pair, 1, |bytes| text(bytes).map(|it| key = it))?;
        for_each_field(pair, 2, |any| {
            let boolean = number(any, 2)?.map(|it| (it != 0).to_string());
            value =
                boolean.or(number(any, 3)?.map(|it| (it as i64).to_string())).unwrap_or_default();
            for_each_field(any, 1, |bytes| text(bytes).map(|it| value = it.to_owned()))
        })?;
        if value.is_empty() {
            return Ok(());
        }
        // Java writes `node_id`, and librdkafka `node.id`.
        attributes.insert(key.replace(['.', '-'], "_"), value);
        if size(attributes) > SERIES_BYTES_MAX { Err(InvalidMetrics::TooLarge) } else { Ok(()) }
    })
}

fn size(attributes: &Attributes) -> usize {
    attributes.iter().map(|(key, value)| key.len() + value.len() + 2).sum()
}

fn text(bytes: &[u8]) -> Result<&str, InvalidMetrics> {
    str::from_utf8(bytes).map_err(|_| InvalidMetrics::Malformed)
}

enum Value<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

/// Visits each occurrence of a length-delimited field.
fn for_each_field<'a>(
    mut message: &'a [u8],
    field: u64,
    mut visit: impl FnMut(&'a [u8]) -> Result<(), InvalidMetrics>,
) -> Result<(), InvalidMetrics> {
    while !message.is_empty() {
        match next_field(&mut message).ok_or(InvalidMetrics::Malformed)? {
            (field_number, Value::Bytes(bytes)) if field_number == field => visit(bytes)?,
            _ => {}
        }
    }
    Ok(())
}

/// The last occurrence of a numeric field.
fn number(mut message: &[u8], field: u64) -> Result<Option<u64>, InvalidMetrics> {
    let mut last = None;
    while !message.is_empty() {
        match next_field(&mut message).ok_or(InvalidMetrics::Malformed)? {
            (field_number, Value::Number(number)) if field_number == field => last = Some(number),
            _ => {}
        }
    }
    Ok(last)
}

fn next_field<'a>(message: &mut &'a [u8]) -> Option<(u64, Value<'a>)> {
    let tag = varint(message)?;
    let value = match tag & 7 {
        0 => Value::Number(varint(message)?),
        1 => Value::Number(u64::from_le_bytes(message.split_off(..8)?.try_into().ok()?)),
        2 => {
            let length = usize::try_from(varint(message)?).ok()?;
            Value::Bytes(message.split_off(..length)?)
        }
        5 => Value::Number(u32::from_le_bytes(message.split_off(..4)?.try_into().ok()?).into()),
        _ => return None,
    };
    Some((tag >> 3, value))
}

fn varint(message: &mut &[u8]) -> Option<u64> {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let byte = *message.split_off_first()?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn field(number: u8, parts: &[&[u8]]) -> Vec<u8> {
        let body = parts.concat();
        // A padded varint is valid.
        let length = [0, 7, 14].map(|shift| (body.len() >> shift) as u8 | 0x80);
        [&[number << 3 | 2], &length[..], &[0], &body].concat()
    }

    fn attribute(number: u8, key: &str, value: &[u8]) -> Vec<u8> {
        field(number, &[&field(1, &[key.as_bytes()]), &field(2, &[value])])
    }

    fn message(name: &str, points: usize) -> Vec<u8> {
        let point = field(1, &[&attribute(7, "node.id", &[0x18, 3]), &[0x31], &9i64.to_le_bytes()]);
        let sum = field(7, &[&point.repeat(points), &[0x10, 2, 0x18, 1]]);
        let metric = field(2, &[&field(1, &[name.as_bytes()]), &sum]);
        let resource = field(1, &[&attribute(1, "client_rack", &field(1, &[b"a"]))]);
        field(1, &[&resource, &field(2, &[&metric])])
    }

    #[test]
    fn requested_sums_are_read_with_their_attributes() {
        let labels = ["", "", "", "3", "client_rack=a"].map(Box::from);
        let key = SeriesKey { name: "sent".into(), labels, is_counter: true };
        assert_eq!(read_metrics(&message("sent", 1), |_| true), Ok([(key, 9.0)].into()));
        assert_eq!(read_metrics(&message("sent", 1), |_| false), Ok(Series::new()));
    }

    #[test]
    fn oversized_and_truncated_messages_are_refused() {
        for large in [message("sent", SERIES_MAX + 1), message(&"x".repeat(1020), 1)] {
            assert_eq!(read_metrics(&large, |_| true), Err(InvalidMetrics::TooLarge));
        }
        let complete = message("sent", 1);
        for end in 1..complete.len() {
            assert_eq!(read_metrics(&complete[..end], |_| true), Err(InvalidMetrics::Malformed));
        }
    }

    proptest! {
        #[test]
        fn a_damaged_message_yields_no_more_series(at in any::<prop::sample::Index>(), byte: u8) {
            let mut bytes = message("sent", 2);
            *at.get_mut(&mut bytes) = byte;
            prop_assert!(read_metrics(&bytes, |_| true).map_or(0, |it| it.len()) <= 2);
        }
    }
}
