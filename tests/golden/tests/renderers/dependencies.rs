//! Tests the subcharts and capabilities that a chart gets, and the causes that a refusal names.

use anyhow::{Result, ensure};

use crate::sample::{Sample, has};

const SERVICE: &str = "{name: service, version: 1.0.0, repository: 'file://../service', alias: orders}";

pub(crate) fn refuses_another_version() -> Result<()> {
    let sample = Sample::new("render: {helm: {values: {orders: {tag: two}}}}")?;
    sample.chart("app", "1.0.0", SERVICE, "")?;
    sample.chart("service", "1.0.0", "", "{{ .Values.tag }}")?;
    sample.archive("service", "0.9.0", "outdated")?;
    sample.check(&[&has("orders", "two"), "absent ConfigMap/service"])?;
    sample.chart("service", "1.0.1", "", "")?;
    sample.check(&["defect app/Chart.yaml:4: dependency service needs version 1.0.0, but service has 1.0.1"])?;
    sample.chart("app", "1.0.0", &SERVICE.replace("version: 1.0.0,", ""), "")?;
    sample.check(&["defect Helm would drop its alias; add `version: 1.0.1`"])?;
    sample.chart("app", "1.0.0", &SERVICE.replace("1.0.0", "1.x"), "")?;
    sample.write("app/Chart.lock", &format!("dependencies: [{SERVICE}]"))?;
    sample.check(&["defect is locked at version 1.0.0, but service has 1.0.1"])
}

pub(crate) fn ignore_file_stays_in_its_chart() -> Result<()> {
    let sample = Sample::new("")?;
    sample.chart("app", "1.0.0", SERVICE, "")?;
    sample.chart("service", "1.0.0", "", r#"{{ .Files.Get "scripts/init.sh" }}"#)?;
    sample.write("service/scripts/init.sh", "start")?;
    sample.write("app/.helmignore", "scripts/")?;
    sample.check(&[&has("orders", "start")])?;
    sample.write("service/.helmignore", "scripts/")?;
    sample.check(&[&has("orders", "")])?;
    sample.write("app/.helmignore", "*.tgz")?;
    sample.check(&["defect .helmignore matches charts/service-1.0.0.tgz"])
}

pub(crate) fn names_an_undeclared_archive() -> Result<()> {
    let sample = Sample::new("")?;
    sample.chart("app", "1.0.0", SERVICE, "")?;
    sample.check(&["defect the source has no Chart.yaml in ../service"])?;
    sample.archive("service", "1.0.0", "packed")?;
    sample.archive("left", "1.0.0", "over")?;
    sample.check(&["note left-1.0.0.tgz: no dependency names", &has("orders", "packed"), &has("left", "over")])?;
    sample.chart("service", "1.0.0", "", "")?;
    sample.check(&["defect left-1.0.0.tgz: no dependency names"])
}

pub(crate) fn builds_the_subcharts_that_helm_loads() -> Result<()> {
    let sample = Sample::new("")?;
    sample
        .write("app/Chart.yaml", "apiVersion: v2\nname: a\nname: app\nversion: 1.0.0\ndependencies: [name: inner]")?;
    sample.chart("app/charts/inner", "1.0.0", &SERVICE.replace("../", "../../../"), "")?;
    sample.chart("app/charts/_old", "1.0.0", "name: gone", "")?;
    sample.chart("service", "1.0.0", "", "nested")?;
    sample.check(&[&has("orders", "nested")])
}

pub(crate) fn charts_see_a_full_version() -> Result<()> {
    let sample = Sample::new("render: {kubeVersion: '1.37'}")?;
    let value = r#"{{ .Capabilities.KubeVersion.Version }} {{ .Capabilities.APIVersions.Has "certificates.k8s.io/v1/ClusterTrustBundle" }}"#;
    sample.chart("app", "1.0.0", "", value)?;
    sample.check(&[&has("app", "v1.37.0 true")])
}

pub(crate) fn bad_value_of_a_provider_holds_no_other_cluster() -> Result<()> {
    let sample = Sample::new("dependsOn: [bundle: operator]")?;
    sample.chart("app", "1.0.0", "", r#"{{ .Capabilities.APIVersions.Has "example.com/v1" }}"#)?;
    sample.declare("Cluster", "bad", "", "")?;
    sample.bundle("operator", "variables: {cluster: {}}, render: {helm: {values: {id: '${cluster.name}'}}}")?;
    sample.chart("operator", "1.0.0", "", r#"{{ if eq .Values.id "bad" }}{{ fail "unknown id" }}{{ end }}"#)?;
    let crd = "{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: things.example.com}, \
               spec: {group: example.com, scope: Cluster, names: {kind: Thing, plural: things}, versions: [name: v1]}}";
    sample.write("operator/crds/things.yaml", crd)?;
    let tree = sample.as_on_hub()?;
    ensure!(tree.render("app", "one")?[0]["data"]["a"] == "true" && tree.render("operator", "bad").is_err());
    Ok(())
}
