//! Builds the series of one metric.

use prometheus::proto;

use crate::histogram::HistogramSnapshot;
use crate::{Kind, Metric};

/// A sample value.
pub trait Number: Copy {
    /// The value as Prometheus stores it.
    fn to_f64(self) -> f64;
}

macro_rules! numbers {
    ($($number:ty),*) => {$(
        impl Number for $number {
            fn to_f64(self) -> f64 {
                self as f64
            }
        }
    )*};
}
numbers!(u64, i64, usize, f64);

/// Receives the values of one metric.
pub struct Samples<'a> {
    series: &'a mut Vec<proto::Metric>,
    metric: &'a Metric,
}

impl<'a> Samples<'a> {
    pub(crate) fn new(series: &'a mut Vec<proto::Metric>, metric: &'a Metric) -> Self {
        Self { series, metric }
    }

    /// Adds the value of a metric without labels.
    pub fn value(&mut self, value: impl Number) {
        self.add(&[], value);
    }

    /// Adds a series. The label values are in the order of the metric's label names.
    pub fn add(&mut self, labels: &[&str], value: impl Number) {
        debug_assert_ne!(self.metric.kind, Kind::Histogram, "{}", self.metric.name);
        let mut series = self.labelled(labels);
        if self.metric.kind == Kind::Counter {
            let mut counter = proto::Counter::default();
            counter.set_value(value.to_f64());
            series.set_counter(counter);
        } else {
            let mut gauge = proto::Gauge::default();
            gauge.set_value(value.to_f64());
            series.set_gauge(gauge);
        }
        self.series.push(series);
    }

    /// Adds a histogram series.
    pub fn histogram(&mut self, labels: &[&str], observed: &HistogramSnapshot) {
        debug_assert_eq!(self.metric.kind, Kind::Histogram, "{}", self.metric.name);
        let mut series = self.labelled(labels);
        series.set_histogram(observed.to_proto());
        self.series.push(series);
    }

    fn labelled(&self, values: &[&str]) -> proto::Metric {
        debug_assert_eq!(values.len(), self.metric.labels.len(), "labels of {}", self.metric.name);
        let pairs = self.metric.labels.iter().zip(values).map(|(&name, &value)| {
            let mut pair = proto::LabelPair::default();
            pair.set_name(name.to_owned());
            pair.set_value(value.to_owned());
            pair
        });
        proto::Metric::from_label(pairs.collect())
    }
}
