//! Installs one program from one source into a folder.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail};

use crate::pins::{self, Module, Program, Source};
use crate::{process, tools};

/// Holds the files that a program built from source reads at run time.
pub(crate) const DATA_DIR: &str = "data";
pub(crate) const KWOK_STAGES: &str = "stages.yaml";

pub(crate) fn install(program: Program, source: Source, folder: &Path) -> Result<()> {
    let work = tempfile::tempdir().context("cannot create a folder to build in")?;
    let work = work.path();
    match source {
        Source::Path => bail!("{} is not on PATH", program.file_name()),
        Source::Conda(package) => create_conda_environment(&[package], folder),
        Source::Debian(packages) => unpack_debian(packages, work, folder),
        Source::DebianChromium => unpack_chromium(work, folder),
        Source::Go(module, package) => build_go(program, module, package, work, &folder.join("bin")),
        Source::GoInstall(package) => {
            let mut command = go(work);
            command.args(["install", package]).env("GOBIN", folder.join("bin"));
            run(command).map(drop)
        }
        Source::Cargo(package) => {
            let mut command = Command::new("cargo");
            command.args(["install", "--locked", "--debug", package, "--root"]).arg(folder);
            command.arg("--target-dir").arg(work).env("CARGO_PROFILE_DEV_DEBUG", "false");
            run(command).map(drop)
        }
        Source::Pip(package) => {
            let mut create = Command::new("python3");
            create.args(["-m", "venv"]).arg(folder);
            run(create)?;
            let mut command = Command::new(folder.join("bin/pip"));
            command.args(["install", "--quiet"]).args(package.split(' '));
            run(command).map(drop)
        }
    }
}

pub(crate) fn create_conda_environment(packages: &[impl AsRef<OsStr>], folder: &Path) -> Result<()> {
    let mut command = Command::new("micromamba");
    command.args(["create", "--yes", "--quiet", "--override-channels", "--channel", "conda-forge"]).args(packages);
    command.arg("--prefix").arg(folder);
    run(command).map(drop)
}

fn unpack_debian(packages: &[&str], work: &Path, folder: &Path) -> Result<()> {
    download_and_unpack(&["download", &format!("^({})$", packages.join("|"))], work, folder)
}

