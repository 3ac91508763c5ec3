//! The log levels of this process, which IncrementalAlterConfigs changes until the next restart
//! (KIP-412).

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

const ROOT: &str = "root";
/// The audit logger. It keeps its startup level, so that no request can turn off auditing.
const AUDIT: &str = "audit";
const CRATES: [&str; 8] =
    ["auth", "broker", "bucket", "client", "klamm", "openraft", "storage", "world"];
/// The crates under `broker/`, with their modules. Users name a module `broker::MODULE`, whichever
/// crate it is in.
const BROKER_MODULES: [(&str, &[&str]); 7] = [
    (
        "broker_base::",
        &[
            "data_dir",
            "disk_stamps",
            "errors",
            "health",
            "ids",
            "lifecycle",
            "log_config",
            "log_limiter",
            "memory",
            "metadata",
            "metrics",
            "net",
            "peer",
            "previous_broker_epoch",
            "security",
            "trace",
        ],
    ),
    (
        "broker_cluster::",
        &["controller", "controller_client", "migration", "node", "peer_connections", "quorum"],
    ),
    ("broker_replicas::", &["log_manager", "partition", "replica_manager", "router"]),
    ("broker_transfer::", &["log_reader", "readiness", "replication", "staging", "watchdog"]),
    ("broker_coordinators::", &["admission", "coordinator", "registry", "share", "transactions"]),
    // These are whole crates. The row follows the others, whose prefixes start with its own.
    ("broker_", &["mirror", "tier"]),
    ("broker::", &["api", "exporter", "server", "shard"]),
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
    /// Takes the initial levels from `filter`. After each change, `apply` gets the new
    /// [`Self::target_filter`].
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

    /// Translates a filter that names loggers into one that names the modules' Rust paths.
    pub fn target_filter(filter: &str) -> String {
        let directives = filter.split(',').map(|directive| {
            let Some(path) = directive.trim().strip_prefix("broker::") else {
                return directive.to_owned();
            };
            let module = path.split([':', '=', '[']).next().unwrap_or(path);
            match BROKER_MODULES.iter().find(|(_, modules)| modules.contains(&module)) {
                Some((prefix, _)) => format!("{prefix}{path}"),
                None => directive.to_owned(),
            }
        });
        directives.collect::<Vec<_>>().join(",")
    }

    /// Returns the name by which users know the module at a Rust path.
    pub fn logger_name(target: &str) -> String {
        let mut prefixes = BROKER_MODULES.iter().map(|(prefix, _)| *prefix);
        let path = prefixes.find_map(|prefix| target.strip_prefix(prefix));
        path.map_or_else(|| target.to_owned(), |path| format!("broker::{path}"))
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
            (self.apply)(&Self::target_filter(&self.filter_with(&next)));
            *overrides = next;
        }
        Ok(())
    }

    /// Builds the log filter. It lists every logger, because directives match by prefix:
    /// `broker::controller` would also match `broker::controller_client`.
    fn filter_with(&self, overrides: &Levels) -> String {
        let mut filter = self.filter.clone();
        if overrides.is_empty() {
            return filter;
        }
        for (logger, level) in self.effective(overrides) {
            let level = if level == "FATAL" { "OFF" } else { level };
            filter +=
                &if logger == ROOT { format!(",{level}") } else { format!(",{logger}={level}") };
        }
        filter
    }

    fn effective(&self, overrides: &Levels) -> Levels {
        let modules = BROKER_MODULES.iter().flat_map(|(_, modules)| *modules);
        let modules = modules.map(|it| format!("broker::{it}"));
        let named = [ROOT, AUDIT].into_iter().chain(CRATES).map(str::to_owned);
        let loggers = named.chain(modules).chain(self.initial.keys().cloned());
        let with_level = loggers.map(|logger| {
            let parents = std::iter::successors(Some(&*logger), |it| Some(it.rsplit_once("::")?.0));
            let level = parents.chain([ROOT]).find_map(|name| {
                let changed = if logger == AUDIT { None } else { overrides.get(name) };
                changed.or(self.initial.get(name)).copied()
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
    fn a_filter_names_a_module_without_its_crate() {
        let filter =
            "info,broker=warn,broker::quorum::formation=debug, broker::tier,broker::api=off";
        assert_eq!(
            LogLevels::target_filter(filter),
            "info,broker=warn,broker_cluster::quorum::formation=debug,broker_tier,broker::api=off"
        );
    }

    #[test]
    fn every_module_of_the_broker_has_a_logger_of_its_name() {
        let levels = LogLevels::new("info".to_owned(), |_| {}).all();
        let mut targets = vec!["broker_tier".to_owned(), "broker_mirror".to_owned()];
        for (name, source) in [
            ("broker_base", include_str!("../../../../base/src/lib.rs")),
            ("broker_cluster", include_str!("../../../../cluster/src/lib.rs")),
            ("broker_replicas", include_str!("../../../../replicas/src/lib.rs")),
            ("broker_transfer", include_str!("../../../../transfer/src/lib.rs")),
            ("broker_coordinators", include_str!("../../../../coordinators/src/lib.rs")),
            ("broker", include_str!("../../lib.rs")),
        ] {
            let modules = source.lines().filter_map(|it| it.strip_suffix(';')?.split_once("mod "));
            targets.extend(modules.map(|(_, module)| format!("{name}::{module}")));
        }
        assert_eq!(levels.keys().filter(|it| it.starts_with("broker::")).count(), targets.len());
        for target in targets {
            let logger = LogLevels::logger_name(&target);
            assert!(levels.contains_key(&logger), "{logger}");
            assert_eq!(LogLevels::target_filter(&logger), target);
        }
    }
}
