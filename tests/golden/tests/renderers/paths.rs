//! Tests paths with variables.

use anyhow::{Result, ensure};

use crate::repositories::config_map;
use crate::sample::{Sample, has};

fn with_files(files: &str) -> String {
    format!("variables: {{cluster: {{}}}}, render: {{helm: {{valuesFiles: [{files}]}}}}")
}

pub(crate) fn missing_file_holds_only_its_cluster() -> Result<()> {
    let sample = Sample::new(&with_files("'values-${cluster.name}.yaml', last.yaml"))?;
    sample.declare("Cluster", "two", "", "")?;
    sample.chart("app", "1.0.0", "", "{{ .Values.a }} {{ .Values.b }}")?;
    sample.write("app/values-one.yaml", "{a: '${cluster.name}', b: own}")?;
    sample.write("app/values-unused.yaml", "invalid: [")?;
    sample.write("app/last.yaml", "b: last")?;
    sample.check(&["defect cluster two: values file app/values-two.yaml does not exist"])?;
    let tree = sample.as_on_hub()?;
    ensure!(tree.render("app", "one")?[0]["data"]["a"] == "one last" && tree.render("app", "two").is_err());
    sample.bundle(
        "app",
        &with_files(
            "last.yaml, {path: 'values-${cluster.name}.yaml', optional: true}, {path: no.yaml, optional: true}",
        ),
    )?;
    sample.check(&[&has("app", "one own"), "render app two", &has("app", " last")])?;
    sample.write("app/values-two.yaml", "invalid: [")?;
    sample.check(&["defect app/values-two.yaml:1: cluster two: invalid YAML"])
}

pub(crate) fn equal_inputs_render_once() -> Result<()> {
    let entry = "{path: '${cluster.name}/values.yaml', optional: true}";
    let sample =
        Sample::new(&format!("variables: {{cluster: {{}}}}, overrides: [{{selector: {{}}, valuesFiles: [{entry}]}}]"))?;
    sample.chart("app", "1.0.0", "", "{{ .Values.a }}")?;
    sample.write("app/one/values.yaml", "a: own")?;
    // A rendering for each would exceed the limit.
    for index in 0..=hub_desired::limits::RENDERINGS_PER_BUNDLE_MAX {
        sample.declare("Cluster", &format!("c{index}"), "", "")?;
    }
    sample.check(&[&has("app", "own"), "render app c7", &has("app", "")])
}

pub(crate) fn chooses_overlays_and_components() -> Result<()> {
    let sample = Sample::new(
        "variables: {cluster: {}}, render: {kustomize: {path: 'overlays/${cluster.labels.example.com/env}'}}, \
         overrides: [{selector: {}, components: [{path: 'parts/${cluster.name}', optional: true}]}]",
    )?;
    for (cluster, env) in [("one", "prod"), ("two", "test")] {
        sample.declare("Cluster", cluster, &format!("example.com/env: {env}"), "")?;
        sample.write(&format!("app/overlays/{env}/kustomization.yaml"), "resources: [a.yaml]")?;
        sample.write(&format!("app/overlays/{env}/a.yaml"), &config_map("app", env))?;
    }
    sample.write("app/overlays/README.md", "")?;
    sample.write(
        "app/parts/two/kustomization.yaml",
        "{apiVersion: kustomize.config.k8s.io/v1alpha1, kind: Component, namePrefix: two-}",
    )?;
    sample.check(&[&has("app", "prod"), "render app two", &has("two-app", "test")])?;
    sample.write("app/overlays/test/kustomization.yaml", "resources: [gone.yaml]")?;
    sample.check(&["defect kustomization.yaml:1: cluster two: gone.yaml does not exist"])?;
    ensure!(sample.as_on_hub()?.render("app", "one").is_ok());
    Ok(())
}

pub(crate) fn only_git_chooses_a_file_in_the_source() -> Result<()> {
    let files = "render: {helm: {valuesFiles: [{path: '${site}/values.yaml', optional: true}]}}";
    let by_fact = "overrides: [{selector: {matchLabels: {facts.drover.dev/arch: arm64}}, variables: {site: b}}]";
    for (spec, cause) in [
        (format!("{files}, variables: {{site: ..}}"), "must give the name of one file or folder"),
        (format!("{files}, variables: {{site: a}}, {by_fact}"), "a fact cannot choose it"),
        (files.into(), "add `site: {}` to the bundle's variables"),
        (with_files("'../../${cluster.name}.yaml'"), "is outside the source"),
        (with_files("{path: a.yaml, optinal: true}"), "did you mean \"optional\""),
    ] {
        let sample = Sample::new(&spec)?;
        sample.chart("app", "1.0.0", "", "")?;
        sample.check(&[&format!("defect {cause}")])?;
    }
    let sample = Sample::new(&format!("{files}, variables: {{site: {{}}}}"))?;
    sample.chart("app", "1.0.0", "", "")?;
    sample.declare("VariableSet", "own", "", "fromCluster: [site], examples: {site: a}")?;
    sample.check(&["defect variable site is used in a path, and has no value in Git"])
}
