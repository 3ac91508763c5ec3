//! `cargo xtask image`: builds the container image as an archive, without a container daemon or a
//! registry.
//!
//! The image has one layer, FROM scratch, with the static binary, the CA certificates, a user and a
//! directory for temporary files. The archive contains both an OCI index and the manifest that
//! `docker load` (and therefore kind and minikube) needs. The build is reproducible.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

/// Debian's bundle of CA certificates.
const CA_BUNDLE: &str = "/etc/ssl/certs/ca-certificates.crt";
/// The image's `/etc/passwd`: root, and the user that pods run as.
const PASSWD: &str = "root:x:0:0:root:/:/sbin/nologin\nklamm:x:65532:65532:klamm:/:/sbin/nologin\n";

/// The path of Klamm's binary in the image.
const KLAMM: &str = "usr/bin/klamm";
/// The settings of the broker that the image runs by default, and their path in it.
const DEFAULT_SETTINGS: &str = include_str!("../../image/broker.properties");
const DEFAULT_SETTINGS_PATH: &str = "/etc/klamm-broker.properties";
/// The default arguments. `Containerfile` has the same, and the same variables.
const DEFAULT_ARGUMENTS: [&str; 4] = ["broker", "--kafka-env", "--config", DEFAULT_SETTINGS_PATH];
const VARIABLES: [&str; 3] =
    ["PATH=/usr/bin", "SSL_CERT_FILE=/etc/ssl/certs/ca-certificates.crt", "IN_KLAMM_IMAGE=true"];

/// Build the container image as an archive.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Image name [default: klamm:VERSION, or klamm-orders-go:VERSION].
    #[arg(long)]
    name: Option<String>,
    /// Build the image of the example client (`examples/orders-go`) instead.
    #[arg(long)]
    example: bool,
    /// Output file [default: target/NAME-ARCH.tar].
    #[arg(short, long)]
    output: Option<PathBuf>,
    /// Target architecture.
    #[arg(long, default_value = "amd64", value_parser = ["amd64", "arm64"])]
    arch: String,
    /// Cargo profile. `shipped` is smaller but slower to build. `dev` packages the binary that the
    /// tests use, with its shared libraries.
    #[arg(long, default_value = "shipped", value_parser = ["shipped", "release", DEV])]
    profile: String,
    /// Package this Linux binary, with its shared libraries, instead of building one.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["example", "profile"])]
    binary: Option<PathBuf>,
}

/// The Cargo profile of the tests, and the only one whose binary is not static.
const DEV: &str = "dev";

/// This machine's architecture, as images name it.
pub(crate) const HOST_ARCH: &str = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };

impl Default for Args {
    fn default() -> Self {
        let (arch, profile) = (HOST_ARCH.into(), "shipped".into());
        Self { name: None, example: false, output: None, arch, profile, binary: None }
    }
}

/// Builds the image for this machine, and returns the archive's path.
pub(crate) fn build_default(root: &Path) -> Result<PathBuf> {
    build_archive(root, &Args::default())
}

/// Builds an image with the binary that tests use, and returns the archive's path.
pub(crate) fn build_dev(root: &Path) -> Result<PathBuf> {
    let output = crate::programs::target_dir(root).join("klamm-dev.tar");
    build_archive(root, &Args { profile: DEV.into(), output: Some(output), ..Args::default() })
}

fn build_archive(root: &Path, args: &Args) -> Result<PathBuf> {
    run(root, args)?;
    Ok(args.output(root))
}

impl Args {
    fn program(&self) -> &'static str {
        if self.example { "klamm-orders-go" } else { "klamm" }
    }

    fn output(&self, root: &Path) -> PathBuf {
        let name = format!("{}-{}.tar", self.program(), self.arch);
        self.output.clone().unwrap_or_else(|| crate::programs::target_dir(root).join(name))
    }
}

