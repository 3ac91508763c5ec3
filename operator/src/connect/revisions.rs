//! Stores the workers' settings. Each revision has its own keys in the Secret for as long as a worker may start with it.
//!
//! The keys without a revision have the latest settings. A pod whose revision has no keys of its own mounts those, so
//! they stay unchanged until it is replaced.

use crds::Connect;
use crds::connect::RestAuthentication;
use serde::{Deserialize, Serialize};

use super::references::Salt;
use super::settings::{self, ExactlyOnce};
use super::{login, settings_secret_name};
use crate::platform::{ConnectPlatform, PlatformError, WorkerRevision, Workers};
use crate::security::SecurityPlatform;
use crate::security::secret::{Data, OwnedSecret};

/// During a roll, this many recent revisions are kept besides those of known pods. The platform's view may be behind.
const RECENT_REVISIONS: usize = 3;

/// The state in the workers' Secret.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct State {
    salt: Salt,
    exactly_once: ExactlyOnce,
    /// The last value of `exactly_once` other than `Preparing`.
    #[serde(default)]
    exactly_once_origin: Option<ExactlyOnce>,
    /// The digest of the latest settings.
    revision: String,
    /// The revisions that have their own keys, starting with the last one that all workers ran.
    #[serde(default)]
    kept: Vec<String>,
}

impl State {
    fn digest(&self, files: &Data) -> String {
        self.salt.digest(&files.values().map(String::as_str).collect::<String>())
    }

    /// Makes `files` the latest revision, and returns the new content of the Secret.
    pub(super) fn advance(&mut self, stored: &Data, files: &Data, workers: &Workers) -> Data {
        let is_settled = workers.settled_revision.as_ref() == Some(&self.revision);
        if is_settled {
            self.kept.retain(|revision| *revision == self.revision);
        }
        self.revision = self.digest(files);
        if !self.kept.contains(&self.revision) {
            self.kept.push(self.revision.clone());
        }
        let first_recent = self.kept.len().saturating_sub(RECENT_REVISIONS);
        for (index, revision) in std::mem::take(&mut self.kept).into_iter().enumerate() {
            if index == 0
                || index >= first_recent
                || revision == self.revision
                || workers.revisions.contains(&revision)
            {
                self.kept.push(revision);
            }
        }
        let mut data = stored.clone();
        data.retain(|key, _| self.kept.iter().any(|revision| key.starts_with(revision)));
        let are_plain_keys_mounted = workers.revisions.iter().any(|it| !self.kept.contains(it));
        for (name, text) in files {
            data.insert(WorkerRevision::key(&self.revision, name), text.clone());
            let plain = match stored.get(name) {
                Some(mounted) if are_plain_keys_mounted => mounted,
                Some(_) | None => text,
            };
            data.insert(name.clone(), plain.clone());
        }
        data
    }
}

/// What the workers are to run.
pub(crate) struct Published {
    pub(crate) revision: WorkerRevision,
    /// Whether the settings are those of the spec, and not a step towards them.
    pub(crate) is_final: bool,
}

/// Stores the settings. `config` is `spec.config` with its references expanded.
pub(crate) async fn publish(
    platform: &dyn ConnectPlatform,
    security: &dyn SecurityPlatform,
    connect: &Connect,
    mut config: Data,
    client: &Data,
    workers: &Workers,
) -> Result<Published, PlatformError> {
    let layout = platform.worker_layout(connect)?;
    let password = login::ensure(security, connect).await?;
    let mut secret =
        OwnedSecret::for_connect(security, connect, settings_secret_name(connect)).await?;
    let target = ExactlyOnce::of(connect);
    let mut state = match secret.state()? {
        Some(state) => state,
        None => State {
            salt: Salt::random()?,
            exactly_once: target,
            exactly_once_origin: None,
            revision: String::new(),
            kept: Vec::new(),
        },
    };
    if state.exactly_once != ExactlyOnce::Preparing {
        state.exactly_once_origin = Some(state.exactly_once);
    }
    // The intermediate step is needed only if workers with the old and the new value could run together.
    state.exactly_once = if workers.count <= 1 && connect.spec.replicas <= 1 {
        target
    } else {
        let is_settled =
            workers.count == 0 || workers.settled_revision.as_ref() == Some(&state.revision);
        state.exactly_once.step(target, state.exactly_once_origin, is_settled)
    };
    let is_final = state.exactly_once == target;

    // Upgrading the operator restarts no worker.
    if state.kept.is_empty() && connect.spec.rest_authentication != Some(RestAuthentication::Basic)
    {
        let files = settings::files(connect, config.clone(), client, &layout, state.exactly_once);
        let revision = WorkerRevision { id: state.digest(&files), files: Vec::new() };
        if revision.id == state.revision && platform.keeps_workers(connect, &revision) {
            return Ok(Published { revision, is_final });
        }
    }
    let mut files = settings::image_files(connect);
    if connect.has_rest_login() {
        login::check_protocol(&config)?;
        config.insert("rest.extension.classes".to_owned(), login::extension_class());
        files.extend(login::files(connect, &password, &layout.settings_dir)?);
    }
    files.extend(settings::files(connect, config, client, &layout, state.exactly_once));
    let stored = secret.stored.as_ref().map(|secret| secret.data.clone()).unwrap_or_default();
    let data = state.advance(&stored, &files, workers);
    secret.save(&state, data).await?;
    Ok(Published {
        revision: WorkerRevision { id: state.revision, files: files.into_keys().collect() },
        is_final,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connect::PROPERTIES_FILE;

    fn files(text: &str) -> Data {
        Data::from([(PROPERTIES_FILE.to_owned(), text.to_owned())])
    }

    fn has(data: &Data, text: &str) -> bool {
        data.values().any(|file| file == text)
    }

    #[test]
    fn a_halted_roll_keeps_the_settings_of_the_other_workers() {
        let released = r#"{"salt":"s","exactlyOnce":"disabled","revision":"released"}"#;
        let mut state: State = serde_json::from_str(released).unwrap();
        let rolling = Workers { count: 2, ..Workers::default() };
        let settled = |state: &State| Workers {
            settled_revision: Some(state.revision.clone()),
            ..rolling.clone()
        };

        let first = Workers { revisions: ["released".to_owned()].into(), ..rolling.clone() };
        let mut data = state.advance(&files("released"), &files("good"), &first);
        assert_eq!(data[PROPERTIES_FILE], "released");
        data = state.advance(&data, &files("good"), &settled(&state));
        assert!(!has(&data, "released"));

        // The worker with the good settings is being replaced, so no pod has them.
        for attempt in 0..20 {
            data = state.advance(&data, &files(&format!("bad {attempt}")), &rolling);
            assert!(has(&data, "good") && data.len() <= RECENT_REVISIONS + 2);
        }
        data = state.advance(&data, &files("bad 19"), &settled(&state));
        assert!(!has(&data, "good"));
    }
}
