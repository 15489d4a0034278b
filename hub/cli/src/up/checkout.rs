//! Follows a local Git checkout for `drover up`: its branch, and the edits that the hub cannot see.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use tokio::process::Command;
use tokio::time::Instant;

const CHECK_INTERVAL: Duration = Duration::from_secs(2);

pub(super) struct Checkout {
    repository: PathBuf,
    pub(super) branch: String,
    next_check: Instant,
    has_edits: bool,
}

impl Checkout {
    /// `None` unless the source is a local repository whose HEAD is a branch with a commit.
    pub(super) async fn open(source: &str) -> Option<Self> {
        let repository = Some(PathBuf::from(source)).filter(|path| path.is_absolute())?;
        git(&repository, &["rev-parse", "--verify", "--quiet", "HEAD"]).await?;
        let head = git(&repository, &["symbolic-ref", "--quiet", "HEAD"]).await?;
        let branch = head.trim_end().strip_prefix("refs/heads/")?.to_owned();
        Some(Self { repository, branch, next_check: Instant::now(), has_edits: false })
    }

    /// A message each time that the checkout begins to have uncommitted changes below `path`.
    pub(super) async fn new_edits(&mut self, path: Option<&str>, work_dir: &Path) -> Option<String> {
        if Instant::now() < self.next_check {
            return None;
        }
        let status =
            git(&self.repository, &["status", "--porcelain", "-z", "--no-renames", "--", path.unwrap_or(".")]).await;
        self.next_check = Instant::now() + CHECK_INTERVAL;
        let (status, work_dir) = (status?, work_dir.canonicalize().ok()?);
        let mut files = status.split_terminator('\0').filter_map(|entry| entry.get(3..));
        let first = files.find(|file| !work_dir.starts_with(self.repository.join(file)));
        let had_edits = std::mem::replace(&mut self.has_edits, first.is_some());
        let first = proto_model::printable::line(first?);
        (!had_edits)
            .then(|| format!("The checkout has uncommitted changes, such as {first}. Only commits are deployed."))
    }
}

/// Its output; `None` if it fails, as `status` does in a bare repository.
async fn git(repository: &Path, arguments: &[&str]) -> Option<String> {
    let mut command = Command::new("git");
    // A lock on the index would fail the user's own commit.
    command.current_dir(repository).args(["--no-optional-locks", "--literal-pathspecs"]).args(arguments);
    command.env_remove("GIT_DIR").env_remove("GIT_WORK_TREE").env_remove("GIT_INDEX_FILE");
    let output = command.stdin(Stdio::null()).kill_on_drop(true).output().await.ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}
