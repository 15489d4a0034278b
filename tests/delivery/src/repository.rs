//! Keeps the commits of each source, and computes their goals as the hub does.

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_delivery::{Delivery, Desired, NewBodies, SourceGoals};
use hub_desired::desired::backfill::{EarlierCommit, Heads, Progress};
use hub_desired::desired::{
    self, BundleGoals, ClusterFacts, Goals, Inputs, RenderFailure, RenderInput, Renderings, SharedDeclarations,
    SourceRecipes, Tools,
};
use hub_desired::source::catalog::{self, Catalog, Defect, Guard};
use hub_desired::source::tree::Snapshot;
use hub_render::engine::manifests;
use proto_model::Digest;

use crate::bodies::Bodies;

pub const ROOT_SOURCE: &str = "main";

/// The text of each file, by path.
pub type Files = BTreeMap<String, String>;

#[derive(Debug)]
pub struct Commit {
    pub id: String,
    pub source: String,
    pub parent: Option<Arc<Commit>>,
    pub files: Files,
    pub catalog: Arc<Catalog>,
    /// The errors in its declarations and file layout.
    pub errors: Vec<Defect>,
    snapshot: Snapshot,
    recipes: SourceRecipes,
}

impl Commit {
    /// The goals as a publish takes them. Their bodies are in the repository.
    #[must_use]
    pub fn reduce(&self, delivery: &Delivery, goals: Goals, is_edited: impl Fn(&str) -> bool) -> SourceGoals {
        let goals = goals.map(|name, own| {
            let mut desired = Desired::new(delivery, &self.catalog, name, own, &mut NewBodies::new());
            desired.inputs.is_edited = is_edited(name);
            desired
        });
        SourceGoals::new(goals, &self.catalog)
    }

    /// This commit and its ancestors, newest first.
    pub fn history(&self) -> impl Iterator<Item = &Self> {
        std::iter::successors(Some(self), |commit| commit.parent.as_deref())
    }

    /// Whether the bundle has the same declaration, files and variable sets in both commits.
    #[must_use]
    pub fn has_same_inputs(&self, other: &Self, bundle: &str) -> bool {
        self.catalog.bundles.get(bundle) == other.catalog.bundles.get(bundle)
            && self.recipes.recipes.get(bundle) == other.recipes.recipes.get(bundle)
            && self.catalog.variable_sets == other.catalog.variable_sets
    }
}

#[derive(Debug, Default)]
pub struct Repository {
    commits: BTreeMap<String, Arc<Commit>>,
    heads: BTreeMap<String, Arc<Commit>>,
    parsed_files: catalog::Cache,
    renderings: Renderings,
    pub bodies: Bodies,
}

impl Repository {
    #[must_use]
    pub fn head(&self, source: &str) -> Option<Arc<Commit>> {
        self.heads.get(source).cloned()
    }

    /// The root source's first.
    #[must_use]
    pub fn heads(&self) -> Vec<Arc<Commit>> {
        let mut heads = Vec::from_iter(self.heads.values().cloned());
        heads.sort_by_key(|head| head.source != ROOT_SOURCE);
        heads
    }

    #[must_use]
    pub fn commit(&self, id: &str) -> Arc<Commit> {
        Arc::clone(&self.commits[id])
    }

    /// Makes a new head. It is a force-push unless `parent` is the current head.
    pub fn push(&mut self, source: &str, parent: Option<Arc<Commit>>, files: Files) -> Arc<Commit> {
        let id = Digest::of(&self.commits.len().to_be_bytes()).to_string()[..40].to_owned();
        let texts = Vec::from_iter(files.iter().map(|(path, text)| (path.as_str(), text.as_str())));
        let snapshot = Snapshot { commit: id.clone(), ..hub_desired::testing::snapshot(&texts) };
        let may = (source != ROOT_SOURCE).then(|| &self.heads[ROOT_SOURCE].catalog.sources[source].spec.may);
        let last = self.heads.get(source).map(|head| &*head.catalog);
        let parsed = catalog::parse_within(&snapshot, source, may, last, &mut self.parsed_files);
        let recipes = desired::source_recipes(&parsed.catalog, &snapshot, hub_render::KUBE_VERSION.into());
        let errors = parsed.defects.iter().chain(&recipes.defects).filter(|defect| !defect.note).cloned().collect();
        let catalog = Arc::new(parsed.catalog);
        let commit = Arc::new(Commit { id, source: source.into(), parent, files, catalog, errors, snapshot, recipes });
        self.commits.insert(commit.id.clone(), Arc::clone(&commit));
        self.heads.insert(source.into(), Arc::clone(&commit));
        commit
    }

    /// The goals of a source's head, with all content stored. `clusters` are sorted by name.
    pub fn goals(&mut self, head: &Commit, clusters: &[ClusterFacts]) -> Goals {
        let heads = self.heads();
        let common = SharedDeclarations::of(heads.iter().map(|head| &*head.catalog));
        loop {
            let inputs = Inputs {
                catalog: &head.catalog,
                common: &common,
                source_recipes: &head.recipes,
                clusters,
                renderings: &self.renderings,
                tools: &Tools::default(),
            };
            let goals = desired::goals(inputs, &Guard::default());
            if goals.missing.is_empty() {
                goals.bundles.values().for_each(|bundle| self.bodies.add_goals(bundle));
                return goals;
            }
            self.render(head, &goals.missing);
        }
    }

    /// The goals that an earlier commit of one bundle gives to today's clusters, or the reason why it has none.
    pub fn earlier_goals(
        &mut self,
        commit: &Commit,
        bundle: &str,
        clusters: &[ClusterFacts],
    ) -> Result<BundleGoals, String> {
        let heads = self.heads();
        let own = heads.iter().position(|head| head.source == commit.source).unwrap();
        let heads = Arc::new(Heads { catalogs: heads.iter().map(|head| Arc::clone(&head.catalog)).collect(), own });
        let earlier = EarlierCommit::new(bundle, &commit.catalog, &commit.recipes, !commit.errors.is_empty(), heads);
        loop {
            match earlier.goals(clusters, &self.renderings, &Tools::default()) {
                Progress::Missing(inputs) => self.render(commit, &inputs),
                Progress::Failed(reason) => return Err(reason),
                Progress::Done(goals) => {
                    self.bodies.add_goals(&goals);
                    return Ok(*goals);
                }
            }
        }
    }

    fn render(&mut self, commit: &Commit, inputs: &[RenderInput]) {
        for input in inputs {
            match manifests::render(input, |path| commit.snapshot.files.get(path)?.bytes.clone()) {
                Ok(rendered) => {
                    self.renderings.done.insert(input.digest, self.bodies.add_rendering(rendered));
                }
                Err(defects) => {
                    self.renderings.failed.insert(input.digest);
                    self.renderings.causes.insert(input.digest, Arc::new(RenderFailure { defects, refused: None }));
                }
            }
        }
    }
}
