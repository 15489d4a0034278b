//! Compares reused work with a fresh computation, over seeded sequences of commits to a real repository.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fs;
use std::process::Command;

use hub_core::state::Fleet;
use hub_desired::desired::{ClusterFacts, CommitInputs, Inputs, PreviousPlan, Renderings, SharedDeclarations, Tools};
use proto_model::Digest;

use super::*;

const ABSENT: &str = "absent";
const POD: &str = "{apiVersion: v1, kind: Pod, metadata: {name: c}}";

/// Each path with its versions, the first of which is valid. `Kind NAME SPEC` is a declaration, and `-> TARGET` a link.
#[rustfmt::skip]
const FILES: &[(&str, &[&str])] = &[
    ("c.drover.yaml", &["Cluster one variables: {size: s}", "Cluster one variables: {size: m}", "Cluster two variables: {}"]),
    ("drover.yml", &[ABSENT, "# Opts in."]),
    ("plain/drover.yaml", &["Bundle plain path: .", "Bundle plain exclude: [a.yaml]", "Bundle plain typo: 1", "{"]),
    ("plain/a.yaml", &["a: 1", "a: 2", ABSENT]),
    ("plain/more.drover.yml", &["VariableSet all variables: {size: l}", ABSENT]),
    ("plain/inner/b.yaml", &["b: 1", "b: 2", ABSENT]),
    ("plain/inner.yaml", &[ABSENT, "-> ../base/a.yaml", "c: 1"]),
    ("inner.drover.yaml", &["Bundle inner path: base", "Bundle inner path: plain/inner", "Bundle plain path: base"]),
    ("linked/drover.yaml", &["Bundle linked path: .", "Bundle linked path: ../nowhere"]),
    ("linked/a.yaml", &["-> ../lib/a.yaml", "-> ../base/a.yaml"]),
    ("lib/a.yaml", &["a: 1", ABSENT, "a: 2"]),
    ("nowhere/deep/a.yaml", &[ABSENT, "a: 1"]),
    ("web/drover.yaml", &["Bundle web patches: [{path: ../patch.yaml}]", "Bundle web namespace: shop"]),
    ("web/kustomization.yaml", &["resources: [../base]", "resources: [../lib/a.yaml]", ABSENT]),
    ("patch.yaml", &["{apiVersion: v1, kind: Pod, metadata: {name: a}}", "{apiVersion: v1, kind: Pod, metadata: {name: b}}"]),
    ("base/kustomization.yaml", &["resources: [a.yaml]", "resources: [a.yaml, ../lib/a.yaml]", ABSENT]),
    ("base/a.yaml", &["a: 1", "a: 2", ABSENT]),
    ("db.drover.yaml", &[
        "Bundle db variables: {size: x}, render: {helm: {chart: chart, valuesFiles: [values.yaml]}}",
        "Bundle db dependsOn: [{bundle: plain}], render: {helm: {chart: chart}}",
        "Bundle db render: {helm: {chart: db, repo: 'https://charts.example', version: 1.0.0}}",
    ]),
    ("drover.lock", &[ABSENT, "{"]),
    ("values.yaml", &["size: ${size}", "size: 1", ABSENT]),
    ("chart/Chart.yaml", &["{name: db, version: 1.0.0}", "{name: db, version: 2.0.0}"]),
    ("chart/templates/a.yaml", &["a: 1", "a: 2", ABSENT]),
    ("apps.drover.yaml", &["Bundle apps folders: {include: ['apps/*']}", ABSENT]),
    ("apps/x/a.yaml", &["a: 1", "a: 2", ABSENT]),
    ("apps/y/a.yaml", &[ABSENT, "a: 1"]),
    ("apps/y/bad\tname", &[ABSENT, ABSENT, "a: 1"]),
    ("../outside.md", &["one", "two"]),
    ("plain/c.yam", &[ABSENT, ABSENT, POD, "c: 1"]),
    ("base/c.yaml", &[ABSENT, ABSENT, POD]),
    ("stray/set.yaml", &[ABSENT, POD, "VariableSet more variables: {size: l}"]),
    ("drover.unread", &["plain/more.drover.yml\npatch.yaml", ABSENT, "plain", "stray"]),
];

