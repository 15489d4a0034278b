//! Checks that `drover plan` predicts the hub's goals, over generated commits in which some clusters have bad values.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};
use hub_desired::desired::{
    BundleGoals, Goals, Inputs, PairContent, RenderFailure, Rendering, Renderings, SharedDeclarations, goals,
    source_recipes,
};
use hub_desired::goal::withheld;
use hub_desired::source::catalog::Guard;
use hub_desired::source::tree::{File, Mode, Snapshot};
use hub_render::worktree::plan::{ChangeKind, Plan, plan};
use hub_render::worktree::{FleetCluster, Loader, SourceRole, Worktree};
use hub_render::{RenderError, Renderer};
use proto_model::Digest;
use serde_json::{Value as Json, json};

use crate::dice::{Dice, seeds};
use crate::repositories::{config_map, renderer};
use crate::sample::Sample;

const BUNDLE: &str = "main/app";
const COMMITS: usize = 3;
/// The chart changes the first, which matters if it is late, and refuses the second. The third stands for no value.
const BAD_IDS: [&str; 3] = ["a_2", "bad", ""];
/// Changes `s5` in a way that no sample foresees.
const ID: &str = r#"{{ if eq .Values.id "bad" }}{{ fail "unknown id" }}{{ end }}{{ .Values.id | replace "_" "-" }}{{ if eq (b64enc .Values.id) "czU=" }}!{{ end }}"#;

/// The way in which a cluster's id reaches the objects.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Route {
    Late,
    Early,
    Path,
    Spoke,
    Supplied,
    /// With more values than the sample takes.
    ManyLate,
}

fn snapshot(route: Route, ids: &[String], release: usize) -> Snapshot {
    let declaration = |kind: &str, name: &str, spec: Json| {
        format!(
            "---\n{}\n",
            json!({"apiVersion": "drover.dev/v1alpha1", "kind": kind, "metadata": {"name": name}, "spec": spec})
        )
    };
    let helm = match route {
        Route::Path => json!({"valuesFiles": ["../values/${id}.yaml"]}),
        Route::Spoke => json!({}),
        _ => json!({"values": {"id": "${id}"}}),
    };
    let variables = json!({"id": {"late": matches!(route, Route::Late | Route::ManyLate)}});
    let spec = json!({"path": "app", "targets": [{"selector": {}}], "variables": variables, "render": {"helm": helm}});
    let mut declarations = declaration("Bundle", "app", spec);
    let mut files = Vec::new();
    for (index, id) in ids.iter().enumerate() {
        let spec = if id.is_empty() || route == Route::Supplied { json!({}) } else { json!({"variables": {"id": id}}) };
        declarations += &declaration("Cluster", &format!("c{index}"), spec);
        files.extend((id != BAD_IDS[0]).then(|| (format!("values/{id}.yaml"), format!("id: {id}"))));
    }
    if route == Route::Supplied {
        declarations += &declaration("VariableSet", "own", json!({"fromCluster": ["id"]}));
    }
    files.extend([
        ("drover.yaml".into(), declarations),
        ("app/Chart.yaml".into(), "apiVersion: v2\nname: app\nversion: 1.0.0".into()),
        ("app/templates/id.yaml".into(), config_map("id", if route == Route::Spoke { "${id}" } else { ID })),
        ("app/templates/release.yaml".into(), config_map("release", &release.to_string())),
    ]);
    let file = |text: &[u8]| File { id: Digest::of(text).to_string(), mode: Mode::Regular, bytes: Some(text.into()) };
    Snapshot {
        files: files.into_iter().map(|(path, text)| (path, file(text.as_bytes()))).collect(),
        ..Snapshot::default()
    }
}

/// As for `plan --live`. The hub refuses a reported value with a quote.
fn role(ids: &[String]) -> SourceRole {
    let mut role = SourceRole::default().isolating_failures();
    for (index, id) in ids.iter().enumerate() {
        let variables = [("id".to_owned(), if id.is_empty() { "\"".into() } else { id.clone() })].into();
        let cluster =
            FleetCluster { is_declared: true, labels: [].into(), token_labels: [].into(), facts: [].into(), variables };
        role.add_fleet_cluster(format!("c{index}"), cluster);
    }
    role
}

/// Renders all that the goals ask for until they ask for nothing, as the leader does.
fn hub_goals(snapshot: &Snapshot, tree: &Worktree, renderer: &Renderer, renderings: &mut Renderings) -> Goals {
    let catalog = tree.catalog();
    let clusters = tree.clusters();
    let source_recipes = &source_recipes(catalog, snapshot, hub_render::KUBE_VERSION.into());
    let common = &SharedDeclarations::of([catalog]);
    let tools = &renderer.tools();
    loop {
        let goals = goals(Inputs { catalog, common, source_recipes, clusters, renderings, tools }, &Guard::default());
        let mut missing = goals.missing.clone();
        for part in goals.bundles.values().flat_map(|bundle| &bundle.per_cluster.unrendered) {
            missing.extend(part.clusters.iter().map(|(number, _)| part.input_for(&clusters[*number as usize].name)));
        }
        if missing.is_empty() {
            return goals;
        }
        for input in missing {
            match renderer.render(&input, |path| snapshot.read(path).cloned(), &|| true) {
                Ok(done) => drop(
                    renderings
                        .done
                        .insert(input.digest, Rendering { variant: done.variant.digest(), meta: done.meta.into() }),
                ),
                Err(RenderError { defects, refused, .. }) => {
                    renderings.failed.insert(input.digest);
                    renderings.causes.insert(input.digest, RenderFailure { defects, refused }.into());
                }
            }
        }
    }
}