pub(crate) fn run(root: &Path, args: &Args) -> Result<()> {
    let binary = match (&args.binary, args.profile.as_str()) {
        (Some(binary), _) => binary.clone(),
        (None, _) if args.example => build_go(root, &args.arch)?,
        (None, DEV) => build_debug(root, &args.arch)?,
        (None, profile) => build(root, &args.arch, profile)?,
    };
    let size = fs::metadata(&binary).with_context(|| binary.display().to_string())?.len();
    let output = args.output(root);
    let name = args
        .name
        .clone()
        .unwrap_or_else(|| format!("{}:{}", args.program(), env!("CARGO_PKG_VERSION")));
    let archive = package(&name, &args.arch, args.program(), &binary)?;
    fs::write(&output, &archive).with_context(|| output.display().to_string())?;
    let mib = |bytes: u64| bytes as f64 / f64::from(1 << 20);
    println!(
        "{}: {} for {}, {:.1} MiB, of which the binary is {:.1}",
        output.display(),
        name,
        args.arch,
        mib(archive.len() as u64),
        mib(size)
    );
    Ok(())
}

/// The image archive of a binary.
pub(crate) fn package(name: &str, arch: &str, program: &str, binary: &Path) -> Result<Vec<u8>> {
    let mut header = [0; 20];
    fs::File::open(binary)
        .and_then(|mut file| std::io::Read::read_exact(&mut file, &mut header))
        .with_context(|| binary.display().to_string())?;
    let elf_machine = if arch == "arm64" { 183 } else { 62 };
    ensure!(
        header.starts_with(b"\x7fELF") && header[18] == elf_machine,
        "{} is not a Linux binary for {arch}",
        binary.display()
    );
    // `ldd` lists nothing for a static binary.
    let ldd_output =
        std::process::Command::new("ldd").arg(binary).output().context("cannot run ldd")?;
    let program = format!("usr/bin/{program}");
    archive(
        name,
        arch,
        &program,
        &files(&program, binary, &libraries(&String::from_utf8(ldd_output.stdout)?))?,
    )
}

/// Rust's name of the Linux target for an architecture.
pub(crate) fn target(arch: &str) -> &'static str {
    if arch == "arm64" { "aarch64-unknown-linux-gnu" } else { "x86_64-unknown-linux-gnu" }
}

/// Builds a static binary, because an image FROM scratch has no libraries.
pub(crate) fn build(root: &Path, arch: &str, profile: &str) -> Result<PathBuf> {
    if !cfg!(target_os = "linux") {
        bail!("this needs Linux; hint: run `docker build -f Containerfile .` or scripts/demo.sh");
    }
    let target = target(arch);
    let flags = "-C target-feature=+crt-static";
    let mut cargo = std::process::Command::new("cargo");
    cargo
        .args(["rustc", "--package=klamm", "--bin=klamm", "--profile", profile, "--target", target])
        .env(format!("CARGO_TARGET_{}_RUSTFLAGS", target.to_uppercase().replace('-', "_")), flags)
        .current_dir(root);
    if target.starts_with("aarch64") {
        let gcc = "aarch64-linux-gnu-gcc";
        cargo.env("CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER", gcc);
        cargo.env("CC_aarch64_unknown_linux_gnu", gcc);
    }
    if supports_packed_relocations() {
        // The binary is almost 3 MB smaller, and has that much less to read when it starts.
        cargo.args(["--", "-Clink-arg=-Wl,-z,pack-relative-relocs"]);
    }
    let status = cargo.status().context("cannot run cargo")?;
    ensure!(status.success(), "the binary could not be built: {status}");
    let binary = crate::programs::target_dir(root).join(target).join(profile).join("klamm");
    Ok(binary)
}

/// A static binary applies its own relocations, so only the glibc that it is linked with matters.
fn supports_packed_relocations() -> bool {
    const FIRST_MINOR_VERSION: u32 = 36;
    let Ok(output) = std::process::Command::new("getconf").arg("GNU_LIBC_VERSION").output() else {
        return false;
    };
    let version = String::from_utf8_lossy(&output.stdout);
    let minor = version.trim().strip_prefix("glibc 2.").and_then(|it| it.parse::<u32>().ok());
    minor.is_some_and(|minor| minor >= FIRST_MINOR_VERSION)
}

