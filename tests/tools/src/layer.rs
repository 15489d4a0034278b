//! Builds an image layer from pinned conda-forge packages, because the test node can pull no public image.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};
use sha2::{Digest as _, Sha256};

use crate::{install, tools};

/// The `PATH` of an image that has such a layer on top of BusyBox.
pub const PATH: &str = "/opt/conda/sbin:/opt/conda/bin:/bin";
/// The unprivileged user and group that the layer defines.
pub const USER: &str = "999:999";

const PREFIX: &str = "opt/conda";
const PASSWD: &str = "root:x:0:0::/:/bin/sh\napp:x:999:999::/tmp:/bin/sh\n";
const ARCHIVE: &str = "layer.tar.gz";

/// A cached archive with some files of these packages under `/opt/conda`, and the libraries that those files load.
/// `paths` are Bash patterns, relative to that folder.
pub fn from_conda(packages: &[String], paths: &[String]) -> Result<PathBuf> {
    let digest = Sha256::digest([packages, paths].concat().join("\0"));
    let folder = tools::cached(&format!("layer-{}", hex::encode(&digest[..8])), |folder| {
        fs::create_dir_all(folder)?;
        let work = tempfile::tempdir_in(folder.canonicalize()?)?;
        let installed = work.path().join("installed");
        let root = work.path().join("root");
        install::create_conda_environment(packages, &installed)?;
        fs::create_dir_all(root.join(PREFIX))?;
        // Python's bytecode is valid only while its source keeps its modification time.
        bash(&installed, &format!("cp -RLp --parents {} ../root/{PREFIX}", paths.join(" ")))?;
        // The programs contain the folder in which they were installed.
        symlink(Path::new("/").join(PREFIX), with_parent(root.join(installed.strip_prefix("/")?))?)?;
        copy_libraries(&installed, paths, &root)?;
        fs::write(with_parent(root.join("etc/passwd"))?, PASSWD)?;
        // A cache under /tmp must not take away the mode of the image's /tmp.
        bash(&root, "chmod -R a+rX . && mkdir -p tmp && chmod 1777 tmp")?;
        bash(&root, &format!("tar --create --owner=0 --group=0 . | gzip --fast > ../../{ARCHIVE}")).map(drop)
    })?;
    Ok(folder.join(ARCHIVE))
}

/// The C library and the loader come from this machine.
fn copy_libraries(installed: &Path, paths: &[String], root: &Path) -> Result<()> {
    // ldd also fails for a script.
    let script = format!(r"find -L {} -type f \( -executable -o -name '*.so' \) -exec ldd {{}} \;", paths.join(" "));
    for library in bash(installed, &script)?.split_whitespace().map(Path::new).filter(|word| word.is_absolute()) {
        let target = match library.strip_prefix(installed) {
            Ok(relative) => root.join(PREFIX).join(relative),
            Err(_) => root.join(library.strip_prefix("/")?),
        };
        if !target.exists() {
            fs::copy(library, with_parent(target)?).with_context(|| format!("cannot copy {}", library.display()))?;
        }
    }
    Ok(())
}

fn with_parent(path: PathBuf) -> Result<PathBuf> {
    fs::create_dir_all(path.parent().context("the path has no parent")?)?;
    Ok(path)
}

fn bash(dir: &Path, script: &str) -> Result<String> {
    let mut command = Command::new("bash");
    command.current_dir(dir).args(["-o", "pipefail", "-c", script]);
    install::run(command)
}
