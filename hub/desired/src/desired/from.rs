//! Points a bundle with `from` at the copy that `drover lock` stored in the source.

use std::collections::BTreeSet;

use super::collector::InputCollector;
use super::input::{Base, PinnedCopy};
use super::paths::join;
use super::recipe::{PathRole, RecipeBuild, RecipeBuilder};
use super::remote::RemoteBase;
use crate::source::catalog::spec::{BundleSpec, FromSpec};
use crate::source::catalog::{Defect, DefectReason};
use crate::source::path_template::escape;

/// Marks a values file or component as relative to `from.path`.
const REMOTE_PREFIX: &str = "$from/";

impl RecipeBuild {
    /// The folder of the bundle's manifests, chart or kustomization.
    pub(super) fn content_folder(&self) -> &str {
        self.copy.as_ref().map_or(&self.recipe.path, |copy| &copy.base.target)
    }

    /// The folder that a values file or component is relative to, and its path from there.
    pub(super) fn place<'p>(&self, path: &'p str) -> (String, &'p str) {
        match path.strip_prefix(REMOTE_PREFIX).filter(|_| self.copy.is_some()) {
            Some(rest) => (self.content_folder().to_owned(), rest),
            None => (self.recipe.path.clone(), path),
        }
    }

    /// Makes every rendering verify the copy.
    pub(super) fn attach_copy(&mut self) {
        let Some(copy) = &self.copy else { return };
        let folders = self.recipe.choices.iter_mut().filter(|choice| choice.path.role == PathRole::Content);
        let matches = folders.flat_map(|choice| choice.matches.values_mut().flatten());
        for input in self.recipe.engine_inputs.iter_mut().chain(matches) {
            let mut copy = copy.clone();
            copy.other_files.retain(|file| input.files.binary_search_by(|own| own.path.cmp(&file.path)).is_err());
            input.additions.copy = Some(copy);
        }
    }
}

impl RecipeBuilder<'_> {
    pub(super) fn pinned_copy(&self, from: &FromSpec, build: &mut RecipeBuild) -> Result<PinnedCopy, Defect> {
        let defect = |message: String| self.item.defect("spec.from", message);
        let root = join("", &escape(&from.path)).unwrap_or_default();
        let locate = |path: &str| {
            join(&root, &escape(path))
                .ok_or_else(|| defect(format!("{path:?} is outside the repository; give its path from from.path")))
        };
        let reads = named_paths(&self.item.spec).into_iter().map(locate).collect::<Result<_, _>>()?;
        let (key, mut base) = RemoteBase::of(from, reads);
        let optional = self.item.spec.path_entries().into_iter().filter(|(_, entry)| entry.is_optional());
        base.optional =
            optional.filter_map(|(_, entry)| locate(entry.path().strip_prefix(REMOTE_PREFIX)?).ok()).collect();
        let (url, folder) = (base.url.clone(), base.folder.clone());
        let mut reader = InputCollector::new(self.snapshot);
        let digest = reader.lock().bases.get(&key).map(|locked| locked.digest.clone());
        let is_complete = reader.add_folder(&folder);
        build.remotes.bases.insert(key, base);
        build.absorb(&mut reader);
        let Some(digest) = digest.filter(|_| self.snapshot.is_folder(&folder)) else {
            let message =
                format!("{url} is remote and not pinned; run `drover lock`, and commit drover.lock and drover.vendor");
            return Err(defect(message).with_reason(DefectReason::NotPinned));
        };
        if !is_complete {
            return Err(defect(format!("the copy of {url} has too many files; choose a smaller folder")));
        }
        let target = join(&folder, &root).unwrap_or_default();
        Ok(PinnedCopy { url, base: Base { folder, target, digest }, other_files: reader.files() })
    }
}

/// The remote files and folders that a bundle names, relative to `from.path`.
fn named_paths(spec: &BundleSpec) -> BTreeSet<&str> {
    let helm = spec.render.as_ref().and_then(|render| render.helm.as_ref());
    let kustomize = spec.render.as_ref().and_then(|render| render.kustomize.as_ref());
    let own =
        kustomize.map(|own| &*own.path).or(helm.map(|helm| &*helm.chart)).or(spec.manifests_path()).unwrap_or(".");
    let roots = spec.targets.iter().map(|target| target.kustomize.as_ref().map_or(own, |other| &*other.path));
    roots
        .chain(spec.targets.is_empty().then_some(own))
        .chain(spec.overrides.iter().filter_map(|extra| extra.helm.as_ref()?.chart.as_deref()))
        .chain(spec.path_entries().into_iter().filter_map(|(_, entry)| entry.path().strip_prefix(REMOTE_PREFIX)))
        .collect()
}
