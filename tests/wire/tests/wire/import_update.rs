//! Keeps imported bundles current with `--update` and `--check`, while people edit both sides.

use anyhow::{Result, ensure};

use crate::import::Checkout;

const UPDATE: &str = "import --from flux --offline --update";
const CHECK: &str = "import --from flux --offline --check";
const WEB: &str = "drover/bundles/web.drover.yaml";
const RELEASE: &str = "apiVersion: source.toolkit.fluxcd.io/v1
kind: HelmRepository
metadata: {name: charts, namespace: shop}
spec: {url: 'https://charts.example.com'}
---
apiVersion: helm.toolkit.fluxcd.io/v2
kind: HelmRelease
metadata: {name: web, namespace: shop}
spec:
  chart: {spec: {chart: web, version: 1.0.0, sourceRef: {kind: HelmRepository, name: charts}}}
  values: {size: SIZE}
";

fn imported() -> Result<Checkout> {
    let release = |(cluster, size)| format!("-- sites/{cluster}/web.yaml --\n{}", RELEASE.replace("SIZE", size));
    let checkout = Checkout::new(&[("lab", "small"), ("prod", "large")].map(release).concat(), str::to_owned)?;
    checkout.exits(0, "import --from flux --offline --cluster lab=sites/lab --cluster prod=sites/prod")?;
    Ok(checkout)
}

