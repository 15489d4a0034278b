//! Compares goals that were amended through the cache with a full computation, over seeded sequences of edits.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeMap;
use std::sync::Arc;

use proptest::prelude::*;
use proto_model::{Digest, Object, profile};
use serde_json::json;

use super::*;
use crate::source::catalog::{Catalog, Guard};
use crate::testing::{bundle, catalog, snapshot};

const CLUSTERS: usize = 6;
const SETS: usize = 3;
const BUNDLES: [(&str, &str); 5] = [
    ("plain", "variables: {id: {}, tag: one}, targets: [{selector: {}}]"),
    (
        "edge",
        "variables: {id: none, zone: {}}, dependsOn: [{bundle: plain}], targets: [{selector: {matchLabels: {tier: edge}}}]",
    ),
    (
        "late",
        "variables: {id: {late: true}}, render: {helm: {chart: ., values: {id: '${id}'}}}, targets: [{selector: {}}]",
    ),
    (
        "early",
        "variables: {tag: one}, render: {helm: {chart: ., values: {tag: '${tag}'}}}, dependsOn: [{bundle: late}], \
         targets: [{selector: {}}]",
    ),
    (
        "facts",
        "variables: {id: none, tag: one}, targets: [{selector: {}}], \
         overrides: [{selector: {matchLabels: {facts.drover.dev/arch: arm64}}, variables: {tag: arm}}]",
    ),
];
const SET_SPECS: [&str; 7] = [
    "",
    "{variables: {zone: a}}",
    "{variables: {zone: b, tag: two}}",
    "{selector: {matchLabels: {tier: edge}}, variables: {tag: three}}",
    "{selector: {matchLabels: {tier: edge}}, variables: {tag: four, zone: c}}",
    "{selector: {matchLabels: {tier: core}}, variables: {tag: three}}",
    "{fromCluster: [zone]}",
];

/// Each number chooses among the versions of one thing.
#[derive(Clone, Debug)]
struct Choices {
    /// Whether it exists, its tier, its id, its architecture and its reported zone.
    clusters: [[u8; 5]; CLUSTERS],
    sets: [u8; SETS],
    files: [u8; BUNDLES.len()],
    /// Whether the sets are in reverse order, and the policy.
    fleet: [u8; 2],
}

impl Choices {
    fn new() -> Self {
        Self { clusters: [[1, 0, 1, 1, 1]; CLUSTERS], sets: [1, 0, 0], files: [0; 5], fleet: [0; 2] }
    }

    fn edit(&mut self, (place, value): (usize, u8)) {
        let rest = self.sets.iter_mut().chain(&mut self.files).chain(&mut self.fleet);
        let mut all = Vec::from_iter(self.clusters.iter_mut().flatten().chain(rest));
        let place = place % all.len();
        *all[place] = value;
    }

    fn declarations(&self) -> String {
        let declare = |kind: &str, name: String, spec: &str| {
            format!("apiVersion: drover.dev/v1alpha1\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {spec}\n")
        };
        let mut all = Vec::new();
        for (at, [_, _, id, ..]) in self.clusters.iter().enumerate() {
            // Rarely none, which is an error for some bundles.
            let variables = if id % 16 == 0 { String::new() } else { format!("id: s{}", id % 4) };
            all.push(declare("Cluster", format!("c{at}"), &format!("{{variables: {{{variables}}}}}")));
        }
        let specs = self.sets.iter().map(|choice| SET_SPECS[usize::from(*choice) % SET_SPECS.len()]).enumerate();
        let sets = specs.filter(|(_, spec)| !spec.is_empty());
        let mut sets = Vec::from_iter(sets.map(|(at, spec)| declare("VariableSet", format!("v{at}"), spec)));
        if self.fleet[0] % 2 == 1 {
            sets.reverse();
        }
        all.extend(BUNDLES.map(|(name, spec)| bundle(name, &format!("{{path: {name}, {spec}}}"))));
        all.rotate_right(BUNDLES.len());
        all.extend(sets);
        all.push(declare(
            "RolloutPolicy",
            "default".into(),
            &format!("{{waves: [{{take: {}}}, {{}}]}}", 1 + self.fleet[1] % 2),
        ));
        all.join("---\n")
    }

