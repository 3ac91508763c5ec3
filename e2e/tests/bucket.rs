//! A real S3 server keeps the promises of a bucket, what is set up wrongly is told with its remedy, and what networks
//! and overloaded stores do has an honest answer. Clients cannot tell that old records come from there.

#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "a test that cannot go on has failed; real processes run in real time, beside real files"
)]

use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bucket::{Abilities, connect, probe};
use bytes::Bytes;
use config::{Properties, Settings};
use e2e::library::Library;
use e2e::s3::{Fault, OWNER, Proxy, S3Server, STRANGER, TOOLS};
use e2e::{cache, server, story};
use world::bucket::{BucketError, Condition, PART_BYTES_MIN};
use world::real::RealOptions;
use world::{Bucket, World};

#[path = "../../crates/bucket/tests/promises/suite.rs"]
mod suite;

fn run<T>(test: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(test)
}

fn text(path: &Path) -> String {
    path.to_str().unwrap().to_owned()
}

/// What brokers with these settings make of it.
async fn open(settings: &[(&str, &str)]) -> Arc<dyn Bucket> {
    let pairs = settings.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
    let settings = Settings::resolve(pairs.collect::<Properties>()).unwrap();
    connect(&settings.broker, &World::real(RealOptions::default())).await.unwrap().unwrap()
}

#[test]
fn an_s3_server_keeps_the_promises_of_a_bucket() {
    if cache::is_skipped("the bucket on S3", TOOLS).unwrap() {
        return;
    }
    let server = S3Server::start(&["tier"], true).unwrap();
    let keys = text(&server.keys("keys", OWNER).unwrap());
    let (endpoint, [own, _]) = (server.endpoint(), server.authorities());
    for (bucket, checksums) in
        [("s3://tier", "when_supported"), ("s3://tier/a/prefix", "when_required")]
    {
        run(async {
            let bucket = open(&[
                ("klamm.tier.bucket", bucket),
                ("klamm.tier.endpoint", &endpoint),
                ("klamm.tier.ca.file", &text(&own)),
                ("klamm.tier.credentials.dir", &keys),
                ("klamm.tier.checksum.mode", checksums),
            ])
            .await;
            let dice = World::real(RealOptions::default()).dice;
            assert_eq!(probe(&*bucket, &*dice).await, Ok(Abilities { conditions: true }));
            suite::check(&*bucket, true).await;
        });
    }
}

#[test]
fn what_is_wrong_is_told_with_its_remedy() {
    if cache::is_skipped("wrong settings of S3", TOOLS).unwrap() {
        return;
    }
    let server = S3Server::start(&["tier"], true).unwrap();
    let plain = S3Server::start(&["tier"], false).unwrap();
    let [own, other] = server.authorities().map(|path| text(&path));
    let keys = |name, pair| text(&server.keys(name, pair).unwrap());
    let owner = keys("owner", OWNER);
    let right = [
        ("klamm.tier.bucket", "s3://tier"),
        ("klamm.tier.endpoint", &server.endpoint()),
        ("klamm.tier.ca.file", &own),
        ("klamm.tier.credentials.dir", &owner),
    ];
    let dead = format!("https://127.0.0.1:{}", server::free_port().unwrap());
    for (key, value, told) in [
        ("klamm.tier.bucket", "s3://tier", "all is well"),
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
            &keys("stranger", STRANGER),
            "does not permit s3:PutObject on the bucket tier: AccessDenied",
        ),
        ("klamm.tier.credentials.dir", &keys("empty", ("", "")), "the file is empty; hint: "),
        ("klamm.tier.credentials.dir", "/nowhere", "file not found; hint: "),
        ("klamm.tier.ca.file", &other, "not signed by a trusted authority; hint: put"),
        ("klamm.tier.ca.file", "/nowhere.pem", "hint: klamm.tier.ca.file must contain PEM"),
        (
            "klamm.tier.ca.file",
            &format!("{owner}/AWS_ACCESS_KEY_ID"),
            "contains no certificate; hint: ",
        ),
        ("klamm.tier.endpoint", &dead, "refused; hint: start the store"),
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
        let settings = right.map(|(k, v)| if k == key { (key, value) } else { (k, v) });
        let found = run(async {
            let dice = World::real(RealOptions::default()).dice;
            probe(&*open(&settings).await, &*dice).await
        });
        let found = found.map_or_else(|error| error.to_string(), |_| "all is well".to_owned());
        assert!(found.contains(told), "{key}={value}: {found}");
    }
}

#[test]
fn keys_that_are_replaced_are_used_from_then_on() {
    if cache::is_skipped("rotated keys of S3", TOOLS).unwrap() {
        return;
    }
    let server = S3Server::start(&["tier"], false).unwrap();
    let keys = text(&server.keys("keys", OWNER).unwrap());
    run(async {
        let bucket = open(&[
            ("klamm.tier.bucket", "s3://tier"),
            ("klamm.tier.endpoint", &server.endpoint()),
            ("klamm.tier.credentials.dir", &keys),
        ])
        .await;
        bucket.list("", None, 1).await.unwrap();
        server.keys("keys", ("nobody", "nothing")).unwrap();
        assert!(matches!(bucket.list("", None, 1).await, Err(BucketError::Refused(_))));
        server.keys("keys", OWNER).unwrap();
        bucket.list("", None, 1).await.unwrap();
    });
}