/// The number of last entries in `FILES` that are unread, or list unread files. No recipe loads them.
const UNREAD: usize = 4;

struct Repository(tempfile::TempDir);

impl Repository {
    fn new() -> Self {
        let repository = Self(tempfile::tempdir().unwrap());
        repository.git("init -q");
        FILES.iter().for_each(|(path, versions)| repository.write(path, versions[0]));
        repository
    }

    fn git(&self, args: &str) -> String {
        let mut command = Command::new("git");
        command.current_dir(self.0.path()).envs([("GIT_CONFIG_GLOBAL", "/dev/null"), ("GIT_CONFIG_NOSYSTEM", "1")]);
        command.args(["-c", "user.name=Ada", "-c", "user.email=ada@example.com", "-c", "maintenance.auto=false"]);
        let output = command.args(args.split(' ')).output().unwrap();
        assert!(output.status.success(), "git {args}: {output:?}");
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    }

    fn write(&self, path: &str, version: &str) {
        let path = self.0.path().join("fleet").join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        drop(fs::remove_file(&path));
        match Vec::from_iter(version.splitn(3, ' '))[..] {
            [ABSENT] => {}
            ["->", target] => std::os::unix::fs::symlink(target, path).unwrap(),
            [kind @ ("Bundle" | "Cluster" | "VariableSet"), name, spec] => {
                let targets = if kind == "Bundle" { ", targets: [{selector: {}}]" } else { "" };
                let head = format!("apiVersion: drover.dev/v1alpha1\nkind: {kind}\nmetadata: {{name: {name}}}");
                fs::write(path, format!("{head}\nspec: {{{spec}{targets}}}\n")).unwrap();
            }
            _ => fs::write(path, version).unwrap(),
        }
    }

    fn commit(&self) -> String {
        self.git("add -A");
        self.git("commit -q --allow-empty -m change");
        self.git("rev-parse HEAD")
    }

    fn options(&self, loaded_bytes_max: u64) -> CompileOptions {
        let (mirror, source, path) = (self.0.path().into(), "main".into(), "fleet".into());
        CompileOptions {
            mirror,
            source,
            path,
            kube_version: "1.33".into(),
            loaded_bytes_max,
            ..CompileOptions::default()
        }
    }
}

/// The plan after `previous`, and the bundles that had to be planned.
fn plan(previous: PreviousPlan, catalog: &Arc<Catalog>, recipes: &Arc<SourceRecipes>) -> (PreviousPlan, Vec<String>) {
    let cluster = |name: &String| ClusterFacts { name: name.clone(), ..ClusterFacts::default() };
    let (clusters, tools) = (Vec::from_iter(catalog.clusters.keys().map(cluster)), Tools::default());
    let (common, renderings) = (&SharedDeclarations::of([&**catalog]), &Renderings::default());
    let inputs = Inputs { catalog, common, source_recipes: recipes, clusters: &clusters, renderings, tools: &tools };
    let (mut shared, planned, cache) = previous.carry_over(inputs, |_| true, |_| true);
    let mut names = Vec::from_iter(planned.inputs().into_iter().map(|input| input.bundle));
    names.dedup();
    shared.extend(planned.inputs().into_iter().map(|input| (input.digest, input.bundle)));
    shared.sort_by(|one, other| one.1.cmp(&other.1));
    let (catalog, recipes) = (Arc::clone(catalog), Arc::clone(recipes));
    (PreviousPlan { catalog, recipes, clusters, tools, shared, cache }, names)
}

