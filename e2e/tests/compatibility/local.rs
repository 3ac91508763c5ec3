//! The resources, Secrets and CAs that a release's `klamm up` stored keep working.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use e2e::cache;
use e2e::process::{Process, wait_until};
use e2e::server::klamm_binary;

use super::{check_since, pack, unpack};

const ARCHIVE: &str = "local.tar.gz";
const TIMEOUT: Duration = Duration::from_secs(120);
const USERS: [&str; 2] = ["with-password", "with-certificate"];

/// The certificates last for a century, so that the fixture does not expire. Their keys protect nothing.
fn manifest(rotation: &str) -> String {
    let validity = "{validityDays: 36500, certificateValidityDays: 36000}";
    let access = "producer: {topics: [orders]}, consumer: {topics: [orders]}";
    let resources = [
        (
            "Cluster",
            "demo",
            format!(
                "replicas: 1, storage: {{size: 1Gi}}, authorization: {{}}, \
                 security: {{clusterCA: {validity}, clientCA: {validity}}}, listeners: [\
                 {{name: scram, port: 9092, tls: true, authentication: {{type: SCRAM}}}}, \
                 {{name: mutual, port: 9093, tls: true, authentication: {{type: TLS}}}}]"
            ),
        ),
        ("Topic", "orders", "partitions: 1, config: {retention.ms: -1}".to_owned()),
        ("User", USERS[0], format!("authentication: {{type: SCRAM}}, {access}")),
        (
            "User",
            USERS[1],
            format!("authentication: {{type: TLS, rotation: {rotation}}}, {access}"),
        ),
    ];
    let documents = resources.map(|(kind, name, spec)| {
        let cluster = if kind == "Cluster" { "" } else { "clusterRef: {name: demo}, " };
        format!(
            "apiVersion: klamm.io/v1alpha1\nkind: {kind}\nmetadata: {{name: {name}}}\n\
             spec: {{{cluster}{spec}}}\n"
        )
    });
    documents.join("---\n")
}

fn klamm(dir: &Path) -> Result<Command> {
    let mut command = launch::isolated(klamm_binary()?);
    command.current_dir(dir);
    Ok(command)
}

fn up(dir: &Path) -> Result<Process<()>> {
    let arguments = "up -f all.yaml --listen 127.0.0.1:0 --http off";
    Process::start("klamm up", klamm(dir)?.args(arguments.split(' ')), |_| None)
}

fn secret(dir: &Path, name: &str) -> PathBuf {
    dir.join(".klamm/demo/secrets/default").join(name)
}

/// Runs a client with the settings in `properties`, at the current address of the User's listener.
fn client(dir: &Path, user: &str, properties: &Path, arguments: &str) -> Result<String> {
    let address = fs::read_to_string(secret(dir, user).join("bootstrap.servers"))?;
    let mut command = klamm(dir)?;
    command.args(arguments.split(' ')).args(["--timeout", "3s", "-b", &address]);
    cache::run(command.arg("--command-config").arg(properties))
}

fn record() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (dir, tls_user) = (dir.path(), USERS[1]);
    fs::write(dir.join("all.yaml"), manifest("first"))?;
    let mut process = up(dir)?;
    for user in USERS {
        fs::write(dir.join("input"), user)?;
        let properties = secret(dir, user).join("client.properties");
        wait_until("the User can read", TIMEOUT, || {
            Ok(client(dir, user, &properties, "consume orders -e").ok())
        })?;
        client(dir, user, &properties, "produce orders -f input")?;
    }
    let revoked = dir.join("revoked.properties");
    fs::copy(secret(dir, tls_user).join("client.properties"), &revoked)?;
    fs::write(dir.join("all.yaml"), manifest("second"))?;
    wait_until("the first certificate is revoked", TIMEOUT, || {
        Ok(client(dir, tls_user, &revoked, "consume orders -e").err())
    })?;
    process.stop()?;
    pack(dir, ARCHIVE)
}

/// The files of all Secrets, by `SECRET/KEY`.
fn secret_files(dir: &Path) -> Result<BTreeMap<String, String>> {
    let (mut files, root) = (BTreeMap::new(), secret(dir, ""));
    for secret in fs::read_dir(&root)? {
        for file in fs::read_dir(secret?.path())? {
            let path = file?.path();
            files.insert(
                path.strip_prefix(&root)?.display().to_string(),
                fs::read_to_string(&path)?,
            );
        }
    }
    Ok(files)
}

fn check_release(release: &str) -> Result<()> {
    let (dir, original) = (unpack(release, ARCHIVE, ".")?, unpack(release, ARCHIVE, ".")?);
    let (dir, original) = (dir.path(), original.path());
    let mut process = up(dir)?;
    for user in USERS {
        let properties = secret(original, user).join("client.properties");
        let read = wait_until("the released credential works", TIMEOUT, || {
            Ok(client(dir, user, &properties, "consume orders -e").ok())
        });
        assert_eq!(
            read.with_context(|| process.recent_output())?,
            "with-password\nwith-certificate\n"
        );
    }
    assert!(client(dir, USERS[1], &dir.join("revoked.properties"), "consume orders -e").is_err());
    process.stop()?;
    let current = secret_files(dir)?;
    for (name, content) in secret_files(original)? {
        let is_credential =
            ["ca.crt", "tls.crt", "tls.key", "password"].iter().any(|it| name.ends_with(it));
        let actual = current.get(&name).with_context(|| format!("{name} was removed"))?;
        assert!(!is_credential || *actual == content, "{name} was replaced");
    }
    Ok(())
}

#[test]
fn the_secrets_and_cas_of_klamm_up_keep_working() -> Result<()> {
    check_since("a4001cd8", record, check_release)
}
