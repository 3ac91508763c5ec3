//! Each client produces and consumes with each mechanism that it supports, under least-privilege ACLs.

use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::cache;
use e2e::library::Library;
use e2e::process::{Process, wait_until, wait_until_every};
use e2e::security::SecuredBroker;

const TIMEOUT: Duration = Duration::from_secs(60);
const PASSWORD_MECHANISMS: [&str; 3] = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"];

struct Client {
    broker: SecuredBroker,
    program: Vec<String>,
}

impl Client {
    fn new(library: Library) -> Result<Option<Self>> {
        if cache::is_skipped("logins", library.tools())? {
            return Ok(None);
        }
        let (program, broker) = (library.build_login()?, super::start(&[])?);
        broker.administer(
            "acl add --principal alice --producer --consumer --prefixed --topic t- --group t-",
        )?;
        Ok(Some(Self { broker, program }))
    }

    fn start(&self, listener: SocketAddr, mechanism: &str, topic: &str) -> Result<Process<String>> {
        let mut command = Command::new(&self.program[0]);
        command.args(&self.program[1..]).args([&listener.to_string(), mechanism, topic]);
        Process::start(mechanism, command.current_dir(self.broker.dir()), |line| {
            line.starts_with("record ").then(|| line.to_owned())
        })
    }

    /// On the listener with short sessions, keeps producing until the client has re-authenticated.
    fn round_trip(&self, listener: SocketAddr, mechanism: &str) -> Result<()> {
        let (broker, topic) = (&self.broker, format!("t-{mechanism}"));
        broker.administer(&format!("topic create {topic} -p 1"))?;
        let before = broker.reauthentications()?;
        let (mut process, mut sent) = (self.start(listener, mechanism, &topic)?, Vec::new());
        let result = wait_until_every(
            Duration::from_millis(100),
            "the client re-authenticates",
            TIMEOUT,
            || {
                let is_done = listener != broker.reauth || broker.reauthentications()? > before;
                let record = format!("record {}", sent.len());
                process.write(&record)?;
                sent.push(record);
                Ok(is_done.then_some(()))
            },
        );
        process.close_input();
        let result = result.and_then(|()| {
            ensure!(process.wait(TIMEOUT)?.success(), "the client failed");
            let received: Vec<String> =
                process.take_events().into_iter().map(|it| it.event).collect();
            ensure!(received == sent, "sent {} records, received {received:?}", sent.len());
            Ok(())
        });
        result.with_context(|| {
            format!("{mechanism}\n{}\n{}", process.recent_output(), broker.process.recent_output())
        })
    }

    fn check_rejected(&self, mechanism: &str) -> Result<()> {
        let count = |result| {
            self.broker.metric(&format!(
                r#"klamm_authentications_total{{listener="SASL",result="{result}"}}"#
            ))
        };
        let (failures, successes) = (count("failure")?, count("success")?);
        let mut process = self.start(self.broker.sasl, mechanism, "t-SSL")?;
        // The client may already have exited.
        let _ = process.write("record 0");
        process.close_input();
        ensure!(!process.wait(TIMEOUT)?.success(), "{mechanism} was accepted");
        wait_until("a login fails", TIMEOUT, || Ok((count("failure")? > failures).then_some(())))
            .with_context(|| process.recent_output())?;
        ensure!(count("success")? == successes, "{mechanism} was accepted");
        Ok(())
    }

    /// Checks a certificate, the password mechanisms on `listener`, and a wrong password.
    fn check(&self, listener: SocketAddr) -> Result<()> {
        self.round_trip(self.broker.mtls, "SSL")?;
        PASSWORD_MECHANISMS
            .iter()
            .try_for_each(|mechanism| self.round_trip(listener, mechanism))?;
        std::fs::write(self.broker.dir().join("password"), "wrong")?;
        self.check_rejected("SCRAM-SHA-512")
    }
}

fn check_all_mechanisms(library: Library) -> Result<()> {
    let Some(client) = Client::new(library)? else { return Ok(()) };
    client.check(client.broker.reauth)?;
    client.round_trip(client.broker.reauth, "OAUTHBEARER")
}

#[test]
fn java_logs_in_and_reauthenticates() -> Result<()> {
    check_all_mechanisms(Library::Java)
}

#[test]
fn librdkafka_logs_in_and_reauthenticates() -> Result<()> {
    check_all_mechanisms(Library::Python)
}

#[test]
fn franz_go_logs_in_and_reauthenticates() -> Result<()> {
    check_all_mechanisms(Library::FranzGo)
}

#[test]
fn kafkajs_logs_in_and_reauthenticates() -> Result<()> {
    check_all_mechanisms(Library::Node)
}

/// kafka-go has neither OAUTHBEARER nor re-authentication.
#[test]
fn kafka_go_logs_in() -> Result<()> {
    let Some(client) = Client::new(Library::KafkaGo)? else { return Ok(()) };
    client.check(client.broker.sasl)
}

/// Debian's kcat cannot re-authenticate, and can only send unsigned tokens.
#[test]
fn kcat_logs_in_but_not_with_an_unsigned_token() -> Result<()> {
    let Some(client) = Client::new(Library::Kcat)? else { return Ok(()) };
    client.check(client.broker.sasl)?;
    client.check_rejected("OAUTHBEARER")
}