/// Starts the unpacked Chromium with the libraries and fonts that were unpacked beside it.
const CHROMIUM_WRAPPER: &str = r#"#!/bin/sh
root=$(dirname "$(dirname "$0")")
for dir in "$root"/lib/*-gnu "$root"/usr/lib/*-gnu "$root"/usr/lib/*-gnu/pulseaudio "$root/usr/lib/chromium"; do
  export LD_LIBRARY_PATH="$dir${LD_LIBRARY_PATH:+:$LD_LIBRARY_PATH}"
done
[ -e /etc/fonts/fonts.conf ] || export FONTCONFIG_PATH="$root/etc/fonts" XDG_DATA_HOME="$root/usr/share"
exec "$root/usr/lib/chromium/chromium" "$@"
"#;

fn unpack_chromium(work: &Path, folder: &Path) -> Result<()> {
    let archives = format!("Dir::Cache::Archives={}", work.display());
    let download = ["install", "--download-only", "--reinstall", "--yes", "--no-install-recommends"];
    let options = ["-o", &archives, "-o", "Debug::NoLocking=1", "chromium", "chromium-common"];
    fs::create_dir_all(work.join("partial"))?;
    download_and_unpack(&[&download[..], &options].concat(), work, folder).with_context(|| {
        format!("cannot unpack Debian's Chromium; install one and set {}", tools::CHROMIUM_VARIABLE)
    })?;
    let wrapper = folder.join("bin/chromium");
    fs::create_dir_all(folder.join("bin"))?;
    fs::write(&wrapper, CHROMIUM_WRAPPER)?;
    Ok(fs::set_permissions(wrapper, fs::Permissions::from_mode(0o755))?)
}

/// Uses private package lists, so it needs no root and leaves the system unchanged.
fn download_and_unpack(download: &[&str], work: &Path, folder: &Path) -> Result<()> {
    fs::create_dir_all(work.join("lists/partial"))?;
    for args in [&["update"][..], download] {
        let mut command = Command::new("apt-get");
        command.current_dir(work).args(args);
        command.arg("-o").arg(format!("Dir::State::Lists={}/lists", work.display()));
        command.arg("-o").arg(format!("Dir::Cache={}", work.display()));
        run(command)?;
    }
    let files = fs::read_dir(work)?.flatten().map(|entry| entry.path());
    let archives: Vec<_> = files.filter(|path| path.extension().is_some_and(|extension| extension == "deb")).collect();
    if archives.is_empty() {
        bail!("apt-get downloaded no package");
    }
    for archive in archives {
        let mut command = Command::new("dpkg-deb");
        command.arg("--extract").arg(archive).arg(folder);
        run(command)?;
    }
    Ok(())
}

fn build_go(program: Program, module: &Module, package: &str, work: &Path, bin: &Path) -> Result<()> {
    let data = bin.join(DATA_DIR);
    fs::create_dir_all(&data)?;
    // These are large and do little in a test, so they are not optimized.
    let quick = [("CGO_ENABLED", "0"), ("GOFLAGS", "-mod=readonly '-gcflags=all=-N -l'")];
    let env: &[_] = if Program::OPERATORS_ONLY.contains(&program) { &quick } else { &[] };
    compile_go(module, package, work, &bin.join(program.file_name()), env)?;
    for (_, name, folder, cached) in pins::MANIFESTS.iter().filter(|(owner, ..)| *owner == program) {
        copy_folder(&module_source(work, name)?.join(folder), &data.join(cached))?;
    }
    match program {
        Program::Kwok => {
            let (name, folder) = pins::STAGES;
            let mut kustomize = Command::new(tools::program(Program::Kustomize)?);
            kustomize.arg("build").arg(module_source(work, name)?.join(folder));
            fs::write(data.join(KWOK_STAGES), run(kustomize)?).context("cannot write kwok's stages")
        }
        // Copied, because Go's module cache may be emptied at any time.
        Program::Gitea => {
            let (name, folders) = pins::GITEA_FILES;
            let source = module_source(work, name)?;
            folders.iter().try_for_each(|folder| copy_folder(&source.join(folder), &data.join(folder)))
        }
        _ => Ok(()),
    }
}

pub(crate) fn compile_go(module: &Module, package: &str, work: &Path, out: &Path, env: &[(&str, &str)]) -> Result<()> {
    fs::write(work.join("go.mod"), module.go_mod)?;
    fs::write(work.join("go.sum"), module.go_sum)?;
    let mut command = go(work);
    command.args(["build", "-buildvcs=false", "-trimpath", "-tags", module.tags, "-ldflags", &module.ldflags()]);
    command.arg("-o").arg(out).arg(package).envs(env.iter().copied());
    run(command).map(drop).context("the Go build failed; modules come through the proxy that `go env GOPROXY` names")
}

/// Copies a tree. Folders become writable, unlike those in Go's cache, so that they can be removed.
fn copy_folder(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_folder(&entry.path(), &target)?;
        } else {
            fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}

/// The folder with the source of a module's dependency.
fn module_source(work: &Path, name: &str) -> Result<PathBuf> {
    let mut list = go(work);
    list.args(["list", "-m", "-f", "{{.Dir}}", name]);
    let source = run(list).with_context(|| format!("cannot find the source of {name}"))?;
    Ok(source.trim().into())
}

/// A `go` command that uses exactly the pinned modules, whatever the user's settings.
fn go(dir: &Path) -> Command {
    let mut command = Command::new("go");
    command.current_dir(dir).env("GOTOOLCHAIN", "local").env("GOWORK", "off").env("GOFLAGS", "-mod=readonly");
    command
}

/// Runs a command and returns its stdout. Fails on a non-zero exit status.
pub(crate) fn run(mut command: Command) -> Result<String> {
    let program = command.get_program().to_string_lossy().into_owned();
    // Use `spawn`, so that a long build dies with this process.
    let child = process::spawn({
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    })?;
    let output = child.wait_with_output().with_context(|| format!("cannot read what {program} prints"))?;
    if !output.status.success() {
        bail!("{program}: {}\n{}", output.status, process::last_lines(&String::from_utf8_lossy(&output.stderr)));
    }
    String::from_utf8(output.stdout).with_context(|| format!("{program} printed something other than text"))
}
