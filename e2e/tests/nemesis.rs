//! Short runs of the fault-injection programs behind `cargo xtask check nemesis`,
//! `cargo xtask check failover` and `cargo xtask check power`.

#![allow(clippy::disallowed_methods, reason = "end-to-end tests use real processes and time")]

use std::process::Command;

fn assert_succeeds(program: &str, arguments: &[&str]) {
    let status = Command::new(env!("CARGO_BIN_EXE_e2e"))
        .arg(program)
        .args(arguments)
        .status()
        .expect("the program was built");
    assert!(status.success(), "{program} {arguments:?}: {status}");
}

#[test]
fn client_history_is_valid_under_broker_faults() {
    assert_succeeds("nemesis", &["--runs", "1", "--seconds", "25"]);
}

#[test]
fn client_history_is_valid_under_object_store_faults() {
    assert_succeeds("nemesis", &["--runs", "1", "--seconds", "25", "--bucket"]);
}

#[test]
#[cfg(target_os = "linux")]
fn synced_records_survive_power_loss_of_all_machines() {
    assert_succeeds("power", &["--rounds", "2"]);
}

#[test]
#[cfg(target_os = "linux")]
fn journaled_records_survive_power_loss_on_ext4() {
    assert_succeeds("power", &["--file-system", "ext4", "--rounds", "2"]);
}

#[test]
#[cfg(target_os = "linux")]
fn check_fails_if_brokers_do_not_detect_a_power_loss() {
    assert_succeeds("power", &["--loss", "unnoticed", "--rounds", "20"]);
}

#[test]
fn acknowledgements_resume_after_a_broker_is_killed() {
    assert_succeeds("failover", &["--trials", "1", "--kind", "kill"]);
}

#[test]
fn acknowledgements_resume_after_a_network_partition() {
    assert_succeeds("failover", &["--trials", "1", "--kind", "cut"]);
}
