//! Creates a Git repository for `drover up` from the built-in example or from a plain directory.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};

use super::demo;
use crate::output::{self, shell_quote};

/// The path and content of each file in `examples/retail`.
const FILES: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/example.rs"));
pub const BRANCH: &str = "main";
/// The file that `drover up` suggests editing, because a change to it deploys quickly.
const FILE_TO_EDIT: &str = "storefront/config.yaml";
/// The only bundle of the example that needs Helm.
const CHART_BUNDLE: &str = "checkout";
/// Git settings for the generated repository, so that commits work without the user's identity or signing key.
const AUTHOR: &[(&str, &str)] =
    &[("user.name", "Drover example"), ("user.email", "example@drover.invalid"), ("commit.gpgsign", "false")];

/// Whether `path` is a directory but not a Git repository, bare or otherwise.
#[must_use]
pub fn is_plain(path: &Path) -> bool {
    path.is_dir() && !path.join(".git").exists() && !path.join("HEAD").exists()
}

/// The generated repository.
pub struct Example {
    repository: PathBuf,
}

impl Example {
    pub(super) fn open(repository: &Path) -> Self {
        Self { repository: repository.to_path_buf() }
    }

    /// Creates a repository and commits `files`, or the built-in example. An existing repository is left unchanged,
    /// because it may contain the user's commits.
    pub fn create(repository: &Path, files: Option<&Path>, has_helm: impl FnOnce() -> bool) -> Result<Self> {
        let example = Self::open(repository);
        if repository.join(".git").exists() {
            return Ok(example);
        }
        fs::create_dir_all(repository).with_context(|| format!("cannot create {}", repository.display()))?;
        match files {
            Some(folder) => copy(folder, repository)?,
            None => {
                for (name, content) in FILES {
                    write(&repository.join(name), content)?;
                }
            }
        }
        let chart = repository.join(CHART_BUNDLE);
        if demo::is_example(repository) && chart.join("chart/Chart.yaml").is_file() && !has_helm() {
            fs::remove_dir_all(&chart).with_context(|| format!("cannot remove {}", chart.display()))?;
            output::write_stderr(&format!(
                "The chart {CHART_BUNDLE:?} is left out. To get it, install Helm (https://helm.sh) and start a new demo."
            ));
        }
        demo::add_mirrors(repository)?;
        // Build the repository in `.git.new` and rename it last, so that an interrupted run leaves no partial `.git`.
        let git_dir = format!("--separate-git-dir={}", repository.join(".git.new").display());
        example.git(&["init", "--quiet", "--initial-branch", BRANCH, &git_dir])?;
        fs::remove_file(repository.join(".git")).context("cannot move the new repository into place")?;
        let git_flags = ["--git-dir=.git.new", "--work-tree=."];
        for (name, value) in AUTHOR {
            example.git(&[&git_flags[..], &["config", name, value]].concat())?;
        }
        example.git(&[&git_flags[..], &["add", "--all", "--", ".", ":!.git.new"]].concat())?;
        example.git(&[&git_flags[..], &["commit", "--quiet", "--message", "Initial commit"]].concat())?;
        fs::rename(repository.join(".git.new"), repository.join(".git"))
            .context("cannot move the new repository into place")?;
        Ok(example)
    }

    /// A file to edit, and the command that commits the edit.
    #[must_use]
    pub fn hint(&self) -> (PathBuf, String) {
        let file = self.repository.join(FILE_TO_EDIT);
        let (file, message) =
            if file.exists() { (file, "Change the banner") } else { (self.repository.clone(), "Try a change") };
        (file, format!("git -C {} commit -am \"{message}\"", shell_quote(&self.repository)))
    }

    /// Runs Git in the repository, and returns its trimmed output.
    pub(super) fn git(&self, arguments: &[&str]) -> Result<String> {
        let mut command = Command::new("git");
        command.current_dir(&self.repository).args(arguments);
        // Ignore the user's Git configuration, such as hooks and commit signing.
        command.env("GIT_CONFIG_NOSYSTEM", "1").env("GIT_CONFIG_GLOBAL", "/dev/null");
        command.env_remove("GIT_DIR").env_remove("GIT_WORK_TREE").env_remove("GIT_INDEX_FILE");
        let output = command
            .output()
            .context("cannot run git, which `drover up` needs to create its repository; install Git")?;
        if !output.status.success() {
            bail!("`git {}` failed: {}", arguments.join(" "), String::from_utf8_lossy(&output.stderr).trim());
        }
        Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    }
}

fn write(path: &Path, content: &[u8]) -> Result<()> {
    let write = || {
        fs::create_dir_all(path.parent().unwrap_or(path))?;
        fs::write(path, content)
    };
    write().with_context(|| format!("cannot write {}", path.display()))
}

fn copy(from: &Path, to: &Path) -> Result<()> {
    let entries = fs::read_dir(from).with_context(|| format!("cannot read {}", from.display()))?;
    for entry in entries {
        let entry = entry.with_context(|| format!("cannot read {}", from.display()))?;
        let (path, target) = (entry.path(), to.join(entry.file_name()));
        if entry.file_name() == ".git" {
            continue;
        }
        if path.is_dir() {
            copy(&path, &target)?;
        } else {
            let content = fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
            write(&target, &content)?;
            // A playbook may run a script, and Git records this bit.
            if path.metadata().is_ok_and(|found| found.permissions().mode() & 0o100 != 0) {
                let marked = fs::set_permissions(&target, fs::Permissions::from_mode(0o755));
                marked.with_context(|| format!("cannot write {}", target.display()))?;
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

    use super::*;

    fn git(folder: &Path, arguments: &[&str]) -> String {
        let output = Command::new("git").current_dir(folder).args(arguments).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    }

    #[test]
    fn distinguishes_plain_directory_from_repository() {
        let folder = tempfile::tempdir().unwrap();
        assert!(is_plain(folder.path()));
        assert!(!is_plain(Path::new("https://git.example.com/acme/fleet.git")));
        assert!(!is_plain(&folder.path().join("elsewhere")));
        git(folder.path(), &["init", "--quiet", "--bare", "bare"]);
        assert!(!is_plain(&folder.path().join("bare")));
        git(folder.path(), &["init", "--quiet"]);
        assert!(!is_plain(folder.path()));
    }

    #[test]
    fn commits_example_and_keeps_later_commits() {
        let folder = tempfile::tempdir().unwrap();
        let repository = folder.path().join("source");
        let (file, _) = Example::create(&repository, None, || true).unwrap().hint();
        assert_eq!(git(&repository, &["status", "--porcelain"]), "");
        assert_eq!(git(&repository, &["log", "--format=%an", "main"]), "Drover example");
        assert_eq!(git(&repository, &["ls-files"]).lines().count(), FILES.len());
        let text = fs::read_to_string(&file).unwrap();
        assert!(text.contains("banner: "), "the suggested commit message mentions a banner");
        fs::write(&file, text.replace("Welcome", "Hello")).unwrap();
        git(&repository, &["commit", "-qam", "Change the banner"]);
        Example::create(&repository, None, || true).unwrap();
        assert_eq!(git(&repository, &["rev-list", "--count", "main"]), "2");
    }

    #[test]
    fn copies_directory_instead_of_example() {
        let folder = tempfile::tempdir().unwrap();
        let files = folder.path().join("files");
        write(&files.join("a/b.yaml"), b"x: 1\n").unwrap();
        let repository = folder.path().join("source");
        Example::create(&repository, Some(&files), || false).unwrap();
        assert_eq!(git(&repository, &["ls-files"]), "a/b.yaml");
    }
}
