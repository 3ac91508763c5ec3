//! `cargo xtask dist`: the files of a release.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::image;

const VERSION: &str = env!("CARGO_PKG_VERSION");
/// The largest compressed image that may be released.
const IMAGE_BYTES_MAX: usize = 25_000_000;
/// The highest level. Its window of up to 128 MiB is the largest that `zstd` accepts by default.
const IMAGE_ZSTD_LEVEL: i32 = 22;

/// Build the binary archive, image, charts, install.yaml, SBOM and checksums of a release.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Target architecture.
    #[arg(long, default_value = image::HOST_ARCH, value_parser = ["amd64", "arm64"])]
    arch: String,
    /// Image repository that the charts and install.yaml refer to.
    #[arg(long, default_value = "klamm")]
    repository: String,
    /// Package this binary instead of building one. The image's size is then reported, not limited.
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
    /// Output directory [default: target/dist].
    #[arg(short, long)]
    output: Option<PathBuf>,
}

pub(crate) fn run(root: &Path, args: &Args) -> Result<()> {
    let Args { arch, repository, .. } = args;
    let is_name = |it: u8| it.is_ascii_lowercase() || it.is_ascii_digit() || b"._-/:".contains(&it);
    let has_name =
        repository.rsplit('/').next().is_some_and(|it| !it.is_empty() && !it.contains(':'));
    ensure!(
        has_name && repository.bytes().all(is_name),
        "--repository must be a lowercase image name without a tag"
    );
    let mut files =
        BTreeMap::from([("install.yaml".to_owned(), install_yaml(root, repository)?.into_bytes())]);
    for name in ["klamm-crds", "klamm-operator"] {
        files.insert(format!("{name}-{VERSION}.tgz"), chart(root, name, repository)?);
    }
    let compose = fs::read_to_string(root.join("compose.yaml"))?;
    let compose = compose.replace("    build: {context: ., dockerfile: Containerfile}\n", "");
    files.insert("compose.yaml".to_owned(), with_image(&compose, repository)?.into_bytes());
    files.insert("minimal.yaml".to_owned(), fs::read(root.join("manifests/minimal.yaml"))?);
    let stem = format!("klamm-{VERSION}-linux-{arch}");
    files.insert(
        format!("{stem}.cdx.json"),
        serde_json::to_vec_pretty(&sbom(&dependency_tree(root, arch)?))?,
    );

    let binary = match &args.binary {
        Some(binary) => binary.clone(),
        None => image::build(root, arch, "shipped")?,
    };
    let image = image::package(&format!("{repository}:{VERSION}"), arch, "klamm", &binary)?;
    let image = zstd::bulk::compress(&image, IMAGE_ZSTD_LEVEL)?;
    let image_bytes = image.len();
    files.insert(format!("{stem}.image.tar.zst"), image);
    files.insert(format!("{stem}.tar.gz"), binary_archive(root, &binary)?);
    let sums: String =
        files.iter().map(|(name, bytes)| format!("{}  {name}\n", image::digest(bytes))).collect();
    files.insert("SHA256SUMS".to_owned(), sums.into_bytes());

    let output =
        args.output.clone().unwrap_or_else(|| crate::programs::target_dir(root).join("dist"));
    fs::create_dir_all(&output).with_context(|| output.display().to_string())?;
    for (name, bytes) in &files {
        fs::write(output.join(name), bytes).with_context(|| name.clone())?;
        println!("{:>11} {}", bytes.len(), output.join(name).display());
    }
    println!("the compressed image has {:.1} MB", image_bytes as f64 / 1e6);
    ensure!(
        args.binary.is_some() || image_bytes <= IMAGE_BYTES_MAX,
        "the limit is {IMAGE_BYTES_MAX} bytes"
    );
    Ok(())
}

fn with_image(text: &str, repository: &str) -> Result<String> {
    let local = format!("klamm:{VERSION}");
    ensure!(text.contains(&local), "a manifest does not refer to the image {local}");
    Ok(text.replace(&local, &format!("{repository}:{VERSION}")))
}

/// Everything that `manifests/kustomization.yaml` lists.
fn install_yaml(root: &Path, repository: &str) -> Result<String> {
    let read =
        |name: &str| fs::read_to_string(root.join("manifests").join(name)).context(name.to_owned());
    let list = read("kustomization.yaml")?;
    let parts = list.lines().filter_map(|line| line.strip_prefix("  - ")).map(read);
    with_image(&parts.collect::<Result<Vec<_>>>()?.join("---\n"), repository)
}

