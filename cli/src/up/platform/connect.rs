//! Kafka Connect under `klamm up`: at most one worker for each Connect, with its log and links to its
//! plugins in `DATA_DIR/connect/NAMESPACE/NAME`.

use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crds::{Connect, Key, Kind, Resource};
use error_report::{ErrorReport, hinted};
use operator::Now;
use operator::connect::rest::Rest;
use operator::connect::{
    failure_cause, java_arguments, login, settings_secret_name, values_secret_name,
};
use operator::platform::{
    ConnectPlatform, PlatformError, PlatformFuture, WorkerLayout, WorkerRevision, Workers,
};
use world::World;

use super::LocalPlatform;
use crate::up::default_data_dir;
use crate::up::worker::{self, Worker};

const RESTART_DELAY: Duration = Duration::from_secs(5);
const LOG_FILE: &str = "worker.log";
const LOG_TAIL_BYTES: u64 = 16 << 10;

/// The worker of one Connect.
#[derive(Default)]
pub(super) struct LocalWorker {
    port: u16,
    process: Option<Worker>,
    /// The revision of the settings and the plugin directories that it was started with.
    started_with: (String, Vec<(String, PathBuf)>),
    is_ready: bool,
    /// Why it last exited, and when to start it again.
    failure: Option<(String, Duration)>,
}

fn key_of(connect: &Connect) -> Key {
    crds::resource::key(Kind::Connect, &connect.metadata)
}

fn plugin_dirs(connect: &Connect) -> Result<Vec<(String, PathBuf)>, PlatformError> {
    let find = |plugin: &crds::connect::Plugin| {
        let invalid = |cause: ErrorReport| {
            PlatformError::Invalid(cause.context(format_args!("spec.plugins: {}", plugin.name)))
        };
        let missing = || {
            invalid(hinted(
                "`klamm up` runs no images",
                "set localPath to a directory with the jars",
            ))
        };
        let path = plugin.local_path.as_ref().ok_or_else(missing)?;
        let dir = Path::new(path).canonicalize().and_then(|it| it.read_dir().map(|_| it));
        let hint = "localPath is relative to the directory in which `klamm up` runs";
        Ok((
            plugin.name.clone(),
            dir.map_err(|error| invalid(hinted(format!("{path}: {error}"), hint)))?,
        ))
    };
    connect.spec.plugins.iter().map(find).collect()
}

fn log_tail(path: &Path) -> io::Result<String> {
    let (mut file, mut tail) = (std::fs::OpenOptions::new().read(true).open(path)?, Vec::new());
    file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(LOG_TAIL_BYTES)))?;
    file.read_to_end(&mut tail)?;
    Ok(String::from_utf8_lossy(&tail).into_owned())
}

impl LocalPlatform {
    fn worker_dir(&self, key: &Key) -> PathBuf {
        let data_dir =
            self.data_dir.clone().unwrap_or_else(|| default_data_dir(&self.cluster.name));
        let dir = data_dir.join("connect").join(&key.namespace).join(&key.name);
        std::path::absolute(&dir).unwrap_or(dir)
    }

    fn with_worker<T>(&self, key: &Key, action: impl FnOnce(&mut LocalWorker) -> T) -> T {
        action(self.workers.borrow_mut().entry(key.clone()).or_default())
    }

    async fn stop_worker(&self, key: &Key) {
        let stop = |it: &mut LocalWorker| {
            std::mem::replace(it, LocalWorker { port: it.port, ..LocalWorker::default() })
        };
        if let Some(process) = self.with_worker(key, stop).process {
            process.stop(&self.world).await;
        }
    }

    /// Stops all workers. They need the brokers for that.
    pub(super) async fn stop_all_workers(&self) {
        let keys: Vec<Key> = self.workers.borrow().keys().cloned().collect();
        futures_util::future::join_all(keys.iter().map(|key| self.stop_worker(key))).await;
    }

    async fn run_worker(
        &self,
        connect: &Connect,
        revision: &WorkerRevision,
    ) -> Result<(), PlatformError> {
        let key = key_of(connect);
        let desired = (revision.id.clone(), plugin_dirs(connect)?);
        if self.with_worker(&key, |it| it.started_with != desired) || connect.spec.replicas == 0 {
            self.stop_worker(&key).await;
            self.with_worker(&key, |it| it.started_with = desired.clone());
        }
        let is_waiting = |it: &mut LocalWorker| {
            it.process.is_some()
                || it.failure.as_ref().is_some_and(|(_, at)| self.world.clock.tick() < *at)
        };
        if connect.spec.replicas == 0 || self.with_worker(&key, is_waiting) {
            return Ok(());
        }
        let home = worker::find_kafka(&self.world).map_err(PlatformError::Invalid)?;
        if connect.has_rest_login() {
            worker::check_login_extension(&self.world, &home).map_err(PlatformError::Invalid)?;
        }
        let (dir, settings) = (
            self.worker_dir(&key),
            self.secrets.namespace(&key.namespace).join(settings_secret_name(connect)),
        );
        let start = || {
            let plugins = dir.join("plugins");
            if self.world.disk.exists(&plugins) {
                self.world.disk.remove_dir_all(&plugins)?;
            }
            self.world.disk.create_dir_all(&plugins)?;
            desired.1.iter().try_for_each(|(name, target)| {
                std::os::unix::fs::symlink(target, plugins.join(name))
            })?;
            Worker::start(
                &java_arguments(&home.to_string_lossy(), &settings.to_string_lossy(), revision),
                &dir.join(LOG_FILE),
            )
        };
        let process = start().map_err(|error| {
            PlatformError::Failed(
                format!("cannot start a worker in {}: {error}", dir.display()).into(),
            )
        })?;
        self.with_worker(&key, |it| it.process = Some(process));
        Ok(())
    }