/// Returns the number of recipes that were reused, and of commits that exceeded the limit.
async fn compare_with_fresh(
    seed: u8,
    commits: u8,
    edited: &[(&str, &[&str])],
    loaded_bytes_max: u64,
) -> (usize, usize) {
    let (repository, fleet) = (Repository::new(), Fleet::new("hub"));
    let options = repository.options(loaded_bytes_max);
    let (mut compiled, mut planned) = (Box::<Compilation>::default(), PreviousPlan::default());
    let (mut history, mut copy, mut parents, mut counts) =
        (Vec::<String>::new(), None, None::<[CommitInputs; 2]>, (0, 0));
    for step in 0..commits {
        let random = Digest::of(&[seed, step]).0.map(usize::from);
        for edit in random[4..].chunks(2).take(1 + random[0] % 4) {
            let (path, versions) = edited[edit[0] % edited.len()];
            repository.write(path, versions.get(edit[1] % (versions.len() + 1)).unwrap_or(&versions[0]));
        }
        history.push(repository.commit());
        let (commit, fallback) = (&history[history.len() - 1], Some(Arc::clone(&planned.catalog)));
        if random[1] < 24 {
            // The hub also compiles the earlier commits of a push.
            let earlier = &history[random[2] % history.len()];
            compiled = compiled.next(options.clone(), earlier, fallback.clone()).await.unwrap().0;
        }
        let (own, recipes) = compiled.next(options.clone(), commit, fallback).await.unwrap();
        let unshared = Some(Arc::new(Catalog::clone(&planned.catalog)));
        let (fresh, expected) = Box::<Compilation>::default().next(options.clone(), commit, unshared).await.unwrap();
        let at = format!("seed {seed}, step {step}, {:?}", own.changes);
        copy = Some(own.copy_snapshot(copy));
        assert!(own.snapshot() == fresh.snapshot() && copy.as_ref() == Some(fresh.snapshot()), "{at}");
        assert_eq!((&own.catalog, own.defects()), (&fresh.catalog, fresh.defects()), "{at}");
        assert_eq!(recipes, expected, "{at}");
        for (name, recipe) in &recipes.recipes {
            if planned.recipes.recipes.get(name).is_some_and(|old| Arc::ptr_eq(old, recipe)) {
                assert_eq!(planned.catalog.bundles[name], own.catalog.bundles[name], "{at}");
                counts.0 += 1;
            }
        }
        let (recipes, expected) = (Arc::new(recipes), Arc::new(expected));
        planned = plan(planned, &own.catalog, &recipes).0;
        assert_eq!(planned.shared, plan(PreviousPlan::default(), &fresh.catalog, &expected).0.shared, "{at}");
        let inputs = [(&own, recipes), (&fresh, expected)]
            .map(|(one, recipes)| CommitInputs::new(Arc::clone(&one.catalog), recipes, one.snapshot()));
        if let Some(parents) = parents.replace(inputs.clone()) {
            assert_eq!(
                inputs[0].touched(&parents[0], &fleet, &[]),
                inputs[1].touched(&parents[1], &fleet, &[]),
                "{at}"
            );
        }
        counts.1 += usize::from(own.is_over_limit);
        compiled = own;
    }
    counts
}

#[tokio::test]
async fn reused_work_equals_a_fresh_computation() {
    for seed in 0..tests_sweep::sample_or_whole(1, 3) {
        let (reused, _) = Box::pin(compare_with_fresh(seed, 80, FILES, u64::MAX)).await;
        assert!(reused > 80, "seed {seed} reused only {reused} recipes");
    }
}

#[tokio::test]
async fn the_limit_on_loaded_files_holds_the_same_bundles() {
    let (reused, over_limit) = Box::pin(compare_with_fresh(3, 80, &FILES[..FILES.len() - UNREAD], 125)).await;
    assert!(reused > 0 && over_limit > 0, "{reused} reused, {over_limit} over the limit");
}

