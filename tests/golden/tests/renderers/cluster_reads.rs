//! Tests what a chart learns about its cluster, which is the version and nothing else, and what its certificates follow.

use anyhow::{Context as _, Result, ensure};
use hub_desired::goal::withheld;
use hub_render::worktree::{SourceRole, Worktree};

use crate::repositories::{config_map, renderer};
use crate::sample::{Sample, has};

const MINOR: &str = "{{ .Capabilities.KubeVersion.Minor }}";
const NOTE: &str = "note the chart reads the Kubernetes version";

/// Cluster `one` runs 1.30, and `two` 1.34.
fn two_versions(spec: &str) -> Result<Sample> {
    let sample = Sample::new(spec)?;
    sample.declare("Cluster", "one", "facts.drover.dev/kubernetes: '1.30'", "")?;
    sample.declare("Cluster", "two", "facts.drover.dev/kubernetes: '1.34'", "")?;
    Ok(sample)
}

pub(crate) fn charts_see_each_clusters_version() -> Result<()> {
    let sample = two_versions("")?;
    sample.chart("app", "1.0.0", "", MINOR)?;
    sample.check(&[NOTE, &has("app", "30"), "render app two", &has("app", "34")])?;
    sample.chart("app", "1.0.0", "", "plain")?;
    sample.check(&[&has("app", "plain")])?;
    sample.archive("inner", "1.0.0", MINOR)?;
    sample.check(&[NOTE, &has("inner", "30")])?;
    sample.bundle("app", "render: {kubeVersion: '1.31'}")?;
    sample.check(&[&has("inner", "31")])?;

    let sample = two_versions(&format!("render: {{helm: {{values: {{text: '{MINOR}'}}}}}}"))?;
    sample.chart("app", "1.0.0", "", "{{ tpl .Values.text . }}")?;
    sample.check(&[NOTE, &has("app", "30")])?;

    let sample = two_versions("")?;
    sample.write("app/kustomization.yaml", "helmCharts: [{name: inner}]")?;
    sample.chart("app/charts/inner", "1.0.0", "", MINOR)?;
    sample.check(&[NOTE, &has("inner", "30")])
}

pub(crate) fn a_limit_holds_only_older_clusters() -> Result<()> {
    let sample = Sample::new("")?;
    sample.write("app/Chart.yaml", "{apiVersion: v2, name: app, version: 1.0.0, kubeVersion: '>=1.34.0-0'}")?;
    let secret = format!("apiVersion: v1\nkind: Secret\nmetadata: {{name: app}}\nstringData: {{a: '{MINOR}'}}\n");
    sample.write("app/templates/a.yaml", &secret)?;
    // A reported version, unlike a label, is one that a spoke has chosen.
    let role = SourceRole::default().with_facts([(proto_model::profile::KUBERNETES.into(), "1.34".into())].into());
    let tree = Worktree::load(sample.path(), &role, &renderer()?)?;
    ensure!(tree.render("app", "one")?[0]["stringData"]["a"] == "34");

    sample.declare("Cluster", "two", "facts.drover.dev/kubernetes: '1.34'", "")?;
    let tree = sample.as_on_hub()?;
    tree.render("app", "two")?;
    let reason = tree.goals().bundles["main/app"].pairs.iter().find_map(|(pair, _)| withheld::reason(&pair.variables));
    ensure!(reason.context("no cluster is held")?.contains("incompatible with Kubernetes v1.33.0"), "{reason:?}");
    Ok(())
}

pub(crate) fn late_values_are_checked_for_each_version() -> Result<()> {
    let sample = two_versions("variables: {cluster: {late: true}}, render: {helm: {values: {id: '${cluster.name}'}}}")?;
    sample.chart("app", "1.0.0", "", &format!("{{{{ .Values.id }}}} {MINOR}"))?;
    sample.check(&[NOTE, &has("app", "one 30"), "render app two", &has("app", "two 34")])?;
    sample.chart(
        "app",
        "1.0.0",
        "",
        r#"{{ if eq .Capabilities.KubeVersion.Minor "34" }}{{ upper .Values.id }}{{ end }}"#,
    )?;
    sample.check(&[NOTE, "defect cannot be bound late for cluster two"])
}

