//! Tests that one application becomes one bundle, and that a defect or a disabled parent disables nothing else.

use anyhow::{Result, ensure};
use serde_json::json;

use crate::import::Checkout;

pub(crate) fn config_map(folder: &str, name: &str, data: &str) -> String {
    format!(
        "-- {folder}/map.yaml --\n{{apiVersion: v1, kind: ConfigMap, metadata: {{name: {name}, namespace: default}}, data: {{{data}}}}}\n"
    )
}

pub(crate) fn overlay(folder: &str, data: &str) -> String {
    format!("-- {folder}/kustomization.yaml --\nresources: [map.yaml]\n") + &config_map(folder, "web", data)
}

pub(crate) fn chart(data: &str) -> String {
    "-- chart/Chart.yaml --\n{apiVersion: v2, name: web, version: 1.0.0}\n".to_owned()
        + &config_map("chart/templates", "web", data)
}

pub(crate) fn kustomization(cluster: &str, name: &str, fields: &str) -> String {
    format!(
        "-- clusters/{cluster}/{name}.yaml --\napiVersion: kustomize.toolkit.fluxcd.io/v1\nkind: Kustomization\n\
         metadata: {{name: {name}, namespace: flux-system}}\n\
         spec: {{prune: true, sourceRef: {{kind: GitRepository, name: flux-system}}, {fields}}}\n"
    )
}

/// It is named after its file.
pub(crate) fn application(file: &str, cluster: &str, source: &str) -> String {
    let name = file.rsplit('/').next().unwrap_or_default();
    format!(
        "-- {file}.yaml --\napiVersion: argoproj.io/v1alpha1\nkind: Application\nmetadata: {{name: {name}}}\nspec:\n  \
         destination: {{name: {cluster}, namespace: shop}}\n  \
         source: {{repoURL: 'https://git.example.com/acme/fleet.git', {source}}}\n"
    )
}

/// Also checks that a second import gives the same files.
pub(crate) fn imported(tool: &str, case: &str) -> Result<(Checkout, String)> {
    let checkout = Checkout::new(case, str::to_owned)?;
    let output = checkout.exits(0, &format!("import --offline --from {tool}"))?;
    checkout.exits(0, &format!("import --offline --check --from {tool}"))?;
    Ok((checkout, output))
}

fn enabled_bundles(checkout: &Checkout) -> Result<Vec<String>> {
    let enabled = checkout.new_files()?.into_iter().filter(|(_, text)| text.contains("\nkind: Bundle\n"));
    let mut names: Vec<String> =
        enabled.map(|(path, _)| path.replace("drover/bundles/", "").replace(".drover.yaml", "")).collect();
    names.sort();
    Ok(names)
}

