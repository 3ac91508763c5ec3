//! The command line connects to secured listeners and manages users, ACLs and quotas.

use std::fs;
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use anyhow::{Result, ensure};
use e2e::cache;
use e2e::security::{PASSWORD, SecuredBroker};
use serde_json::{Value, json};

use super::{assert_contains, start};

const ALICE: &str = "--tls-ca ca.crt --sasl-user alice --sasl-password-file password";

fn ok(broker: &SecuredBroker, line: &str) -> Result<String> {
    cache::run(&mut broker.command(line))
}

/// The output of a command that must fail. It goes to the admin listener unless it names another.
fn error(broker: &SecuredBroker, line: &str) -> Result<String> {
    let output = broker.command(line).env("KLAMM_BOOTSTRAP", broker.admin.to_string()).output()?;
    ensure!(matches!(output.status.code(), Some(1 | 2)), "klamm {line}: {output:?}");
    Ok(String::from_utf8([output.stdout, output.stderr].concat())?)
}

#[test]
fn commands_connect_with_flags_files_and_profiles() -> Result<()> {
    let broker = start(&["super.users=User:alice"])?;
    let (sasl, mtls, dir) = (broker.sasl, broker.mtls, broker.dir());
    let properties = format!(
        "bootstrap.servers={sasl}\r\nsecurity.protocol=sasl_ssl\r\nssl.ca.location=../ca.crt\r\n\
         sasl.mechanisms=PLAIN\r\nsasl.username=alice\r\nsasl.password={PASSWORD}\r\n"
    );
    fs::create_dir(dir.join("app"))?;
    fs::write(dir.join("app/kcat.conf"), properties)?;
    ok(&broker, &format!("profile save prod -b {sasl} {ALICE}"))?;
    let saved = dir.join("klamm/profiles/prod.properties");
    assert_eq!(saved.metadata()?.permissions().mode() & 0o777, 0o600);
    assert!(!fs::read_to_string(saved)?.contains(PASSWORD));
    for line in [
        "topic create orders",
        "produce orders -f token",
        "consume orders -e -g g",
        "group describe g",
        "cluster brokers",
        "cluster lease",
        "tier status",
        "get",
        "top --once --every 100ms",
        "user list",
        "acl list",
        "quota list",
    ] {
        // The profile's servers take precedence over the variable.
        cache::run(
            broker
                .command(line)
                .env("KLAMM_PROFILE", "prod")
                .env("KLAMM_BOOTSTRAP", mtls.to_string()),
        )?;
    }
    for flags in [
        &format!("-b {mtls} --tls-ca ca.crt --tls-cert alice.crt --tls-key alice.key"),
        &format!("-b {mtls} --tls-ca ca.crt --tls-cert alice.pem --tls-server-name localhost"),
        "--profile prod --sasl-mechanism scram-sha-256",
        "--profile prod --sasl-token-file token",
        "--command-config app/kcat.conf",
    ] {
        assert_contains(&ok(&broker, &format!("topic list {flags}"))?, "orders");
    }
    for (flag, content) in [
        ("--tls-ca", fs::read_to_string(dir.join("ca.crt"))?),
        ("--sasl-password-file", format!("\u{feff}{PASSWORD}\r\n \r\n")),
    ] {
        let (reader, mut writer) = std::io::pipe()?;
        writer.write_all(content.as_bytes())?;
        drop(writer);
        cache::run(broker.command(&format!("topic list --profile prod {flag} -")).stdin(reader))?;
    }
    assert_contains(
        &error(&broker, "topic list --profile prod --sasl-user bob")?,
        "a password is required",
    );
    assert_contains(
        &error(&broker, "topic list --profile prod --tls-server-name other")?,
        "cannot authenticate",
    );
    assert_contains(
        &error(&broker, &format!("user list --profile prod -b {mtls} --timeout 2s"))?,
        &mtls.to_string(),
    );
    assert_contains(
        &error(&broker, "doctor --profile prod --watch 0s -o json")?,
        "certificate-expiring",
    );
    let ignored = broker
        .command("doctor --profile prod --watch 0s -o json --ignore certificate-expiring")
        .output()?;
    let ignored = String::from_utf8(ignored.stdout)?;
    assert!(ignored.contains("findings") && !ignored.contains("listener"), "{ignored}");
    assert_contains(&error(&broker, "profile save prod")?, "already exists");
    assert_contains(&error(&broker, "profile delete ../prod")?, "invalid profile name");
    assert_contains(&ok(&broker, "profile list")?, "SASL_SSL");
    ok(&broker, "profile delete prod")?;
    assert_contains(&error(&broker, "topic list --profile prod")?, "there is no profile prod");
    Ok(())
}