    fn cluster_facts(&self) -> Vec<ClusterFacts> {
        let existing = (0..).zip(self.clusters).filter(|(_, [exists, ..])| exists % 3 != 0);
        let cluster = |(number, [_, tier, _, arch, zone]): (u32, [u8; 5])| {
            let arch = [None, Some("amd64"), Some("arm64")][usize::from(arch % 3)];
            ClusterFacts {
                number,
                name: format!("c{number}"),
                labels: [("tier".into(), ["edge", "core"][usize::from(tier % 2)].into())].into(),
                facts: arch.map(|arch| (profile::ARCH.into(), arch.into())).into_iter().collect(),
                variables: (zone % 3 != 0).then(|| [("zone".into(), format!("z{}", zone % 3))].into()),
            }
        };
        existing.map(cluster).collect()
    }
}

struct Commit {
    catalog: Catalog,
    recipes: SourceRecipes,
    clusters: Vec<ClusterFacts>,
    tools: Tools,
}

impl Commit {
    fn of(choices: &Choices) -> Self {
        let mut files = vec![("drover.yaml".to_owned(), choices.declarations())];
        for ((name, spec), version) in BUNDLES.iter().zip(choices.files) {
            let (file, text) = if spec.contains("helm") { ("Chart.yaml", "name: a") } else { ("a.yaml", "a: a") };
            files.push((format!("{name}/{file}"), format!("{text}{}", version % 2)));
        }
        let snapshot = snapshot(&Vec::from_iter(files.iter().map(|(path, text)| (&**path, &**text))));
        let catalog = catalog(&snapshot);
        let recipes = source_recipes(&catalog, &snapshot, "1.33".into());
        assert_eq!((&recipes.defects, recipes.recipes.len()), (&Vec::new(), BUNDLES.len()));
        Self { catalog, recipes, clusters: choices.cluster_facts(), tools: Tools::default() }
    }

    fn inputs<'a>(&'a self, common: &'a SharedDeclarations<'a>, renderings: &'a Renderings) -> Inputs<'a> {
        let Self { catalog, recipes, clusters, tools } = self;
        Inputs { catalog, common, source_recipes: recipes, clusters, renderings, tools }
    }
}

/// An object that uses all variables that the renderer has not bound. Late values do not change it.
fn rendering(input: &RenderInput) -> Rendering {
    let names = input.settings.binds.keys().filter(|name| !input.early.0.contains_key(*name));
    let mut data: BTreeMap<&str, String> = names.map(|name| (&**name, format!("${{{name}}}"))).collect();
    data.insert("input", input.late.as_ref().map_or(input.digest, |late| late.shared).to_string());
    let metadata = json!({"name": "a", "namespace": "a"});
    let mut manifest = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data});
    // Its Pods read the ConfigMap of its dependency.
    if input.bundle == "main/edge" {
        let pod = json!({"volumes": [{"configMap": {"name": "a"}}]});
        let template = json!({"metadata": {"annotations": data}, "spec": pod});
        manifest = json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": {"template": template}});
    }
    let object = Object::from_body(serde_json::to_vec(&manifest).unwrap()).unwrap();
    let meta = VariantMeta::of(&input.settings, std::slice::from_ref(&object)).unwrap();
    Rendering { variant: Digest::of(&object.digest.0), meta: Arc::new(meta) }
}

/// Keeps goals as a hub does: those of a held bundle stay.
#[derive(Default)]
struct Publisher {
    last: Option<(Arc<Commit>, GoalCache)>,
    renderings: Renderings,
    published: BTreeMap<String, BundleGoals>,
    /// The scope of each bundle that the last call computed.
    scopes: BTreeMap<String, Option<Vec<u32>>>,
}

