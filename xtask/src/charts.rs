//! Generates each Helm chart's README: its description, install command and the values documented
//! in `values.yaml`.
//!
//! A comment that starts with `# --` documents the value below it, and may continue on further
//! comment lines.

/// A documented chart value.
#[derive(Debug, PartialEq, Eq)]
struct ChartValue {
    name: String,
    default: String,
    description: String,
}

/// Parses the documented values of `values.yaml`, with their full dotted names.
fn documented_values(values: &str) -> Vec<ChartValue> {
    let (mut documented, mut description) = (Vec::new(), String::new());
    // The enclosing keys, each with its indentation.
    let mut parents: Vec<(usize, &str)> = Vec::new();
    for line in values.lines() {
        let text = line.trim_start();
        let indent = line.len() - text.len();
        if let Some(first) = text.strip_prefix("# -- ") {
            first.clone_into(&mut description);
        } else if let Some(continuation) =
            text.strip_prefix("# ").filter(|_| !description.is_empty())
        {
            description = format!("{description} {continuation}");
        } else if let Some((key, default)) = text.split_once(':') {
            parents.retain(|(parent_indent, _)| *parent_indent < indent);
            parents.push((indent, key));
            let description = std::mem::take(&mut description);
            if !description.is_empty() {
                let name = parents.iter().map(|(_, key)| *key).collect::<Vec<_>>().join(".");
                documented.push(ChartValue {
                    name,
                    default: default.trim().to_owned(),
                    description,
                });
            }
        }
    }
    documented
}

/// Renders a README from the contents of `Chart.yaml` and `values.yaml`.
fn readme(chart: &str, values: &str) -> String {
    let field = |name: &str| {
        let value = chart.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
        value.unwrap_or_default().to_owned()
    };
    let (name, description, kubernetes) =
        (field("name"), field("description"), field("kubeVersion"));
    let mut text = format!(
        "# {name}\n\n{description}\n\nRequires Kubernetes {}.\n\n```sh\nhelm install {name} charts/{name} --namespace \
         klamm-system --create-namespace\n```\n",
        format_args!(
            "{} or later",
            kubernetes.trim_matches('"').trim_start_matches(">=").trim_end_matches("-0")
        ),
    );
    let rows = documented_values(values);
    if !rows.is_empty() {
        text += "\n## Values\n\n| Value | Default | Description |\n| --- | --- | --- |\n";
        let row = |it: &ChartValue| {
            format!("| `{}` | `{}` | {} |\n", it.name, it.default, it.description)
        };
        text.extend(rows.iter().map(row));
    }
    text + "\nGenerated from `Chart.yaml` and `values.yaml`: `KLAMM_UPDATE=1 cargo test -p xtask charts`.\n"
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn values_have_full_names_and_multiline_descriptions() {
        let values = "# of nothing\nimage:\n  # -- Where it\n  # lies\n  repository: klamm\n# -- How many\nreplicas: 1\nrest: {}\n";
        let row = |name: &str, default: &str, description: &str| ChartValue {
            name: name.to_owned(),
            default: default.to_owned(),
            description: description.to_owned(),
        };
        let expected =
            [row("image.repository", "klamm", "Where it lies"), row("replicas", "1", "How many")];
        assert_eq!(documented_values(values), expected);
    }

    #[test]
    fn chart_readmes_are_up_to_date() {
        let charts = Path::new(env!("CARGO_MANIFEST_DIR")).join("../charts");
        for name in ["klamm-crds", "klamm-operator"] {
            let dir = charts.join(name);
            let chart = std::fs::read_to_string(dir.join("Chart.yaml")).expect("a chart");
            let values = std::fs::read_to_string(dir.join("values.yaml")).unwrap_or_default();
            let (file, expected) = (dir.join("README.md"), readme(&chart, &values));
            if std::env::var_os("KLAMM_UPDATE").is_some() {
                std::fs::write(&file, &expected).expect("the repository is writable");
            }
            let actual = std::fs::read_to_string(&file).unwrap_or_default();
            assert!(actual == expected, "{} is stale", file.display());
        }
    }
}
