//! Ends a migration with `drover import --finish`.

use anyhow::{Result, ensure};
use serde_json::json;

use crate::import::Checkout;
use crate::import_layout::{FLEET, IMPORT};
use crate::import_settings::{OBJECTS, RELEASE};
use crate::import_sharing::regional_set;

const FINISH: &str = "import --from flux --offline --finish";

fn imported(case: &str) -> Result<Checkout> {
    let checkout = Checkout::new(case, str::to_owned)?;
    checkout.exits(0, IMPORT)?;
    checkout.repo.commit("Import")?;
    Ok(checkout)
}

fn refuses(checkout: &Checkout, reason: &str) -> Result<()> {
    let status = || checkout.repo.git(&["diff", "HEAD"]);
    let (before, output) = (status()?, checkout.exits(1, FINISH)?);
    ensure!(output.contains(reason) && status()? == before, "{output}");
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn the_old_objects_and_their_patches_go_and_nothing_else_changes() -> Result<()> {
    let checkout = imported(FLEET)?;
    checkout.edit("drover/bundles/apps.drover.yaml", "spec:\n", "spec:\n  adopt: always # ours\n")?;
    checkout.repo.commit("Edit a bundle")?;
    ensure!(checkout.exits(0, &format!("{FINISH} --dry-run"))?.contains("would remove apps/base/web.yaml"));
    assert_eq!(checkout.repo.git(&["status", "--porcelain"])?, "");

    let output = checkout.exits(0, FINISH)?;
    ensure!(output.contains("clusters/staging/apps.yaml:10: untranslated: its values were copied"), "{output}");
    assert_eq!(checkout.json("plan --against HEAD")?["changes"], json!([]));
    assert_eq!(checkout.read("apps/base/kustomization.yaml")?, "resources:\n- backup.yaml # runs at night\n");
    assert_eq!(checkout.read("apps/staging/kustomization.yaml")?, "resources:\n- ../base\n");
    ensure!(checkout.read("drover/bundles/apps.drover.yaml")?.contains("adopt: always # ours"));
    ensure!(
        checkout.repo.git(&["grep", "-E", "fluxcd|HelmRelease|patch: delete"]).is_err(),
        "something of Flux is left"
    );
    ensure!(checkout.exits(1, FINISH)?.contains("there is no drover/flux.imported to finish"));
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn it_refuses_while_something_would_be_lost() -> Result<()> {
    let checkout = imported(FLEET)?;
    checkout.edit("apps/base/web.yaml", ".internal", ".local")?;
    refuses(&checkout, "web.drover.yaml: skipped: it is out of date")?;

    let checkout = imported(&FLEET.replace("  values: {hosts: [\"${TOKEN}\"]}", "  suspend: true"))?;
    refuses(&checkout, "vault has no enabled bundle")?;
    checkout.exits(0, &format!("{IMPORT} --update --skip vault/release.yaml"))?;
    checkout.exits(0, FINISH)?;

    // A manifest takes a field from the HelmRelease.
    let replacement = "- web.yaml\nreplacements:\n- source: {kind: HelmRelease, fieldPath: metadata.name}\n  targets:\n  \
                       - {select: {kind: ConfigMap}, fieldPaths: [data.release], options: {create: true}}\n";
    refuses(&imported(&FLEET.replace("- web.yaml\n", replacement))?, "bundle apps would render differently")
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn only_a_declared_bundle_that_targets_the_cluster_replaces_an_application() -> Result<()> {
    const WEB: &str = "drover/bundles/web.drover.yaml";
    let enabled = imported(RELEASE)?.read(WEB)?;
    for case in [RELEASE, &RELEASE.replace("  values:", "  suspend: true\n  values:")] {
        let checkout = imported(case)?;
        for text in ["# Still to do.\n", &enabled.replace(": one\n", ": two\n")] {
            checkout.repo.write(WEB, text)?;
            refuses(&checkout, "web has no enabled bundle for cluster one")?;
        }
        refuses(&checkout, "add --skip web ")?;
        let output = checkout.exits(0, &format!("{FINISH} --skip web --dry-run"))?;
        ensure!(output.contains("HelmRelease web stays") && !output.contains("remove apps/web.yaml"), "{output}");
        checkout.repo.write(WEB, &enabled)?;
        ensure!(checkout.exits(0, FINISH)?.contains("removed apps/web.yaml"));
    }
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn objects_that_no_bundle_replaces_stay_and_are_listed() -> Result<()> {
    let others = "- web.yaml\n- others.yaml\n-- apps/base/others.yaml --
{apiVersion: notification.toolkit.fluxcd.io/v1beta3, kind: Alert, metadata: {name: chat, namespace: shop}}
---
apiVersion: infra.contrib.fluxcd.io/v1alpha2
kind: Terraform
metadata: {name: dns, namespace: shop}
spec: {sourceRef: {kind: GitRepository, name: modules}}
---
{apiVersion: source.toolkit.fluxcd.io/v1, kind: GitRepository, metadata: {name: modules, namespace: shop}}
-- manual/tool.yaml --
{apiVersion: helm.toolkit.fluxcd.io/v2, kind: HelmRelease, metadata: {name: tool}, spec: {}}
";
    let checkout = imported(&FLEET.replace("- web.yaml\n", others))?;
    let output = checkout.exits(0, FINISH)?;
    ensure!(output.contains("Alert chat, GitRepository modules, HelmRelease tool, Terraform dns\n"), "{output}");
    assert_eq!(checkout.repo.git(&["diff", "HEAD", "--", "manual", "apps/base/others.yaml"])?, "");
    ensure!(checkout.read("apps/base/web.yaml").is_err());
    assert_eq!(checkout.json("plan --against HEAD")?["changes"], json!([]));
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_parent_of_releases_in_another_repository_stays() -> Result<()> {
    let remote = Checkout::new(&RELEASE.replace("name: web, namespace", "name: inner, namespace"), str::to_owned)?;
    remote.repo.write("apps/map.yaml", "{apiVersion: v1, kind: ConfigMap, metadata: {name: a, namespace: shop}}")?;
    remote.repo.commit("Add a manifest")?;
    let url = "https://git.example.com/team.git";
    let checkout = imported(&format!(
        "-- clusters/one/all.yaml --\napiVersion: source.toolkit.fluxcd.io/v1\nkind: GitRepository\n\
         metadata: {{name: team}}\nspec: {{url: '{url}', ref: {{branch: main}}}}\n---\n\
         apiVersion: kustomize.toolkit.fluxcd.io/v1\nkind: Kustomization\nmetadata: {{name: team}}\n\
         spec: {{path: apps, prune: true, sourceRef: {{kind: GitRepository, name: team}}}}\n"
    ))?;
    checkout.repo.write(".git/global", &format!("[url \"{}\"]\ninsteadOf = {url}\n", remote.repo.dir().display()))?;
    checkout.exits(0, "lock")?;
    let output = checkout.exits(0, FINISH)?;
    ensure!(output.contains("Kustomization team stays, because no bundle replaces HelmRelease inner"), "{output}");
    assert_eq!(checkout.repo.git(&["diff", "HEAD", "--", "clusters"])?, "");
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_repeated_key_is_read_as_by_fleet_and_an_invalid_file_can_be_skipped() -> Result<()> {
    let files = OBJECTS.replace("defaultNamespace:", "defaultNamespace: old\ndefaultNamespace:");
    let checkout = Checkout::new(&(files + "-- first/fleet.yaml --\nhelm: [\n"), str::to_owned)?;
    checkout.exits(0, "import --from fleet")?;
    ensure!(checkout.read("drover/bundles/web.drover.yaml")?.contains("namespace: shop"));
    let output = checkout.exits(1, "import --from fleet --finish")?;
    ensure!(output.contains("add --skip first/fleet.yaml "), "{output}");
    let output = checkout.exits(0, "import --from fleet --finish --skip first/fleet.yaml")?;
    ensure!(output.contains("first/fleet.yaml stays") && output.contains("removed web/fleet.yaml"), "{output}");
    checkout.read("first/fleet.yaml").map(drop)
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_set_with_one_skipped_application_is_listed_as_partly_deployed() -> Result<()> {
    let case = regional_set("web-{{region}}", &["web"]).replace("chart/south.yaml", "chart/other.yaml");
    let checkout = Checkout::new(&case, str::to_owned)?;
    checkout.exits(0, "import --from argocd")?;
    let output = checkout.exits(0, "import --from argocd --finish --skip web-south")?;
    ensure!(output.contains("deploys only a part of each: ApplicationSet web\n"), "{output}");
    ensure!(output.contains("without web-south in rome") && !output.contains("does not deploy"), "{output}");
    checkout.read("apps/set.yaml").map(drop)
}
