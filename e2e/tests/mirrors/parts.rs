//! Cut-overs of chosen topics and groups.

use super::*;

#[test]
fn chosen_topics_and_groups_are_cut_over_while_the_rest_go_on() -> Result<()> {
    let (source, copy) = start()?;
    source.run_klamm("topic create orders-eu -p 1")?;
    source.open_transaction("busy", "orders")?;
    copy.run_klamm("mirror cutover m --topics orders-eu --groups shop --wait 1m")?;
    copy.produce("orders-eu", "moved\n")?;
    assert!(error(copy.produce("orders", "x\n")).contains("mirror m"));
    source.commit("shop", "orders", &[0])?;
    source.produce("orders-eu", "late\n")?;
    wait_for(&copy, "mirror status m", "orders-eu-0: offsets 0 to 0")?;
    assert_eq!(copy.run_klamm("consume orders -g shop --count 1")?, "c\n");
    source.transaction("busy", "orders", "d", Some(true))?;
    assert_prints(&copy, "mirror cutover m --wait 1m", &["exit code 0", "LateWrites"]);
    assert_eq!(copy.run_klamm("consume orders-eu -e")?, "moved\n");
    Ok(())
}

#[test]
fn cleaning_up_the_source_does_not_affect_a_moved_application() -> Result<()> {
    const RIGHTS: [&str; 2] = [
        "--user app --topic pay --transactional-id tx --operation Write",
        "--user app --group pay. --prefixed --operation Read",
    ];
    let (source, copy) = start_pair(&ACLS)?;
    source.run_klamm("topic create pay rest -p 1")?;
    source.commit("pay.app", "pay", &[0])?;
    for rights in RIGHTS {
        source.run_klamm(&format!("acl add {rights}"))?;
    }
    follow(&copy, &source, "--acls --wait")?;
    copy.run_klamm("mirror cutover m --topics pay --wait 1m")?;
    let acls = copy.run_klamm("acl list")?;
    for rights in RIGHTS {
        source.run_klamm(&format!("acl delete {rights}"))?;
    }
    source.run_klamm("topic delete pay")?;
    copy.run_klamm("mirror cutover m --groups pay.app --wait 1m")?;
    assert_eq!(copy.run_klamm("acl list")?, acls);
    assert_prints(&copy, "mirror verify m", &["exit code 0"]);
    Ok(())
}

#[test]
fn a_moved_topic_that_is_created_again_is_not_copied_again() -> Result<()> {
    let (source, copy) = start()?;
    source.run_klamm("topic create orders-eu -p 1")?;
    copy.run_klamm("mirror cutover m --topics orders --wait 1m")?;
    copy.run_klamm("topic delete orders")?;
    copy.run_klamm("topic create orders -p 1")?;
    assert_prints(&copy, "mirror verify m", &["exit code 0"]);
    copy.run_klamm("mirror cutover m --wait 1m")?;
    assert_eq!(copy.run_klamm("consume orders -e")?, "");
    Ok(())
}
