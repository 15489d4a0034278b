//! Packages built programs as an archive, two OCI images and the Helm charts, with checksums. `make dist` runs it.

mod archive;
mod debian;
mod image;

use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, bail, ensure};
use clap::Parser;
use tests_tools::{Program, fleet, tools};

use archive::{Archive, sha256};

const VERSION: &str = env!("CARGO_PKG_VERSION");
const SPOKE_IMAGE_BYTES_MAX: usize = 20_000_000;
const CHECKSUMS: &str = "SHA256SUMS";

#[derive(Parser)]
#[command(about)]
struct Arguments {
    /// The Rust targets that the programs were built for. With several, each image also gets an index of them all.
    #[arg(long, required = true, num_args = 1..)]
    targets: Vec<String>,
    /// Cargo's target directory
    #[arg(long)]
    target_dir: PathBuf,
    /// The folder to write to. Packages for other architectures stay in it.
    #[arg(long)]
    out: PathBuf,
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let out = &arguments.out;
    fs::create_dir_all(out).with_context(|| format!("cannot create {}", out.display()))?;
    let write = |name: &str, arch: &str, suffix: &str, bytes: Vec<u8>| {
        let path = out.join(format!("{name}-{VERSION}-linux-{arch}.{suffix}"));
        fs::write(&path, bytes).with_context(|| format!("cannot write {}", path.display()))
    };
    let (mut spokes, mut hubs) = (Vec::new(), Vec::new());
    for target in &arguments.targets {
        let arch = match target.as_str() {
            "x86_64-unknown-linux-gnu" => "amd64",
            "aarch64-unknown-linux-gnu" => "arm64",
            other => bail!("cannot package {other}; use x86_64-unknown-linux-gnu or aarch64-unknown-linux-gnu"),
        };
        let built = |path: &str| read(&arguments.target_dir.join(target).join(path));
        let (cli, hub, spoke) = (built("release/drover")?, built("release/drover-hub")?, built("spoke/drover-spoke")?);
        write(
            "drover",
            arch,
            "tar.gz",
            programs(&[("drover", &cli), ("drover-hub", &hub), ("drover-spoke", &spoke)])?,
        )?;
        let layer = layer(&[("drover-spoke", &spoke)])?;
        let size = layer.len();
        ensure!(size < SPOKE_IMAGE_BYTES_MAX, "the unpacked spoke image has {size} bytes, over the limit of 20 MB");
        spokes.push((arch, vec![layer]));
        hubs.push((arch, hub_layers(arch, &hub, &cli)?));
    }
    for (name, images) in [("drover-spoke", spokes), ("drover-hub", hubs)] {
        for (arch, layers) in &images {
            write(name, arch, "oci.tar", image::build(name, VERSION, arch, layers)?)?;
        }
        if images.len() > 1 {
            write(name, "multi", "oci.tar", image::build_index(name, VERSION, &images)?)?;
        }
    }

    let mut helm = Command::new(tools::program(Program::Helm)?);
    helm.args(["package", "deploy/charts/drover-hub", "deploy/charts/drover-spoke", "--destination"]).arg(out);
    helm.args(["--version", VERSION, "--app-version", VERSION]);
    fleet::run(helm)?;
    write_checksums(out)
}

fn read(path: &Path) -> Result<Vec<u8>> {
    fs::read(path).with_context(|| format!("cannot read {}", path.display()))
}

fn programs(files: &[(&str, &[u8])]) -> Result<Vec<u8>> {
    let mut archive = Archive::default();
    for (name, bytes) in files {
        archive.file(&format!("drover-{VERSION}/{name}"), 0o755, bytes)?;
    }
    for (name, path) in [
        ("LICENSE", "LICENSE"),
        ("drover-hub.service", "deploy/systemd/drover-hub.service"),
        ("drover-spoke.service", "deploy/systemd/drover-spoke.service"),
    ] {
        archive.file(&format!("drover-{VERSION}/{name}"), 0o644, &read(Path::new(path))?)?;
    }
    archive::gzip(&archive.finish()?)
}

fn layer(programs: &[(&str, &[u8])]) -> Result<Vec<u8>> {
    let mut archive = Archive::default();
    for (name, bytes) in programs {
        archive.file(&format!("usr/local/bin/{name}"), 0o755, bytes)?;
    }
    archive.finish()
}

/// The layers that change least come first.
fn hub_layers(arch: &str, hub: &[u8], cli: &[u8]) -> Result<image::Layers> {
    let base = debian::layer(arch, &[hub, cli])?;
    let helm = read(&tools::program_for(Program::Helm, arch)?)?;
    let kustomize = read(&tools::program_for(Program::Kustomize, arch)?)?;
    let renderers = layer(&[("helm", &helm), ("kustomize", &kustomize)])?;
    Ok(vec![base, renderers, layer(&[("drover-hub", hub), ("drover", cli)])?])
}

/// Writes the file that `sha256sum --check` reads, and lists the packages.
fn write_checksums(out: &Path) -> Result<()> {
    let mut names: Vec<String> = Vec::new();
    for entry in fs::read_dir(out)? {
        names.push(entry?.file_name().to_string_lossy().into_owned());
    }
    names.retain(|name| name.starts_with("drover-") && out.join(name).is_file());
    names.sort();
    let mut lines = String::new();
    for name in names {
        let bytes = read(&out.join(&name))?;
        lines.push_str(&format!("{}  {name}\n", sha256(&bytes)));
        writeln!(std::io::stdout(), "{:>9} kB  {}", bytes.len().div_ceil(1_000), out.join(name).display())?;
    }
    fs::write(out.join(CHECKSUMS), lines).with_context(|| format!("cannot write {CHECKSUMS} in {}", out.display()))
}
