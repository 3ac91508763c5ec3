//! Checks that the files generated from the resource types are up to date, small and bounded.
//!
//! `KLAMM_UPDATE=1 cargo test -p crds --test generated` regenerates them.

use std::path::PathBuf;

use crds::Kind;
use crds::conditions::{CRITICAL_ALERT, Severity, TYPES, WARNING_ALERT};
use serde_json::Value;

fn check_file(path: &str, expected: &str) {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("..").join(path);
    if std::env::var_os("KLAMM_UPDATE").is_some() {
        #[expect(clippy::disallowed_methods, reason = "the test regenerates checked-in files")]
        std::fs::write(&path, expected).expect("the repository is writable");
    }
    let actual = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(
        actual == expected,
        "{} is stale; hint: KLAMM_UPDATE=1 cargo test -p crds --test generated",
        path.display()
    );
}

fn read(path: &str) -> String {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("..").join(path);
    std::fs::read_to_string(path).expect("the file exists")
}

/// Returns a hand-written file, with the list filled in on each line `resources: [...] # generated: WHAT`.
fn with_lists_of_kinds(path: &str) -> String {
    let fill = |line: &str| {
        let Some((_, what)) = line.split_once("] # generated: ") else {
            return format!("{line}\n");
        };
        let (start, _) = line.split_once('[').expect("the list has a start");
        let mut names = Vec::new();
        for (kind, crd) in Kind::ALL.iter().zip(crds::yaml::definitions()) {
            let plural = kind.plural();
            let version = &crd["spec"]["versions"][0];
            let spec = &version["schema"]["openAPIV3Schema"]["properties"]["spec"]["properties"];
            match what {
                "kinds with deletionProtection" if spec["deletionProtection"].is_null() => {}
                "kinds and scale" if !version["subresources"]["scale"].is_null() => {
                    names.extend([plural.to_owned(), format!("{plural}/scale")]);
                }
                "kinds" | "kinds and scale" | "kinds with deletionProtection" => {
                    names.push(plural.to_owned());
                }
                "status" | "finalizers" => names.push(format!("{plural}/{what}")),
                _ => panic!("{path}: unknown list {what:?}"),
            }
        }
        format!("{start}[{}] # generated: {what}\n", names.join(", "))
    };
    read(path).lines().map(fill).collect()
}

/// Checks the end of a hand-written file, from its generated comment on.
fn check_generated_end(path: &str, lines: impl Iterator<Item = String>) {
    const MARKER: &str = "  # Generated from the list of kinds:\n";
    let text = read(path);
    let (start, _) = text.split_once(MARKER).expect("the file has the comment");
    check_file(path, &format!("{start}{MARKER}{}", lines.collect::<String>()));
}

#[test]
fn every_list_of_kinds_is_complete() {
    for name in ["_helpers.tpl", "release.yaml"] {
        let path = format!("charts/klamm-operator/templates/{name}");
        assert!(read(&path).contains("# generated: kinds"), "{path}");
        check_file(&path, &with_lists_of_kinds(&path));
    }
    let health = |kind| format!("  resource.customizations.health.klamm.io_{kind}: *health\n");
    check_generated_end("manifests/argocd-health.yaml", Kind::dependents().map(health));
    let files = Kind::ALL.iter().map(|kind| format!("  - crds/{}.yaml\n", kind.plural()));
    check_generated_end("manifests/kustomization.yaml", files);
}

/// Returns a hand-written file, in which each line that ends with a key of `values` has that value
/// between the last `open` and the last `close` before the key.
fn with_values(path: &str, [open, close]: [char; 2], values: &[(&str, String)]) -> String {
    let text = read(path);
    assert!(values.iter().all(|(key, _)| text.contains(key)), "{path} has all comments");
    let fill = |line: &str| match values.iter().find(|(key, _)| line.ends_with(key)) {
        Some((_, value)) => {
            let end = line.rfind(close).expect("the value has an end");
            let start = line[..end].rfind(open).expect("the value has a start");
            format!("{}{value}{}\n", &line[..=start], &line[end..])
        }
        None => format!("{line}\n"),
    };
    text.lines().map(fill).collect()
}

