//! Tests that `lint` names a declaration without effect, and the real cause of a refusal.

use anyhow::{Result, ensure};

use crate::repositories::config_map;
use crate::sample::{Sample, has};

fn plain(spec: &str) -> Result<Sample> {
    let sample = Sample::new(spec)?;
    sample.declare("Cluster", "one", "region: eu, country: de", "")?;
    sample.write("app/a.yaml", &config_map("app", "a"))?;
    Ok(sample)
}

pub(crate) fn notes_gates_without_effect() -> Result<()> {
    let sample = plain("overrides: [selector: {matchLabels: {contry: de}}]")?;
    let policy = |waves: &str| sample.declare("RolloutPolicy", "careful", "", &format!("waves: [{waves}]"));
    policy("{approval: required}")?;
    sample.check(&[
        "note no bundle uses RolloutPolicy careful",
        "note \"contry\" of this selector; did you mean \"country\"?",
    ])?;
    sample.bundle("app", "rollout: careful")?;
    sample.check(&[])?;
    policy("{groupBy: regoin}")?;
    sample.check(&["note \"regoin\" of this groupBy; did you mean \"region\"?"])?;
    policy("{name: all}, {approval: required}")?;
    sample.check(&["note its approval gates no cluster: earlier waves take all"])?;
    sample.declare("Cluster", "two", "", "variabels: {}")?;
    sample.check(&["defect did you mean \"variables\""])
}

pub(crate) fn refusals_name_their_cause() -> Result<()> {
    for (spec, cause) in [
        ("overrides: [{selector: }]", "selector has no value; write {matchLabels: {KEY: VALUE}}, or {} to select all"),
        ("overrides: [selector: env=prod]", "expected a map such as {matchLabels: …}, but found \"env=prod\""),
        ("dependsOn: [db]", "expected a map such as {bundle: …}, but found \"db\""),
        ("dependsOn: [bundle: api]", "unknown bundle \"api\"; none is defined"),
    ] {
        plain(spec)?.check(&[&format!("defect {cause}")])?;
    }
    let sample = plain("")?;
    sample.declare("RolloutPolicy", "default", "", "wavs: []")?;
    sample.check(&["defect default.drover.yaml:4: unknown field \"wavs\""; 2])?;
    sample.write("default.drover.yaml", "{apiVersion: drover.dev/v1, kind: Cluster, metadata: {name: two}}")?;
    sample.check(&["defect does not know; write drover.dev/v1alpha1"])
}

pub(crate) fn notes_slips_in_objects() -> Result<()> {
    let sample = plain("variables: {replicas: 2}")?;
    sample
        .write("app/a.yaml", &config_map("app", "${replicas} ${replicas | int}").replace("ConfigMap", "CONFIGMAP"))?;
    sample.check(&["note has spaces, so it is not replaced; write ${replicas|int}", "note write `kind: ConfigMap`"])
}

pub(crate) fn explains_charts() -> Result<()> {
    let sample = Sample::new("")?;
    sample.chart("app/chart", "1.0.0", "", "{{ .Release.IsUpgrade }}")?;
    sample.check(&["defect set render.helm.chart to ./chart"])?;
    sample.bundle("app", "render: {helm: {chart: ./chart}}")?;
    sample.check(&["note app/chart/templates/a.yaml:6: the chart reads .Release.IsUpgrade"])?;
    sample.write("app/chart/templates/a.yaml", &(config_map("app", "info") + "{{- \"\" -}}\n# note"))?;
    sample.check(&[&has("app", "info")])
}

pub(crate) fn drops_the_revision_of_an_exported_deployment() -> Result<()> {
    let sample = Sample::new("")?;
    let metadata = "{name: web, annotations: {deployment.kubernetes.io/revision: '7'}}";
    sample.write("app/a.yaml", &format!("{{apiVersion: apps/v1, kind: Deployment, metadata: {metadata}}}"))?;
    ensure!(sample.as_on_hub()?.render("app", "one")?[0]["metadata"].get("annotations").is_none());
    Ok(())
}
