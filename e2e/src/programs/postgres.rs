//! A PostgreSQL server with logical replication, from Debian's package.

use std::fs::{self, Permissions};
use std::net::SocketAddr;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::process::Command;

use anyhow::{Context, Result};
use tempfile::TempDir;

use crate::cache;
use crate::process::Process;

/// A server with the database `postgres` and the superuser `shop`. It stops when dropped.
pub struct Postgres {
    _process: Process,
    /// Its address on loopback.
    pub address: SocketAddr,
    password: String,
    _dir: TempDir,
}

impl Postgres {
    /// Starts a server.
    ///
    /// # Errors
    /// If PostgreSQL is not installed, or does not start.
    pub fn start(password: &str) -> Result<Self> {
        let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
        let installed =
            versions.map(|it| it.path().join("bin")).filter(|it| it.join("initdb").exists());
        let (bin, dir) =
            (installed.max().context("install Debian's package postgresql")?, tempfile::tempdir()?);
        // PostgreSQL refuses to run as root.
        let is_root = dir.path().metadata()?.uid() == 0;
        fs::set_permissions(dir.path(), Permissions::from_mode(0o1777))?;
        fs::write(dir.path().join("password"), password)?;
        let program = |name: &str| {
            let mut command = Command::new("setpriv");
            if is_root {
                command.args(["--reuid=postgres", "--regid=postgres", "--clear-groups"]);
            }
            command.arg(bin.join(name)).args(["-D", "data"]).current_dir(dir.path());
            command
        };
        let options = [
            "--no-sync",
            "--auth=scram-sha-256",
            "--pwfile=password",
            "--username=shop",
            "-EUTF8",
            "--no-locale",
        ];
        cache::run(program("initdb").args(options))?;
        let (address, mut server) = (launch::free_address()?, program("postgres"));
        let port = address.port().to_string();
        server.args([
            "-h",
            "127.0.0.1",
            "-p",
            &port,
            "-k",
            "",
            "--wal_level=logical",
            "--dynamic_shared_memory_type=mmap",
            "--fsync=off",
        ]);
        let is_ready = || {
            cache::run(Command::new(bin.join("pg_isready")).args(["-h", "127.0.0.1", "-p", &port]))
                .is_ok()
        };
        let process = launch::start("postgres", &mut server, is_ready)?;
        Ok(Self { _process: process, address, password: password.to_owned(), _dir: dir })
    }

    /// Returns the variables with which PostgreSQL's clients connect.
    pub fn variables(&self) -> [(&'static str, String); 5] {
        [
            ("PGHOST", self.address.ip().to_string()),
            ("PGPORT", self.address.port().to_string()),
            ("PGUSER", "shop".to_owned()),
            ("PGPASSWORD", self.password.clone()),
            ("PGDATABASE", "postgres".to_owned()),
        ]
    }

    /// Runs SQL.
    ///
    /// # Errors
    /// If a statement fails.
    pub fn sql(&self, text: &str) -> Result<()> {
        cache::run(Command::new("psql").envs(self.variables()).args(["-Xc", text])).map(drop)
    }

    /// Changes the password. Open connections stay.
    ///
    /// # Errors
    /// If the statement fails.
    pub fn set_password(&mut self, password: &str) -> Result<()> {
        self.sql(&format!("ALTER USER shop PASSWORD '{password}'"))?;
        password.clone_into(&mut self.password);
        Ok(())
    }

    /// Ends all other connections.
    ///
    /// # Errors
    /// If the statement fails.
    pub fn disconnect_clients(&self) -> Result<()> {
        self.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE client_addr IS NOT NULL AND pid <> pg_backend_pid()")
    }
}
