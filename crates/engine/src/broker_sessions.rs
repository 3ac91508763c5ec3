//! Broker sessions on the controller, which determine when an unresponsive broker is fenced.
//!
//! The session timeout runs only while none of the broker's heartbeats awaits a response, so that a
//! slow controller does not cause fencing. A refused connection to the broker's address shortens
//! the session, because the process has stopped or is restarting. A closed connection does not: an
//! isolated broker also closes its connection, but keeps leading until its lease ends. Only the
//! monotonic clock is used.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::{BrokerId, Now};

/// The session timeouts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionConfig {
    /// The session timeout (`broker.session.timeout.ms`).
    pub timeout: Duration,
    /// The time left after the broker's address has refused a connection.
    pub refused_grace: Duration,
}

impl Default for SessionConfig {
    fn default() -> Self {
        Self { timeout: Duration::from_millis(1500), refused_grace: Duration::from_millis(200) }
    }
}

/// An input to [`BrokerSessions::step`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// This node has become the active controller. Each of these unfenced brokers gets a full
    /// session from now.
    BecameController(Vec<(BrokerId, i64)>),
    /// A heartbeat has arrived and awaits its response.
    HeartbeatReceived {
        id: BrokerId,
        /// The broker epoch.
        epoch: i64,
    },
    /// A heartbeat was answered or abandoned.
    HeartbeatCompleted {
        id: BrokerId,
        /// The broker epoch.
        epoch: i64,
    },
    /// A broker has made contact and awaits no response.
    Contact {
        id: BrokerId,
        /// The broker epoch.
        epoch: i64,
    },
    /// A broker's address refused a connection.
    ConnectionRefused { id: BrokerId },
    /// A broker whose session expired has been fenced, or is no longer registered.
    Fenced {
        id: BrokerId,
        /// The broker epoch of the expired session.
        epoch: i64,
    },
    /// This node was stalled and could not read heartbeats. Sessions are extended, but an expired
    /// one only once until its next heartbeat.
    Stalled,
    /// Checks for expired sessions, without any other change.
    Tick,
}

/// An action for the controller to take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Fence a broker. This is repeated on every event until it is done or the broker makes
    /// contact, because the controller may be unable to commit it.
    Fence {
        id: BrokerId,
        /// The broker epoch of the expired session.
        epoch: i64,
    },
}

/// The sessions of all brokers that the controller tracks.
#[derive(Clone, Debug, Default)]
pub struct BrokerSessions {
    brokers: BTreeMap<BrokerId, Session>,
}

#[derive(Clone, Copy, Debug)]
struct Session {
    epoch: i64,
    expires_at: Duration,
    /// The number of heartbeats that await a response. It can exceed 1, because a broker retries
    /// after a timeout.
    in_flight: usize,
    /// Whether a controller stall can no longer extend the session.
    is_final: bool,
}

impl BrokerSessions {
    /// Creates a tracker without sessions.
    pub fn new() -> Self {
        Self::default()
    }

    /// Applies an event. Returns a fence for each expired session that is not known to be fenced.
    pub fn step(&mut self, event: Event, config: &SessionConfig, now: Now) -> Vec<Effect> {
        let expires_at = now.after(config.timeout);
        match event {
            Event::BecameController(brokers) => {
                // Keep existing sessions, so that heartbeats in flight still count.
                self.brokers.retain(|id, session| brokers.contains(&(*id, session.epoch)));
                for (id, epoch) in brokers {
                    self.extend(id, epoch, expires_at, |in_flight| in_flight);
                }
            }
            Event::HeartbeatReceived { id, epoch } => {
                self.extend(id, epoch, expires_at, |in_flight| in_flight + 1);
            }
            Event::HeartbeatCompleted { id, epoch } => {
                self.extend(id, epoch, expires_at, |in_flight| in_flight.saturating_sub(1));
            }
            Event::Contact { id, epoch } => {
                self.extend(id, epoch, expires_at, |in_flight| in_flight);
            }
            Event::ConnectionRefused { id } => self.shorten(id, now.after(config.refused_grace)),
            // Keep a session that was renewed meanwhile. The broker may be unfenced again before
            // this event arrives.
            Event::Fenced { id, epoch } => self.brokers.retain(|broker, session| {
                *broker != id || session.epoch > epoch || session.expires_at > now.tick
            }),
            Event::Stalled => {
                for session in self.brokers.values_mut().filter(|it| !it.is_final) {
                    session.is_final = session.expires_at <= now.tick;
                    session.expires_at = session.expires_at.max(now.after(config.timeout / 2));
                }
            }
            Event::Tick => {}
        }
        let expired = self.brokers.iter().filter(|(_, session)| session.expires_at <= now.tick);
        expired.map(|(id, session)| Effect::Fence { id: *id, epoch: session.epoch }).collect()
    }

