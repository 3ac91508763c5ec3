//! Tests of `klamm broker`.

use std::time::Duration;

use crate::process::{Running, eventually, free_ports, klamm, write};

#[test]
fn boot_id_is_read_from_the_configured_file() {
    let dir = tempfile::tempdir().expect("cannot create a temporary directory");
    write(&dir.path().join("boot"), "the-seventh\n");
    let mut broker = klamm(dir.path())
        .args(["broker", "--set", "klamm.boot.id.path=boot", "--set", "log.dirs=data"])
        .args(["--set", "listeners=PLAINTEXT://127.0.0.1:0", "--set", "klamm.http.listener="])
        .spawn()
        .expect("klamm starts");
    let stored_path = dir.path().join("data/.klamm_boot");
    for _ in 0..300 {
        if stored_path.exists() {
            break;
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    let stored = std::fs::read_to_string(&stored_path);
    broker.kill().expect("cannot kill the broker");
    broker.wait().expect("cannot wait for the broker");
    // The IDs of the mount and of the directory follow.
    let stored = stored.expect("the boot id was not stored");
    assert!(stored.starts_with("the-seventh-"), "{stored}");
}

/// This is how `kubectl klamm fence` works: the broker leaves its disk untouched for maintenance,
/// and may see the updated file late.
#[test]
fn fenced_broker_does_not_touch_its_disk_and_exits_once_unfenced() {
    let dir = tempfile::tempdir().expect("cannot create a temporary directory");
    let port = free_ports(1);
    let address = format!("127.0.0.1:{port}");
    let config = format!("log.dirs=data\nklamm.http.listener={address}\n");
    let path = dir.path().join("demo-1.properties");
    write(&path, &format!("klamm.fenced=true\n{config}"));
    let mut broker = klamm(dir.path())
        .args(["broker", "--config", "demo-1.properties"])
        .spawn()
        .expect("klamm starts");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build().unwrap();
    let status_of = |path: &str| {
        let stream = runtime.block_on(tokio::net::TcpStream::connect(&address)).ok()?;
        let response = runtime.block_on(client::http::get(stream, "broker", path)).ok()?;
        Some(response.status().as_str().to_owned())
    };
    for _ in 0..300 {
        if status_of("/livez").is_some() {
            break;
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    let statuses = ["/livez", "/startupz", "/metrics", "/readyz"].map(status_of);
    write(&path, &config);
    let exit_status = (0..300).find_map(|_| {
        std::thread::sleep(Duration::from_millis(100));
        broker.try_wait().expect("cannot wait for the broker")
    });
    let data_dir_exists = dir.path().join("data").exists();
    if exit_status.is_none() {
        broker.kill().expect("cannot kill the broker");
        broker.wait().expect("cannot wait for the broker");
    }
    let code = |code: &str| Some(code.to_owned());
    assert_eq!(statuses, [code("200"), code("200"), code("200"), code("503")]);
    assert!(!data_dir_exists, "the fenced broker created its data directory");
    assert!(
        exit_status.is_some_and(|it| it.success()),
        "the broker did not exit cleanly: {exit_status:?}"
    );
}

#[test]
fn a_command_passes_over_a_bootstrap_broker_that_is_starting() {
    let dir = tempfile::tempdir().unwrap();
    let port = free_ports(3);
    let [starting, absent, serving] = [0, 1, 2].map(|index| format!("127.0.0.1:{}", port + index));
    let start = |name: &str, address: &str, voters: &str| {
        let config = format!(
            "log.dirs={name}\nlisteners=PLAINTEXT://{address}\nklamm.http.listener=\nnode.id=1\n\
             klamm.cluster.id=q1Sh-9_ISia_zwGINzRvyQ\ncontroller.quorum.voters=1@{address}{voters}\n"
        );
        let file = format!("{name}.properties");
        write(&dir.path().join(&file), &config);
        let broker =
            Running::from(klamm(dir.path()).args(["broker", "--config", &file]).spawn().unwrap());
        eventually("the broker listens", || std::net::TcpStream::connect(address).is_ok());
        broker
    };
    let _starting = start("starting", &starting, &format!(",2@{absent}"));
    let _serving = start("serving", &serving, "");
    let bootstrap = format!("{starting},{serving}");
    let output = klamm(dir.path()).args(["topic", "list", "-b", &bootstrap]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn a_broker_in_a_pod_logs_the_kind_of_its_fatal_error() {
    let dir = tempfile::tempdir().unwrap();
    write(&dir.path().join("file"), "");
    for (setting, kind) in [("log.dirs=file", "Failed"), ("node.id=one", "InvalidConfig")] {
        let mut broker = klamm(dir.path());
        broker.args(["broker", "--set", setting]).env("KUBERNETES_SERVICE_HOST", "127.0.0.1");
        let log = String::from_utf8(broker.output().unwrap().stderr).unwrap();
        assert!(log.contains(&format!("exit reason: {kind}\nerror: ")), "{log}");
    }
}
