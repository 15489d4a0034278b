//! Runs Helm and Kustomize for an import, with the hub's own code and sandbox.

use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::path::Path;

use hub_desired::desired::lock::Origin;
use hub_desired::source::tree::{Mode, Snapshot};
use hub_import::Linted;
use hub_render::Renderer;
use hub_render::worktree::{SourceRole, Worktree, WorktreeError, tree};
use serde_json::Value as Json;

use super::transient;
use crate::output::defect_line;

pub(super) struct Programs<'a> {
    pub(super) root: &'a Path,
    renderer: Renderer,
    pub(super) is_offline: bool,
    /// The first rendering that failed because of this machine. Nothing is rendered after it.
    interruption: OnceCell<String>,
}

/// Reads the links, and the files whose content an import needs.
pub(super) fn read_inputs(root: &Path, snapshot: &mut Snapshot) -> anyhow::Result<()> {
    let inputs = snapshot.files.iter().filter(|(path, file)| hub_import::is_input(path) || file.mode == Mode::Symlink);
    let inputs = inputs.map(|(path, _)| path.clone()).collect();
    Ok(tree::read(root, snapshot, inputs)?)
}

impl<'a> Programs<'a> {
    pub(super) fn new(root: &'a Path, renderer: Renderer, is_offline: bool) -> Self {
        Self { root, renderer, is_offline, interruption: OnceCell::new() }
    }

    /// Fails if a result so far may be wrong, because a rendering did not finish.
    pub(super) fn check(&self) -> anyhow::Result<()> {
        let Some(cause) = self.interruption.get() else { return Ok(()) };
        anyhow::bail!(
            "a rendering did not finish, so nothing was written; run the command again when this machine is less busy, or \
             leave the application out with --skip FILE. The cause: {cause}"
        )
    }

    /// Reads the remaining input files from disk, and renders.
    pub(super) fn evaluate(&self, snapshot: Snapshot) -> Result<Worktree, String> {
        self.evaluate_as(&SourceRole::default(), snapshot)
    }

    fn evaluate_as(&self, role: &SourceRole, mut snapshot: Snapshot) -> Result<Worktree, String> {
        self.check().map_err(|error| error.to_string())?;
        let mut loader = hub_render::worktree::Loader::new(&snapshot, role, None, &self.renderer);
        loop {
            let needed = loader.needed_files(&snapshot);
            if needed.is_empty() {
                let worktree = loader.finish(snapshot.clone(), None);
                let Some(defect) = transient::failure(&worktree, &snapshot, &self.renderer) else {
                    return Ok(worktree);
                };
                return Err(self.interruption.get_or_init(|| defect_line(&defect.file, None, &defect.message)).clone());
            }
            tree::read(self.root, &mut snapshot, needed).map_err(|error| error.to_string())?;
        }
    }
}

impl hub_import::Programs for Programs<'_> {
    fn render(&self, snapshot: Snapshot, bundle: &str, cluster: &str) -> Result<Vec<Json>, String> {
        let worktree = self.evaluate_as(&SourceRole::default().probing(), snapshot)?;
        worktree.render(bundle, cluster).map_err(|error: WorktreeError| {
            let first = worktree.lint().into_iter().find(|defect| !defect.note);
            first.map_or_else(
                || error.to_string(),
                |defect| match (&*defect.file, defect.line) {
                    // This declaration exists only in memory.
                    ("drover.yaml", _) => defect.message,
                    (file, line) => defect_line(file, (line != 0).then_some(line), &defect.message),
                },
            )
        })
    }

    fn lint(&self, snapshot: Snapshot) -> Linted {
        // `drover lint`, the next step, reports a file that cannot be read.
        let worktree = self.evaluate(snapshot).ok();
        let defects = worktree.as_ref().map(Worktree::lint).unwrap_or_default();
        Linted { defects, objects: Box::new(move |bundle, cluster| worktree.as_ref()?.render(bundle, cluster).ok()) }
    }

    fn read(&self, snapshot: &mut Snapshot, paths: BTreeSet<String>) {
        for path in paths {
            // The caller sees that the content is missing.
            tree::read(self.root, snapshot, BTreeSet::from([path])).ok();
        }
    }

    fn newest_version(&self, origin: &Origin, credentials: Option<&str>) -> Result<String, String> {
        if self.is_offline {
            return Err("--offline is set".into());
        }
        hub_render::worktree::lock::newest_version(origin, credentials, &self.renderer)
    }
}