#[test]
fn a_store_in_trouble_is_asked_again_and_never_misunderstood() {
    if cache::is_skipped("S3 in trouble", TOOLS).unwrap() {
        return;
    }
    let server = S3Server::start(&["tier"], false).unwrap();
    let proxy = Proxy::start(Ipv4Addr::LOCALHOST.into(), server.address()).unwrap();
    let keys = text(&server.keys("keys", OWNER).unwrap());
    // The next requests whose first line has this in it suffer this.
    let next = |count: usize, of: &'static str, fault: Fault| {
        let mut left = count;
        proxy.inject(move |line| {
            let suffers = left > 0 && line.contains(of);
            left -= usize::from(suffers);
            suffers.then_some(fault)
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

        // What may be done twice is tried again, but not for ever.
        next(2, "PUT", Fault::Status(503));
        bucket.put("a", bytes("one"), Condition::None).await.unwrap();
        next(1, "PUT", Fault::Lost);
        bucket.put("a", bytes("two"), Condition::None).await.unwrap();
        next(usize::MAX, "GET", Fault::Status(500));
        let down = bucket.get("a").await;
        assert!(matches!(down, Err(BucketError::Unavailable(_))), "{down:?}");

        // Half an answer is none.
        next(1, "GET", Fault::Cut);
        let cut = bucket.get("a").await;
        assert!(cut.is_err() || cut.unwrap().bytes == bytes("two"));
        assert_eq!(bucket.get("a").await.unwrap().bytes, bytes("two"));

        // A conditional write that may have happened is not one that came too late.
        next(1, "PUT", Fault::Lost);
        let lost = bucket.put("b", bytes("mine"), Condition::Absent).await;
        assert!(matches!(lost, Err(BucketError::Unavailable(_))), "{lost:?}");
        assert_eq!(bucket.get("b").await.unwrap().bytes, bytes("mine"));

        // A store that refuses conditions is as one that passes over them.
        next(1, "PUT", Fault::Status(501));
        bucket.put("b", bytes("yours"), Condition::Absent).await.unwrap();
        assert_eq!(bucket.get("b").await.unwrap().bytes, bytes("yours"));

        // A large object is whole although nobody said so.
        let part = Bytes::from(vec![7; PART_BYTES_MIN]);
        let mut upload = bucket.upload("c");
        next(1, "partNumber=1", Fault::Lost);
        upload.add(part.clone()).await.unwrap();
        next(1, "POST", Fault::Lost);
        upload.finish(bytes("end")).await.unwrap();
        assert!(bucket.get("c").await.unwrap().bytes == [&part[..], b"end"].concat());

        // A list may be old.
        next(0, "", Fault::Stale);
        let before = bucket.list("", None, 10).await.unwrap();
        bucket.put("d", bytes("x"), Condition::None).await.unwrap();
        next(1, "GET", Fault::Stale);
        assert_eq!(bucket.list("", None, 10).await.unwrap(), before);
        assert_eq!(bucket.list("", None, 10).await.unwrap(), ["a", "b", "c", "d"]);

        // Behaviour of particular stores.
        next(1, "GET", Fault::EmptyPage);
        assert_eq!(bucket.list("", None, 10).await.unwrap(), ["a", "b", "c", "d"]);
        next(1, "GET", Fault::RepeatsMarker);
        assert_eq!(bucket.list("", Some("d"), 10).await.unwrap(), [""; 0]);
        next(4, "PUT", Fault::RejectsQuotedTag);
        let current = Condition::Tag(bucket.get("d").await.unwrap().tag);
        bucket.put("d", bytes("y"), current.clone()).await.unwrap();
        assert!(matches!(
            bucket.put("d", bytes("z"), current).await,
            Err(BucketError::Conflict(_))
        ));

        // Who does not wait any more does not hold up others.
        next(1, "GET", Fault::Slow(Duration::from_secs(5)));
        let begun = Instant::now();
        let waited = tokio::time::timeout(Duration::from_millis(300), bucket.get("a")).await;
        assert!(waited.is_err());
        bucket.get("a").await.unwrap();
        assert!(!cache::checks_time_limits() || begun.elapsed() < Duration::from_secs(4));
    });
}

/// By `klamm up`, whose topics keep a byte on disk.
#[test]
fn the_order_story_is_the_same_with_its_records_in_a_bucket() {
    for library in [Library::Java, Library::Python, Library::FranzGo] {
        let suite = format!("the story of {} with a bucket", library.name());
        if cache::is_skipped(&suite, &[library.tools(), TOOLS].concat()).unwrap() {
            continue;
        }
        let store = S3Server::start(&[server::BUCKET], false).unwrap();
        let failures = story::tell(library, 1, Some(&store)).unwrap();
        assert!(failures.is_empty(), "{suite}:\n{}", failures.join("\n"));
    }
}
