//! Inspecting and repairing partitions that are offline.

use std::fs::OpenOptions;

use crate::process::{Shell, eventually};
use crate::processes::Processes;

#[test]
fn a_truncated_log_is_repaired_with_consent_and_keeps_its_offsets() {
    let mut all = Processes::start();
    all.ok("topic create t -p 1 -r 1");
    for lines in ["a\nb\n", "c\n"] {
        all.ok_with("produce t", lines);
    }
    let id = (1..=3).find(|id| all.data(*id).join("t-0").exists()).unwrap();
    let repair = format!("repair log data-{id}/t-0");
    assert!(all.run(&repair).err.contains("stop the broker first"));
    let checkpoint = all.data(id).join("recovery-point-offset-checkpoint");
    eventually("it is checkpointed", || {
        std::fs::read_to_string(&checkpoint).is_ok_and(|it| it.contains("t 0 3"))
    });
    all.kill(id);
    eventually("it is described without a leader", || {
        all.run("topic describe t --timeout 2s").out.contains("none")
    });
    let log = OpenOptions::new()
        .write(true)
        .open(all.data(id).join("t-0/00000000000000000000.log"))
        .unwrap();
    log.set_len(log.metadata().unwrap().len() - 10).unwrap();

    let planned = all.run(&repair);
    assert!(planned.code == 1 && planned.out.contains("2 to 2"), "{planned:?}");
    assert!(all.ok(&format!("{repair} --yes")).contains("repaired"));
    assert_eq!(all.ok(&repair), "no corrupt batch found\n");
    all.start_one(id);
    all.ok_with("produce t", "d\n");
    assert_eq!(all.ok("consume t -e -f %o%s"), "0a1b3d");
}
