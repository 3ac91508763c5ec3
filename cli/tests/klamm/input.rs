//! Tests of input from files, pipes and terminals.

use crate::process::{Background, ONE_BROKER, Shell, Up, binary, klamm, write};

#[test]
fn manifests_are_read_from_pipes() {
    let topic = "apiVersion: klamm.io/v1alpha1\nkind: Topic\nmetadata: {name: t}\nspec: {clusterRef: {name: demo}}\n";
    for file in ["/dev/stdin", "-"] {
        let dir = tempfile::tempdir().unwrap();
        let mut up = launch::up(binary(), dir.path(), "127.0.0.1:0");
        let up = Background::start(up.args(["-f", file]), &format!("{ONE_BROKER}---\n{topic}"));
        up.wait_for("Topic default/t Created");
        let delete = |input| {
            Background::start(klamm(dir.path()).args(["delete", "-f", file]), input).wait_for("\n")
        };
        assert_eq!(delete(""), "error: the files declare no resources; nothing was deleted\n");
        assert_eq!(delete(topic), "deleted Topic default/t\n");
    }
}

#[test]
fn a_json_line_that_is_not_a_record_stops_the_producer_at_its_line_number() {
    let up = Up::with(ONE_BROKER);
    let input =
        "{\"key\":\"k\",\"ts\":7,\"payload\":\"kcat\"}\n\n{\"id\":1}\n{\"value\":\"late\"}\n";
    let output = up.run_with("produce t --json", input);
    assert_eq!(output.code, 1, "{output:?}");
    for text in [
        "topic t did not exist and was created",
        "standard input, line 3: ",
        "sent before the error: 1",
    ] {
        assert!(output.err.contains(text), "{output:?}");
    }
    assert_eq!(up.ok("consume t -e -f %k=%s@%T;"), "k=kcat@7;");
    assert_eq!(up.run_with("produce t", "x").err, "");
}

#[test]
fn files_from_windows_give_the_same_records() {
    let up = Up::with(ONE_BROKER);
    let text = "\u{feff}anna:tea\r\nbjörn:milk\r\n";
    write(&up.dir.path().join("utf8"), text);
    write(
        &up.dir.path().join("utf16"),
        &Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes)),
    );
    up.ok("produce t -K : -f utf8 -f utf16");
    assert_eq!(up.ok("consume t -e -f %k=%s;"), "anna=tea;björn=milk;".repeat(2));
    assert!(up.run_with("produce t -K :", "a:b\n\n").err.contains("line 2: no key delimiter"));
    up.ok("produce raw --raw -f utf8");
    assert_eq!(up.ok("consume raw -e -c 1"), "\u{feff}anna:tea\n");
}

#[test]
fn rpk_command_aliases_work() {
    let up = Up::with(ONE_BROKER);
    up.ok_with(&format!("topic produce t --brokers {}", up.bootstrap), "a\nb\n");
    assert_eq!(up.ok("topic consume t -e -n 1"), "a\n");
    assert!(up.ok("cluster info").contains("1 of 1 up"));
}

#[test]
fn control_characters_in_group_ids_are_escaped() {
    let up = Up::with(ONE_BROKER);
    up.ok_with("produce t", "a\n");
    up.ok("consume t -e -g a\x1b[2J\nb");
    assert!(up.ok("group describe a\x1b[2J\nb").starts_with("group a [2J b: Empty"));
    assert_eq!(up.ok("group delete a\x1b[2J\nb"), "deleted a [2J b\n");
}

#[test]
#[cfg(target_os = "linux")]
#[ignore = "needs `script`, which not every Linux has; `cargo xtask test` runs it"]
fn deleting_an_internal_topic_asks_on_a_terminal_and_warns_in_a_script() {
    let up = Up::with(ONE_BROKER);
    up.ok_with("produce t", "a\n");
    up.ok("consume t -e -g shop");
    let mut terminal = std::process::Command::new("script");
    let line = format!("\"$PROGRAM\" topic delete __consumer_offsets -b {}", up.bootstrap);
    terminal.args(["-qc", &line, "/dev/null"]).env("PROGRAM", up.command("").get_program());
    Background::start(&mut terminal, "no\n").wait_for("cancelled");
    assert!(up.ok("group list").contains("shop"));
    let output = up.run("topic delete __consumer_offsets");
    assert_eq!(output.out, "deleted __consumer_offsets\n");
    assert!(
        output.err.starts_with("warning: __consumer_offsets is an internal topic"),
        "{output:?}"
    );
}

#[test]
fn a_wrong_directory_is_named_as_the_cause() {
    let dir = tempfile::tempdir().unwrap();
    let error = |line: &str| {
        String::from_utf8(klamm(dir.path()).args(line.split(' ')).output().unwrap().stderr).unwrap()
    };
    assert!(error("doctor log .").starts_with("error: no log in ."));
    assert!(
        error(&format!("cluster stop 1 --data-dir {}", "d".repeat(140))).contains("path too long")
    );
}