/// A chart, as `helm package` writes it.
fn chart(root: &Path, name: &str, repository: &str) -> Result<Vec<u8>> {
    let charts = root.join("charts");
    let mut tar = tar::Builder::new(Vec::new());
    let mut pending = BTreeSet::from([charts.join(name)]);
    while let Some(path) = pending.pop_first() {
        if path.is_dir() {
            for entry in fs::read_dir(&path)? {
                pending.insert(entry?.path());
            }
            continue;
        }
        let relative = path.strip_prefix(&charts)?.display().to_string();
        if relative.ends_with("_test.yaml") || relative.contains("/.") {
            continue;
        }
        let mut text = fs::read_to_string(&path).with_context(|| relative.clone())?;
        if path.ends_with("values.yaml") {
            text = text.replace("repository: klamm\n", &format!("repository: {repository}\n"));
        } else if path.ends_with("Chart.yaml") {
            let versions = format!("\nversion: {VERSION}\nappVersion: \"{VERSION}\"\n");
            ensure!(text.contains(&versions), "{relative} does not have the version {VERSION}");
        }
        image::append(&mut tar, &relative, 0o644, text.as_bytes())?;
    }
    gzip(&tar.into_inner()?)
}

fn binary_archive(root: &Path, binary: &Path) -> Result<Vec<u8>> {
    let mut tar = tar::Builder::new(Vec::new());
    image::append(&mut tar, "klamm", 0o755, &fs::read(binary)?)?;
    // The README's first commands use these manifests.
    for name in ["LICENSE", "NOTICE", "manifests/laptop.yaml", "manifests/rewind.yaml"] {
        image::append(&mut tar, name, 0o644, &fs::read(root.join(name))?)?;
    }
    let mut link = tar::Header::new_gnu();
    link.set_entry_type(tar::EntryType::Symlink);
    link.set_mode(0o777);
    link.set_size(0);
    tar.append_link(&mut link, "kubectl-klamm", "klamm")?;
    gzip(&tar.into_inner()?)
}

fn gzip(bytes: &[u8]) -> Result<Vec<u8>> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::default());
    encoder.write_all(bytes)?;
    Ok(encoder.finish()?)
}

/// One line per crate in the binary: `NAME vVERSION [(PATH)]|LICENSE|`.
fn dependency_tree(root: &Path, arch: &str) -> Result<String> {
    let mut cargo = Command::new("cargo");
    cargo.args([
        "tree",
        "--locked",
        "--package=klamm",
        "--edges=normal,no-proc-macro",
        "--prefix=none",
    ]);
    let output = cargo
        .args(["--format={p}|{l}|", "--target", image::target(arch)])
        .current_dir(root)
        .output()?;
    ensure!(output.status.success(), "cargo tree: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

/// A CycloneDX document of the third-party crates.
fn sbom(tree: &str) -> Value {
    let crates = tree.lines().filter_map(|line| {
        let mut parts = line.split('|');
        let (name, version) = parts.next().filter(|it| !it.contains('('))?.split_once(" v")?;
        Some((name, version, parts.next()?))
    });
    let components = BTreeSet::from_iter(crates).into_iter().map(|(name, version, license)| {
        let purl = format!("pkg:cargo/{name}@{}", version.replace('+', "%2B"));
        let license = (!license.is_empty())
            .then(|| json!({ "expression": license.replace(" / ", "/").replace('/', " OR ") }));
        json!({
            "type": "library", "name": name, "version": version, "purl": purl,
            "licenses": Vec::from_iter(license),
        })
    });
    json!({
        "bomFormat": "CycloneDX", "specVersion": "1.5", "version": 1,
        "metadata": { "component": { "type": "application", "name": "klamm", "version": VERSION } },
        "components": components.collect::<Vec<_>>(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manifest_and_the_chart_name_the_released_image() {
        let root = crate::suite::root();
        let manifest = install_yaml(root, "example.org/k").unwrap();
        assert_eq!(manifest.matches(&format!("example.org/k:{VERSION}")).count(), 2);
        assert_eq!(manifest.matches("\nkind: CustomResourceDefinition").count(), 8);
        let chart = chart(root, "klamm-operator", "example.org/k").unwrap();
        let unpacked = std::io::read_to_string(flate2::read::GzDecoder::new(&chart[..])).unwrap();
        assert!(unpacked.contains("repository: example.org/k\n"));
    }

    #[test]
    fn the_sbom_lists_each_third_party_crate_once() {
        let sbom = sbom(
            "klamm v0.1.0 (/src/cli)|Apache-2.0|\na v1.0.0+b|MIT/ISC|\na v1.0.0+b|MIT/ISC| (*)\n",
        );
        let [component] = sbom["components"].as_array().unwrap().as_slice() else {
            panic!("{sbom}")
        };
        assert_eq!(component["purl"], "pkg:cargo/a@1.0.0%2Bb");
        assert_eq!(component["licenses"][0]["expression"], "MIT OR ISC");
    }
}
