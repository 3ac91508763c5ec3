//! Finds the quota that applies to a client, and computes throttle times.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

/// What a quota limits. The numbers are stored in the metadata log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum QuotaKind {
    /// Bytes of Produce requests per second.
    Produce = 0,
    /// Bytes of Fetch responses per second.
    Fetch = 1,
    /// Percent of one thread's time.
    Request = 2,
    /// New connections per second.
    Connection = 3,
}

impl QuotaKind {
    /// All kinds, in the order of their numbers.
    pub const ALL: [Self; 4] = [Self::Produce, Self::Fetch, Self::Request, Self::Connection];

    /// Returns the quota's config key in Kafka.
    pub fn key(self) -> &'static str {
        match self {
            Self::Produce => "producer_byte_rate",
            Self::Fetch => "consumer_byte_rate",
            Self::Request => "request_percentage",
            Self::Connection => "connection_creation_rate",
        }
    }
}

/// A finite, positive amount per second.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Rate(f64);

impl Eq for Rate {}

impl Rate {
    /// `None` unless the value is finite and positive.
    pub fn new(value: f64) -> Option<Self> {
        (value.is_finite() && value > 0.0).then_some(Self(value))
    }

    /// The value.
    pub fn get(self) -> f64 {
        self.0
    }
}

/// One component of an [`Entity`].
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum EntityName {
    /// The entity does not have this component.
    #[default]
    Absent,
    /// The default entity, which applies to every name without a quota of its own.
    Default,
    Named(Arc<str>),
}

/// The clients that a quota applies to: one component for each of [`Entity::TYPES`].
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entity(pub [EntityName; 3]);

impl Entity {
    /// Kafka's names of the components.
    pub const TYPES: [&str; 3] = ["user", "client-id", "ip"];

    /// Parses the entity types and names in a request. A name of `None` means the default entity.
    pub fn parse<'a>(
        components: impl IntoIterator<Item = (&'a str, Option<&'a str>)>,
    ) -> Result<Self, &'static str> {
        let mut entity = Self::default();
        for (kind, name) in components {
            let index = Self::TYPES
                .iter()
                .position(|it| *it == kind)
                .ok_or("the entity type must be user, client-id or ip")?;
            let name = match name {
                None => EntityName::Default,
                Some(name) if kind == "ip" => {
                    address_name(name.parse().map_err(|_| "invalid IP address")?)
                }
                Some(name) => EntityName::Named(name.into()),
            };
            if std::mem::replace(&mut entity.0[index], name) != EntityName::Absent {
                return Err("an entity type is repeated");
            }
        }
        if entity.is_address() && entity.components().count() > 1 {
            return Err("an ip entity cannot be combined with user or client-id");
        }
        Ok(entity)
    }

    /// The inverse of [`Self::parse`].
    pub fn components(&self) -> impl Iterator<Item = (&'static str, Option<&str>)> {
        Self::TYPES.into_iter().zip(&self.0).filter_map(|(kind, name)| match name {
            EntityName::Absent => None,
            EntityName::Default => Some((kind, None)),
            EntityName::Named(name) => Some((kind, Some(&**name))),
        })
    }

    pub(crate) fn is_address(&self) -> bool {
        self.0[2] != EntityName::Absent
    }
}

fn address_name(address: IpAddr) -> EntityName {
    EntityName::Named(address.to_canonical().to_string().into())
}

/// All quotas of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Quotas(BTreeMap<Entity, BTreeMap<QuotaKind, Rate>>);

impl Quotas {
    /// The rates of each entity.
    pub fn entities(&self) -> &BTreeMap<Entity, BTreeMap<QuotaKind, Rate>> {
        &self.0
    }

    pub(crate) fn get(&self, entity: &Entity, kind: QuotaKind) -> Option<Rate> {
        self.0.get(entity)?.get(&kind).copied()
    }

    pub(super) fn set(&mut self, entity: &Entity, kind: QuotaKind, rate: Option<Rate>) {
        let rates = self.0.entry(entity.clone()).or_default();
        match rate {
            Some(rate) => rates.insert(kind, rate),
            None => rates.remove(&kind),
        };
        if rates.is_empty() {
            self.0.remove(entity);
        }
    }

    /// Whether any quota names this user.
    pub fn has_user(&self, user: &str) -> bool {
        let first =
            Entity([EntityName::Named(user.into()), EntityName::Absent, EntityName::Absent]);
        self.0.range(&first..).next().is_some_and(|(entity, _)| entity.0[0] == first.0[0])
    }

