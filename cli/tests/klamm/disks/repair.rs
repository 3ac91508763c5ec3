//! Inspecting and repairing partitions that are offline.

use std::fs::OpenOptions;

use crate::broker_processes::BrokerProcesses;
use crate::process::{Shell, eventually};

#[test]
fn a_truncated_log_is_repaired_after_confirmation_and_keeps_its_offsets() {
    let mut cluster = BrokerProcesses::start();
    cluster.ok("topic create t -p 1 -r 1");
    for lines in ["a\nb\n", "c\n"] {
        cluster.ok_with("produce t", lines);
    }
    let id = (1..=3).find(|id| cluster.data_dir(*id).join("t-0").exists()).unwrap();
    let repair = format!("repair log data-{id}/t-0");
    assert!(cluster.run(&repair).err.contains("stop the broker first"));
    let checkpoint = cluster.data_dir(id).join("recovery-point-offset-checkpoint");
    eventually("it is checkpointed", || {
        std::fs::read_to_string(&checkpoint).is_ok_and(|it| it.contains("t 0 3"))
    });
    cluster.kill(id);
    eventually("it is described without a leader", || {
        cluster.run("topic describe t --timeout 2s").out.contains("none")
    });
    let log = OpenOptions::new()
        .write(true)
        .open(cluster.data_dir(id).join("t-0/00000000000000000000.log"))
        .unwrap();
    log.set_len(log.metadata().unwrap().len() - 10).unwrap();

    let dry_run = cluster.run(&repair);
    assert!(dry_run.code == 1 && dry_run.out.contains("2 to 2"), "{dry_run:?}");
    assert!(cluster.ok(&format!("{repair} --yes")).contains("repaired"));
    assert_eq!(cluster.ok(&repair), "no corrupt batch found\n");
    cluster.start_broker(id);
    cluster.ok_with("produce t", "d\n");
    assert_eq!(cluster.ok("consume t -e -f %o%s"), "0a1b3d");
}