#[tokio::test]
async fn a_commit_builds_and_plans_only_the_bundles_that_read_its_files() {
    let repository = Repository::new();
    let (mut compiled, mut planned) = (Box::<Compilation>::default(), PreviousPlan::default());
    for (path, version, keeps_catalog, expected) in [
        ("README.md", "one", false, "db inner linked plain web x"),
        ("README.md", "two", true, ""),
        ("plain/a.yaml", "a: 2", true, "plain"),
        ("base/a.yaml", "a: 2", true, "inner web"),
        ("lib/a.yaml", "a: 2", true, "linked"),
        ("values.yaml", "size: 2", true, "db"),
        ("web/drover.yaml", "Bundle web namespace: shop", false, "web"),
    ] {
        repository.write(path, version);
        let (before, fallback) = (Arc::clone(&planned.recipes), Some(Arc::clone(&planned.catalog)));
        let (own, recipes) = compiled.next(repository.options(u64::MAX), &repository.commit(), fallback).await.unwrap();
        assert_eq!((own.defects(), &recipes.defects), (Vec::new(), &Vec::new()));
        assert_eq!(Arc::ptr_eq(&own.catalog, &planned.catalog), keeps_catalog, "{path}");
        let mut built = recipes.recipes.clone();
        built.retain(|name, recipe| before.recipes.get(name).is_none_or(|old| !Arc::ptr_eq(old, recipe)));
        let (next, names) = plan(planned, &own.catalog, &Arc::new(recipes));
        assert_eq!(names.join(" ").replace("main/", ""), expected, "{path}");
        assert_eq!(Vec::from_iter(built.into_keys()), names, "{path}");
        (compiled, planned) = (own, next);
    }
}

#[tokio::test]
async fn a_policy_or_freeze_stays_while_an_ignored_file_declares_it() {
    const GATES: &str = "apiVersion: drover.dev/v1alpha1\nkind: Freeze\nmetadata: {name: peak}\n\
                         spec: {selector: {}, reason: sale}\n---\n\
                         apiVersion: drover.dev/v1alpha1\nkind: RolloutPolicy\nmetadata: {name: default}\n\
                         spec: {waves: [{approval: required}]}\n";
    let repository = Repository::new();
    let (mut compiled, mut fallback) = (Box::<Compilation>::default(), None);
    for (edits, kept, faulty_file) in [
        (vec![("peak.drover.yaml", GATES)], 2, None),
        (vec![("peak.drover.yaml", ABSENT), ("peak.drover.yml", GATES)], 2, Some("peak.drover.yml")),
        (vec![("peak.drover.yml", ABSENT), ("peak.yaml", GATES)], 2, Some("peak.yaml")),
        (vec![("plain/a.yaml", "a: 2")], 2, Some("peak.yaml")),
        (vec![("peak.yaml", "# Deleted.")], 0, None),
    ] {
        edits.iter().for_each(|(path, version)| repository.write(path, version));
        compiled = compiled.next(repository.options(u64::MAX), &repository.commit(), fallback).await.unwrap().0;
        assert_eq!(compiled.catalog.freezes.len() + compiled.catalog.policies.len(), kept, "{edits:?}");
        let defects = compiled.defects();
        let mut files = Vec::from_iter(defects.iter().filter(|defect| !defect.note).map(|defect| defect.file.as_str()));
        files.dedup();
        assert_eq!(files, Vec::from_iter(faulty_file), "{edits:?}");
        assert!(compiled.snapshot().read("peak.yaml").is_none(), "a searched file stays in memory");
        fallback = Some(Arc::clone(&compiled.catalog));
    }
}

#[tokio::test]
async fn a_freeze_with_a_slip_holds_its_clusters() {
    let freeze = |selector: &str| {
        let head = "apiVersion: drover.dev/v1alpha1\nkind: Freeze\nmetadata: {name: peak}";
        format!("{head}\nspec: {{selector: {{matchLabels: {{{selector}}}}}, reason: sale}}\n")
    };
    let cluster = "{apiVersion: drover.dev/v1alpha1, kind: Cluster, metadata: {name: one, labels: {env: prod}}}";
    for (path, selector) in [
        ("freeze.yaml", "env: prod"),
        ("plain/freeze.yam", ""),
        ("chart/freeze.yaml", ""),
        ("freeze.drover.yaml", "env: production"),
        ("freeze.drover.yaml", "evn: prod"),
    ] {
        let repository = Repository::new();
        repository.write("c.drover.yaml", cluster);
        repository.write(path, &freeze(selector));
        let (options, commit) = (repository.options(u64::MAX), repository.commit());
        let compiled = Box::<Compilation>::default().next(options, &commit, None).await.unwrap().0;
        let Catalog { freezes, clusters, .. } = &*compiled.catalog;
        assert!(freezes["peak"].spec.selector.matches(&clusters["one"].labels), "{path}");
        assert!(compiled.defects().iter().any(|defect| !defect.note && defect.file == path), "{path}");
    }
}
