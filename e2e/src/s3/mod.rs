//! A real S3 server, versitygw, on loopback with its objects in a directory, and a fault-injecting
//! [`Proxy`].

use std::fs;
use std::io;
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::json;
use tempfile::TempDir;

use crate::cache;
use crate::process::{Process, wait_until};

mod proxy;

pub use proxy::{Fault, Proxy};

/// The tools needed to build the server.
pub const TOOLS: &[&str] = &["go"];
/// The access key ID and secret of the account with all permissions.
pub const OWNER: (&str, &str) = ("owner", "secret-of-the-owner");
/// An account with all permissions, until [`S3Server::revoke_guest`].
pub const GUEST: (&str, &str) = ("guest", "secret-of-the-guest");
/// An account without permissions.
pub const UNAUTHORIZED: (&str, &str) = ("stranger", "secret-of-the-stranger");

const PACKAGE: &str = "github.com/versity/versitygw/cmd/versitygw";
const READY_TIMEOUT: Duration = Duration::from_secs(30);
/// The host names in the server's certificate.
const HOSTS: &str = "127.0.0.1,store";
/// A century, because the certificate is cached.
const CERTIFICATE_HOURS: &str = "876000h";

/// An S3 server, stopped when dropped.
pub struct S3Server {
    dir: TempDir,
    build_dir: PathBuf,
    port: u16,
    has_tls: bool,
    _process: Process,
}

impl S3Server {
    /// Builds the server and two certificates, or finds the cached build, and returns their
    /// directory.
    ///
    /// # Errors
    /// If the download or the build fails.
    pub fn build() -> Result<PathBuf> {
        cache::build_cached("s3", &Path::new(env!("CARGO_MANIFEST_DIR")).join("s3"), |dir| {
            let go = |dir: &Path, arguments: &[&str]| {
                let mut go = Command::new("go");
                go.env("CGO_ENABLED", "0").env("GOWORK", "off").env("GOFLAGS", "-mod=readonly");
                cache::run(go.args(arguments).current_dir(dir))
            };
            go(dir, &["build", "-trimpath", "-o", "versitygw", PACKAGE])?;
            let root = go(dir, &["env", "GOROOT"])?;
            let generate = format!("{}/src/crypto/tls/generate_cert.go", root.trim());
            for name in ["own", "other"] {
                let dir = dir.join(name);
                fs::create_dir(&dir)?;
                let validity = ["-host", HOSTS, "-duration", CERTIFICATE_HOURS];
                go(&dir, &[&["run", &generate, "-ecdsa-curve", "P256"], &validity[..]].concat())?;
            }
            Ok(())
        })
    }

    /// Starts the server with these buckets, for either HTTP or HTTPS.
    ///
    /// # Errors
    /// If it cannot be built, or does not listen in time.
    pub fn start(buckets: &[&str], has_tls: bool) -> Result<Self> {
        let (dir, build_dir) =
            (tempfile::Builder::new().prefix("klamm-s3-").tempdir()?, Self::build()?);
        let (data, users) = (dir.path().join("data"), dir.path().join("users"));
        for bucket in buckets {
            fs::create_dir_all(data.join(bucket))?;
        }
        fs::create_dir_all(&users)?;
        write_accounts(&users, GUEST.1)?;
        let port = launch::free_port()?;
        let mut command = Command::new(build_dir.join("versitygw"));
        command.env("ROOT_ACCESS_KEY", OWNER.0).env("ROOT_SECRET_KEY", OWNER.1);
        // Make account changes take effect immediately.
        command.env("VGW_IAM_CACHE_DISABLE", "true");
        // Keep connections alive, as other stores do.
        command.env("VGW_KEEP_ALIVE", "true");
        // Trade memory for CPU time, because benchmarks run on the same machine.
        command.env("GOGC", "400");
        command.arg("--port").arg(format!("127.0.0.1:{port}")).arg("--iam-dir").arg(&users);
        if has_tls {
            let cert_dir = build_dir.join("own");
            command
                .arg("--cert")
                .arg(cert_dir.join("cert.pem"))
                .arg("--key")
                .arg(cert_dir.join("key.pem"));
        }
        command.arg("posix").arg(&data);
        let mut process = Process::start("versitygw", &mut command, |_| None)?;
        let listening = wait_until("the S3 server listens", READY_TIMEOUT, || {
            ensure!(process.is_running()?, "the S3 server exited during startup");
            Ok(TcpStream::connect(("127.0.0.1", port)).ok())
        });
        listening.with_context(|| process.recent_output())?;
        Ok(Self { dir, build_dir, port, has_tls, _process: process })
    }

    /// Returns the listening address.
    pub fn address(&self) -> SocketAddr {
        ([127, 0, 0, 1], self.port).into()
    }

    /// Returns the URL for clients.
    pub fn endpoint(&self) -> String {
        format!("{}://{}", if self.has_tls { "https" } else { "http" }, self.address())
    }

    /// Returns the certificate that clients must trust, and an unrelated one.
    pub fn ca_files(&self) -> [PathBuf; 2] {
        ["own", "other"].map(|name| self.build_dir.join(name).join("cert.pem"))
    }

    /// Creates another bucket.
    ///
    /// # Errors
    /// If its directory cannot be created.
    pub fn add_bucket(&self, name: &str) -> Result<()> {
        Ok(fs::create_dir_all(self.dir.path().join("data").join(name))?)
    }

    /// Invalidates the guest's secret.
    ///
    /// # Errors
    /// If the accounts file cannot be written.
    pub fn revoke_guest(&self) -> Result<()> {
        write_accounts(&self.dir.path().join("users"), "another one")
    }

    /// The directory in which each object of a bucket is a file.
    pub fn directory(&self, bucket: &str) -> PathBuf {
        self.dir.path().join("data").join(bucket)
    }

    /// Returns the number of objects in a bucket.
    ///
    /// # Errors
    /// If its directory cannot be read.
    pub fn object_count(&self, bucket: &str) -> Result<usize> {
        Ok(count_files(&self.dir.path().join("data").join(bucket))?)
    }

    /// Writes credentials to a directory laid out like a mounted Secret, and returns it.
    ///
    /// # Errors
    /// If the files cannot be written.
    pub fn write_credentials(&self, name: &str, (id, secret): (&str, &str)) -> Result<PathBuf> {
        let dir = self.dir.path().join(name);
        fs::create_dir_all(&dir)?;
        fs::write(dir.join("AWS_ACCESS_KEY_ID"), id)?;
        fs::write(dir.join("AWS_SECRET_ACCESS_KEY"), format!("{secret}\n"))?;
        Ok(dir)
    }
}

/// Writes the accounts other than the owner, with this secret for the guest.
fn write_accounts(users: &Path, guest_secret: &str) -> Result<()> {
    let account = |id: &str, secret: &str, role: &str| json!({ "access": id, "secret": secret, "role": role });
    let accounts = json!({
        GUEST.0: account(GUEST.0, guest_secret, "admin"),
        UNAUTHORIZED.0: account(UNAUTHORIZED.0, UNAUTHORIZED.1, "user"),
    });
    // Replace the file atomically, because the server may be reading it.
    let temporary = users.join("draft");
    fs::write(&temporary, json!({ "accessAccounts": accounts }).to_string())?;
    Ok(fs::rename(temporary, users.join("users.json"))?)
}

fn count_files(dir: &Path) -> io::Result<usize> {
    fs::read_dir(dir)?.try_fold(0, |count, entry| {
        let entry = entry?;
        Ok(count + if entry.file_type()?.is_dir() { count_files(&entry.path())? } else { 1 })
    })
}
