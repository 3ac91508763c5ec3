//! Tests of the bucket client against a real S3 server: the bucket contract, error messages with
//! remedies, behaviour under network and server faults, and transparent reads of tiered records.

#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "end-to-end tests use real processes, time and files, and may panic"
)]

use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bucket::{Capabilities, connect, probe};
use bytes::Bytes;
use config::{Properties, Settings};
use e2e::library::Library;
use e2e::s3::{Fault, OWNER, Proxy, S3Server, TOOLS, UNAUTHORIZED};
use e2e::{cache, order_scenario, server};
use world::bucket::{BucketError, Condition, PART_BYTES_MIN};
use world::real::RealOptions;
use world::{Bucket, World};

#[path = "../../crates/bucket/tests/promises/suite.rs"]
mod suite;

fn run<T>(test: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(test)
}

fn path_string(path: &Path) -> String {
    path.to_str().unwrap().to_owned()
}

/// Opens the bucket as a broker with these settings would.
async fn open(settings: &[(&str, &str)]) -> Arc<dyn Bucket> {
    let pairs = settings.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
    let settings = Settings::resolve(pairs.collect::<Properties>()).unwrap();
    connect(&settings.broker, &World::real(RealOptions::default())).await.unwrap().unwrap()
}

#[test]
fn s3_server_satisfies_the_bucket_contract() {
    if cache::is_skipped("the bucket on S3", TOOLS).unwrap() {
        return;
    }
    let server = S3Server::start(&["tier"], true).unwrap();
    let keys = path_string(&server.write_credentials("keys", OWNER).unwrap());
    let (endpoint, [server_ca, _]) = (server.endpoint(), server.ca_files());
    for (bucket, checksums) in
        [("s3://tier", "when_supported"), ("s3://tier/a/prefix", "when_required")]
    {
        run(async {
            let bucket = open(&[
                ("klamm.tier.bucket", bucket),
                ("klamm.tier.endpoint", &endpoint),
                ("klamm.tier.ca.file", &path_string(&server_ca)),
                ("klamm.tier.credentials.dir", &keys),
                ("klamm.tier.checksum.mode", checksums),
            ])
            .await;
            let rng = World::real(RealOptions::default()).rng;
            assert_eq!(probe(&*bucket, &*rng).await, Ok(Capabilities { conditional_writes: true }));
            suite::check(&*bucket, true).await;
        });
    }
}

#[test]
fn misconfiguration_is_reported_with_its_remedy() {
    if cache::is_skipped("invalid S3 settings", TOOLS).unwrap() {
        return;
    }
    let server = S3Server::start(&["tier"], true).unwrap();
    let plain = S3Server::start(&["tier"], false).unwrap();
    let [server_ca, other_ca] = server.ca_files().map(|path| path_string(&path));
    let keys = |name, pair| path_string(&server.write_credentials(name, pair).unwrap());
    let owner = keys("owner", OWNER);
    let valid_settings = [
        ("klamm.tier.bucket", "s3://tier"),
        ("klamm.tier.endpoint", &server.endpoint()),
        ("klamm.tier.ca.file", &server_ca),
        ("klamm.tier.credentials.dir", &owner),
    ];
    let closed_endpoint = format!("https://127.0.0.1:{}", launch::free_port().unwrap());
    for (key, value, expected) in [
        ("klamm.tier.bucket", "s3://tier", "success"),
        ("klamm.tier.bucket", "s3://tear", "has no bucket tear; hint: create it"),
        (
            "klamm.tier.credentials.dir",
            &keys("id", ("nobody", OWNER.1)),
            "does not recognize the access key id; hint: correct AWS_ACCESS_KEY_ID in",
        ),
        (
            "klamm.tier.credentials.dir",
            &keys("secret", (OWNER.0, "guessed")),
            "does not match the access key id; hint: correct AWS_SECRET_ACCESS_KEY in",
        ),
        (
            "klamm.tier.credentials.dir",
            &keys("stranger", UNAUTHORIZED),
            "does not permit s3:PutObject on the bucket tier: AccessDenied",
        ),
        ("klamm.tier.credentials.dir", &keys("empty", ("", "")), "the file is empty; hint: "),
        ("klamm.tier.credentials.dir", "/nowhere", "file not found; hint: "),
        ("klamm.tier.ca.file", &other_ca, "not signed by a trusted authority; hint: put"),
        ("klamm.tier.ca.file", "/nowhere.pem", "hint: klamm.tier.ca.file must contain PEM"),
        (
            "klamm.tier.ca.file",
            &format!("{owner}/AWS_ACCESS_KEY_ID"),
            "contains no certificate; hint: ",
        ),
        ("klamm.tier.endpoint", &closed_endpoint, "refused; hint: start the store"),
        (
            "klamm.tier.endpoint",
            &server.endpoint().replace("127.0.0.1", "localhost"),
            "its certificate does not match the host name; hint: use a name",
        ),
        (
            "klamm.tier.endpoint",
            &plain.endpoint().replace("http", "https"),
            "does not use TLS; hint: use http:// in klamm.tier.endpoint",
        ),
    ] {
        let settings = valid_settings.map(|(k, v)| if k == key { (key, value) } else { (k, v) });
        let outcome = run(async {
            let rng = World::real(RealOptions::default()).rng;
            probe(&*open(&settings).await, &*rng).await
        });
        let outcome = outcome.map_or_else(|error| error.to_string(), |_| "success".to_owned());
        assert!(outcome.contains(expected), "{key}={value}: {outcome}");
    }
}