/// The content of each cluster that is not held.
fn contents(goal: Option<&BundleGoals>) -> BTreeMap<String, PairContent> {
    let pairs =
        goal.into_iter().flat_map(|goal| &goal.pairs).filter(|(content, _)| content.variant != withheld::digest());
    pairs.flat_map(|(content, numbers)| numbers.iter().map(|number| (format!("c{number}"), content.clone()))).collect()
}

pub(crate) fn predicts_the_goals_of_the_hub() -> Result<()> {
    let mut changes_beside_a_hold = 0;
    let routes = [Route::Late, Route::Early, Route::Path, Route::Spoke, Route::Supplied, Route::ManyLate];
    let hub = renderer()?;
    let cli = renderer()?;
    let mut renderings = Renderings::default();
    for seed in seeds(2, 6, 120)? {
        let mut dice = Dice::new(seed);
        let route = routes[seed as usize % routes.len()];
        let mut ids =
            Vec::from_iter((0..if route == Route::ManyLate { 10 } else { 3 }).map(|index| format!("s{index}")));
        ids[dice.below(3)] = if route == Route::Supplied { "" } else { dice.pick(&BAD_IDS) }.into();
        let role = role(&ids);
        let mut last: Option<(Worktree, BTreeMap<String, PairContent>)> = None;
        for commit in 0..COMMITS {
            let snapshot = snapshot(route, &ids, if commit < 2 { commit } else { dice.below(2) });
            let before = last.as_ref().map(|(tree, _)| tree);
            let tree =
                Loader::new(&snapshot, &role, before.map(Worktree::catalog), &cli).finish(snapshot.clone(), before);
            let expected = contents(hub_goals(&snapshot, &tree, &hub, &mut renderings).bundles.get(BUNDLE));
            let context = format!("seed {seed}, commit {commit}, {route:?} with {ids:?}");
            ensure!(
                contents(tree.goals().bundles.get(BUNDLE).map(AsRef::as_ref)) == expected,
                "{context}: {:?}",
                tree.lint()
            );
            if let Some((before, earlier)) = &last {
                let plan = plan(before, &tree);
                let shown: BTreeSet<&String> = plan.changes.iter().flat_map(|change| &change.clusters).collect();
                let changed: BTreeSet<&String> =
                    expected.keys().filter(|name| earlier.get(*name) != expected.get(*name)).collect();
                let held: usize = plan.withheld.iter().map(|withheld| withheld.clusters.len()).sum();
                ensure!(
                    shown == changed && (expected.is_empty() || held + expected.len() == ids.len()),
                    "{context}: {plan:?}"
                );
                changes_beside_a_hold += usize::from(held > 0 && !changed.is_empty());
            }
            last = Some((tree, expected));
            ids[dice.below(3)] =
                if dice.one_in(3) { dice.pick(&BAD_IDS) } else { dice.pick(&["s0", "s1", "t1"]) }.into();
        }
    }
    eprintln!("{changes_beside_a_hold} plans had a change beside a held cluster");
    ensure!(changes_beside_a_hold > 0);
    Ok(())
}

pub(crate) fn a_cluster_scoped_resource_survives_another_namespace() -> Result<()> {
    for (scope, expected) in
        [("Cluster", &[ChangeKind::Changed][..]), ("Namespaced", &[ChangeKind::Removed, ChangeKind::Added])]
    {
        let sample = Sample::new("")?;
        sample.bundle("operator", "")?;
        let spec = json!({"group": "example.com", "scope": scope, "names": {"kind": "Issuer", "plural": "issuers"},
            "versions": [{"name": "v1", "served": true, "storage": true}]});
        let crd = json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": {"name": "issuers.example.com"}, "spec": spec});
        sample.write("operator/crd.json", &crd.to_string())?;
        let tree = |namespace: &str| {
            let metadata =
                json!({"name": "main", "namespace": namespace, "annotations": {"drover.dev/prune": "confirm"}});
            let issuer = json!({"apiVersion": "example.com/v1", "kind": "Issuer", "metadata": metadata});
            sample.write("app/issuer.json", &issuer.to_string())?;
            sample.as_on_hub()
        };
        let Plan { changes, holds, .. } = plan(&tree("a")?, &tree("b")?);
        ensure!(holds.is_empty() == (scope == "Cluster"), "{scope}: {holds:?}");
        let kinds = Vec::from_iter(changes.iter().flat_map(|change| &change.objects).map(|object| object.kind));
        ensure!(kinds == expected, "{scope}: {changes:?}");
    }
    Ok(())
}
