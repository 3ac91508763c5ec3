//! The console allows each user exactly what the command line does.

use anyhow::{Context, Result};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use e2e::cache;
use e2e::console::Console;
use e2e::security::{PASSWORD, SecuredBroker};

use super::{FORM, TEXT_RECORDS, console_with_login, secured_broker};

/// A request with its form, and the command that does the same. `X` is the name of a topic and a group,
/// which differs between the two and between users.
const CASES: &[(&str, &str, &str)] = &[
    ("GET /ui/topic?name=X", "", "topic describe X"),
    ("GET /ui/records?topic=X", "", "consume X -e"),
    ("GET /ui/record?topic=X&partition=0&offset=0", "", "consume X -e"),
    ("GET /ui/export?topic=X", "", "consume X -e"),
    ("GET /topics/X/records", "", "consume X -e"),
    ("GET /ui/group?id=X", "", "group describe X"),
    ("GET /ui/schema?subject=X-value", "", "schema get X-value"),
    ("GET /ui/users", "", "user list"),
    ("GET /ui/acls", "", "acl list"),
    ("GET /ui/quotas", "", "quota list"),
    ("GET /ui/mirrors", "", "mirror status"),
    ("POST /topics/X", r#"{"records": [{"value": "a"}]}"#, "produce X --file schema"),
    ("POST /ui/records/produce", "topic=X&value=a", "produce X --file schema"),
    ("POST /ui/topic/create", "name=X-new", "topic create X-new"),
    (
        "POST /ui/topic/configure",
        "name=X&settings=retention.ms%3D86400000",
        "topic alter X -c retention.ms=86400000",
    ),
    ("POST /ui/topic/grow", "name=X&partitions=2", "topic add-partitions X --to 2"),
    ("POST /ui/group/reset", r#"id=X&token=t&offsets=[["X",0,0]]"#, "group reset X --to 0"),
    ("POST /ui/group/redrive", "from=X&to=dlq-target", "redrive X dlq-target"),
    (
        "POST /ui/schema/register",
        "subject=X-value&format=AVRO&schema=%22long%22",
        "schema register X-value schema --type avro",
    ),
    ("POST /ui/schema/delete", "subject=X-value", "schema delete X-value"),
    ("POST /ui/user/set", "name=X&password=secret", "user create X --generate"),
    ("POST /ui/user/delete", "name=X", "user delete X"),
    (
        "POST /ui/acl/add",
        "principal=X&permission=Allow&operation=Read&type=Group&pattern=Literal&name=X",
        "acl add --user X --group X --operation Read",
    ),
    (
        "POST /ui/quota/set",
        "kind=user&name=X&producer_byte_rate=1000",
        "quota set --user X --producer-byte-rate 1000",
    ),
    ("POST /ui/group/delete", "id=X", "group delete X"),
    ("POST /ui/topic/delete", "name=X&id=ID", "topic delete X"),
];

pub(super) fn basic(user: &str, password: &str) -> String {
    format!("Authorization: Basic {}", BASE64_STANDARD.encode(format!("{user}:{password}")))
}

/// Creates a topic with a record, a group and a subject. Returns the topic's id.
fn create_objects(broker: &SecuredBroker, name: &str) -> Result<String> {
    for line in [
        "topic create X -p 1",
        "produce X --file schema",
        "consume X -g X -c 1",
        "schema register X-value schema --type avro",
    ] {
        broker.administer(&line.replace('X', name))?;
    }
    let described: serde_json::Value =
        serde_json::from_str(&broker.administer(&format!("topic describe {name} -o json"))?)?;
    Ok(described.get(0).unwrap_or(&described)["id"]
        .as_str()
        .context("the topic has an id")?
        .to_owned())
}

/// Returns how many cases the user may perform.
fn compare(broker: &SecuredBroker, console: &Console, user: &str) -> Result<usize> {
    let [web, cli] = ["web", "cli"].map(|it| format!("{user}-{it}"));
    let (id, mut allowed) = (create_objects(broker, &web)?, 0);
    create_objects(broker, &cli)?;
    for (request, form, command) in CASES {
        let (media_type, confirmed) =
            if form.starts_with('{') { (TEXT_RECORDS, "") } else { (FORM, "&confirmed=true") };
        let body = form.replace('X', &web).replace("ID", &id)
            + if form.is_empty() { "" } else { confirmed };
        let (status, response) = console.send(
            &request.replace('X', &web),
            &[&basic(user, PASSWORD), media_type],
            &body,
        )?;
        let login = format!(
            "-b {} --tls-ca ca.crt --sasl-user {user} --sasl-password-file password",
            broker.sasl
        );
        let result =
            cache::run(&mut broker.command(&format!("{} {login}", command.replace('X', &cli))));
        assert_eq!(
            status == 200,
            result.is_ok(),
            "{user}: {request}: {status} {response:.3000}\n{result:?}"
        );
        assert!([200, 403, 404].contains(&status), "{user}: {request}: {status} {response:.3000}");
        allowed += usize::from(status == 200);
    }
    Ok(allowed)
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the command line reads a real file")]
fn each_route_allows_what_the_command_line_does() -> Result<()> {
    let broker = secured_broker()?;
    std::fs::write(broker.dir().join("schema"), "\"long\"")?;
    for line in [
        "user create admin --password-file password",
        "user create nobody --password-file password",
        "acl add --user admin --topic * --group * --cluster-resource --operation All",
        "acl add --user alice --topic alice- --group alice- --prefixed --operation Read",
        "topic create dlq-target -p 1",
    ] {
        broker.administer(line)?;
    }
    let console = console_with_login(&broker, "")?;
    create_objects(&broker, "hidden")?;
    assert_eq!(compare(&broker, &console, "admin")?, CASES.len());
    assert!((6..12).contains(&compare(&broker, &console, "alice")?));
    assert_eq!(compare(&broker, &console, "nobody")?, 0);
    for list in [
        "/ui/overview",
        "/ui/flow",
        "/ui/topics",
        "/ui/groups",
        "/ui/schemas",
        "/ui/transactions",
        "/topics",
    ] {
        for (user, sees_it) in [
            ("admin", !["/ui/overview", "/ui/transactions"].contains(&list)),
            ("alice", false),
            ("nobody", false),
        ] {
            let (status, page) =
                console.send(&format!("GET {list}"), &[&basic(user, PASSWORD)], "")?;
            assert_eq!(
                (status, page.contains(">hidden") || page.contains("\"hidden\",")),
                (200, sees_it),
                "{user}: {list}"
            );
        }
    }
    let (_, mut stream) = console.open(
        "GET /topics/alice-web/events?from=beginning",
        &[&basic("alice", PASSWORD)],
        "",
    )?;
    let mut names =
        std::iter::from_fn(|| e2e::console::next_event(&mut stream)).map(|[name, ..]| name);
    assert!(names.any(|it| it == "records"));
    broker.administer("user delete alice")?;
    assert!(names.take(10).any(|it| it == "failed"), "the stream of a deleted user goes on");
    Ok(())
}

#[test]
fn pasted_names_are_refused_and_stored_ones_are_revealed() -> Result<()> {
    let broker = secured_broker()?;
    broker.administer("acl add --user alice --topic * --cluster-resource --operation All")?;
    let console = console_with_login(&broker, "")?;
    let login = basic("alice", PASSWORD);
    let deny = "acl/add?permission=Deny&operation=Read&type=Topic&pattern=Literal";
    for action in [
        &format!("{deny}&principal=bob&name=salaries+"),
        &format!("{deny}&principal=User:+bob&name=salaries"),
        &format!("{deny}&principal=bob&name=salaries*"),
        "user/set?name=bob%C2%A0&password=secret",
        "quota/set?kind=user&name=bob%09&producer_byte_rate=1000",
        "schema/register?subject=+a&format=AVRO&schema=%22long%22",
    ] {
        let (status, body) = console.send(&format!("POST /ui/{action}"), &[&login, FORM], "")?;
        assert!(
            status == 422 && (body.contains("pasting") || body.contains("wildcard")),
            "{action}: {status} {body}"
        );
    }
    broker.administer("acl add --user bob --deny --operation Read --topic a\u{200b} --verbatim")?;
    assert!(broker.administer("acl list")?.contains(r#""a\u{200b}""#));
    for (page, text) in [("acls", r"a\u{200b}"), ("overview", "may never match")] {
        let (_, body) = console.send(&format!("GET /ui/{page}"), &[&login], "")?;
        assert!(body.contains(text), "{body}");
    }
    Ok(())
}

#[test]
fn logins_are_required_and_limited() -> Result<()> {
    let broker = secured_broker()?;
    let console = console_with_login(&broker, "")?;
    let status =
        |headers: &[&str]| console.send("GET /topics", headers, "").map(|(status, _)| status);
    let token = std::fs::read_to_string(broker.dir().join("token"))?;
    assert_eq!([status(&[])?, status(&["Authorization: Bearer a.b.c"])?], [401; 2]);
    assert_eq!(
        [
            status(&[&basic("alice", PASSWORD)])?,
            status(&[&format!("Authorization: Bearer {token}")])?
        ],
        [200; 2]
    );
    let guesses: Vec<_> = (0..11)
        .map(|it| status(&[&basic("bob", &format!("guess-{it}"))]))
        .collect::<Result<_>>()?;
    assert_eq!(guesses[9..], [401, 429]);

    let shared = format!(
        "console --listen 0.0.0.0:0 -b {} --tls-ca ca.crt --tls-cert alice.pem",
        broker.mtls
    );
    assert!(
        cache::run(&mut broker.command(&shared))
            .is_err_and(|it| it.to_string().contains("every visitor"))
    );
    Ok(())
}

#[test]
fn parallel_logins_succeed_and_streams_outlast_other_logins() -> Result<()> {
    let broker = secured_broker()?;
    broker.administer("topic create orders")?;
    broker.administer("acl add --user alice --topic orders --operation All")?;
    let console = console_with_login(&broker, "")?;
    let login = basic("alice", PASSWORD);
    let statuses =
        super::services::together(32, |_| Ok(console.send("GET /topics", &[&login], "")?.0))?;
    assert_eq!(statuses, [200; 32]);
    let (_, mut stream) = console.open("GET /topics/orders/events", &[&login], "")?;
    // Each spelling of the header is a session of its own.
    for spaces in 1..=21 {
        console.send(
            "GET /topics",
            &[&login.replace("Basic", &format!("Basic{:spaces$}", ""))],
            "",
        )?;
    }
    console.send(
        "POST /topics/orders",
        &[&login, TEXT_RECORDS],
        r#"{"records": [{"value": "a"}]}"#,
    )?;
    let mut events = std::iter::from_fn(|| e2e::console::next_event(&mut stream));
    assert!(events.any(|[name, ..]| name == "records"));
    Ok(())
}

#[test]
fn a_login_ends_the_session_that_it_replaces() -> Result<()> {
    use std::io::Write;
    let broker = secured_broker()?;
    let console = console_with_login(&broker, "")?;
    let form = format!("user=alice&password={PASSWORD}");
    let mut stream = std::net::TcpStream::connect(console.address)?;
    write!(
        stream,
        "POST /login HTTP/1.0\r\nHost: localhost\r\n{FORM}\r\nContent-Length: {}\r\n\r\n{form}",
        form.len()
    )?;
    let response = std::io::read_to_string(stream)?;
    let cookie = response.lines().find_map(|it| it.strip_prefix("set-")).context("no cookie")?;
    assert_eq!(console.send("GET /topics", &[cookie], "")?.0, 200);
    assert_eq!(console.send("POST /login", &[FORM, cookie], &form)?.0, 303);
    assert_eq!(console.send("GET /topics", &[cookie], "")?.0, 401);
    Ok(())
}