pub(crate) fn refuses_a_lookup_of_foreign_data() -> Result<()> {
    let sample = Sample::new("")?;
    let note = "note lookup returns nothing";
    let region = |name: &str| format!(r#"{{{{ dig "data" "a" "eu" (lookup "v1" "ConfigMap" (print "x") {name}) }}}}"#);
    sample.chart("app", "1.0.0", "", &region(".Chart.Name"))?;
    sample.check(&[note, &has("app", "eu")])?;
    let foreign = region("\"site\"");
    sample.chart("app", "1.0.0", "", &format!("{{{{ if .Values.auto }}}}{foreign}{{{{ end }}}}"))?;
    sample.write("app/templates/NOTES.txt", &foreign)?;
    sample.check(&[note])?;
    sample.write("app/values.yaml", "auto: true")?;
    sample.check(&[
        "defect app/templates/a.yaml:6: the chart looks up an object that it neither renders nor refers to",
    ])?;
    let other = Sample::new("")?;
    other.chart("app", "1.0.0", "", r#"{{ len (lookup "v1" "Service" "" "") }}"#)?;
    other.check(&[note])?;
    other.chart("app", "1.0.0", "", r#"{{ len (lookup "v1" "Node" "" "") }}"#)?;
    other.check(&["defect the chart looks up an object"])?;
    sample.bundle("app", "render: {helm: {lookup: empty}}")?;
    sample.check(&[&has("app", "eu")])?;
    sample.bundle("app", "")?;
    sample.write("app/templates/site.yaml", &config_map("site", "us"))?;
    sample.check(&[note])
}

pub(crate) fn certificates_show_in_the_template() -> Result<()> {
    let sample = Sample::new("")?;
    let annotation = |host: &str, days: u32| {
        let call = format!(r#"genSelfSignedCert "web" nil (list "{host}") {days}"#);
        sample.chart("app", "1.0.0", "", &format!("{{{{ ({call}).Cert | b64enc }}}}"))?;
        let objects = sample.as_on_hub()?.render("app", "one")?;
        anyhow::Ok(objects[0]["metadata"]["annotations"][proto_model::generated::GENERATED].clone())
    };
    let first = annotation("old.example", 365)?;
    assert_eq!(first, annotation("old.example", 365)?);
    assert_ne!(first, annotation("new.example", 365)?);
    ensure!(annotation("old.example", 0).is_err_and(|error| error.to_string().contains("has already expired")));
    Ok(())
}

pub(crate) fn adds_the_hooks_of_an_upgrade() -> Result<()> {
    let hook = |name: &str| {
        let metadata = format!("{{name: '{name}', annotations: {{helm.sh/hook: 'pre-install, pre-upgrade'}}}}");
        format!("---\napiVersion: v1\nkind: ConfigMap\nmetadata: {metadata}\n")
    };
    let (sample, note) = (Sample::new("")?, "note the chart reads .Release.IsUpgrade");
    sample.chart("app", "1.0.0", "", "{{ .Release.IsUpgrade }}")?;
    sample.write("app/templates/check.yaml", &hook("check-{{ randAlpha 9 | lower }}"))?;
    sample.write(
        "app/templates/migrate.yaml",
        &format!("{{{{ if .Release.IsUpgrade }}}}\n{}{{{{ end }}}}", hook("migrate")),
    )?;
    let added = r#"object ConfigMap/migrate /metadata/annotations/helm.sh~1hook "pre-upgrade""#;
    sample.check(&[note, &has("app", "false"), added, "object ConfigMap/check-run"])?;
    ensure!(sample.as_on_hub()?.render("app", "one")?.len() == 3);
    sample.chart("app", "1.0.0", "", r#"{{ if .Release.IsUpgrade }}{{ fail "give the password" }}{{ end }}"#)?;
    sample.check(&[note, "absent ConfigMap/migrate"])
}