#[test]
fn alerts_and_health_checks_follow_the_table_of_conditions() {
    let types = |alert| {
        let rows = TYPES.iter().filter(|it| it.alert == Some(alert));
        rows.map(|it| it.name).collect::<Vec<_>>().join("|")
    };
    let rules = "charts/klamm-operator/rules/operator.yaml";
    let values = [
        ("# generated: critical conditions", types(CRITICAL_ALERT)),
        ("# generated: other conditions", types(WARNING_ALERT)),
    ];
    check_file(rules, &with_values(rules, ['"', '"'], &values));
    let directory =
        PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../charts/klamm-operator/rules");
    let files = std::fs::read_dir(directory).unwrap().map(|it| it.unwrap().path());
    let all_rules: String = files.map(|it| std::fs::read_to_string(it).unwrap()).collect();
    for alert in TYPES.iter().filter_map(|it| it.alert) {
        assert!(all_rules.contains(&format!("- alert: {alert}\n")), "{alert} does not exist");
    }
    let problems = |degrades: bool| {
        let rows = TYPES.iter().filter(|it| !it.is_standard() && it.severity >= Severity::Warning);
        let rows =
            rows.filter(|it| degrades == (it.severity == Severity::Critical && !it.is_event()));
        rows.map(|it| format!("{} = \"{:?}\"", it.name, it.problem)).collect::<Vec<_>>().join(", ")
    };
    let health = "manifests/argocd-health.yaml";
    let values =
        [("-- generated: critical", problems(true)), ("-- generated: warnings", problems(false))];
    check_file(health, &with_values(health, ['{', '}'], &values));
}

/// kstatus, which Helm and Flux use, reports a resource as in progress while its generations differ.
#[test]
fn a_new_resource_has_a_generation_that_was_not_observed() {
    for crd in crds::yaml::definitions() {
        let status =
            &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["status"];
        assert_eq!(status["default"]["observedGeneration"], -1, "{}", crd["metadata"]["name"]);
        assert!(status["required"].is_null(), "the API server would refuse the default");
    }
}

/// Helm keeps the admission policies on uninstall. `kubectl delete` would remove them in the same run in which they refuse
/// the deletion of the CRDs, so in the plain manifests a finalizer keeps them in force.
fn without_helm(text: &str) -> String {
    let documents = text.split_inclusive("\n---\n").map(|document| {
        if document.contains("\nkind: ValidatingAdmissionPolicy") {
            document.replacen("\nmetadata:\n", "\nmetadata:\n  finalizers: [klamm.io/keep]\n", 1)
        } else {
            document.to_owned()
        }
    });
    documents.collect()
}

#[test]
fn manifests_are_up_to_date_and_within_the_size_limit() {
    let mut bundle = vec![crds::admission::yaml()];
    check_file("manifests/crds/validation.yaml", &without_helm(&bundle[0]));
    check_file("charts/klamm-crds/templates/validation.yaml", &bundle[0]);
    for name in ["deletion-protection.yaml", "roles.yaml"] {
        let path = format!("charts/klamm-crds/templates/{name}");
        let text = with_lists_of_kinds(&path);
        check_file(&path, &text);
        check_file(&format!("manifests/crds/{name}"), &without_helm(&text));
        bundle.push(text);
    }
    for (name, text) in crds::yaml::yaml() {
        assert!(text.len() < crds::yaml::MAX_BYTES, "{name} has {} bytes", text.len());
        check_file(&format!("manifests/crds/{name}"), &text);
        // Uninstalling the Helm release must not delete the CRDs, and all Clusters with them.
        let keep_policy = "metadata:\n  annotations:\n    helm.sh/resource-policy: keep\n";
        let text = text.replacen("metadata:\n", keep_policy, 1);
        check_file(&format!("charts/klamm-crds/templates/{name}"), &text);
        bundle.push(text);
    }
    check_file("charts/klamm-operator/files/crds.yaml", &bundle.join("---\n"));
}

/// The policies that protect the CRDs must be installed with them, by Helm or by kubectl.
#[test]
fn files_listed_in_the_kustomization_exist() {
    let manifests = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../manifests");
    let resources = std::fs::read_to_string(manifests.join("kustomization.yaml"))
        .expect("kustomization.yaml exists");
    let resources: Vec<&str> =
        resources.lines().filter_map(|line| line.strip_prefix("  - ")).collect();
    assert!(resources.len() > 4, "{resources:?}");
    for file in resources {
        assert!(manifests.join(file).is_file(), "manifests/{file} does not exist");
    }
}

