//! Test records: orders with a key, and page views without one.

use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

use serde::Serialize;

/// The number of steps per order. Each step is a record keyed by the order's ID.
const STEPS: u64 = 12;

/// A record to send.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Order {
    /// The record's number in send order, from 0.
    pub n: u64,
    /// The order's ID, or `None` for a page view.
    pub key: Option<String>,
    /// The event as JSON, including the record's number.
    pub value: String,
    /// The headers, by name.
    pub headers: BTreeMap<String, String>,
    /// The timestamp in Unix milliseconds. `None` for a page view, which gets the time of sending.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timestamp: Option<i64>,
}

impl Order {
    /// Returns record `n` of `total`. Orders are interleaved, each with its steps in sequence.
    ///
    /// Timestamps start at `since_ms` and increase by a millisecond. Pass a past time, so that a
    /// client's or broker's own clock cannot be mistaken for the sent timestamp, but one that is
    /// within retention.
    pub fn placed(n: u64, total: u64, since_ms: i64) -> Self {
        let orders = (total / STEPS).max(1);
        let (id, step) = (n % orders, n / orders);
        let key = format!("order-{id:05}");
        let value = format!(
            r#"{{"n":{n},"orderId":"{key}","step":{step},"total":"{}.50 €"}}"#,
            10 + n % 90
        );
        let headers = BTreeMap::from([
            ("source".to_owned(), "web-shop".to_owned()),
            ("straße".to_owned(), "Höllentalklamm 1".to_owned()),
        ]);
        Self { n, key: Some(key), value, headers, timestamp: Some(since_ms + n.cast_signed()) }
    }

    /// Returns the `n`th page view. It has no key, and is large enough that sticky partitioners
    /// fill many batches.
    pub fn page_view(n: u64) -> Self {
        let value = format!(r#"{{"n":{n},"page":"{}"}}"#, "/alpspitze".repeat(60));
        Self { n, key: None, value, headers: BTreeMap::new(), timestamp: None }
    }

    /// Returns the time one day ago, for [`Order::placed`].
    pub fn yesterday_ms() -> i64 {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        i64::try_from(now.as_millis()).unwrap_or(i64::MAX) - 24 * 3600 * 1000
    }

    /// Parses the record's number from a consumed value.
    pub fn parse_number(value: &str) -> Option<u64> {
        value.strip_prefix(r#"{"n":"#)?.split(',').next()?.parse().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_view_has_no_timestamp() {
        // With a timestamp of 0, retention could delete the record immediately.
        let sent = serde_json::to_string(&Order::page_view(3)).unwrap();
        assert!(!sent.contains("timestamp"), "{sent}");
    }

    #[test]
    fn number_is_parsed_from_value() {
        assert_eq!(Order::parse_number(&Order::placed(17, 120, 0).value), Some(17));
        assert_eq!(Order::parse_number(&Order::page_view(3).value), Some(3));
    }
}
