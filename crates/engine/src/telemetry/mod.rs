//! Client metrics (KIP-714): which clients push which metrics, and the latest values that they
//! pushed.

mod otlp;
mod store;
mod subscriptions;

pub use self::otlp::{InvalidMetrics, LABELS, Series, SeriesKey, read_metrics};
pub use self::store::{ClientMetrics, Instance, Push, PushError};
pub use self::subscriptions::{
    Assignment, ClientInfo, SUBSCRIPTIONS_MAX, Subscription, SubscriptionError, Subscriptions,
};
