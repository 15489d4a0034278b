//! Checks the first update of an import that an earlier version wrote, by rendering the tree before and after it.
//!
//! **Invariant:** without `--overwrite`, every declared cluster gets the same content from the same bundles.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Error, Result};
use hub_desired::desired::PairContent;
use hub_desired::desired::lock::LOCK_FILE;
use hub_desired::source::tree::{File, Mode, Snapshot};
use hub_render::worktree::{Worktree, tree};
use serde_json::{Value as Json, json};

use super::programs::{Programs, read_inputs};
use super::refresh::{Refresh, Step, covers};

/// The content that a cluster gets from a bundle.
#[derive(PartialEq)]
enum Content {
    Rendered(PairContent),
    /// The inputs of a bundle that cannot be rendered here.
    Declared(Json),
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Deployment {
    file: String,
    bundle: String,
    cluster: String,
}

/// Turns each step that would change a cluster into a conflict, or drops it if `--keep` has its file.
pub(super) fn guard(programs: &Programs<'_>, refresh: &Refresh<'_>, steps: &mut BTreeMap<&str, Step>) -> Result<()> {
    if !steps.values().any(Step::is_change) {
        return Ok(());
    }
    let mut snapshot = tree::paths(programs.root)?;
    read_inputs(programs.root, &mut snapshot)?;
    if programs.is_offline {
        // Pinned charts would be downloaded.
        snapshot.files.remove(LOCK_FILE);
    }
    let before = deployments(programs, &snapshot)?;
    loop {
        let after = deployments(programs, &updated(&snapshot, steps))?;
        let mut reasons = BTreeMap::new();
        for (deployment, content) in before.iter().chain(&after) {
            if before.get(deployment) != after.get(deployment) && !refresh.overwrites(&deployment.file) {
                for path in causes(refresh, steps, &deployment.file) {
                    reasons.entry(path).or_insert_with(|| reason(deployment, content));
                }
            }
        }
        // A file that stays can change the bundles that counted on its new content.
        let needs_round = reasons.keys().any(|path| covers(refresh.kept, path));
        for (path, reason) in reasons {
            steps.insert(path, if covers(refresh.kept, path) { Step::Edited } else { Step::Conflict(reason) });
        }
        if !needs_round {
            return Ok(());
        }
    }
}

/// The bundle's own file if that changes, and otherwise the changing clusters, variables and kustomizations.
fn causes<'a>(refresh: &Refresh<'_>, steps: &BTreeMap<&'a str, Step>, file: &str) -> Vec<&'a str> {
    match steps.get_key_value(file) {
        Some((_, Step::Conflict(_))) => Vec::new(),
        Some((path, step)) if step.is_change() => vec![path],
        _ => {
            let changing = steps.iter().filter(|(_, step)| step.is_change()).map(|(path, _)| *path);
            let is_input =
                |path: &&str| refresh.file(path).is_some_and(|file| !matches!(&*file.kind, "Bundle" | "ImagePolicy"));
            changing.filter(is_input).filter(|path| !refresh.overwrites(path)).collect()
        }
    }
}

fn reason(Deployment { bundle, cluster, .. }: &Deployment, content: &Content) -> String {
    let effect = match content {
        Content::Rendered(_) => format!("would change bundle {bundle} in cluster {cluster}"),
        Content::Declared(_) => format!("changes the inputs of bundle {bundle}, which cannot be rendered here"),
    };
    format!(
        "the first update with this version {effect}; pass the file to --keep, or to --overwrite and review `drover plan`"
    )
}

fn updated(snapshot: &Snapshot, steps: &BTreeMap<&str, Step>) -> Snapshot {
    let mut snapshot = snapshot.clone();
    for (path, step) in steps {
        match step {
            Step::Create(text) | Step::Replace(text) => {
                let file = File { id: (*path).to_owned(), mode: Mode::Regular, bytes: Some(text.as_bytes().into()) };
                snapshot.files.insert((*path).to_owned(), file);
                snapshot.requested.insert((*path).to_owned());
            }
            Step::Remove => drop(snapshot.files.remove(*path)),
            Step::Unchanged | Step::Edited | Step::Conflict(_) => {}
        }
    }
    snapshot
}

fn deployments(programs: &Programs<'_>, snapshot: &Snapshot) -> Result<BTreeMap<Deployment, Content>> {
    let worktree = programs.evaluate(snapshot.clone());
    programs.check()?;
    let worktree = worktree.map_err(Error::msg)?;
    let mut all = BTreeMap::new();
    for (full_name, bundle) in &worktree.catalog().bundles {
        let key = |cluster: &str| Deployment {
            file: bundle.file.clone(),
            bundle: bundle.name.clone(),
            cluster: cluster.to_owned(),
        };
        let pairs = || worktree.goals().bundles.get(full_name).into_iter().flat_map(|goal| &goal.pairs);
        let known = all.len();
        for cluster in worktree.clusters() {
            let mut spec = bundle.spec.clone();
            spec.targets.retain(|target| target.selector.matches(&cluster.labels));
            spec.overrides.retain(|entry| entry.selector.matches(&cluster.labels));
            let content = match pairs().find(|(_, clusters)| clusters.contains(cluster.number)) {
                Some((content, _)) => Content::Rendered(content.clone()),
                None if spec.targets.is_empty() => continue,
                None => inputs(&worktree, snapshot, &key(&cluster.name), without_selectors(json!(spec))),
            };
            all.insert(key(&cluster.name), content);
        }
        // Its clusters have joined without a declaration.
        if all.len() == known {
            all.insert(key(""), inputs(&worktree, snapshot, &key(""), json!(bundle.spec)));
        }
    }
    Ok(all)
}

fn without_selectors(mut spec: Json) -> Json {
    for list in ["targets", "overrides"] {
        for entry in spec[list].as_array_mut().into_iter().flatten().filter_map(Json::as_object_mut) {
            entry.retain(|key, _| !matches!(&**key, "selector" | "name"));
        }
    }
    spec
}

/// The declaration, the values of its variables, and the files of the generated kustomization that it builds.
fn inputs(worktree: &Worktree, snapshot: &Snapshot, deployment: &Deployment, spec: Json) -> Content {
    let variables = worktree.variables(&deployment.bundle, &deployment.cluster).unwrap_or_default();
    let values: Vec<_> =
        variables.iter().map(|(name, found)| (name, found.as_ref().map(|found| &found.value))).collect();
    let targets = spec["targets"].as_array().into_iter().flatten().map(|target| &target["kustomize"]["path"]);
    let names: BTreeSet<_> =
        targets.chain([&spec["path"]]).filter_map(|path| Path::new(path.as_str()?).file_name()).collect();
    let overlays = Path::new(hub_import::OUTPUT_FOLDER).join("kustomize");
    let is_built = |path: &&String| names.iter().any(|name| Path::new(path).starts_with(overlays.join(name)));
    let files = snapshot.files.keys().filter(is_built).filter_map(|path| snapshot.read(path));
    let texts: Vec<_> = files.map(|bytes| String::from_utf8_lossy(bytes)).collect();
    Content::Declared(json!([spec, values, texts]))
}
