//! The audit log: lines with the target `audit` and an `audit` field. Text from clients is quoted and shortened.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use wire::ApiKey;
use wire::acl::{Operation, ResourceType};
use world::{Clock, World};

use super::Session;

/// The most failed logins, and the most denials, that are logged per second. Changes are always logged.
const LINES_PER_SECOND_MAX: u64 = 100;
const TEXT_BYTES_MAX: usize = 4096;

pub struct Audit {
    /// Whether administrative changes are logged. False without authentication and authorization,
    /// because there is then no meaningful principal.
    pub logs_changes: bool,
    pub denials: AtomicU64,
    clock: Arc<dyn Clock>,
    login_lines: Mutex<Window>,
    denial_lines: Mutex<Window>,
}

#[derive(Default)]
struct Window {
    second: u64,
    lines: u64,
}

impl Audit {
    pub(super) fn new(world: &World, logs_changes: bool) -> Self {
        let clock = Arc::clone(&world.clock);
        Self {
            logs_changes,
            denials: AtomicU64::new(0),
            clock,
            login_lines: Mutex::default(),
            denial_lines: Mutex::default(),
        }
    }

    /// Counts and logs a failed login. `user` is the name that the client claimed, if it sent one.
    pub fn login_failed(&self, session: &Session, user: Option<&str>, reason: &str) {
        session.listener.failed_logins.fetch_add(1, Ordering::Relaxed);
        if self.may_log(&self.login_lines) {
            let principal = user.map(|user| format!("User:{}", shorten(user)));
            tracing::warn!(
                target: "audit", audit = "login", principal, address = %session.address.ip(),
                listener = session.listener.settings.name, reason = shorten(reason),
                "authentication failed"
            );
        }
    }

    pub fn revoked(&self, session: &Session, reason: &str) {
        if self.may_log(&self.login_lines) {
            tracing::info!(
                target: "audit", audit = "revoked", principal = &*session.identity().principal,
                address = %session.address.ip(), reason = shorten(reason), "closing a connection"
            );
        }
    }

    pub fn denied(
        &self,
        session: &Session,
        api: ApiKey,
        operation: Operation,
        kind: ResourceType,
        name: &str,
    ) {
        self.denials.fetch_add(1, Ordering::Relaxed);
        if self.may_log(&self.denial_lines) {
            tracing::warn!(
                target: "audit", audit = "denied", principal = &*session.identity().principal,
                address = %session.address.ip(), api = api.name(), operation = operation.name(),
                resource_type = kind.name(), resource = shorten(name), "authorization denied"
            );
        }
    }

    /// Logs an administrative request. Call it before making the change, which may take effect even
    /// after the client has disconnected.
    pub fn change(&self, session: &Session, api: ApiKey, change: &str) {
        tracing::info!(
            target: "audit", audit = "change", principal = &*session.identity().principal,
            address = %session.address.ip(), api = api.name(), change = shorten(change),
            "administrative request"
        );
    }

    /// Logs a change that this broker makes on its own behalf.
    pub fn own_change(&self, api: ApiKey, change: &str) {
        if self.logs_changes {
            tracing::info!(
                target: "audit", audit = "change", api = api.name(), change = shorten(change),
                "administrative request of this broker"
            );
        }
    }

    pub fn change_failed(&self, session: &Session, api: ApiKey, error: &str) {
        tracing::info!(
            target: "audit", audit = "change", principal = &*session.identity().principal,
            address = %session.address.ip(), api = api.name(), error,
            "administrative request failed in whole or in part"
        );
    }

    /// Counts a log line against the per-second limit, and returns whether it may be logged.
    fn may_log(&self, window: &Mutex<Window>) -> bool {
        let second = self.clock.tick().as_secs();
        let mut window = window.lock().expect("the lock is not poisoned");
        if window.second != second {
            *window = Window { second, lines: 0 };
        }
        window.lines += 1;
        if window.lines == LINES_PER_SECOND_MAX + 1 {
            tracing::warn!(target: "audit", audit = "suppressed", "too many audit events in this second");
        }
        window.lines <= LINES_PER_SECOND_MAX
    }
}

fn shorten(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]
}