#[test]
fn rotated_keys_take_effect() {
    if cache::is_skipped("rotated S3 keys", TOOLS).unwrap() {
        return;
    }
    let server = S3Server::start(&["tier"], false).unwrap();
    let keys = path_string(&server.write_credentials("keys", OWNER).unwrap());
    run(async {
        let bucket = open(&[
            ("klamm.tier.bucket", "s3://tier"),
            ("klamm.tier.endpoint", &server.endpoint()),
            ("klamm.tier.credentials.dir", &keys),
        ])
        .await;
        bucket.list("", None, 1).await.unwrap();
        server.write_credentials("keys", ("nobody", "nothing")).unwrap();
        // A rejected login counts as an outage.
        assert!(matches!(bucket.list("", None, 1).await, Err(BucketError::Unavailable(_))));
        server.write_credentials("keys", OWNER).unwrap();
        bucket.list("", None, 1).await.unwrap();
    });
}

#[test]
fn store_faults_are_retried_and_never_misinterpreted() {
    if cache::is_skipped("S3 faults", TOOLS).unwrap() {
        return;
    }
    let server = S3Server::start(&["tier"], false).unwrap();
    let proxy = Proxy::start(Ipv4Addr::LOCALHOST.into(), server.address()).unwrap();
    let keys = path_string(&server.write_credentials("keys", OWNER).unwrap());
    // Injects a fault into the next `count` requests whose request line contains `pattern`.
    let inject_next = |count: usize, pattern: &'static str, fault: Fault| {
        let mut remaining = count;
        proxy.inject(move |line| {
            let is_affected = remaining > 0 && line.contains(pattern);
            remaining -= usize::from(is_affected);
            is_affected.then_some(fault)
        });
    };
    let bytes = |text: &'static str| Bytes::from_static(text.as_bytes());
    run(async {
        let bucket = open(&[
            ("klamm.tier.bucket", "s3://tier"),
            ("klamm.tier.endpoint", &proxy.endpoint()),
            ("klamm.tier.credentials.dir", &keys),
        ])
        .await;

        // Idempotent requests are retried, but not forever.
        inject_next(2, "PUT", Fault::Status(503));
        bucket.put("a", bytes("one"), Condition::None).await.unwrap();
        inject_next(1, "PUT", Fault::LostResponse);
        bucket.put("a", bytes("two"), Condition::None).await.unwrap();
        inject_next(usize::MAX, "GET", Fault::Status(500));
        let unavailable = bucket.get("a").await;
        assert!(matches!(unavailable, Err(BucketError::Unavailable(_))), "{unavailable:?}");

        // A truncated response is never returned as data.
        inject_next(1, "GET", Fault::TruncatedResponse);
        let truncated = bucket.get("a").await;
        assert!(truncated.is_err() || truncated.unwrap().bytes == bytes("two"));
        assert_eq!(bucket.get("a").await.unwrap().bytes, bytes("two"));

        // A conditional write with an unknown outcome is not reported as a conflict.
        inject_next(1, "PUT", Fault::LostResponse);
        let lost = bucket.put("b", bytes("mine"), Condition::Absent).await;
        assert!(matches!(lost, Err(BucketError::Unavailable(_))), "{lost:?}");
        assert_eq!(bucket.get("b").await.unwrap().bytes, bytes("mine"));

        // A store that rejects conditions is treated like one that ignores them.
        inject_next(1, "PUT", Fault::Status(501));
        bucket.put("b", bytes("yours"), Condition::Absent).await.unwrap();
        assert_eq!(bucket.get("b").await.unwrap().bytes, bytes("yours"));

        // A multipart upload completes even if responses are lost.
        let part = Bytes::from(vec![7; PART_BYTES_MIN]);
        let upload = bucket.upload("c");
        inject_next(1, "partNumber=1", Fault::LostResponse);
        upload.add_part(0, part.clone()).await.unwrap();
        inject_next(1, "POST", Fault::LostResponse);
        upload.finish(bytes("end")).await.unwrap();
        assert!(bucket.get("c").await.unwrap().bytes == [&part[..], b"end"].concat());

        // A list may be stale.
        inject_next(0, "", Fault::StaleList);
        let before = bucket.list("", None, 10).await.unwrap();
        bucket.put("d", bytes("x"), Condition::None).await.unwrap();
        inject_next(1, "GET", Fault::StaleList);
        assert_eq!(bucket.list("", None, 10).await.unwrap(), before);
        assert_eq!(bucket.list("", None, 10).await.unwrap(), ["a", "b", "c", "d"]);

        // Behaviour of particular stores.
        inject_next(1, "GET", Fault::EmptyPage);
        assert_eq!(bucket.list("", None, 10).await.unwrap(), ["a", "b", "c", "d"]);
        inject_next(1, "GET", Fault::RepeatsMarker);
        assert_eq!(bucket.list("", Some("d"), 10).await.unwrap(), [""; 0]);
        inject_next(4, "PUT", Fault::RejectsQuotedTag);
        let current = Condition::Tag(bucket.get("d").await.unwrap().etag);
        bucket.put("d", bytes("y"), current.clone()).await.unwrap();
        assert!(matches!(
            bucket.put("d", bytes("z"), current).await,
            Err(BucketError::Conflict(_))
        ));

        // A cancelled request does not block later ones.
        inject_next(1, "GET", Fault::Slow(Duration::from_secs(5)));
        let started_at = Instant::now();
        let result = tokio::time::timeout(Duration::from_millis(300), bucket.get("a")).await;
        assert!(result.is_err());
        bucket.get("a").await.unwrap();
        assert!(!cache::checks_time_limits() || started_at.elapsed() < Duration::from_secs(4));
    });
}

/// Uses `klamm up` with a local retention of one byte.
#[test]
fn order_scenario_passes_with_its_records_in_a_bucket() {
    for library in [Library::Java, Library::Python, Library::FranzGo] {
        let suite = format!("the order scenario of {} with a bucket", library.name());
        if cache::is_skipped(&suite, &[library.tools(), TOOLS].concat()).unwrap() {
            continue;
        }
        let store = S3Server::start(&[server::BUCKET], false).unwrap();
        let failures = order_scenario::run(library, 1, Some(&store)).unwrap();
        assert!(failures.is_empty(), "{suite}:\n{}", failures.join("\n"));
    }
}