    /// Returns the most specific quota of a client, in Kafka's order of precedence, and the entity
    /// that its usage is counted under.
    pub fn for_client(
        &self,
        kind: QuotaKind,
        user: &str,
        client_id: &str,
    ) -> Option<(Rate, Entity)> {
        use EntityName::{Absent, Default, Named};
        // Pairs of the name that is looked up and the name that usage is counted under.
        let choices = |name: &str| {
            let name = Named(name.into());
            [(name.clone(), name.clone()), (Default, name), (Absent, Absent)]
        };
        let clients = choices(client_id);
        choices(user).into_iter().find_map(|user| {
            clients.iter().cloned().find_map(|client| {
                let rate = self.get(&Entity([user.0.clone(), client.0, Absent]), kind)?;
                Some((rate, Entity([user.1.clone(), client.1, Absent])))
            })
        })
    }

    /// The connection rate of an address, and the entity that its usage is counted under.
    pub fn for_address(&self, address: IpAddr) -> Option<(Rate, Entity)> {
        let [own, default] = [address_name(address), EntityName::Default]
            .map(|it| Entity([EntityName::Absent, EntityName::Absent, it]));
        let rate = self
            .get(&own, QuotaKind::Connection)
            .or_else(|| self.get(&default, QuotaKind::Connection))?;
        Some((rate, own))
    }
}

/// A token bucket that allows a burst of one second at the quota's rate. A client that uses more is
/// throttled until the excess has drained.
#[derive(Debug, Default)]
pub struct TokenBucket {
    used: f64,
    updated: Duration,
    rate: f64,
}

impl TokenBucket {
    /// The longest throttle time that a response can carry.
    const THROTTLE_MAX_SECONDS: f64 = i32::MAX as f64 / 1000.0;

    /// Records usage, or a refund if it is negative. Returns how long the client must wait.
    pub fn record(&mut self, amount: f64, Rate(rate): Rate, now: Duration) -> Duration {
        // If the quota was lowered, do not throttle the client for a burst that the old quota
        // allowed.
        let forgiven = (self.rate - rate).max(0.0);
        let used = ((self.used_at(now) - forgiven).max(0.0) + amount).max(0.0);
        *self = Self { used, updated: self.updated.max(now), rate };
        Duration::from_secs_f64((used / rate - 1.0).clamp(0.0, Self::THROTTLE_MAX_SECONDS))
    }

    /// Whether all recorded usage has drained, so that the bucket equals a new one.
    pub fn is_idle(&self, now: Duration) -> bool {
        self.used_at(now) <= 0.0
    }

    fn used_at(&self, now: Duration) -> f64 {
        self.used - self.rate * now.saturating_sub(self.updated).as_secs_f64()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn more_specific_quotas_take_precedence() {
        let (user, client) = (("user", Some("u")), ("client-id", Some("c")));
        let (any_user, any_client) = (("user", None), ("client-id", None));
        let weakest_first: [&[_]; 8] = [
            &[any_client],
            &[client],
            &[any_user],
            &[any_user, any_client],
            &[any_user, client],
            &[user],
            &[user, any_client],
            &[user, client],
        ];
        let mut quotas = Quotas::default();
        for (rank, components) in (1..).zip(weakest_first) {
            quotas.set(
                &Entity::parse(components.iter().copied()).unwrap(),
                QuotaKind::Fetch,
                Rate::new(f64::from(rank)),
            );
            let (rate, shared) = quotas.for_client(QuotaKind::Fetch, "u", "c").unwrap();
            assert_eq!(rate.get(), f64::from(rank));
            assert!(
                shared
                    .components()
                    .eq(components.iter().map(|(kind, _)| (*kind, Some(&kind[..1]))))
            );
        }
        assert_eq!(quotas.for_client(QuotaKind::Produce, "u", "c"), None);
    }

    #[test]
    fn a_client_that_waits_gets_its_rate_and_one_burst() {
        let (mut bucket, mut now) = (TokenBucket::default(), Duration::ZERO);
        for _ in 0..100 {
            now += bucket.record(250.0, Rate(1000.0), now);
        }
        assert_eq!(now, Duration::from_secs(24));
        assert_eq!(
            bucket.record(0.0, Rate(1.0), now),
            Duration::ZERO,
            "a lower rate is not retroactive"
        );
        assert!(!bucket.is_idle(now) && bucket.is_idle(now + Duration::from_secs(1)));
    }
}
