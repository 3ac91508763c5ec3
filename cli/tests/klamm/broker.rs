//! `klamm broker`: what the machine is, as its settings say.

use std::time::Duration;

use crate::process::{Ports, klamm, write};

#[test]
fn a_broker_knows_the_boot_by_the_file_that_it_is_told() {
    let dir = tempfile::tempdir().expect("there is room for a folder");
    write(&dir.path().join("boot"), "the-seventh\n");
    let mut broker = klamm(dir.path())
        .args(["broker", "--set", "klamm.boot.id.path=boot", "--set", "log.dirs=data"])
        .args(["--set", "listeners=PLAINTEXT://127.0.0.1:0", "--set", "klamm.http.listener="])
        .spawn()
        .expect("klamm starts");
    let noted = dir.path().join("data/.klamm_boot");
    for _ in 0..300 {
        if noted.exists() {
            break;
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    let told = std::fs::read_to_string(&noted);
    broker.kill().expect("it is our child");
    broker.wait().expect("it is our child");
    assert_eq!(told.expect("it was noted"), "the-seventh");
}

/// As `kubectl klamm fence` has it: whoever looks at the disk meanwhile is alone with it. The file may say late that it
/// is over.
#[test]
fn a_broker_that_is_kept_stopped_leaves_its_disk_alone_until_its_file_says_otherwise() {
    let dir = tempfile::tempdir().expect("there is room for a folder");
    let ports = Ports::take(1);
    let address = format!("127.0.0.1:{}", ports.first);
    let serves = format!("log.dirs=data\nklamm.http.listener={address}\n");
    let path = dir.path().join("demo-1.properties");
    write(&path, &format!("klamm.fenced=true\n{serves}"));
    let mut broker = klamm(dir.path())
        .args(["broker", "--config", "demo-1.properties"])
        .spawn()
        .expect("klamm starts");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build().unwrap();
    let asked = |path: &str| {
        let stream = runtime.block_on(tokio::net::TcpStream::connect(&address)).ok()?;
        let response = runtime.block_on(client::http::get(stream, "broker", path)).ok()?;
        Some(response.status().as_str().to_owned())
    };
    for _ in 0..300 {
        if asked("/livez").is_some() {
            break;
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    let answers = ["/livez", "/startupz", "/metrics", "/readyz"].map(asked);
    write(&path, &serves);
    let ended = (0..300).find_map(|_| {
        std::thread::sleep(Duration::from_millis(100));
        broker.try_wait().expect("it is our child")
    });
    let is_there = dir.path().join("data").exists();
    if ended.is_none() {
        broker.kill().expect("it is our child");
        broker.wait().expect("it is our child");
    }
    let code = |code: &str| Some(code.to_owned());
    assert_eq!(answers, [code("200"), code("200"), code("200"), code("503")]);
    assert!(!is_there, "it has touched its disk");
    assert!(ended.is_some_and(|it| it.success()), "it goes on: {ended:?}");
}
