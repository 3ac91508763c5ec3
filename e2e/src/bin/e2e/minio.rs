//! `cargo xtask check minio`: encryption, a storage class and Object Lock on a real MinIO server.

use std::path::Path;
use std::process::Command;
use std::{fs, thread};

use anyhow::{Context, Result, ensure};
use e2e::cache;
use e2e::process::{Process, wait_until};
use e2e::s3::OWNER;

use crate::real_store::{RECORDS, TIMEOUT, request, start_broker, tier_and_restore};

/// Tier a topic to MinIO and restore it, with encryption, a storage class and Object Lock. Needs `minio` and `curl`.
#[derive(clap::Args)]
#[command(bin_name = "cargo xtask check minio")]
pub(super) struct Args;

/// The only class that MinIO has besides its default.
const CLASS_SETTING: &str = "klamm.tier.storage.class=REDUCED_REDUNDANCY";
const LOCK_FOR_A_DAY: &str = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>\
    <Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule>\
    </ObjectLockConfiguration>";

struct Case {
    bucket: &'static str,
    has_object_lock: bool,
    settings: &'static [&'static str],
    /// The headers that every object must have, in lower case.
    headers: &'static [&'static str],
}

const CASES: &[Case] = &[
    Case { bucket: "plain", has_object_lock: false, settings: &[], headers: &[] },
    Case {
        bucket: "kms",
        has_object_lock: false,
        settings: &["klamm.tier.kms.key.id=orders", CLASS_SETTING],
        headers: &["encryption: aws:kms", "kms-key-id: arn:aws:kms:orders"],
    },
    Case {
        bucket: "locked",
        has_object_lock: true,
        settings: &["klamm.tier.encryption=AES256", "klamm.tier.checksum.mode=when_supported"],
        headers: &["encryption: aes256", "object-lock-mode: compliance"],
    },
];

pub(super) fn run() -> Result<()> {
    let missing = cache::missing_tools(&["minio", "curl"]);
    ensure!(
        missing.is_empty(),
        "not installed: {missing:?}; minio is in conda-forge's minio-server"
    );
    let dir = tempfile::tempdir()?;
    fs::write(dir.path().join("AWS_ACCESS_KEY_ID"), OWNER.0)?;
    fs::write(dir.path().join("AWS_SECRET_ACCESS_KEY"), OWNER.1)?;
    let address = launch::free_address()?.to_string();
    let mut minio = Command::new("minio");
    minio.args(["server", "--address", &address, "data"]).current_dir(&dir).env("HOME", dir.path());
    minio.envs([("MINIO_ROOT_USER", OWNER.0), ("MINIO_ROOT_PASSWORD", OWNER.1)]);
    minio.envs([("MINIO_BROWSER", "off"), ("MINIO_UPDATE", "off")]);
    // A key named `orders`, of 32 zero bytes.
    minio.env("MINIO_KMS_SECRET_KEY", format!("orders:{}=", "A".repeat(43)));
    let server: Process = Process::start("minio", &mut minio, |_| None)?;
    let endpoint = format!("http://{address}");
    let url = format!("{endpoint}/hints");
    wait_until("a bucket is created", TIMEOUT, || Ok(request(&["-XPUT", &url]).ok()))
        .with_context(|| server.recent_output())?;
    check_hints(&endpoint, dir.path())?;
    // Each case mostly waits for a metadata snapshot.
    let run_case = |case: &Case| case.run(&endpoint, dir.path()).context(case.bucket);
    thread::scope(|scope| {
        let runs: Vec<_> = CASES.iter().map(|case| scope.spawn(move || run_case(case))).collect();
        runs.into_iter().try_for_each(|run| run.join().expect("a case does not panic"))
    })
}

/// Checks that a broker names the setting whose value the store rejects.
fn check_hints(endpoint: &str, dir: &Path) -> Result<()> {
    for (key, value) in [
        ("klamm.tier.encryption", "aws:kms:dsse"),
        ("klamm.tier.kms.key.id", "missing"),
        ("klamm.tier.storage.class", "STANDARD_IA"),
    ] {
        let cluster = start_broker(endpoint, "hints", dir, &[&format!("{key}={value}")])?;
        let error = wait_until("the broker reports the bucket", TIMEOUT, || {
            let output = cluster.recent_output();
            Ok(output.lines().find(|line| line.contains("cannot be used")).map(str::to_owned))
        })
        .with_context(|| cluster.recent_output())?;
        ensure!(error.contains(key), "the error does not name {key}: {error}");
        println!("{key}={value}: {error}");
    }
    Ok(())
}

impl Case {
    fn run(&self, endpoint: &str, dir: &Path) -> Result<()> {
        let url = format!("{endpoint}/{}", self.bucket);
        let lock_header = format!("-Hx-amz-bucket-object-lock-enabled: {}", self.has_object_lock);
        request(&["-XPUT", &lock_header, &url])?;
        if self.has_object_lock {
            let url = format!("{url}?object-lock=");
            request(&["-XPUT", "-HContent-Type: text/xml", "-d", LOCK_FOR_A_DAY, &url])?;
        }
        tier_and_restore(endpoint, self.bucket, dir, self.settings)?;
        self.check_objects(&url)?;
        println!(
            "{}: {RECORDS} records read from the bucket, and again after a restore",
            self.bucket
        );
        Ok(())
    }

    /// Checks the encryption and storage class that the store reports for each object.
    fn check_objects(&self, url: &str) -> Result<()> {
        let mut is_class_used = false;
        for entry in request(&[url])?.split("<Key>").skip(1) {
            let (key, _) = entry.split_once('<').context("the listing is malformed")?;
            // The broker may delete this one at any moment.
            if key.starts_with("probe-") {
                continue;
            }
            let headers = request(&["--head", &format!("{url}/{key}")])?.to_ascii_lowercase();
            for expected in self.headers {
                ensure!(headers.contains(expected), "{key} lacks {expected}: {headers}");
            }
            if headers.contains("reduced_redundancy") {
                ensure!(key.ends_with(".segment"), "{key} is not in the default class");
                is_class_used = true;
            }
        }
        ensure!(
            is_class_used == self.settings.contains(&CLASS_SETTING),
            "the segments have the wrong class"
        );
        Ok(())
    }
}