#[test]
fn a_user_is_created_authorized_rotated_and_deleted() -> Result<()> {
    let broker = start(&[])?;
    let file = broker.dir().join("bob");
    let bob = |line| {
        format!(
            "{line} -b {} --tls-ca ca.crt --sasl-user bob --sasl-password-file bob",
            broker.sasl
        )
    };
    fs::write(&file, broker.administer("user create bob --generate")?)?;
    assert_contains(&error(&broker, "user create bob --generate")?, "already exists");
    broker.administer("topic create orders")?;
    assert_contains(&error(&broker, &bob("produce orders -f token"))?, "klamm acl");
    broker.administer("acl add --principal bob --producer --topic ord --prefixed")?;
    assert_contains(&broker.administer("acl list --topic orders")?, "Prefixed");
    assert_contains(&error(&broker, "acl delete --topic orders --all")?, "no ACL matches");
    broker.administer("acl delete --principal bob --all --dry-run")?;
    ok(&broker, &bob("produce orders -f token"))?;
    // These need no more than an application's ACLs.
    broker.administer("acl add --principal bob --consumer --topic orders --group g")?;
    for line in [
        "consume orders -e -g g",
        "group list",
        "group describe g",
        "topic list",
        "topic describe orders",
        "get",
    ] {
        ok(&broker, &bob(line))?;
    }
    broker.administer("acl delete --principal bob --operation write --topic ord --prefixed")?;
    assert_contains(&error(&broker, &bob("produce orders -f token"))?, "klamm acl");
    // Administrators can change their own password, although that ends their session.
    broker.administer("acl add --principal bob --operation alter --cluster")?;
    for mechanism in ["SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN"] {
        let with = |line| format!("{} --sasl-mechanism {mechanism}", bob(line));
        let password = ok(&broker, &with("user set-password bob --generate"))?;
        assert_contains(&error(&broker, &with("topic list"))?, "cannot authenticate");
        fs::write(&file, password)?;
    }
    ok(&broker, &bob("topic list"))?;
    broker.administer("user delete bob")?;
    assert_contains(&error(&broker, &bob("topic list"))?, "cannot authenticate");
    assert_contains(&error(&broker, "user delete bob")?, "there is no user");
    broker.administer("acl delete --principal bob --all")?;
    assert_eq!(broker.administer("acl list -o json")?, "[]\n");
    Ok(())
}

#[test]
fn quotas_are_set_listed_and_deleted() -> Result<()> {
    let broker = start(&[])?;
    broker.administer(
        "quota set --user a --default-client-id --producer-byte-rate 1MiB --request-percentage 50",
    )?;
    broker.administer("quota set --default-ip --connection-creation-rate 1000")?;
    assert_contains(&error(&broker, "quota delete --user a")?, "has no such quota");
    broker.administer("quota delete --user a --default-client-id request_percentage")?;
    broker.administer("quota delete --default-ip")?;
    let listed: Value = serde_json::from_str(&broker.administer("quota list -o json")?)?;
    let entity = json!({ "user": "a", "client-id": null });
    assert_eq!(
        listed,
        json!([{ "entity": entity, "quotas": { "producer_byte_rate": 1_048_576.0 } }])
    );
    Ok(())
}

#[test]
fn likely_mistakes_are_refused() -> Result<()> {
    let broker = start(&[])?;
    for (line, message) in [
        ("acl add --principal a --producer --topic orders*", "is not a wildcard"),
        ("acl add --principal user:a --producer --topic t", "`User:`"),
        ("acl add --principal a --producer --topic t --host web", "not an IP address"),
        ("acl add --principal a --producer --topic t --group g", "no operation"),
        ("acl add --principal a --operation write --group g", "does not apply"),
        ("acl add --principal a --producer --topic t\u{200b}", "invisible character"),
        ("acl add --principal \u{feff}User:a --producer --topic t", "invisible character"),
        ("acl add --principal “a” --producer --topic t", "quotation marks"),
        ("acl add --principal a --producer --topic a–b", "no topic has"),
        ("quota set --client-id a\u{ad} --producer-byte-rate 1Mi", "invisible character"),
        ("user create a\u{2060} --generate", "invisible character"),
        ("acl delete --all", "needs a principal"),
        ("quota set --producer-byte-rate 1Mi", "no entity"),
        ("quota set --user a --producer-byte-rate 10m", "positive size"),
        ("quota set --user a --request-percentage NaN", "positive number"),
        ("user create b --password-file alice.key", "exactly one line"),
    ] {
        assert_contains(&error(&broker, line)?, message);
    }
    Ok(())
}

#[test]
fn errors_and_support_bundles_contain_no_secret() -> Result<()> {
    let jaas = "listener.name.sasl.plain.sasl.jaas.config=\
                org.apache.kafka.common.security.plain.PlainLoginModule required user_b=\"hunter\";";
    let broker = start(&["super.users=User:alice", jaas])?;
    let mut text = String::new();
    let login = "security.protocol=SASL_SSL\nssl.ca.location=ca.crt\nsasl.mechanism=PLAIN\n";
    for rest in [
        "=hunter",
        "hunter",
        "hunter two",
        "sasl.jaas.config=a required password=\"hunter",
        "sasl.username=a\nsasl.password=hunter",
    ] {
        fs::write(broker.dir().join("bad"), format!("{login}{rest}"))?;
        text += &error(&broker, &format!("topic list --command-config bad -b {}", broker.sasl))?;
    }
    for file in ["password", "alice.key", "token"] {
        text += &error(&broker, &format!("topic list --command-config {file}"))?;
    }
    ok(&broker, &format!("report --watch 0s --to r.tgz -b {} {ALICE}", broker.sasl))?;
    text += &cache::run(Command::new("tar").arg("-xzOf").arg(broker.dir().join("r.tgz")))?;
    assert_contains(&text, "ssl.keystore.location");
    text += &broker.process.recent_output();
    let key = fs::read_to_string(broker.dir().join("alice.key"))?;
    for secret in key.lines().chain(["hunter", "battery", "eyJ"]) {
        assert!(!text.contains(secret), "{secret} is in:\n{text}");
    }
    Ok(())
}
