//! Runs the scripts in `clients/browser` in headless Chromium.

use std::time::Duration;

use anyhow::{Result, ensure};
use e2e::cache;
use e2e::cluster::Cluster;
use e2e::console::{BROWSER_TOOLS, Console};
use e2e::process::{Process, wait_until};

use super::{console_with_login, secured_broker};

const TIMEOUT: Duration = Duration::from_secs(300);

#[test]
fn users_find_a_record_reset_a_group_redrive_and_evolve_a_schema() -> Result<()> {
    if cache::is_skipped("the console in a browser", BROWSER_TOOLS)? {
        return Ok(());
    }
    let broker = secured_broker()?;
    let console = Console::start(broker.command(&format!("console -b {}", broker.admin)))?;
    cache::run(&mut console.browser_test("tasks.mjs", &broker.admin.to_string())?).map(drop)
}

#[test]
fn logins_start_and_end() -> Result<()> {
    if cache::is_skipped("the console in a browser", BROWSER_TOOLS)? {
        return Ok(());
    }
    let (broker, issuer) =
        (secured_broker()?, format!("http://127.0.0.1:{}", launch::free_port()?));
    let console =
        console_with_login(&broker, &format!("--oidc-issuer {issuer} --oidc-client-id console"))?;
    let mut test = console.browser_test("login.mjs", &broker.admin.to_string())?;
    cache::run(test.env("ISSUER_URL", issuer).env("CREDENTIALS", broker.dir())).map(drop)
}

#[test]
fn pages_report_outages_and_recover() -> Result<()> {
    if cache::is_skipped("the console in a browser", BROWSER_TOOLS)? {
        return Ok(());
    }
    let mut cluster = Cluster::start(3, &[])?;
    cluster.create_topic("orders", 3)?;
    let console = Console::start(cluster.command("console")?)?;
    let mut command = console.browser_test("outages.mjs", &cluster.bootstrap())?;
    let parse = |line: &str| {
        (line.starts_with("kill ") || line.starts_with("start ")).then(|| line.to_owned())
    };
    let mut test = Process::start("browser", &mut command, parse)?;
    wait_until("the browser test ends", TIMEOUT, || {
        for request in test.take_events() {
            let mut words = request.event.split(' ');
            let is_kill = words.next() == Some("kill");
            for id in words.flat_map(str::parse) {
                if is_kill { cluster.kill(id).map(drop) } else { cluster.start_broker(id) }?;
            }
            test.write("done")?;
        }
        Ok((!test.is_running()?).then_some(()))
    })?;
    ensure!(test.wait(TIMEOUT)?.success(), "{}", test.recent_output());
    Ok(())
}