/// Builds the binary that tests use, and strips its symbols.
fn build_debug(root: &Path, arch: &str) -> Result<PathBuf> {
    let is_host_arch =
        matches!((arch, std::env::consts::ARCH), ("amd64", "x86_64") | ("arm64", "aarch64"));
    ensure!(is_host_arch, "--profile {DEV} only builds for this machine, not for {arch}");
    crate::suite::command(root, "cargo", &["build"])?;
    let unstripped = crate::programs::target_dir(root).join("debug/klamm");
    let binary = unstripped.with_file_name("klamm-stripped");
    let text = |path: &Path| path.to_str().map(str::to_owned).context("the path is not UTF-8");
    let strip = ["--strip-all", "-o", &text(&binary)?, &text(&unstripped)?];
    crate::suite::command(root, "strip", &strip)?;
    Ok(binary)
}

/// A shared library, or the dynamic loader.
struct Library {
    on_host: PathBuf,
    in_image: PathBuf,
}

/// Extracts the libraries from `ldd` output such as
/// `libm.so.6 => /lib/x86_64-linux-gnu/libm.so.6 (0x…)`.
///
/// The image has no `ld.so.cache`, so all go into the directory of libc, which the loader searches.
fn libraries(ldd_output: &str) -> Vec<Library> {
    let paths = || {
        ldd_output.lines().filter_map(|line| {
            let path = line.split_whitespace().find(|word| word.starts_with('/'))?;
            Some((Path::new(path), line.contains("=>")))
        })
    };
    let libc = paths().map(|(path, _)| path).find(|path| path.ends_with("libc.so.6"));
    let to_library = |(path, is_searched): (&Path, bool)| {
        let in_image = match (libc, path.file_name()) {
            (Some(libc), Some(name)) if is_searched => libc.with_file_name(name),
            _ => path.to_owned(),
        };
        Library { on_host: path.to_owned(), in_image }
    };
    paths().map(to_library).collect()
}

/// Builds the Go example as a static binary.
fn build_go(root: &Path, arch: &str) -> Result<PathBuf> {
    let binary = crate::programs::target_dir(root).join(format!("klamm-orders-go-{arch}"));
    let status = std::process::Command::new("go")
        .args(["build", "-trimpath", "-buildvcs=false", "-o"])
        .arg(&binary)
        .arg(".")
        .envs([("CGO_ENABLED", "0"), ("GOOS", "linux"), ("GOARCH", arch)])
        .current_dir(root.join("examples/orders-go"))
        .status()
        .context("cannot run go")?;
    ensure!(status.success(), "the example could not be built: {status}");
    Ok(binary)
}

/// Returns the mode and contents of the image's files, by path.
fn files(
    program: &str,
    binary: &Path,
    libraries: &[Library],
) -> Result<BTreeMap<String, (u32, Vec<u8>)>> {
    let read = |path: &Path| fs::read(path).with_context(|| path.display().to_string());
    let ca_bundle = fs::read(CA_BUNDLE)
        .with_context(|| format!("{CA_BUNDLE}; hint: install ca-certificates"))?;
    let mut files = BTreeMap::from([
        ("etc/passwd".to_owned(), (0o644, PASSWD.as_bytes().to_vec())),
        ("etc/ssl/certs/ca-certificates.crt".to_owned(), (0o644, ca_bundle)),
        (DEFAULT_SETTINGS_PATH[1..].to_owned(), (0o644, DEFAULT_SETTINGS.into())),
        (program.to_owned(), (0o755, read(binary)?)),
    ]);
    for library in libraries {
        let path = library.in_image.to_str().context("a library's path is not UTF-8")?;
        files.insert(path.trim_start_matches('/').to_owned(), (0o755, read(&library.on_host)?));
    }
    Ok(files)
}