#[test]
fn reference_page_is_up_to_date() {
    check_file("docs/reference/resources.md", &crds::yaml::reference());
}

#[test]
fn crd_yaml_round_trips() {
    for ((name, text), crd) in crds::yaml::yaml().into_iter().zip(crds::yaml::definitions()) {
        let parsed: Value = serde_saphyr::from_str(&text).expect("the output is valid YAML");
        assert_eq!(parsed, crd, "{name}");
    }
}

#[test]
fn every_field_is_described_and_bounded_and_never_null() {
    for crd in crds::yaml::definitions() {
        let schema = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
        for part in ["spec", "status"] {
            let mut schema = schema["properties"][part].clone();
            // The derive macro makes the whole status nullable, because it is absent until first
            // written.
            schema.as_object_mut().and_then(|it| it.remove("nullable"));
            check_schema(&schema, part);
        }
    }
}

fn check_schema(schema: &Value, path: &str) {
    let object = schema.as_object().expect("a schema is an object");
    for key in object.keys() {
        assert!(crds::schema::KEYWORDS.contains(&key.as_str()), "{path} has {key}");
    }
    let has = |key: &str| object.contains_key(key);
    match schema["type"].as_str().unwrap_or_default() {
        "string" | "" => assert!(has("maxLength") || has("enum"), "{path} is not bounded"),
        "array" => {
            assert!(has("maxItems"), "{path} is not bounded");
            check_schema(&object["items"], &format!("{path}[]"));
        }
        "object" => match (object.get("properties"), object.get("additionalProperties")) {
            (Some(fields), None) => {
                for (name, field) in fields.as_object().expect("properties is an object") {
                    let path = format!("{path}.{name}");
                    assert!(field.get("description").is_some(), "{path} has no description");
                    check_schema(field, &path);
                }
            }
            (None, Some(values)) => {
                assert!(has("maxProperties"), "{path} is not bounded");
                check_schema(values, &format!("{path}{{}}"));
            }
            // Part of a pod spec, which the API server validates when the pod is created.
            (None, None) if has("x-kubernetes-preserve-unknown-fields") => {}
            _ => panic!("{path} is neither a struct nor a map"),
        },
        "integer" | "boolean" => {}
        other => panic!("{path} has the type {other}"),
    }
    if let Some(pattern) = object.get("pattern").and_then(Value::as_str) {
        regex_lite::Regex::new(pattern).expect("a pattern compiles");
    }
}

#[test]
fn cel_rules_list_exactly_the_managed_and_bucket_settings() {
    let rules = <crds::Cluster as crds::rules::HasRules>::RULES.iter();
    let cel_keys = rules.filter(|rule| rule.field == ".config").map(|rule| {
        let list = rule.cel.split(['[', ']']).nth(1).expect("the rule contains a list");
        list.split('\'').skip(1).step_by(2).collect::<Vec<&str>>()
    });
    let expected = [&crds::rules::MANAGED_SETTINGS[..], &crds::rules::BUCKET_SETTINGS];
    assert_eq!(cel_keys.collect::<Vec<_>>(), expected);
}

#[test]
fn samples_are_valid_and_declare_distinct_resources() {
    let samples = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../manifests/samples");
    let mut keys = std::collections::BTreeSet::new();
    for entry in std::fs::read_dir(samples).expect("the samples directory exists") {
        let path = entry.expect("the directory is readable").path();
        let text = std::fs::read_to_string(&path).expect("the sample is readable");
        for parsed in crds::parse(&text, &path.display().to_string()) {
            let key = parsed.expect("the sample is valid").key();
            assert!(keys.insert(key.clone()), "two samples declare {key}");
        }
    }
    assert!(!keys.is_empty());
}

/// These files list the kinds by hand, or are rendered by a scenario that needs Helm.
#[test]
fn the_manifests_and_roles_cover_every_kind() {
    let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../manifests");
    for plural in Kind::ALL.map(Kind::plural) {
        for (file, expected) in [
            ("kustomization.yaml", format!("crds/{plural}.yaml")),
            ("operator/operator.yaml", format!("{plural}/status")),
            ("crds/roles.yaml", plural.to_owned()),
        ] {
            let text = std::fs::read_to_string(root.join(file)).unwrap();
            assert!(text.contains(&expected), "{file} lacks {expected}");
        }
    }
}
