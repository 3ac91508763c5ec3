//! The log levels of this process, which IncrementalAlterConfigs changes until the next restart
//! (KIP-412).

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

const ROOT: &str = "root";
/// The audit logger. It keeps its startup level, so that no request can turn off auditing.
const AUDIT: &str = "audit";
const CRATES: [&str; 8] =
    ["auth", "broker", "bucket", "client", "klamm", "openraft", "storage", "world"];
/// The modules of this crate that have a logger.
const MODULES: [&str; 23] = [
    "api",
    "controller",
    "controller_client",
    "coordinator",
    "data_dir",
    "exporter",
    "log_manager",
    "log_reader",
    "memory",
    "metadata",
    "net",
    "partition",
    "peer",
    "quorum",
    "readiness",
    "registry",
    "replica_manager",
    "replication",
    "security",
    "server",
    "shard",
    "tier",
    "trace",
];
/// Kafka's levels. Nothing is logged as `FATAL`, so it equals `OFF`.
const LEVELS: [&str; 7] = ["OFF", "FATAL", "ERROR", "WARN", "INFO", "DEBUG", "TRACE"];

type Levels = BTreeMap<String, &'static str>;

/// The level of each logger: `root`, a crate or a module.
pub struct LogLevels {
    /// The filter at startup, in the syntax of `KLAMM_LOG`.
    filter: String,
    initial: Levels,
    overrides: Mutex<Levels>,
    apply: Box<dyn Fn(&str) + Send + Sync>,
}

impl LogLevels {
    /// Takes the initial levels from `filter`. After each change, `apply` gets the new filter.
    pub fn new(filter: String, apply: impl Fn(&str) + Send + Sync + 'static) -> Self {
        let directives = filter
            .split(',')
            .map(str::trim)
            .filter(|it| !it.is_empty() && !it.contains(['[', '}']));
        let initial = directives.filter_map(|directive| match directive.split_once('=') {
            Some((logger, level)) => Some((logger.to_owned(), parse_level(level)?)),
            None => Some(match parse_level(directive) {
                Some(level) => (ROOT.to_owned(), level),
                None => (directive.to_owned(), "TRACE"),
            }),
        });
        Self {
            initial: initial.collect(),
            filter,
            overrides: Mutex::default(),
            apply: Box::new(apply),
        }
    }

    /// Every logger with its effective level.
    pub(crate) fn all(&self) -> Levels {
        self.effective(&self.overrides())
    }

    /// Sets the levels of loggers. `None` restores a logger's startup level. Applies all changes or
    /// none.
    pub(crate) fn change(
        &self,
        changes: &[(&str, Option<&str>)],
        validate_only: bool,
    ) -> Result<(), String> {
        let mut overrides = self.overrides();
        let (known, mut next) = (self.effective(&overrides), overrides.clone());
        for &(logger, level) in changes {
            if logger == AUDIT {
                return Err("the level of the audit log can only be set in KLAMM_LOG".to_owned());
            }
            if !known.contains_key(logger) {
                return Err(format!(
                    "unknown logger {logger:?}; hint: `klamm cluster log-level` lists the loggers"
                ));
            }
            match level {
                Some(text) => {
                    let invalid = || {
                        format!(
                            "invalid level {text:?} for {logger}: expected one of {}",
                            LEVELS.join(", ")
                        )
                    };
                    next.insert(logger.to_owned(), parse_level(text).ok_or_else(invalid)?)
                }
                None => next.remove(logger),
            };
        }
        if !validate_only {
            (self.apply)(&self.filter_with(&next));
            *overrides = next;
        }
        Ok(())
    }

    /// Builds the log filter. It lists every logger, because directives match by prefix:
    /// `broker::controller` would also match `broker::controller_client`.
    fn filter_with(&self, overrides: &Levels) -> String {
        let mut filter = self.filter.clone();
        for (logger, level) in
            self.effective(overrides).into_iter().filter(|_| !overrides.is_empty())
        {
            let level = if level == "FATAL" { "OFF" } else { level };
            filter +=
                &if logger == ROOT { format!(",{level}") } else { format!(",{logger}={level}") };
        }
        filter
    }

    fn effective(&self, overrides: &Levels) -> Levels {
        let modules = MODULES.iter().map(|it| format!("broker::{it}"));
        let named = [ROOT, AUDIT].into_iter().chain(CRATES).map(str::to_owned);
        let loggers = named.chain(modules).chain(self.initial.keys().cloned());
        let with_level = loggers.map(|logger| {
            let parents = std::iter::successors(Some(&*logger), |it| Some(it.rsplit_once("::")?.0));
            let level = parents.chain([ROOT]).find_map(|name| {
                overrides.get(name).filter(|_| logger != AUDIT).or(self.initial.get(name)).copied()
            });
            (logger, level.unwrap_or("OFF"))
        });
        with_level.collect()
    }

    fn overrides(&self) -> MutexGuard<'_, Levels> {
        self.overrides.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn parse_level(text: &str) -> Option<&'static str> {
    LEVELS.into_iter().find(|level| level.eq_ignore_ascii_case(text.trim()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_logger_inherits_from_its_nearest_parent_and_the_audit_log_keeps_its_level() {
        let levels = LogLevels::new("broker::tier=warn,info".to_owned(), |_| {});
        let level_of = |logger: &str| levels.all()[logger];
        levels.change(&[("root", Some("error")), ("broker", Some("DEBUG"))], false).unwrap();
        assert_eq!(
            ["storage", "broker::api", "broker::tier", "audit"].map(level_of),
            ["ERROR", "DEBUG", "WARN", "INFO"]
        );
        for invalid in [("audit", Some("OFF")), ("broker::nothing", None), ("broker", Some("LOUD"))]
        {
            assert!(levels.change(&[("root", None), invalid], false).is_err());
        }
        levels.change(&[("root", None)], true).unwrap();
        assert_eq!(level_of("root"), "ERROR");
        levels.change(&[("root", None), ("broker", None)], false).unwrap();
        assert_eq!(level_of("broker::api"), "INFO");
    }

    #[test]
    fn every_logger_is_a_module() {
        for module in MODULES {
            assert!(include_str!("../../lib.rs").contains(&format!("mod {module};")), "{module}");
        }
    }
}