impl Publisher {
    /// Checks the result against a full computation, and then renders what was missing. Returns whether there was any.
    fn publish(&mut self, commit: &Arc<Commit>) -> bool {
        let common = SharedDeclarations::of([&commit.catalog]);
        let inputs = commit.inputs(&common, &self.renderings);
        let before = self.last.as_ref().map(|(last, cache)| (last, SharedDeclarations::of([&last.catalog]), cache));
        let last = before
            .as_ref()
            .map(|(last, common, cache)| PreviousGoals { inputs: last.inputs(common, &self.renderings), cache });
        let (mut found, expected) =
            (goals_after(inputs, &Guard::default(), last, |_, goal| goal), goals(inputs, &Guard::default()));
        assert_eq!(
            RenderPlan::after(inputs, last, |_, _| true, |_| true).0.inputs(),
            RenderPlan::of(inputs, |_| true).inputs()
        );
        assert_eq!(
            (&found.held, &found.defects, &found.missing),
            (&expected.held, &expected.defects, &expected.missing)
        );
        let cache = found.take_cache();
        self.scopes.clear();
        for (name, goal) in found.bundles {
            self.scopes.insert(name.clone(), goal.scope.as_ref().map(Vec::from_iter));
            let whole = if goal.scope.is_some() { goal.completed_from(&self.published[&name]) } else { goal };
            self.published.insert(name, whole);
        }
        for (name, goal) in &expected.bundles {
            let own = &self.published[name];
            assert_eq!((&own.pairs, &own.policy, &own.checked), (&goal.pairs, &goal.policy, &goal.checked), "{name}");
        }
        let mut missing = expected.missing;
        for part in expected.bundles.values().flat_map(|goal| &goal.per_cluster.unrendered) {
            missing.extend(part.clusters.iter().map(|(number, _)| part.input_for(&format!("c{number}"))));
        }
        self.last = Some((Arc::clone(commit), cache));
        self.renderings.done.extend(missing.iter().map(|input| (input.digest, rendering(input))));
        !missing.is_empty()
    }

    /// The scopes of the first computation.
    fn publish_fully(&mut self, choices: &Choices) -> String {
        let commit = Arc::new(Commit::of(choices));
        let is_missing = self.publish(&commit);
        let describe = |(name, scope): (&String, &Option<Vec<u32>>)| match scope {
            Some(scope) => format!("{} {scope:?}", &name["main/".len()..]),
            None => format!("{} all", &name["main/".len()..]),
        };
        let scopes = Vec::from_iter(self.scopes.iter().map(describe)).join(", ");
        while is_missing && self.publish(&commit) {}
        scopes
    }
}

#[test]
fn a_change_computes_only_its_clusters() {
    let (mut publisher, mut choices) = (Publisher::default(), Choices::new());
    (choices.clusters[5][0], choices.clusters[4][1], choices.clusters[3][1]) = (0, 1, 1);
    publisher.publish_fully(&choices);
    let all_for =
        |scope: &str| ["early", "edge", "facts", "late", "plain"].map(|name| format!("{name} {scope}")).join(", ");
    assert_eq!(publisher.publish_fully(&choices), "");
    choices.clusters[5][0] = 1;
    assert_eq!(publisher.publish_fully(&choices), all_for("[5]"), "a new cluster");
    choices.clusters[2][1] = 1;
    assert_eq!(publisher.publish_fully(&choices), all_for("[2]"), "another label");
    choices.clusters[1][3] = 2;
    assert_eq!(publisher.publish_fully(&choices), "facts [1]", "another fact");
    choices.sets[1] = 5;
    assert_eq!(
        publisher.publish_fully(&choices),
        "edge [2, 3, 4], facts [2, 3, 4], plain [2, 3, 4]",
        "`early` awaits a rendering"
    );
    assert_eq!(publisher.scopes, [("main/early".to_owned(), Some(vec![2, 3, 4]))].into());
    choices.files[0] = 1;
    assert_eq!(publisher.publish_fully(&choices), "");
    assert_eq!(publisher.scopes, [("main/edge".to_owned(), None), ("main/plain".to_owned(), None)].into());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(tests_sweep::sample_or_whole(3, 24)))]

    // Renderings arrive after the next edit, or before it.
    #[test]
    fn amended_goals_equal_a_full_computation(edits in prop::collection::vec((any::<(usize, u8)>(), any::<bool>()), 20..30)) {
        let (mut publisher, mut choices) = (Publisher::default(), Choices::new());
        publisher.publish_fully(&choices);
        for (edit, waits) in edits {
            choices.edit(edit);
            if waits {
                publisher.publish_fully(&choices);
            } else {
                publisher.publish(&Arc::new(Commit::of(&choices)));
            }
        }
    }
}