    async fn is_worker_healthy(&self, connect: &Connect, port: u16) -> bool {
        let Ok(secret) =
            self.secrets.read(&key_of(connect).namespace, &login::secret_name(connect))
        else {
            return false;
        };
        let password = secret.and_then(|mut secret| secret.data.remove(login::PASSWORD_KEY));
        Rest {
            world: self.world.clone(),
            workers: vec![("127.0.0.1".to_owned(), port)],
            passwords: Vec::from_iter(password),
        }
        .is_healthy()
        .await
    }

    async fn observe_worker(&self, connect: &Connect) -> Workers {
        let key = key_of(connect);
        let starting_at = self.with_worker(&key, |it| {
            if let Some(mut process) = it.process.take_if(Worker::has_exited) {
                let log = self.worker_dir(&key).join(LOG_FILE);
                let tail = log_tail(&log).unwrap_or_default();
                let cause: String = match process.fatal_signal() {
                    Some(signal) => format!("it was killed by signal {signal}"),
                    None => failure_cause(&tail).chars().take(250).collect(),
                };
                let message =
                    hinted(format!("the worker exited: {cause}"), format!("see {}", log.display()));
                (it.failure, it.is_ready) =
                    (Some((message.to_string(), self.world.clock.tick() + RESTART_DELAY)), false);
            }
            (it.process.is_some() && !it.is_ready).then_some(it.port)
        });
        if let Some(port) = starting_at
            && self.is_worker_healthy(connect, port).await
        {
            self.with_worker(&key, |it| (it.is_ready, it.failure) = (it.process.is_some(), None));
        }
        self.with_worker(&key, |it| Workers {
            is_started: it.process.is_some() || it.failure.is_some(),
            count: i32::from(it.process.is_some()),
            ready: Vec::from_iter(it.is_ready.then(|| ("127.0.0.1".to_owned(), it.port))),
            settled_revision: (it.is_ready || connect.spec.replicas == 0)
                .then(|| it.started_with.0.clone()),
            failure: it.failure.as_ref().map(|(message, _)| message.clone()),
            ..Workers::default()
        })
    }

    /// Removes the files that hold a deleted Connect's credentials.
    pub(super) fn remove_worker_secrets(&self, connect: &Connect) -> io::Result<()> {
        let names = [
            settings_secret_name(connect),
            values_secret_name(connect),
            login::secret_name(connect),
        ];
        names.iter().try_for_each(|name| self.secrets.remove(&key_of(connect), name))
    }
}

impl ConnectPlatform for LocalPlatform {
    fn world(&self) -> &World {
        &self.world
    }

    fn apply_generated<'a>(&'a self, _: &'a Connect, resource: Resource) -> PlatformFuture<'a, ()> {
        self.state.borrow_mut().resources.generate(resource);
        Box::pin(async { Ok(()) })
    }

    fn delete_generated<'a>(&'a self, resource: &'a Resource) -> PlatformFuture<'a, ()> {
        let now = Now::from_clock(&*self.world.clock).rfc3339();
        self.state.borrow_mut().resources.delete(&resource.key(), &now);
        Box::pin(async { Ok(()) })
    }

    fn worker_layout(&self, connect: &Connect) -> Result<WorkerLayout, PlatformError> {
        let key = key_of(connect);
        if self.with_worker(&key, |it| it.port) == 0 {
            let bound = std::net::TcpListener::bind("127.0.0.1:0").and_then(|it| it.local_addr());
            let address = bound.map_err(|error| {
                PlatformError::Failed(format!("no port is free: {error}").into())
            })?;
            self.with_worker(&key, |it| it.port = address.port());
        }
        let secret_dir =
            |name| self.secrets.namespace(&key.namespace).join(name).display().to_string();
        Ok(WorkerLayout {
            settings_dir: secret_dir(settings_secret_name(connect)),
            secrets_dir: secret_dir(values_secret_name(connect)),
            plugins_dir: self.worker_dir(&key).join("plugins").display().to_string(),
            listener: format!("http://127.0.0.1:{}", self.with_worker(&key, |it| it.port)),
            advertised_host: "127.0.0.1".to_owned(),
        })
    }

    fn run_workers<'a>(
        &'a self,
        connect: &'a Connect,
        revision: &'a WorkerRevision,
    ) -> PlatformFuture<'a, ()> {
        Box::pin(self.run_worker(connect, revision))
    }

    fn stop_workers<'a>(&'a self, connect: &'a Connect) -> PlatformFuture<'a, ()> {
        Box::pin(async move {
            self.stop_worker(&key_of(connect)).await;
            Ok(())
        })
    }

    fn workers<'a>(&'a self, connect: &'a Connect) -> PlatformFuture<'a, Workers> {
        Box::pin(async move { Ok(self.observe_worker(connect).await) })
    }
}
