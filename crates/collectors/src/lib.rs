//! Custom collectors for the `prometheus` crate. A [`Row`] describes a metric and reads its values from a snapshot, so
//! instrumented code only updates plain counters. The same rows generate the [`reference()`].

mod histogram;
mod reference;
mod samples;

use std::fmt;

use prometheus::TextEncoder;
use prometheus::proto::{MetricFamily, MetricType};

pub use histogram::{Histogram, HistogramSnapshot};
pub use reference::{Chapter, Program, reference};
pub use samples::{Number, Samples};

/// The prefix of all metric names.
pub const PREFIX: &str = "klamm_";

/// The `Content-Type` of the output of [`encode`].
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// The definition of a metric.
#[derive(Debug)]
pub struct Metric {
    /// The name without [`PREFIX`]. It ends with the unit, followed by `_total` for a counter.
    pub name: &'static str,
    /// The metric type.
    pub kind: Kind,
    /// The label names.
    pub labels: &'static [&'static str],
    /// The one-line help text.
    pub help: &'static str,
}

impl Metric {
    /// Returns the unit in the metric's name, if it has one.
    pub fn unit(&self) -> Option<&'static str> {
        let base = self.name.strip_suffix("_total").unwrap_or(self.name);
        ["seconds", "bytes", "records", "dollars"].into_iter().find(|unit| base.ends_with(*unit))
    }
}

/// A Prometheus metric type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A value that only increases until the process restarts.
    Counter,
    /// A current value.
    Gauge,
    /// A distribution of durations.
    Histogram,
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Counter => "counter",
            Self::Gauge => "gauge",
            Self::Histogram => "histogram",
        })
    }
}

/// A metric, and the function that reads it from the snapshot taken for a scrape.
pub struct Row<S> {
    /// The metric's definition.
    pub metric: Metric,
    /// Writes the metric's samples. A metric without samples is omitted.
    pub read: fn(&S, &mut Samples<'_>),
}

impl<S> Row<S> {
    /// Collects the metric from `snapshot`. Returns `None` if it has no series.
    fn collect(&self, snapshot: &S) -> Option<MetricFamily> {
        let mut family = MetricFamily::default();
        family.set_name(format!("{PREFIX}{}", self.metric.name));
        family.set_help(self.metric.help.to_owned());
        family.set_field_type(match self.metric.kind {
            Kind::Counter => MetricType::COUNTER,
            Kind::Gauge => MetricType::GAUGE,
            Kind::Histogram => MetricType::HISTOGRAM,
        });
        (self.read)(snapshot, &mut Samples::new(family.mut_metric(), &self.metric));
        (!family.get_metric().is_empty()).then_some(family)
    }
}

/// A group of related metrics.
pub struct Section<S: 'static> {
    /// The section's title in the reference.
    pub title: &'static str,
    /// The section's metrics.
    pub rows: &'static [Row<S>],
}

/// Declares the rows of a [`Section`] for a snapshot type. Each row has help text, a kind, a name
/// and labels:
///
/// ```text
/// rows! { Snapshot;
///     /// Bytes of a topic.
///     Gauge topic_bytes(topic) = |snapshot, samples| { /* add one sample per topic */ };
/// }
/// ```
#[macro_export]
macro_rules! rows {
    ($snapshot:ty; $(
        $(#[doc = $help:literal])+ $kind:ident $name:ident($($label:ident),*) = $read:expr;
    )*) => {
        &[$($crate::Row::<$snapshot> {
            metric: $crate::Metric {
                name: stringify!($name),
                kind: $crate::Kind::$kind,
                labels: &[$(stringify!($label)),*],
                help: concat!($($help),+).trim_ascii(),
            },
            read: $read,
        }),*]
    };
}

/// Collects and encodes all rows. Only one metric family is held in memory at a time.
pub fn encode<S: 'static>(sections: &[Section<S>], snapshot: &S) -> String {
    let mut text = String::new();
    let rows = sections.iter().flat_map(|section| section.rows);
    for family in rows.filter_map(|row| row.collect(snapshot)) {
        TextEncoder::new()
            .encode_utf8(&[family], &mut text)
            .expect("the family has a name and series");
    }
    text
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    struct Snapshot {
        topics: Vec<(String, u64)>,
        flush_durations: HistogramSnapshot,
    }

    const SECTIONS: &[Section<Snapshot>] = &[Section {
        title: "All",
        rows: rows! { Snapshot;
            /// Bytes of
            /// a topic
            Gauge topic_bytes(topic) = |snapshot, samples| {
                for (topic, bytes) in &snapshot.topics {
                    samples.add(&[topic], *bytes);
                }
            };

            /// Time that a flush takes
            Histogram flush_duration_seconds() = |snapshot, samples| samples.histogram(&[], &snapshot.flush_durations);
        },
    }];

    #[test]
    fn output_is_in_the_prometheus_text_format() {
        let flushes = Histogram::default();
        flushes.observe(Duration::from_micros(500));
        flushes.observe(Duration::from_millis(7));
        flushes.observe(Duration::from_secs(60));
        let topics = vec![("a\"b\\c\nd".to_owned(), 7)];
        let text = encode(SECTIONS, &Snapshot { topics, flush_durations: flushes.read() });
        let head = "# HELP klamm_topic_bytes Bytes of a topic\n# TYPE klamm_topic_bytes gauge\n";
        let sample = "klamm_topic_bytes{topic=\"a\\\"b\\\\c\\nd\"} 7\n";
        assert!(text.starts_with(&format!("{head}{sample}")), "{text}");
        let samples: Vec<&str> =
            text.lines().filter(|line| line.starts_with("klamm_flush")).collect();
        assert_eq!(samples[0], "klamm_flush_duration_seconds_bucket{le=\"0.0005\"} 1");
        assert_eq!(samples[4], "klamm_flush_duration_seconds_bucket{le=\"0.01\"} 2");
        let end = [
            "klamm_flush_duration_seconds_bucket{le=\"+Inf\"} 3",
            "klamm_flush_duration_seconds_sum 60.0075",
            "klamm_flush_duration_seconds_count 3",
        ];
        assert!(samples.ends_with(&end), "{text}");
    }

    #[test]
    fn metric_without_samples_is_omitted() {
        let text = encode(
            SECTIONS,
            &Snapshot { topics: Vec::new(), flush_durations: HistogramSnapshot::default() },
        );
        assert!(!text.contains("topic_bytes"), "{text}");
    }

    #[test]
    fn unit_is_derived_from_the_name() {
        let unit = |name| Metric { name, kind: Kind::Gauge, labels: &[], help: "" }.unit();
        assert_eq!(unit("received_bytes_total"), Some("bytes"));
        assert_eq!(unit("lag_seconds"), Some("seconds"));
        assert_eq!(unit("leaders"), None);
    }
}
