//! `cargo xtask check seaweedfs`: tiering and a restore on a second real S3 server, with and without versioning.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use e2e::cache;
use e2e::process::{Process, wait_until};
use e2e::s3::OWNER;

use crate::real_store::{RECORDS, TIMEOUT, request, tier_and_restore};

/// Tier a topic to SeaweedFS, delete the broker's disk, and restore the topic. Needs `weed` and `curl`.
#[derive(clap::Args)]
#[command(bin_name = "cargo xtask check seaweedfs")]
pub(super) struct Args;

pub(super) fn run() -> Result<()> {
    let missing = cache::missing_tools(&["weed", "curl"]);
    ensure!(missing.is_empty(), "not installed: {missing:?}; weed is in conda-forge's seaweedfs");
    let (dir, port) = (tempfile::tempdir()?, launch::free_port()?);
    let mut weed = Command::new("weed");
    weed.args([
        "server",
        "-s3",
        "-ip=127.0.0.1",
        "-ip.bind=127.0.0.1",
        "-dir=.",
        "-master.telemetry=false",
    ]);
    weed.args([
        "-master.volumeSizeLimitMB=100",
        "-volume.max=100",
        "-s3.port.iceberg=0",
        &format!("-s3.port={port}"),
    ]);
    for part in ["master", "volume", "filer"] {
        weed.arg(format!("-{part}.port={}", launch::free_port()?));
    }
    for (name, value) in [("AWS_ACCESS_KEY_ID", OWNER.0), ("AWS_SECRET_ACCESS_KEY", OWNER.1)] {
        weed.env(name, value);
        fs::write(dir.path().join(name), value)?;
    }
    let server: Process = Process::start("weed", weed.current_dir(&dir), |_| None)?;
    let endpoint = format!("http://127.0.0.1:{port}");
    for bucket in ["plain", "versioned"] {
        let url = format!("{endpoint}/{bucket}");
        wait_until("the bucket is created", TIMEOUT, || Ok(request(&["-XPUT", &url]).ok()))
            .with_context(|| server.recent_output())?;
        if bucket == "versioned" {
            let body =
                "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
            request(&[
                "-XPUT",
                "-HContent-Type: text/xml",
                "-d",
                body,
                &format!("{url}?versioning="),
            ])?;
        }
        tier_and_restore(&endpoint, bucket, dir.path(), &[])?;
        println!("{bucket}: {RECORDS} records read from the bucket, and again after a restore");
    }
    Ok(())
}
