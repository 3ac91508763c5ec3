//! Abandoned uploads on stores that list them differently from Amazon S3.

use std::cell::RefCell;

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;
use world::real::RealOptions;
use world::{Bucket, World};

use crate::s3::S3;

/// Keys and start times of the uploads in the store.
const UPLOADS: [(&str, &str); 3] = [
    ("ours/old", "1970-01-01T00:00:01Z"),
    ("ours/new", "1970-01-01T00:00:09Z"),
    ("theirs/old", "1970-01-01T00:00:01Z"),
];

fn listing(uploads: &[(&str, &str)], has_times: bool) -> String {
    let upload = |(key, time): &(&str, &str)| {
        let time = if has_times { format!("<Initiated>{time}</Initiated>") } else { String::new() };
        format!("<Upload><Key>{key}</Key><UploadId>1</UploadId>{time}</Upload>")
    };
    let uploads: String = uploads.iter().map(upload).collect();
    format!("<ListMultipartUploadsResult>{uploads}</ListMultipartUploadsResult>")
}

/// Returns the paths that are aborted on a store whose GET responses come from `respond`.
async fn aborted(respond: impl Fn(&str) -> String) -> Vec<String> {
    let (world, keys) = (World::real(RealOptions::default()), tempfile::tempdir().unwrap());
    for name in ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"] {
        world.disk.write_atomic(&keys.path().join(name), b"test").unwrap();
    }
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let settings = [
        ("klamm.tier.endpoint".to_owned(), format!("http://{}", listener.local_addr().unwrap())),
        ("klamm.tier.credentials.dir".to_owned(), keys.path().display().to_string()),
    ];
    let settings = config::Settings::resolve(settings.into()).unwrap();
    let bucket = S3::start("tier", "", &settings.broker, &world).await.unwrap();
    let aborted = RefCell::new(Vec::new());
    let serve = async {
        loop {
            let (mut stream, mut head) =
                (BufReader::new(listener.accept().await.unwrap().0), String::new());
            while stream.read_line(&mut head).await.unwrap() > 2 {}
            let body = match head.strip_prefix("DELETE ") {
                Some(target) => {
                    aborted.borrow_mut().extend(target.split('?').next().map(str::to_owned));
                    String::new()
                }
                None => respond(&head),
            };
            let response = format!(
                "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}",
                body.len()
            );
            stream.write_all(response.as_bytes()).await.unwrap();
        }
    };
    tokio::select! {
        biased;
        count = bucket.abort_uploads("ours/", 5_000) => assert_eq!(count, Ok(aborted.borrow().len())),
        () = serve => {}
    }
    aborted.take()
}

#[tokio::test]
async fn uploads_are_found_on_a_store_that_cannot_list_them_by_prefix() {
    let minio =
        |request: &str| listing(if request.contains("prefix=ours") { &[] } else { &UPLOADS }, true);
    assert_eq!(aborted(minio).await, ["/tier/ours/old"]);
}

#[tokio::test]
async fn an_upload_without_a_start_time_is_dated_by_its_first_part() {
    let seaweedfs = |request: &str| match UPLOADS.iter().find(|(key, _)| request.contains(key)) {
        Some((_, time)) => format!(
            "<ListPartsResult><Part><LastModified>{time}</LastModified></Part></ListPartsResult>"
        ),
        None => listing(&UPLOADS[..2], false),
    };
    assert_eq!(aborted(seaweedfs).await, ["/tier/ours/old"]);
}
