//! Loads a commit of a local Git repository the way the hub would read it.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, bail};
use hub_desired::source::inventory::Inventory;
use hub_desired::source::tree::is_declaration;
use hub_render::Renderer;
use hub_render::worktree::{Loader, SourceRole, Worktree};

/// The location of a directory within its Git repository.
#[derive(Debug)]
pub struct RepoPath {
    /// The directory that contains `.git`.
    pub repository: PathBuf,
    /// Relative to `repository`; empty for the repository root.
    pub path: String,
}

/// Finds the Git repository that contains `folder`.
pub fn locate(folder: &Path) -> Result<RepoPath> {
    let folder = folder.canonicalize().with_context(|| format!("cannot read {}", folder.display()))?;
    for above in folder.ancestors() {
        if above.join(".git").exists() {
            let path = folder.strip_prefix(above).unwrap_or(Path::new("")).to_string_lossy().into_owned();
            return Ok(RepoPath { repository: above.to_owned(), path });
        }
    }
    bail!("{} is not in a Git repository; pass a directory of a Git checkout with --source", folder.display())
}

/// The commit of the branch that the current one tracks. It asks Git, because the hub's reader ignores user configuration.
pub fn upstream(repo: &RepoPath) -> Result<String> {
    let output = Command::new("git").current_dir(&repo.repository).args(["rev-parse", "@{upstream}"]).output();
    let output = output.context("cannot start git to find the upstream branch; install it, or pass --against")?;
    let commit = output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned());
    commit.context("the checkout has no upstream branch; name the merge target, as in `--against main`")
}

/// The commit that is checked out in the current directory.
pub async fn head() -> Result<String> {
    let advice = "HEAD needs a Git checkout with a commit; run the command in one, or pass the commit's id";
    let repo = locate(Path::new(".")).ok().context(advice)?;
    hub_git::resolve(&repo.repository, "HEAD").await.ok().context(advice)
}

/// Resolves `reference` and loads that commit as a hub would after reading `before`. Also returns the commit id.
pub async fn load(
    repo: &RepoPath,
    reference: &str,
    role: &SourceRole,
    before: Option<&Worktree>,
    renderer: &Renderer,
) -> Result<(String, Worktree)> {
    let last = before.map(Worktree::catalog);
    let explain = |error: hub_git::ReadError| anyhow::Error::msg(error.in_checkout(&repo.repository));
    let commit = hub_git::resolve(&repo.repository, reference).await.map_err(explain)?;
    let tree =
        hub_git::read(&repo.repository, &commit, &repo.path, |path, _| is_declaration(path)).await.map_err(explain)?;
    let mut snapshot = tree.snapshot;
    let inventory = hub_git::inspect(&repo.repository, &snapshot, None, Inventory::default()).await.map_err(explain)?;
    let mut loader = Loader::with_inventory(&snapshot, inventory, role, last, renderer);
    loop {
        let needed = loader.needed_files(&snapshot);
        if needed.is_empty() {
            break;
        }
        // Oversized files stay without content; the code that needs one reports the error.
        hub_git::fill(&repo.repository, &mut snapshot, &needed).await.map_err(explain)?;
        snapshot.requested.extend(needed);
    }
    Ok((commit, loader.finish(snapshot, before)))
}