    /// Extends a session. `update_in_flight` computes the new number of heartbeats in flight.
    fn extend(
        &mut self,
        id: BrokerId,
        epoch: i64,
        expires_at: Duration,
        update_in_flight: impl FnOnce(usize) -> usize,
    ) {
        let existing = self.brokers.get(&id);
        // Ignore a delayed heartbeat from an older process.
        if existing.is_some_and(|existing| existing.epoch > epoch) {
            return;
        }
        let same_epoch = existing.filter(|existing| existing.epoch == epoch);
        let in_flight = update_in_flight(same_epoch.map_or(0, |existing| existing.in_flight));
        let expires_at = if in_flight > 0 { Duration::MAX } else { expires_at };
        self.brokers.insert(id, Session { epoch, expires_at, in_flight, is_final: false });
    }

    fn shorten(&mut self, id: BrokerId, expires_at: Duration) {
        if let Some(session) = self.brokers.get_mut(&id) {
            (session.expires_at, session.is_final) = (session.expires_at.min(expires_at), true);
        }
    }

    /// Whether a broker's session is still valid. The controller checks this again when it decides
    /// to fence.
    pub fn is_alive(&self, id: BrokerId, now: Now) -> bool {
        self.brokers.get(&id).is_some_and(|session| session.expires_at > now.tick)
    }