/// Runs a command that must fail with `reason`, and change nothing.
fn refuses(checkout: &Checkout, command: &str, reason: &str) -> Result<()> {
    let state = || anyhow::Ok([checkout.read(WEB)?, checkout.read("drover/flux.imported")?]);
    let (before, text) = (state()?, checkout.exits(1, command)?);
    ensure!(text.contains(reason) && state()? == before, "{text}");
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn an_update_keeps_edits_or_reports_the_conflict() -> Result<()> {
    let checkout = imported()?;
    let generated = checkout.read(WEB)?;
    checkout.edit(WEB, "spec:\n", "spec:\n  adopt: always # ours\n")?;
    checkout.exits(0, CHECK)?;
    checkout.edit("sites/prod/web.yaml", "large", "huge")?;
    refuses(&checkout, CHECK, &format!("would update {WEB}"))?;
    checkout.exits(0, UPDATE)?;
    assert_eq!(
        checkout.read(WEB)?,
        generated.replace("spec:\n", "spec:\n  adopt: always # ours\n").replace("large", "huge")
    );

    checkout.edit(WEB, "huge", "mine")?;
    checkout.edit("sites/prod/web.yaml", "huge", "large")?;
    refuses(&checkout, UPDATE, "was edited, and its origin has changed too")?;
    checkout.exits(0, &format!("{UPDATE} --keep {WEB}"))?;
    ensure!(checkout.read(WEB)?.contains("size: mine"));
    checkout.exits(0, CHECK)?;

    checkout.edit("sites/lab/web.yaml", "chart: web", "chart: other")?;
    refuses(&checkout, UPDATE, "moves to drover/bundles/web-lab.drover.yaml, without the edits")?;
    checkout.edit("sites/lab/web.yaml", "chart: other", "chart: web")?;
    checkout.exits(0, &format!("{UPDATE} --overwrite ./drover/bundles"))?;
    assert_eq!(checkout.read(WEB)?, generated);
    checkout.exits(0, &format!("{UPDATE} --take-over-helm-releases"))?;
    ensure!(checkout.read(WEB)?.contains("\n  takeOverHelmRelease: web\n"));
    checkout.exits(0, CHECK).map(drop)
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn an_update_keeps_names_and_removes_only_what_the_old_tool_dropped() -> Result<()> {
    let (checkout, lab) = (imported()?, "drover/bundles/web-lab.drover.yaml");
    checkout.edit("sites/lab/web.yaml", "chart: web", "chart: other")?;
    checkout.exits(0, UPDATE)?;
    ensure!(checkout.read(WEB)?.contains("chart: web") && checkout.read(lab)?.contains("chart: other"));
    checkout.exits(0, CHECK)?;
    checkout.edit("sites/prod/web.yaml", "chart: web", "chart: other")?;
    checkout.exits(0, UPDATE)?;
    ensure!(checkout.read(WEB)?.contains("chart: other") && checkout.read(lab).is_err());

    refuses(&checkout, &format!("{UPDATE} --cluster lab=sites/lab"), "--cluster has changed")?;
    checkout.edit("sites/prod/web.yaml", "  values:", "  suspend: true\n  values:")?;
    refuses(&checkout, UPDATE, "which is disabled")?;
    checkout.edit("sites/prod/web.yaml", "suspend: true", "broken: [")?;
    refuses(&checkout, UPDATE, "has a new finding")?;
    checkout.repo.write("sites/prod/web.yaml", "{apiVersion: v1, kind: Namespace, metadata: {name: shop}}")?;
    checkout.exits(0, UPDATE)?;
    ensure!(!checkout.read(WEB)?.contains("prod"));
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn an_import_by_0_3_0_keeps_its_meaning_until_it_is_overwritten() -> Result<()> {
    let files = [include_str!("import/flux-meaning.in"), include_str!("import/flux-meaning.0.3.0")];
    let checkout = Checkout::new(&files.concat(), str::to_owned)?;
    let before = checkout.read(WEB)?;
    for command in [UPDATE, UPDATE, CHECK] {
        let output = checkout.exits(0, command)?;
        for part in [
            "ignore.0: the earlier import made it an `ignore`",
            "ignore.1: the earlier import dropped",
            "replaces TEAM",
        ] {
            ensure!(output.contains(part), "{part}: {output}");
        }
        assert_eq!(checkout.read(WEB)?, before);
    }
    checkout.edit("apps/web.yaml", "team-", "group-")?;
    checkout.exits(0, UPDATE)?;
    assert_eq!(checkout.read(WEB)?, before.replace("team-", "group-"));

    checkout.exits(0, &format!("{UPDATE} --overwrite {WEB}"))?;
    assert_eq!(checkout.read(WEB)?.matches("driftOnly: true").count(), 2);
    assert_eq!(checkout.data("web", "one")?["web"]["run.sh"], "for TEAM in a b; do echo ${TEAM}; done");
    ensure!(!checkout.exits(0, CHECK)?.contains("the earlier import"));
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_correction_that_changes_an_object_of_0_3_0_needs_a_decision() -> Result<()> {
    const UPDATE: &str = "import --from argocd --offline --update";
    let files = [include_str!("import/argocd-meaning.in"), include_str!("import/argocd-meaning.0.3.0")];
    for (option, owner) in [("--keep", "a$$b"), ("--overwrite", "a$b")] {
        let checkout = Checkout::new(&files.concat(), str::to_owned)?;
        let output = checkout.exits(1, UPDATE)?;
        ensure!(
            output.contains("would change bundle web in cluster one") && output.contains("copied `$$`"),
            "{output}"
        );
        ensure!(checkout.new_files()?.is_empty());
        checkout.exits(0, &format!("{UPDATE} {option} {WEB}"))?;
        checkout.exits(0, UPDATE)?;
        assert_eq!(checkout.data("web", "one")?["web"]["owner"], owner);
    }
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn the_first_update_after_0_3_0_changes_no_cluster_through_another_file() -> Result<()> {
    let files = [include_str!("import/flux-fleet.in"), include_str!("import/flux-fleet.0.3.0")].concat();
    let checkout = Checkout::new(&files, str::to_owned)?;
    checkout.exits(0, UPDATE)?;
    assert_eq!(checkout.json("plan --against HEAD")?["changes"], serde_json::json!([]));
    checkout.exits(0, CHECK)?;

    let checkout = Checkout::new(&files, str::to_owned)?;
    checkout.edit("clusters/staging/apps.yaml", "SIZE: \"1\"", "SIZE: \"2\"")?;
    refuses(
        &checkout,
        UPDATE,
        "clusters/staging.drover.yaml: the first update with this version would change bundle web",
    )?;
    checkout.exits(0, &format!("{UPDATE} --overwrite drover/clusters/staging.drover.yaml"))?;
    assert_eq!(checkout.data("web", "staging")?["web"]["size"], "float64-2");
    Ok(())
}
