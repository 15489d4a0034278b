//! Tests what cluster facts decide, and what they cannot.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::Arc;

use proto_model::Digest;
use proto_model::profile::{ARCH, KUBERNETES, KUBERNETES_PATCH, NODES};

use super::*;
use crate::goal::withheld;
use crate::source::catalog::{Cache, Guard, parse};
use crate::testing::{bundle, catalog, snapshot};

fn cluster(number: u32, labels: &[(&str, &str)], facts: &[(&str, &str)]) -> ClusterFacts {
    let [labels, facts] =
        [labels, facts].map(|all| all.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect());
    ClusterFacts { number, name: format!("c{number}"), labels, facts, ..ClusterFacts::default() }
}

/// The version, the early variables and the number of layers of values.
fn describe(input: &RenderInput) -> String {
    let Engine::Helm(helm) = &input.engine else { return String::new() };
    let early: String = input.early.0.values().map(|value| format!(" {}", value.text())).collect();
    let baseline = input.baseline.as_deref().map(|one| format!(", from {}", describe(one)));
    let layers = helm.values.iter().filter(|one| one.plain().is_some_and(|values| values.get("extra").is_some()));
    format!("{}{early}{}{}", helm.kube_version, " extra".repeat(layers.count()), baseline.unwrap_or_default())
}

/// The renderings of a chart that fails for 1.5, and each cluster's rendering or reason to wait.
fn evaluate(spec: &str, clusters: &[ClusterFacts]) -> (Vec<Digest>, Vec<String>) {
    evaluate_chart(true, spec, clusters)
}

fn evaluate_chart(reads_version: bool, spec: &str, clusters: &[ClusterFacts]) -> (Vec<Digest>, Vec<String>) {
    let declared = bundle("b", &format!("{{path: b, targets: [{{selector: {{}}}}], {spec}}}"));
    let snapshot = snapshot(&[("drover.yaml", &declared), ("b/Chart.yaml", "apiVersion: v2\nname: b\nversion: 1.0.0")]);
    let catalog = &catalog(&snapshot);
    let source_recipes = &source_recipes(catalog, &snapshot, "1.33".into());
    let (common, tools, none) = (&SharedDeclarations::of([catalog]), &Tools::default(), &Renderings::default());
    let inputs = Inputs { catalog, common, source_recipes, clusters, renderings: none, tools };
    let (mut plan, mut renderings) = (RenderPlan::of(inputs, |_| true), none.clone());
    let mut planned = plan.inputs();
    if reads_version {
        let answer = Rendering { variant: kube_version::digest(), meta: Arc::default() };
        renderings.done.extend(planned.iter().map(|probe| (probe.digest, answer.clone())));
        planned = plan.split_by_version(clusters, |probe| renderings.reads_version(probe));
    }
    for input in &planned {
        if describe(input).starts_with("1.5") {
            renderings.failed.insert(input.digest);
        } else {
            renderings.done.insert(input.digest, Rendering { variant: input.digest, meta: Arc::default() });
        }
    }
    let goals = goals(Inputs { renderings: &renderings, ..inputs }, &Guard::default());
    assert_eq!(Vec::from_iter(goals.defects.iter().map(|defect| defect.note)), vec![true; renderings.failed.len()]);
    let of = |cluster: &ClusterFacts| {
        let (pair, _) = goals.bundles["main/b"].pairs.iter().find(|(_, all)| all.contains(cluster.number)).unwrap();
        let reason = || withheld::reason(&pair.variables).unwrap().split(';').next().unwrap().to_owned();
        planned.iter().find(|input| input.digest == pair.variant).map_or_else(reason, describe)
    };
    (planned.iter().map(|input| input.digest).collect(), clusters.iter().map(of).collect())
}

const FOLLOWS: &str = "render: {kubeVersion: cluster}";

#[test]
fn three_versions_need_three_renderings_for_any_number_of_clusters() {
    let minor = |number: u32| ["1.30", "1.32", "1.34"][number as usize % 3];
    let one = |number: u32| {
        let (patch, nodes) = (format!("{}.{}", minor(number), number % 7), number.to_string());
        cluster(number, &[], &[(KUBERNETES, minor(number)), (KUBERNETES_PATCH, &patch), (NODES, &nodes)])
    };
    let clusters: Vec<ClusterFacts> = (0..10_000).map(one).collect();
    let (renderings, contents) = evaluate(FOLLOWS, &clusters);
    assert_eq!(renderings.len(), 3);
    assert_eq!(renderings, evaluate(FOLLOWS, &clusters[..3]).0);
    assert!((0..).zip(contents).all(|(number, content)| content.starts_with(minor(number))));
    assert_eq!(evaluate("", &clusters[..3]).1, ["1.30", "1.32", "1.34"], "it is the default");
}

