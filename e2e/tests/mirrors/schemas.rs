//! Copies of the schema registry.

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener};

use serde_json::{Value, json};

use super::*;

/// A cluster with a registry.
pub(super) struct Registry {
    pub(super) cluster: Cluster,
    pub(super) address: SocketAddr,
}

impl Registry {
    pub(super) fn start_pair() -> Result<[Self; 2]> {
        let start = |own: &[&str]| -> Result<Self> {
            let address = launch::free_address()?;
            let listener = format!("klamm.schema.registry.listener={address}");
            Ok(Self {
                cluster: Cluster::start(
                    1,
                    &[&SMALL[..], &ACLS, &["klamm.schema.registry.enable=true", &listener], own]
                        .concat(),
                )?,
                address,
            })
        };
        let pair = [start(&[SECOND_CLUSTER])?, start(&[])?];
        pair[0].cluster.run_klamm("topic create orders -p 1")?;
        Ok(pair)
    }

    pub(super) fn send(&self, method: &str, path: &str, body: &Value) -> Result<Value> {
        e2e::requests::send_json(self.address, method, path, body, TIMEOUT)
    }

    /// Registers a primitive Avro type as soon as the registry accepts that, and returns its id.
    pub(super) fn register(&self, subject: &str, kind: &str) -> Result<i64> {
        let body = json!({"schema": json!(kind).to_string()});
        wait_until(&format!("{subject} is registered"), TIMEOUT, || {
            Ok(self
                .send("POST", &format!("/subjects/{subject}/versions"), &body)
                .map_or(None, |response| response["id"].as_i64()))
        })
    }
}

#[test]
fn a_failover_assigns_no_id_that_the_source_may_have_used() -> Result<()> {
    let [source, copy] = Registry::start_pair()?;
    source.register("first", "int")?;
    follow(
        &copy.cluster,
        &source.cluster,
        &format!("--schema-registry http://{}", source.address),
    )?;
    wait_for(&copy.cluster, "schema list", "first")?;
    copy.cluster.run_klamm("mirror failover m --yes")?;
    assert!(copy.register("refunds", "string")? > source.register("payments", "long")? + 100_000);
    Ok(())
}

#[test]
fn a_replaced_subject_stops_only_itself_until_it_is_deleted_here() -> Result<()> {
    let [source, copy] = Registry::start_pair()?;
    let erase = |registry: &Registry| {
        registry.send("DELETE", "/subjects/draft", &Value::Null)?;
        registry.send("DELETE", "/subjects/draft?permanent=true", &Value::Null)
    };
    source.register("draft", "int")?;
    follow(
        &copy.cluster,
        &source.cluster,
        &format!("--schema-registry http://{}", source.address),
    )?;
    wait_for(&copy.cluster, "schema list", "draft")?;
    copy.cluster.run_klamm("mirror pause m")?;
    erase(&source)?;
    let id = source.register("draft", "string")?;
    source.register("later", "long")?;
    copy.cluster.run_klamm("mirror resume m")?;
    wait_for(&copy.cluster, "schema list", "later")?;
    wait_for(&copy.cluster, "mirror status m", "delete it here permanently")?;
    erase(&copy)?;
    copy.cluster.run_klamm("mirror cutover m --wait 1m")?;
    assert_eq!(copy.send("GET", "/subjects/draft/versions/1", &Value::Null)?["id"], id);
    Ok(())
}

#[test]
fn a_registry_that_refuses_some_requests_as_too_many_is_copied() -> Result<()> {
    const REQUESTS_MAX: usize = 2000;
    let [source, copy] = Registry::start_pair()?;
    for index in 0..6 {
        source.register(&format!("subject-{index}"), "int")?;
    }
    let gateway = TcpListener::bind("127.0.0.1:0")?;
    let url = format!("http://{}", gateway.local_addr()?);
    std::thread::spawn(move || {
        for (index, mut stream) in gateway.incoming().flatten().take(REQUESTS_MAX).enumerate() {
            let head: Vec<_> = BufReader::new(&stream)
                .lines()
                .map_while(Result::ok)
                .take_while(|line| !line.is_empty())
                .collect();
            let path = head.first().and_then(|line| line.split(' ').nth(1)).unwrap_or("/");
            let (status, body) = match e2e::requests::get(source.address, path, TIMEOUT) {
                _ if index % 13 == 12 => (429, String::new()),
                Ok(body) => (200, body),
                Err(_) => (404, String::new()),
            };
            let _ = write!(stream, "HTTP/1.0 {status} \r\n\r\n{body}");
        }
    });
    follow(&copy.cluster, &source.cluster, &format!("--schema-registry {url} --wait"))?;
    assert_eq!(copy.cluster.run_klamm("schema list")?, source.cluster.run_klamm("schema list")?);
    Ok(())
}

#[test]
fn a_permanent_deletion_follows_and_a_version_that_is_deleted_only_here_is_reported() -> Result<()>
{
    let [source, copy] = Registry::start_pair()?;
    source.register("amount", "int")?;
    let last_id = source.register("amount", "long")?;
    assert_eq!(source.send("GET", "/mode?lastId=true", &Value::Null)?["lastId"], last_id);
    source.register("again", "int")?;
    source.send("DELETE", "/subjects/again", &Value::Null)?;
    follow(
        &copy.cluster,
        &source.cluster,
        &format!("--schema-registry http://{} --wait", source.address),
    )?;
    for path in ["amount/versions/2", "amount/versions/2?permanent=true", "again?permanent=true"] {
        source.send("DELETE", &format!("/subjects/{path}"), &Value::Null)?;
    }
    source.register("again", "int")?;
    wait_for(&copy.cluster, "mirror status m", "is deleted only here")?;
    assert_eq!(copy.send("GET", "/subjects/amount/versions", &Value::Null)?, json!([1]));
    Ok(())
}