/// Builds the tar archive of an image with one layer.
fn archive(
    name: &str,
    arch: &str,
    program: &str,
    files: &BTreeMap<String, (u32, Vec<u8>)>,
) -> Result<Vec<u8>> {
    let layer = layer(files)?;
    let layer_digest = digest(&layer);
    let mut config = json!({
        "architecture": arch,
        "os": "linux",
        "created": "1970-01-01T00:00:00Z",
        "config": {
            "User": "65532:65532",
            "Entrypoint": [format!("/{program}")],
            "Env": VARIABLES,
            "WorkingDir": "/",
        },
        "rootfs": { "type": "layers", "diff_ids": [format!("sha256:{layer_digest}")] },
    });
    if program == KLAMM {
        config["config"]["Cmd"] = json!(DEFAULT_ARGUMENTS);
    }
    let config = serde_json::to_vec(&config)?;
    let config_digest = digest(&config);
    let descriptor = |media: &str, digest: &str, size: usize| json!({ "mediaType": media, "digest": format!("sha256:{digest}"), "size": size });
    let manifest = json!({
        "schemaVersion": 2,
        "mediaType": "application/vnd.oci.image.manifest.v1+json",
        "config": descriptor("application/vnd.oci.image.config.v1+json", &config_digest, config.len()),
        "layers": [descriptor("application/vnd.oci.image.layer.v1.tar", &layer_digest, layer.len())],
    });
    let manifest = serde_json::to_vec(&manifest)?;
    let manifest_digest = digest(&manifest);
    let mut entry =
        descriptor("application/vnd.oci.image.manifest.v1+json", &manifest_digest, manifest.len());
    entry["platform"] = json!({ "architecture": arch, "os": "linux" });
    let (_, tag) = name.rsplit_once(':').context("the image name must end with :TAG")?;
    entry["annotations"] = json!({
        // The image name for containerd and Docker.
        "io.containerd.image.name": reference(name),
        "org.opencontainers.image.ref.name": tag,
    });
    let index = json!({ "schemaVersion": 2, "manifests": [entry] });
    let blob = |digest: &str| format!("blobs/sha256/{digest}");
    let docker: Value = json!([{
        "Config": blob(&config_digest),
        "RepoTags": [name],
        "Layers": [blob(&layer_digest)],
    }]);
    let parts: [(String, Vec<u8>); 6] = [
        ("oci-layout".to_owned(), br#"{"imageLayoutVersion":"1.0.0"}"#.to_vec()),
        ("index.json".to_owned(), serde_json::to_vec(&index)?),
        ("manifest.json".to_owned(), serde_json::to_vec(&docker)?),
        (blob(&config_digest), config),
        (blob(&manifest_digest), manifest),
        (blob(&layer_digest), layer),
    ];
    let mut tar = tar::Builder::new(Vec::new());
    for (path, bytes) in &parts {
        append(&mut tar, path, 0o644, bytes)?;
    }
    Ok(tar.into_inner()?)
}

/// Expands an image name with Docker's default registry and namespace.
fn reference(name: &str) -> String {
    match name.split_once('/') {
        Some((host, _)) if host.contains(['.', ':']) => name.to_owned(),
        Some(_) => format!("docker.io/{name}"),
        None => format!("docker.io/library/{name}"),
    }
}

fn layer(files: &BTreeMap<String, (u32, Vec<u8>)>) -> Result<Vec<u8>> {
    let mut tar = tar::Builder::new(Vec::new());
    let mut dirs: Vec<String> = Vec::new();
    for path in files.keys() {
        for (index, _) in path.match_indices('/') {
            let dir = format!("{}/", &path[..index]);
            if !dirs.contains(&dir) {
                dirs.push(dir);
            }
        }
    }
    for dir in dirs {
        append_dir(&mut tar, &dir, 0o755)?;
    }
    append_dir(&mut tar, "tmp/", 0o1777)?;
    // A new Docker volume inherits the permissions of its mount point.
    append_dir(&mut tar, "data/", 0o1777)?;
    // `klamm up` keeps its data in `.klamm` under the working directory.
    let mut link = tar::Header::new_gnu();
    link.set_entry_type(tar::EntryType::Symlink);
    link.set_mode(0o777);
    link.set_size(0);
    tar.append_link(&mut link, ".klamm", "data")?;
    for (path, (mode, bytes)) in files {
        append(&mut tar, path, *mode, bytes)?;
    }
    Ok(tar.into_inner()?)
}

pub(crate) fn append(
    tar: &mut tar::Builder<Vec<u8>>,
    path: &str,
    mode: u32,
    bytes: &[u8],
) -> Result<()> {
    let mut header = tar::Header::new_gnu();
    header.set_mode(mode);
    header.set_size(bytes.len() as u64);
    Ok(tar.append_data(&mut header, path, bytes)?)
}

fn append_dir(tar: &mut tar::Builder<Vec<u8>>, path: &str, mode: u32) -> Result<()> {
    let mut header = tar::Header::new_gnu();
    header.set_entry_type(tar::EntryType::Directory);
    header.set_mode(mode);
    header.set_size(0);
    Ok(tar.append_data(&mut header, path, std::io::empty())?)
}

pub(crate) fn digest(bytes: &[u8]) -> String {
    let mut text = String::new();
    for byte in Sha256::digest(bytes) {
        text.push_str(&format!("{byte:02x}"));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample_archive() -> Vec<u8> {
        let files = BTreeMap::from([("usr/bin/klamm".to_owned(), (0o755, b"binary".to_vec()))]);
        archive("klamm:1", "amd64", "usr/bin/klamm", &files).expect("the archive is built")
    }

    #[test]
    fn archive_is_reproducible() {
        assert_eq!(digest(&sample_archive()), digest(&sample_archive()));
    }

    #[test]
    fn digests_match_their_blobs() {
        let bytes = sample_archive();
        let mut tar = tar::Archive::new(bytes.as_slice());
        let mut parts = BTreeMap::new();
        for entry in tar.entries().expect("an archive") {
            let mut entry = entry.expect("an entry");
            let path = entry.path().expect("a path").display().to_string();
            let mut content = Vec::new();
            std::io::copy(&mut entry, &mut content).expect("the entry is readable");
            parts.insert(path, content);
        }
        for (path, content) in parts.iter().filter(|(path, _)| path.starts_with("blobs/")) {
            assert_eq!(*path, format!("blobs/sha256/{}", digest(content)));
        }
        let docker: Value = serde_json::from_slice(&parts["manifest.json"]).expect("JSON");
        assert!(parts.contains_key(docker[0]["Layers"][0].as_str().expect("a layer")));
        assert!(parts.contains_key(docker[0]["Config"].as_str().expect("a config")));
    }

    #[test]
    fn image_names_expand_to_full_references() {
        assert_eq!(reference("klamm:1"), "docker.io/library/klamm:1");
        assert_eq!(reference("acme/klamm:1"), "docker.io/acme/klamm:1");
        assert_eq!(reference("ghcr.io/acme/klamm:1"), "ghcr.io/acme/klamm:1");
    }

    #[test]
    fn libraries_are_parsed_from_ldd_output() {
        let ldd_output = "\tlinux-vdso.so.1 (0x7ffd)\n\tlibgcc_s.so.1 => /opt/gcc/libgcc_s.so.1 (0x7f)\n\tlibc.so.6 => /lib/x/libc.so.6 (0x7f)\n\t/lib64/ld.so.2 (0x7f)\n";
        let paths: Vec<String> =
            libraries(ldd_output).iter().map(|it| it.in_image.display().to_string()).collect();
        assert_eq!(paths, ["/lib/x/libgcc_s.so.1", "/lib/x/libc.so.6", "/lib64/ld.so.2"]);
    }

    #[test]
    fn the_containerfile_has_the_same_defaults() {
        let containerfile = include_str!("../../Containerfile");
        assert!(containerfile.contains(&format!("\nCMD {DEFAULT_ARGUMENTS:?}\n")));
        assert!(containerfile.contains(&format!("\nENV {}\n", VARIABLES.join(" "))));
        assert!(containerfile.contains("ln -s data /image/.klamm"));
    }

    #[test]
    fn passwd_contains_the_pod_user() {
        assert!(PASSWD.contains(":65532:65532:"));
    }
}
