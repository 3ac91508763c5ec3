//! Converts the image, the plugins and the pod template of a KafkaConnect.

use serde_json::{Value, json};

use super::super::source::{Field, Source};
use super::super::{cluster, null_if_empty};

/// The first version of Kafka whose workers serve `/health`.
const VERSION_MIN: [u32; 2] = [3, 9];
const EXTERNAL_DIR: &str = "/opt/kafka/external-configuration";
/// The `java` command reads this variable. Only the scripts of Kafka and Strimzi read the others.
const JAVA_OPTIONS: &str = "JDK_JAVA_OPTIONS";
const SCRIPT_OPTIONS: [&str; 4] = [
    "KAFKA_OPTS",
    "KAFKA_HEAP_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "STRIMZI_JAVA_SYSTEM_PROPERTIES",
];

fn version(text: &str) -> Option<[u32; 2]> {
    let mut numbers = text.split(|character: char| !character.is_ascii_digit());
    Some([numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?])
}

pub(super) fn image(spec: &Field<'_>) -> Value {
    // With a build, `image` is only its base.
    let base = spec.take("image");
    let built = spec.take("build.output.image");
    let (field, image) =
        if built.is_null() { ("image", &base) } else { ("build.output.image", &built) };
    if spec.at("build.output.type").value == "imagestream" {
        spec.at("build").note("Klamm builds no images; set spec.image to the full reference of the image stream's tag");
    } else if !built.is_null() {
        spec.at("build").note("Klamm builds no images; the last one that Strimzi built is used");
    }
    for part in ["buildPod", "buildContainer", "buildConfig", "buildServiceAccount"] {
        spec.at("template").take(part);
    }
    if image.is_null() {
        if !spec.at("version").value.is_null() {
            spec.at("version").note(format!("the workers run {}", crds::connect::DEFAULT_IMAGE));
        }
        return Value::Null;
    }
    let declared = version(&crds::scalar::to_text(spec.take("version")));
    let in_tag = base.as_str().and_then(|image| version(image.rsplit_once("-kafka-")?.1));
    match in_tag.or(declared) {
        Some(version) if version >= VERSION_MIN => {}
        Some([major, minor]) => spec.at(field).note(format!(
            "has Kafka {major}.{minor}, but the workers need 3.9 or later; rebuild the image"
        )),
        None => spec.at(field).note("kept; check that it has Kafka 3.9 or later"),
    }
    image.clone()
}

/// Returns a name that Kubernetes accepts for a volume.
fn label(name: &Value) -> String {
    let name = name.as_str().unwrap_or_default().to_lowercase();
    let name = name.replace(|character: char| !character.is_ascii_alphanumeric(), "-");
    name[..name.len().min(40)].trim_matches('-').to_owned()
}

pub(super) fn plugins(spec: &Field<'_>) -> Value {
    let mut plugins = Vec::new();
    for plugin in spec.at("plugins").children() {
        let artifacts = plugin.at("artifacts").children();
        let Some(artifact) =
            artifacts.first().filter(|artifact| artifact.at("type").value == "image")
        else {
            continue;
        };
        artifact.take("type");
        let image = json!({ "reference": artifact.take("reference"), "pullPolicy": artifact.take("pullPolicy") });
        plugins.push(json!({ "name": label(&plugin.take("name")), "volume": { "image": image } }));
    }
    null_if_empty(json!(plugins))
}

fn push(list: &mut Value, item: Value) {
    match list {
        Value::Array(items) => items.push(item),
        other => *other = json!([item]),
    }
}

pub(super) fn template(source: &Source) -> Value {
    let spec = source.spec();
    let mut template = cluster::template(&spec, &spec, "connectContainer");
    for variable in spec.at("externalConfiguration.env").children() {
        push(&mut template["env"], variable.take_all());
    }
    for (index, field) in spec.at("externalConfiguration.volumes").children().iter().enumerate() {
        let Some(name) = field.value["name"].as_str() else { continue };
        let mut volume = field.take_all();
        volume["name"] = json!(format!("ext-{index}-{}", label(&volume["name"])));
        push(
            &mut template["volumeMounts"],
            json!({ "name": volume["name"], "mountPath": format!("{EXTERNAL_DIR}/{name}") }),
        );
        push(&mut template["volumes"], volume);
    }
    add_java_options(&spec, &mut template);
    if template["tolerations"].is_null() {
        template["tolerations"] = spec.take("tolerations");
    }
    for key in ["rootLogger.level", "log4j.rootLogger", "connect.root.logger.level"] {
        let field = spec.at("logging.loggers").child(key);
        let level = field
            .value
            .as_str()
            .and_then(|text| text.split(',').next())
            .unwrap_or_default()
            .trim()
            .to_lowercase();
        if ["error", "warn", "info", "debug", "trace"].contains(&level.as_str()) {
            field.take_all();
            spec.take("logging.type");
            template["logLevel"] = json!(level);
        }
    }
    if !spec.at("template.serviceAccount").value.is_null() {
        template["serviceAccountName"] = json!(format!("{}-connect", source.name()));
        spec.at("template.serviceAccount")
            .note("the workers use a ServiceAccount of the same name; create it");
    }
    for key in ["metrics", "metricsConfig"] {
        if !spec.at(key).value.is_null() {
            spec.at(key).note("not carried over; the operator reports the states of connectors");
        }
    }
    if template["resources"].is_null() {
        spec.at("resources").note(
            "not set; the workers get 1Gi of memory unless spec.template.resources says otherwise",
        );
    }
    null_if_empty(template)
}

fn add_java_options(spec: &Field<'_>, template: &mut Value) {
    let text = crds::scalar::to_text;
    let jvm = spec.at("jvmOptions");
    let mut options = Vec::new();
    for flag in ["-Xms", "-Xmx"] {
        if !jvm.at(flag).value.is_null() {
            options.push(format!("{flag}{}", text(jvm.take(flag))));
        }
    }
    for (name, value) in jvm.take("-XX").as_object().into_iter().flatten() {
        options.push(match text(value.clone()).as_str() {
            "true" => format!("-XX:+{name}"),
            "false" => format!("-XX:-{name}"),
            value => format!("-XX:{name}={value}"),
        });
    }
    // The JVM accepts an experimental option only after the one that unlocks it.
    options.sort_by_key(|option| !option.contains("Unlock"));
    for property in jvm.at("javaSystemProperties").children() {
        let option = format!("-D{}={}", text(property.take("name")), text(property.take("value")));
        let quoted = format!("\"{}\"", option.replace('"', "\"'\"'\""));
        options.push(if option.contains([' ', '\t', '\n', '"', '\'']) { quoted } else { option });
    }
    if let Value::Array(variables) = &mut template["env"] {
        let has_options = |variable: &mut Value| {
            variable["value"].is_string()
                && SCRIPT_OPTIONS
                    .iter()
                    .chain([&JAVA_OPTIONS])
                    .any(|name| variable["name"] == *name)
        };
        options.extend(
            variables
                .extract_if(.., has_options)
                .map(|mut variable| text(variable["value"].take())),
        );
    }
    if !options.is_empty() {
        push(&mut template["env"], json!({ "name": JAVA_OPTIONS, "value": options.join(" ") }));
    }
}