#[test]
fn only_a_chart_that_reads_the_version_waits_for_it() {
    let clusters =
        [cluster(0, &[], &[(KUBERNETES, "1.30")]), cluster(1, &[], &[]), cluster(2, &[], &[(KUBERNETES, "1.5")])];
    let unknown = "the cluster has not reported facts.drover.dev/kubernetes";
    assert_eq!(evaluate("", &clusters).1, ["1.30", unknown, "rendering fails with the cluster's facts"]);
    let (renderings, contents) = evaluate_chart(false, "", &clusters);
    assert_eq!((renderings.len(), contents), (1, vec!["1.33".to_owned(); 3]));
}

#[test]
fn unknown_or_unusable_version_holds_only_its_cluster() {
    let clusters = [
        cluster(0, &[], &[(KUBERNETES, "1.30")]),
        cluster(1, &[], &[]),
        cluster(2, &[], &[(KUBERNETES, "1.5")]),
        cluster(3, &[(KUBERNETES, "1.31")], &[(KUBERNETES, "1.30")]),
    ];
    let unknown = "the cluster has not reported facts.drover.dev/kubernetes";
    assert_eq!(
        evaluate(FOLLOWS, &clusters).1,
        ["1.30, from 1.33", unknown, "rendering fails with the cluster's facts", "1.31"]
    );
    assert_eq!(evaluate(FOLLOWS, &clusters[1..2]).1, [unknown]);
}

#[test]
fn override_waits_for_a_fact_unless_labels_decide() {
    let spec = "variables: {size: large}, render: {helm: {values: {size: '${size}'}}}, overrides: [{selector: {matchLabels: \
                {tier: edge}, matchExpressions: [{key: facts.drover.dev/arch, operator: NotIn, values: [amd64]}]}, \
                variables: {size: small}, values: {extra: 1}}]";
    let edge = [("tier", "edge")];
    let clusters = [
        cluster(0, &edge, &[(ARCH, "arm64")]),
        cluster(1, &edge, &[(ARCH, "amd64")]),
        cluster(2, &edge, &[]),
        cluster(3, &[], &[]),
    ];
    let unknown = "the cluster has not reported facts.drover.dev/arch";
    assert_eq!(
        evaluate_chart(false, spec, &clusters).1,
        ["1.33 small extra, from 1.33 large", "1.33 large", unknown, "1.33 large"]
    );
}

#[test]
fn only_overrides_select_by_facts() {
    let refused = "a spoke chooses facts.drover.dev/arch";
    for (kind, spec, expected) in [
        ("Bundle", "targets: [{ARM}]", refused),
        ("VariableSet", "ARM, variables: {a: b}", refused),
        ("RolloutPolicy", "waves: [{name: a, ARM}]", refused),
        ("Source", "url: 'https://git.example.com/a.git', may: {namespaces: [], clusters: {ARM}}", refused),
        ("RoleBinding", "role: viewer, subjects: [{kind: Operator, name: a}], clusters: {ARM}", refused),
        ("Bundle", "variables: {a: {}}, overrides: [{ARM, variables: {a: b}}]", "needs a default"),
        ("Bundle", "overrides: [{selector: {matchLabels: {facts.drover.dev/ach: a}}}]", "unknown fact"),
        ("Bundle", "overrides: [{selector: {matchLabels: {facts.drover.dev/kubernetes: v1.31}}}]", "is never"),
    ] {
        let spec = spec.replace("ARM", "selector: {matchLabels: {facts.drover.dev/arch: arm64}}");
        let text = bundle("b", &format!("{{{spec}}}")).replace("Bundle", kind);
        let defects = parse(&snapshot(&[("drover.yaml", &text)]), "main", None, &mut Cache::default()).defects;
        assert!(defects.iter().any(|one| !one.note && one.message.contains(expected)), "{text}: {defects:?}");
    }
}
