//! The `shipped` profile must not inherit the low optimization levels that speed up `release` builds.

use super::{Source, Violation};

pub(super) fn check(sources: &[Source]) -> Vec<Violation> {
    let Some(manifest) = sources.iter().find(|source| source.path == "Cargo.toml") else {
        return Vec::new();
    };
    let shipped = packages(&manifest.text, "[profile.shipped.package]");
    packages(&manifest.text, "[profile.release.package]")
        .into_iter()
        .filter(|name| !shipped.contains(name))
        .map(|name| {
            Violation::new("Cargo.toml", format!("add `{name}` to [profile.shipped.package]"))
        })
        .collect()
}

fn packages<'a>(manifest: &'a str, table: &str) -> Vec<&'a str> {
    manifest
        .lines()
        .skip_while(|line| *line != table)
        .skip(1)
        .take_while(|line| !line.starts_with('['))
        .filter(|line| !line.starts_with('#'))
        .filter_map(|line| Some(line.split_once(['.', ' '])?.0))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_inherited_override_is_reported() {
        let text = "[profile.release.package]\n# Cold.\na.opt-level = 0\nb = { opt-level = 0 }\n\
                    [profile.shipped.package]\na.opt-level = 3\n";
        let violations = check(&[Source { path: "Cargo.toml".into(), text: text.into() }]);
        let advice: Vec<_> = violations.into_iter().map(|violation| violation.advice).collect();
        assert_eq!(advice, ["add `b` to [profile.shipped.package]"]);
    }
}