/// The chart `web` depends on `infra` in both clusters. That is a kustomization with a CRD in prod, and plain in staging.
fn split_dependency() -> String {
    let mut case = chart("monitored: '{{ .Capabilities.APIVersions.Has \"example.com/v1\" }}'");
    for cluster in ["prod", "staging"] {
        case += &kustomization(cluster, "infra", &format!("path: ./infra/{cluster}"));
        case += &kustomization(cluster, "web", "path: ./web, dependsOn: [{name: infra}]");
        case += &config_map(&format!("infra/{cluster}"), "infra", &format!("site: {cluster}"));
    }
    case + "-- infra/prod/kustomization.yaml --
resources: [map.yaml, crd.yaml]
-- infra/prod/crd.yaml --
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: monitors.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Monitor, plural: monitors}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
-- web/release.yaml --
apiVersion: helm.toolkit.fluxcd.io/v2
kind: HelmRelease
metadata: {name: web, namespace: shop}
spec: {chart: {spec: {chart: ./chart, sourceRef: {kind: GitRepository, name: flux-system, namespace: flux-system}}}}
"
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn each_cluster_depends_on_its_own_part_of_a_split_dependency() -> Result<()> {
    const WEB: &str = "drover/bundles/web.drover.yaml";
    let (checkout, _) = imported("flux", &split_dependency())?;
    assert_eq!(enabled_bundles(&checkout)?, ["infra-prod", "infra-staging", "web"]);
    assert_eq!(checkout.data("web", "prod")?["web"]["monitored"], "true");
    assert_eq!(checkout.data("web", "staging")?["web"]["monitored"], "false");
    // With this setting, the hub builds the variant again after the rendering.
    checkout.edit(WEB, "spec:\n", "spec:\n  preflight: false\n")?;
    checkout.repo.commit("import")?;
    checkout.exits(0, "up --source . --until-settled 300s")?;

    checkout.edit("drover/bundles/infra-prod.drover.yaml", "cluster-profile: prod", "cluster-profile: none")?;
    checkout.repo.commit("take the dependency out of prod")?;
    checkout.exits(0, "lint")?;
    let output = checkout.exits(1, "up --source . --until-settled 15s")?;
    ensure!(output.contains("has not settled in time"), "{output}");

    checkout.edit(WEB, "until: current", "sameLabel: site")?;
    ensure!(checkout.exits(1, "lint")?.contains("remove selector"));
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn folders_of_plain_manifests_share_a_bundle() -> Result<()> {
    let sites = [("east", "large"), ("west", "large"), ("lab", "small")];
    let mut case =
        sites.map(|(cluster, size)| kustomization(cluster, "infra", &format!("path: ./infra/{size}"))).concat();
    case += &["large", "small"]
        .map(|size| config_map(&format!("infra/{size}"), "infra", &format!("size: {size}")))
        .concat();
    case += "-- infra/small/notes.yaml --\nowner: lab\n";
    let (checkout, _) = imported("flux", &case)?;
    assert_eq!(enabled_bundles(&checkout)?, ["infra"]);
    for (cluster, size) in sites {
        assert_eq!(checkout.data("infra", cluster)?, json!({"infra": {"size": size}}));
    }
    assert_eq!(checkout.json("lint")?["defects"], json!([]));
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn finishing_tidies_the_excludes_of_folders_that_share_a_bundle() -> Result<()> {
    let site = |cluster| {
        let namespace = format!("{{apiVersion: v1, kind: Namespace, metadata: {{name: {cluster}}}}}");
        kustomization(cluster, "web", "path: ./web")
            + &format!("-- clusters/{cluster}/namespace.yaml --\n{namespace}\n")
    };
    let (checkout, _) = imported("flux", &(["east", "west"].map(site).concat() + &config_map("web", "web", "")))?;
    assert_eq!(enabled_bundles(&checkout)?, ["cluster", "web"]);
    checkout.exits(0, "import --from flux --offline --finish")?;
    assert_eq!(checkout.json("lint")?["defects"], json!([]));
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn opposite_dependencies_in_two_clusters_are_no_cycle() -> Result<()> {
    let mut case = config_map("api", "api", "") + &config_map("web", "web", "");
    for (cluster, first, second) in [("east", "api", "web"), ("west", "web", "api")] {
        case += &kustomization(cluster, first, &format!("path: ./{first}"));
        case += &kustomization(cluster, second, &format!("path: ./{second}, dependsOn: [{{name: {first}}}]"));
    }
    let (checkout, output) = imported("flux", &case)?;
    ensure!(output.contains("4 of 4 applications translated"), "{output}");
    checkout.exits(0, "lint").map(drop)
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn overlays_in_a_second_repository_share_a_bundle() -> Result<()> {
    let remote =
        |cluster| application(&format!("apps/web-{cluster}"), cluster, &format!("path: web/overlays/{cluster}"));
    let (checkout, _) =
        imported("argocd", &["prod", "staging"].map(remote).concat().replace("fleet.git", "config.git"))?;
    assert_eq!(enabled_bundles(&checkout)?, ["web"]);
    let bundle = checkout.read("drover/bundles/web.drover.yaml")?;
    ensure!(bundle.contains("path: \"web/overlays/${cluster.labels.cluster-name}\""), "{bundle}");
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_word_of_one_clusters_name_does_not_split_a_folder() -> Result<()> {
    let repo = "-- repo.yaml --
apiVersion: fleet.cattle.io/v1alpha1
kind: GitRepo
metadata: {name: all, namespace: fleet-default}
spec: {repo: 'https://git.example.com/acme/fleet.git', paths: [shop-web], targets: [{clusterName: shop-1}, {clusterName: depot-1}]}
";
    let (checkout, _) = imported("fleet", &(config_map("shop-web", "web", "") + repo))?;
    assert_eq!(enabled_bundles(&checkout)?, ["shop-web"]);
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_defective_overlay_disables_only_its_cluster_until_it_is_repaired() -> Result<()> {
    let site = |cluster| {
        application(&format!("apps/web-{cluster}"), cluster, &format!("path: web/{cluster}"))
            + &overlay(&format!("web/{cluster}"), &format!("site: {cluster}"))
    };
    let case = ["east", "staging", "west"].map(site).concat()
        + "-- web/staging/kustomization.yaml --\nresources: [missing.yaml]\n";
    let (checkout, output) = imported("argocd", &case)?;
    ensure!(output.contains("missing.yaml") && output.contains("2 of 3 applications translated"), "{output}");
    assert_eq!(enabled_bundles(&checkout)?, ["web"]);
    assert_eq!(checkout.data("web", "west")?["web"]["site"], "west");
    checkout.exits(0, "lint")?;

    checkout.edit("web/staging/kustomization.yaml", "missing", "map")?;
    checkout.exits(0, "import --from argocd --offline --update")?;
    assert_eq!(checkout.data("web", "staging")?["web"]["site"], "staging");
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_defective_dependency_does_not_disable_a_chart() -> Result<()> {
    let case = split_dependency() + "-- infra/staging/nameless.yaml --\n{apiVersion: v1, kind: ConfigMap}\n";
    let (checkout, output) = imported("flux", &case)?;
    assert_eq!(enabled_bundles(&checkout)?, ["infra-prod", "web"], "{output}");
    ensure!(output.contains("has no enabled bundle for the same clusters"), "{output}");
    assert_eq!(checkout.data("web", "staging")?["web"]["monitored"], "false");
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_disabled_parent_that_leads_back_to_the_root_leaves_its_siblings_enabled() -> Result<()> {
    let case = application("apps/argocd", "in-cluster", "path: argocd, targetRevision: v2")
        + &application("apps/web", "in-cluster", "path: web")
        + &application("argocd/root", "in-cluster", "path: apps")
        + &config_map("argocd", "settings", "")
        + &config_map("web", "web", "");
    for options in ["argocd --cluster one=apps", "argocd"] {
        let (checkout, output) = imported(options, &case)?;
        assert_eq!(enabled_bundles(&checkout)?, ["web"], "{output}");
    }
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_suspended_kustomization_does_not_disable_the_child_of_another() -> Result<()> {
    let case = kustomization("one", "before", "path: ./apps, suspend: true")
        + &kustomization("one", "now", "path: ./apps")
        + &kustomization("one", "web", "path: ./web").replace("clusters/one", "apps")
        + &config_map("web", "web", "");
    let (checkout, output) = imported("flux", &case)?;
    assert_eq!(enabled_bundles(&checkout)?, ["web"], "{output}");
    Ok(())
}

/// An ApplicationSet with a row for each application in the regions `north` and `south`, which have one cluster each.
pub(crate) fn regional_set(name: &str, applications: &[&str]) -> String {
    let mut case = chart("region: '{{ .Values.region }}'")
        .replace("name: web, namespace", "name: '{{ .Release.Name }}', namespace");
    let mut rows = Vec::new();
    for (cluster, region) in [("oslo", "north"), ("rome", "south")] {
        rows.extend(applications.iter().map(|app| json!({"app": app, "region": region, "code": &region[..1]})));
        let secret = json!({"apiVersion": "v1", "kind": "Secret", "stringData": {"name": cluster},
            "metadata": {"name": cluster, "labels": {"argocd.argoproj.io/secret-type": "cluster", "region": region}}});
        case += &format!("-- secrets/{cluster}.yaml --\n{secret}\n-- chart/{region}.yaml --\nregion: {region}\n");
    }
    let generators =
        json!([{"list": {"elements": rows}}, {"clusters": {"selector": {"matchLabels": {"region": "{{region}}"}}}}]);
    let spec = json!({"destination": {"server": "{{server}}", "namespace": "shop"},
        "source": {"repoURL": "https://git.example.com/acme/fleet.git", "path": "chart",
            "helm": {"releaseName": "{{app}}", "valueFiles": ["{{region}}.yaml"]}}});
    let set = json!({"apiVersion": "argoproj.io/v1alpha1", "kind": "ApplicationSet", "metadata": {"name": "web"},
        "spec": {"generators": [{"matrix": {"generators": generators}}], "template": {"metadata": {"name": name}, "spec": spec}}});
    case + &format!("-- apps/set.yaml --\n{set}\n")
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn the_regions_of_an_application_set_share_a_bundle() -> Result<()> {
    for (name, applications) in
        [("web-{{region}}", &["web"][..]), ("web-{{code}}", &["web"]), ("{{region}}-{{app}}", &["api", "web"])]
    {
        let (checkout, output) = imported("argocd", &regional_set(name, applications))?;
        assert_eq!(enabled_bundles(&checkout)?, applications, "{output}");
        assert_eq!(checkout.data("web", "oslo")?, json!({"web": {"region": "north"}}));
        assert_eq!(checkout.data("web", "rome")?, json!({"web": {"region": "south"}}));
    }
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn the_regions_stay_apart_in_a_repository_that_keeps_its_groups() -> Result<()> {
    let (checkout, _) = imported("argocd", &regional_set("web-{{region}}", &["web"]))?;
    checkout.edit("drover/argocd.imported", "{", "{\"keepsGroups\": true,")?;
    checkout.exits(0, "import --from argocd --update")?;
    assert_eq!(enabled_bundles(&checkout)?.len(), 2);
    Ok(())
}
