//! A node of an older cluster refuses to start while the older version still runs.

use std::collections::BTreeMap;
use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use e2e::server::klamm_binary;
use launch::Process;
use wire::api_versions::response::{ApiVersion, FinalizedFeatureKey, SupportedFeatureKey};
use wire::frame::{self, LENGTH_BYTES, RequestHead};
use wire::{ApiKey, ApiVersionsResponse, Reader};

use super::{LATEST, RELEASES, unpack};

const TIMEOUT: Duration = Duration::from_secs(60);

/// The answer of a 0.3.0 broker, as far as it concerns the metadata.
fn api_versions_of_older_node() -> ApiVersionsResponse {
    let name = || "klamm.metadata.version".into();
    let api_key = ApiKey::ApiVersions.number();
    ApiVersionsResponse {
        api_keys: vec![ApiVersion { api_key, max_version: 5, ..Default::default() }],
        supported_features: vec![SupportedFeatureKey {
            name: name(),
            min_version: 1,
            max_version: 9,
            ..Default::default()
        }],
        finalized_features: vec![FinalizedFeatureKey {
            name: name(),
            min_version_level: 9,
            max_version_level: 9,
            ..Default::default()
        }],
        ..Default::default()
    }
}

/// Answers each request as ApiVersions, until the connection closes.
fn answer(mut connection: TcpStream) -> Result<()> {
    loop {
        let mut length = [0; LENGTH_BYTES];
        connection.read_exact(&mut length)?;
        let mut request = vec![0; u32::from_be_bytes(length) as usize];
        connection.read_exact(&mut request)?;
        let head = RequestHead::decode(&mut Reader::new(request.into()))?;
        let body = api_versions_of_older_node();
        let response = frame::response(&body, head.version, head.correlation_id)?;
        connection.write_all(&response.into_bytes())?;
    }
}

/// Stands in for an older node, for one connection.
fn start_older_node() -> Result<SocketAddr> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?;
    std::thread::spawn(move || answer(listener.accept()?.0));
    Ok(address)
}

fn read_files(dir: &Path, files: &mut BTreeMap<PathBuf, Vec<u8>>) -> Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.is_dir() {
            read_files(&path, files)?;
        } else {
            files.insert(path.clone(), fs::read(&path)?);
        }
    }
    Ok(())
}

#[test]
fn an_impossible_rolling_upgrade_is_refused_before_any_file_changes() -> Result<()> {
    for release in RELEASES.into_iter().filter(|release| *release != LATEST) {
        let dir = unpack(release, "three-brokers.tar.gz", "./broker-1")?;
        let data = dir.path().join("broker-1");
        let mut before = BTreeMap::new();
        read_files(&data, &mut before)?;

        let broker = launch::Broker::new(klamm_binary()?, &data)?;
        let voters = [broker.address(), launch::free_address()?, start_older_node()?];
        let broker = broker.in_cluster(1, voters);
        let mut process = Process::start_logged("broker", &mut broker.command())?;
        assert!(!process.wait(TIMEOUT)?.success(), "{release}");
        process.wait_for("a rolling upgrade is impossible: node 3 runs an older version")?;
        process.wait_for("stop all nodes")?;

        let mut after = BTreeMap::new();
        read_files(&data, &mut after)?;
        // The lock file has the ID of the last process.
        before.remove(&data.join(".lock"));
        for (path, content) in before {
            assert_eq!(after.get(&path), Some(&content), "{release}: {}", path.display());
        }
    }
    Ok(())
}