    /// Returns when the next session expires if no heartbeat arrives.
    pub fn next_deadline(&self) -> Option<Duration> {
        let deadlines = self.brokers.values().map(|session| session.expires_at);
        deadlines.filter(|expires_at| *expires_at < Duration::MAX).min()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{BrokerSessions, Effect, Event, SessionConfig};
    use crate::{BrokerId, Now};

    const CONFIG: SessionConfig = SessionConfig {
        timeout: Duration::from_secs(2),
        refused_grace: Duration::from_millis(200),
    };

    fn at(ms: u64) -> Now {
        Now { wall_ms: 0, tick: Duration::from_millis(ms) }
    }

    /// Applies the events at their times in milliseconds, and checks the resulting fences, written
    /// as `id:epoch@ms`.
    fn check(events: &[(u64, Event)], expected: &str) {
        let mut sessions = BrokerSessions::new();
        let mut fenced = Vec::new();
        let mut events = events.iter().peekable();
        for ms in (0..6000).step_by(50) {
            let mut due = vec![Event::Tick];
            while let Some((_, event)) = events.next_if(|(at_ms, _)| *at_ms <= ms) {
                due.push(event.clone());
            }
            for event in due {
                for Effect::Fence { id, epoch } in sessions.step(event, &CONFIG, at(ms)) {
                    assert!(!sessions.is_alive(id, at(ms)));
                    fenced.push(format!("{id}:{epoch}@{ms}"));
                    sessions.step(Event::Fenced { id, epoch }, &CONFIG, at(ms));
                }
            }
            let next = sessions.next_deadline();
            assert!(next.is_none_or(|next| next > at(ms).tick), "no expired session remains");
        }
        assert_eq!(fenced.join(" "), expected);
    }

    fn heartbeat(id: i32, epoch: i64) -> Event {
        Event::Contact { id: BrokerId(id), epoch }
    }

    fn refused(id: i32) -> Event {
        Event::ConnectionRefused { id: BrokerId(id) }
    }

    #[test]
    fn session_expires_unless_a_heartbeat_extends_it() {
        check(&[(0, heartbeat(1, 1))], "1:1@2000");
        check(&[(0, heartbeat(1, 1)), (1500, heartbeat(1, 1))], "1:1@3500");
        check(&[(0, heartbeat(1, 1)), (3000, heartbeat(1, 1))], "1:1@2000 1:1@5000");
        check(
            &[(0, heartbeat(1, 1)), (0, heartbeat(2, 2)), (1000, heartbeat(2, 2))],
            "1:1@2000 2:2@3000",
        );
    }

    #[test]
    fn controller_stall_extends_a_session_once() {
        let mut sessions = BrokerSessions::new();
        for event in [heartbeat(1, 1), heartbeat(2, 2), heartbeat(3, 3), refused(3)] {
            sessions.step(event, &CONFIG, at(0));
        }
        let mut fenced = |event, ms| -> Vec<i32> {
            let effects = sessions.step(event, &CONFIG, at(ms)).into_iter();
            effects.map(|Effect::Fence { id, .. }| id.0).collect()
        };
        assert_eq!(fenced(Event::Stalled, 9000), [3]);
        assert_eq!(fenced(heartbeat(1, 1), 9010), [3]);
        assert_eq!(fenced(Event::Stalled, 20_000), [2, 3]);
    }

    #[test]
    fn refused_connection_shortens_the_session() {
        check(&[(0, heartbeat(1, 1)), (100, refused(1))], "1:1@300");
        check(&[(0, heartbeat(1, 1)), (100, refused(1)), (200, refused(1))], "1:1@300");
        check(&[(0, heartbeat(1, 1)), (100, refused(1)), (200, heartbeat(1, 1))], "1:1@2200");
        check(&[(0, heartbeat(1, 1)), (1900, refused(1))], "1:1@2000");
        check(&[(0, refused(7))], "");
    }

    #[test]
    fn new_controller_gives_every_broker_a_full_session() {
        let brokers = vec![(BrokerId(1), 1), (BrokerId(2), 2)];
        let elected = Event::BecameController(brokers);
        check(&[(1000, elected), (2000, heartbeat(2, 2))], "1:1@3000 2:2@4000");
    }

    #[test]
    fn fence_is_repeated_until_done_or_the_broker_makes_contact() {
        let mut sessions = BrokerSessions::new();
        let mut step = |event, ms| sessions.step(event, &CONFIG, at(ms));
        let fence = |id, epoch| vec![Effect::Fence { id: BrokerId(id), epoch }];
        let fenced = |id, epoch| Event::Fenced { id: BrokerId(id), epoch };
        step(heartbeat(1, 1), 0);
        step(heartbeat(2, 2), 100);
        assert_eq!(step(Event::Tick, 2000), fence(1, 1));
        // The fence could not be committed, so it is repeated.
        assert_eq!(step(Event::Tick, 2050), fence(1, 1));
        assert_eq!(step(heartbeat(1, 1), 2060), []);
        // The renewed session survives the fencing of its earlier expiry.
        assert_eq!(step(fenced(1, 1), 2070), []);
        assert_eq!(step(fenced(2, 1), 2100), fence(2, 2), "a different epoch was fenced");
        assert_eq!(step(fenced(2, 2), 2110), []);
        assert_eq!(step(Event::Tick, 4060), fence(1, 1));
    }

    #[test]
    fn session_does_not_expire_while_a_heartbeat_is_in_flight() {
        let received = |id, epoch| Event::HeartbeatReceived { id: BrokerId(id), epoch };
        let completed = |id, epoch| Event::HeartbeatCompleted { id: BrokerId(id), epoch };
        check(&[(0, heartbeat(1, 1)), (1000, received(1, 1)), (3500, completed(1, 1))], "1:1@5500");
        // The broker retries after a timeout.
        let retried = [(0, received(1, 1)), (2000, received(1, 1)), (2100, completed(1, 1))];
        check(&retried, "");
        check(&[&retried[..], &[(2200, completed(1, 1))]].concat(), "1:1@4200");
        let elected = (2050, Event::BecameController(vec![(BrokerId(1), 1)]));
        check(&[&retried[..2], &[elected], &retried[2..]].concat(), "");
        check(&[(0, received(1, 1)), (3000, refused(1))], "1:1@3200");
        check(&[(0, heartbeat(1, 5)), (1000, received(1, 4))], "1:5@2000");
    }

    #[test]
    fn late_heartbeat_from_an_older_process_is_ignored() {
        check(&[(0, heartbeat(1, 5)), (1000, heartbeat(1, 4))], "1:5@2000");
        check(&[(0, heartbeat(1, 4)), (1000, heartbeat(1, 5))], "1:5@3000");
    }
}
