//! Tests of the planning for a Connect.

use crds::{Connect, Resource};

use super::references::{Part, Redactor, Resolvable, parse};
use super::settings::{self, ExactlyOnce};
use super::{PROPERTIES_FILE, check_setting, failure_cause, providers};
use crate::platform::WorkerLayout;
use crate::security::secret::Data;

fn connect(spec: &str) -> Connect {
    let text = format!(
        "apiVersion: klamm.io/v1alpha1\nkind: Connect\nmetadata: {{name: etl, namespace: shop}}\nspec: {{clusterRef: {{name: demo}}, {spec}}}\n"
    );
    let Resource::Connect(connect) = crds::parse(&text, "test").remove(0).unwrap() else {
        panic!("a Connect")
    };
    *connect
}

#[test]
fn references_are_split_from_text_and_from_other_providers() {
    assert_eq!(
        parse("${env:A}=${secret:db:user}:${klamm:password}").unwrap(),
        [
            Part::Text("${env:A}="),
            Part::Secret { name: "db", key: "user" },
            Part::Text(":"),
            Part::Client("password"),
            Part::Text("")
        ]
    );
    for invalid in [
        "${secret:db}",
        "${secret:db:a",
        "${secret:../other/db:a}",
        "${secret:..:a}",
        "${klamm:/etc:a}",
    ] {
        assert!(parse(invalid).is_err(), "{invalid}");
    }
}

#[test]
fn providers_are_found_and_templates_are_not() {
    let found = Vec::from_iter(providers("${topic}-${secrets:a/b:c}:${env:A}${open:"));
    assert_eq!(found, ["secrets", "env"]);
}

#[test]
fn overlapping_and_multiline_values_are_hidden() {
    let mut redactor = Redactor::default();
    ["abcd", "cdéf", "first\nsecond"].iter().for_each(|it| redactor.add(it));
    assert_eq!(redactor.apply("login abcdéf\nrefused: second"), "login [hidden] refused: [hidden]");
}

#[test]
fn the_cause_is_the_innermost_exception_with_a_message() {
    let trace = "org.a.ConnectException: Exiting\n\tat b.C.d(C.java:1)\nCaused by: org.b.PSQLException: FATAL: no. Really\n\tat e.F\nCaused by: java.lang.NullPointerException\n\t... 3 more\n";
    assert_eq!(failure_cause(trace), "PSQLException: FATAL: no. Really");
    assert_eq!(
        failure_cause("starting\nError: Could not find main class\n"),
        "Error: Could not find main class"
    );
    assert_eq!(failure_cause("cp: cannot stat '/plugins'\n"), "cp: cannot stat '/plugins'");
}

#[test]
fn exactly_once_passes_through_preparing_and_waits_for_each_roll() {
    use ExactlyOnce::{Disabled, Enabled, Preparing};
    assert_eq!(Disabled.step(Enabled, None, true), Preparing);
    assert_eq!(Preparing.step(Enabled, Some(Disabled), false), Preparing);
    assert_eq!(Preparing.step(Enabled, Some(Disabled), true), Enabled);
    assert_eq!(Enabled.step(Enabled, None, true), Enabled);
    // A step that never settles can be reverted.
    assert_eq!(Preparing.step(Disabled, Some(Disabled), false), Disabled);
    assert_eq!(Enabled.step(Disabled, Some(Enabled), false), Preparing);
    assert_eq!(Preparing.step(Disabled, Some(Enabled), false), Preparing);
}

#[test]
fn managed_settings_cannot_be_overridden_or_injected() {
    for key in [
        "group.id",
        "consumer.group.id",
        "producer.sasl.jaas.config",
        "listeners",
        "a\nlisteners",
        "group.id ",
    ] {
        assert!(check_setting(key).is_err(), "{key:?}");
    }
    assert_eq!(check_setting("producer.linger.ms"), Ok(()));
}

#[test]
fn every_client_of_a_worker_gets_the_credential() {
    let connect = connect("config: {config.providers: file, plugin.path: /opt/more}");
    let client = Data::from([("sasl.jaas.config".to_owned(), "jaas".to_owned())]);
    let layout = WorkerLayout { plugins_dir: "/plugins".to_owned(), ..WorkerLayout::default() };
    let files = settings::files(
        &connect,
        connect.spec.config.clone(),
        &client,
        &layout,
        ExactlyOnce::Enabled,
    );
    for line in [
        "sasl.jaas.config=jaas",
        "admin.sasl.jaas.config=jaas",
        "consumer.sasl.jaas.config=jaas",
        "producer.sasl.jaas.config=jaas",
        "config.providers=file,klamm,env",
        "plugin.path=/opt/more,/plugins",
        "offset.storage.topic=shop.connect-etl.offsets",
    ] {
        assert!(files[PROPERTIES_FILE].lines().any(|it| it == line), "{line}");
    }
}

#[test]
fn references_that_workers_would_pass_on_as_text_are_found() {
    let connect =
        connect("config: {config.providers: 'file,classless', config.providers.file.class: A}");
    let files = Data::from([("known".to_owned(), String::new())]);
    let resolvable = Resolvable { connect: &connect, directory: "/values", files: &files };
    let spec = serde_json::json!({ "connectRef": { "name": "etl" }, "class": "A", "config": { "a": "${date:now}" } });
    let declared = crds::Connector::new("a", serde_json::from_value(spec).unwrap());
    for (value, is_resolved) in [
        ("${klamm:/values:known} ${env:A} ${file:/a:b} ${topic} ${date:now:yyyy}", true),
        ("${klamm:/values:gone}", false),
        ("${klamm:/moved:known}", false),
        ("${secrets:shop/db:password}", false),
        ("${classless:a}", false),
        ("${k8s:db:password}", false),
    ] {
        let config = Data::from([("a".to_owned(), value.to_owned())]);
        assert_eq!(resolvable.possibly_unresolved(&config).is_none(), is_resolved, "{value}");
        assert_eq!(
            resolvable.unresolved(&config, Some(&declared)).is_none(),
            is_resolved,
            "{value}"
        );
    }
}

#[test]
fn stored_connectors_are_read_from_a_compacted_topic() {
    let config = Some(r#"{"properties":{"a":"${b:c}","d":"e","f":null}}"#);
    let mut stored = super::stored::StoredConnectors::default();
    for (key, value) in [
        ("target-state-a-1", Some(r#"{"state":"PAUSED","state.v2":"STOPPED"}"#)),
        ("task-a-1-0", config),
        ("task-a-1-1", config),
        ("commit-a-1", Some(r#"{"tasks":1}"#)),
        ("connector-a-1", config),
        ("connector-a-1", Some("damaged")),
        ("connector-gone", config),
        ("connector-gone", None),
    ] {
        stored.apply(key, value.map(str::as_bytes));
    }
    assert_eq!(Vec::from_iter(stored.0.keys()), ["a-1"]);
    let connector = &stored.0["a-1"];
    assert!(connector.is_idle && connector.tasks.len() == 1);
    assert_eq!(connector.config, Some(Data::from([("a".to_owned(), "${b:c}".to_owned())])));
}

#[test]
fn a_list_from_the_api_server_is_joined() {
    let config = serde_json::json!({ "topics": ["a", "b"], "pipeline": [{ "a": 1 }] });
    let spec =
        serde_json::json!({ "connectRef": { "name": "etl" }, "class": "A", "config": config });
    let spec: crds::ConnectorSpec = serde_json::from_value(spec).unwrap();
    assert_eq!(Vec::from_iter(spec.config.values()), [r#"[{"a":1}]"#, "a,b"]);
}
