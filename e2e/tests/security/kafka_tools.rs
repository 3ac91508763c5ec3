//! `kafka-acls` and `kafka-configs` agree with `klamm acl`, `user` and `quota`.

use anyhow::Result;
use e2e::cache;
use e2e::kafka::Kafka;
use e2e::security::{PASSWORD, SecuredBroker};

use super::{assert_contains, start};

/// Runs one of Kafka's tools as `alice`.
fn run(kafka: &Kafka, broker: &SecuredBroker, class: &str, line: &str) -> Result<String> {
    let (file, dir) = (broker.dir().join("client.properties"), broker.dir().display());
    let properties = format!(
        "security.protocol=SASL_SSL
         ssl.truststore.type=PEM
         ssl.truststore.location={dir}/ca.crt
         sasl.mechanism=SCRAM-SHA-512
         sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \\
           username=\"alice\" password=\"{PASSWORD}\";"
    );
    std::fs::write(&file, properties)?;
    let (address, file) = (broker.sasl.to_string(), file.to_string_lossy());
    let connect = ["--bootstrap-server", &address, "--command-config", &file];
    kafka.run_tool(class, &connect.into_iter().chain(line.split(' ')).collect::<Vec<_>>())
}

#[test]
fn kafka_acls_adds_lists_and_removes() -> Result<()> {
    let Some(kafka) = Kafka::find()? else { return Ok(()) };
    let broker = start(&[])?;
    let acls = |line: &str| run(&kafka, &broker, "org.apache.kafka.tools.AclCommand", line);
    assert_contains(&acls("--list")?, "ClusterAuthorizationException");
    broker.administer("acl add --principal alice --operation Alter --cluster")?;
    let roles = "--producer --consumer --topic t --group g --transactional-id x";
    acls(&format!("--add --allow-principal User:bob {roles}"))?;
    let list =
        format!("acl list --principal bob --command-config client.properties -b {}", broker.sasl);
    assert_eq!(
        cache::run(&mut broker.command(&list))?,
        broker.administer(&format!("acl add --dry-run --principal bob {roles}"))?
    );
    assert_contains(
        &acls("--list --group g")?,
        "principal=User:bob, host=*, operation=READ, permissionType=ALLOW",
    );
    acls(&format!("--remove --force --allow-principal User:bob {roles}"))?;
    assert_eq!(broker.administer("acl list --principal bob -o json")?, "[]\n");
    Ok(())
}

#[test]
fn kafka_configs_manages_credentials_and_quotas() -> Result<()> {
    let Some(kafka) = Kafka::find()? else { return Ok(()) };
    let broker = start(&["super.users=User:alice"])?;
    let configs = |line| run(&kafka, &broker, "org.apache.kafka.tools.ConfigCommand", line);
    let login = format!("topic list -b {} --tls-ca ca.crt --sasl-user bob", broker.sasl);
    let login = || cache::run(broker.command(&login).env("KLAMM_SASL_PASSWORD", "secret"));
    assert_contains(
        &configs(
            "--alter --user bob --add-config SCRAM-SHA-512=[iterations=8192,password=secret]",
        )?,
        "Completed",
    );
    login()?;
    assert_contains(
        &configs("--alter --user bob --add-config producer_byte_rate=2048")?,
        "Completed",
    );
    assert_contains(&broker.administer("quota list --user bob")?, "2.0 KiB/s");
    let described = configs("--describe --user bob")?;
    assert_contains(&described, "SCRAM-SHA-512=iterations=8192");
    assert_contains(&described, "producer_byte_rate=2048");
    assert_contains(&configs("--alter --user bob --delete-config SCRAM-SHA-512")?, "Completed");
    assert!(login().is_err());
    Ok(())
}
