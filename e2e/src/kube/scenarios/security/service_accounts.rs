//! Logins with the tokens of ServiceAccounts.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::{CLUSTER, TIMEOUT, USER, apply_user};
use crate::cache;
use crate::kafka::Kafka;
use crate::kube::TestContext;
use crate::kube::context::wait_until;
use crate::kube::scenarios::{cluster, topic};
use crate::library::Library;
use crate::process::Process;

const AUDIENCE: &str = "klamm-demo";

pub(super) fn run(ctx: &mut TestContext<'_>) -> Result<()> {
    let secured = format!(
        "spec: {{authorization: {{}}, listeners: [{{name: pods, port: 9092, tls: true, authentication: \
         {{type: ServiceAccount, audience: {AUDIENCE}}}}}], "
    );
    let libraries = [Library::Java, Library::FranzGo, Library::Python];
    let topics = libraries.map(|it| topic(&topic_name(it), "partitions: 1")).concat();
    ctx.apply(&(cluster("demo", 1).replace("spec: {", &secured) + &topics))?;
    ctx.wait_for_condition(CLUSTER, "demo", "Secured", "True")?;
    let dir = tempfile::tempdir()?;
    let dir = dir.path();
    let access = json!({
        "mountPath": dir,
        "producer": { "topics": ["t-*"] },
        "consumer": { "topics": ["t-*"], "groups": ["t-*"] },
    });
    apply_user(ctx, "billing", "ServiceAccount", access)?;
    ctx.wait_for_ready(USER, "billing", "True", TIMEOUT)?;
    let files = ctx.get("configmap", "billing-connection")?;
    for (name, content) in files["data"].as_object().context("the ConfigMap has data")? {
        std::fs::write(dir.join(name), content.as_str().unwrap_or_default())?;
    }

    ctx.kubectl(&["create", "serviceaccount", "billing"])?;
    let right = token(ctx, "billing", AUDIENCE)?;
    std::fs::write(dir.join("token"), &right)?;
    // The Go program reads this file for every mechanism.
    std::fs::write(dir.join("password"), "")?;
    check_java_settings(ctx, dir)?;
    for library in libraries {
        round_trip(ctx, dir, library).context(library.name())?;
    }

    let other = ctx.sibling("other")?;
    other.kubectl(&["create", "serviceaccount", "billing"])?;
    let foreign = token(&other, "billing", AUDIENCE)?;
    other.close()?;
    let (claims, _) = right.rsplit_once('.').context("a token has a signature")?;
    let (_, signature) = foreign.rsplit_once('.').context("a token has a signature")?;
    for (case, refused) in [
        ("another audience", token(ctx, "billing", "vault")?),
        ("no User", token(ctx, "default", AUDIENCE)?),
        ("a wrong signature", format!("{claims}.{signature}")),
        ("another namespace", foreign.clone()),
    ] {
        ensure!(!is_admitted(ctx, dir, &refused)?, "a token with {case} was admitted");
    }
    ensure!(is_admitted(ctx, dir, &right)?, "the right token was refused");
    ctx.kubectl(&["delete", USER, "billing"])?;
    wait_until("the deleted User is refused", TIMEOUT, || {
        Ok((!is_admitted(ctx, dir, &right)?).then_some(()))
    })
}

fn topic_name(library: Library) -> String {
    format!("t-{}", library.name())
}

fn token(ctx: &TestContext<'_>, account: &str, audience: &str) -> Result<String> {
    Ok(ctx.kubectl(&["create", "token", account, "--audience", audience])?.trim().to_owned())
}

fn bootstrap(dir: &Path) -> Result<String> {
    Ok(std::fs::read_to_string(dir.join("bootstrap.servers"))?)
}

/// Runs one of Kafka's tools with the generated settings.
fn check_java_settings(ctx: &TestContext<'_>, dir: &Path) -> Result<()> {
    let kafka = Kafka::find()?.context("Java and Maven are needed")?;
    let allowed = "-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls";
    let mut java = ctx.env().command("java");
    java.args(["-XX:TieredStopAtLevel=1", &format!("{allowed}=file://{}/token", dir.display())]);
    java.arg("-cp").arg(kafka.classpath()).args(["org.apache.kafka.tools.TopicCommand", "--list"]);
    java.args(["--bootstrap-server", &bootstrap(dir)?, "--command-config"]);
    let listed = cache::run(java.arg(dir.join("client.properties")))?;
    ensure!(listed.contains(&topic_name(Library::Java)), "{listed}");
    Ok(())
}

fn round_trip(ctx: &TestContext<'_>, dir: &Path, library: Library) -> Result<()> {
    let mut command = ctx.env().command("env");
    command.arg("--chdir").arg(dir).args(library.build_login()?);
    command.args([&bootstrap(dir)?, "OAUTHBEARER", &topic_name(library)]);
    let mut client =
        Process::start(library.name(), &mut command, |line| (line == "record 0").then_some(()))?;
    client.write("record 0")?;
    client.close_input();
    let has_succeeded = client.wait(TIMEOUT)?.success();
    ensure!(has_succeeded && client.take_events().len() == 1, "{}", client.recent_output());
    Ok(())
}

/// Whether the brokers accept a login with this token.
fn is_admitted(ctx: &TestContext<'_>, dir: &Path, token: &str) -> Result<bool> {
    std::fs::write(dir.join("token"), token)?;
    let mut command = ctx.klamm()?;
    command.args(["topic", "list", "-b", &bootstrap(dir)?, "--command-config"]);
    let output = command.arg(dir.join("client.properties")).output()?;
    let error = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success() || error.contains("authenticat"), "{error}");
    Ok(output.status.success())
}
