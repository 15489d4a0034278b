//! Imports layouts of Rancher Fleet, and checks what each cluster gets.

use anyhow::{Result, ensure};
use serde_json::{Value as Json, json};

use crate::import::Checkout;

const IMPORT: &str = "import --from fleet --offline";

fn git_repo(file: &str, [workspace, name]: [&str; 2], path: &str, target: &str) -> String {
    format!(
        "-- {file} --\napiVersion: fleet.cattle.io/v1alpha1\nkind: GitRepo\n\
         metadata: {{name: {name}, namespace: fleet-{workspace}}}\n\
         spec: {{repo: 'https://git.example.com/acme/fleet.git', paths: ['{path}'], targets: [{target}]}}\n"
    )
}

fn map(file: &str, name: &str) -> String {
    format!("-- {file} --\n{{apiVersion: v1, kind: ConfigMap, metadata: {{name: {name}}}, data: {{size: small}}}}\n")
}

fn folder(name: &str) -> String {
    format!("-- lib/{name}/fleet.yaml --\ndefaultNamespace: shop\n") + &map(&format!("lib/{name}/map.yaml"), name)
}

fn applications(result: &Json) -> Vec<String> {
    let line = |one: &Json| ["name", "cluster", "state"].map(|key| one[key].as_str().unwrap_or("-")).join(" ");
    result["applications"].as_array().into_iter().flatten().map(line).collect()
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn linked_folders_go_only_to_their_clusters() -> Result<()> {
    let repos = ["lab", "prod"].map(|name| {
        git_repo(
            &format!("{name}.yaml"),
            ["default", name],
            &format!("clusters/{name}/*"),
            &format!("{{clusterName: {name}}}"),
        )
    });
    let checkout = Checkout::new(&(repos.concat() + &["web", "chaos", "old"].map(folder).concat()), str::to_owned)?;
    for (cluster, name) in [("lab", "web"), ("lab", "chaos"), ("prod", "web")] {
        let folder = checkout.repo.dir().join("clusters").join(cluster);
        std::fs::create_dir_all(&folder)?;
        std::os::unix::fs::symlink(format!("../../lib/{name}"), folder.join(name))?;
    }
    assert_eq!(
        applications(&checkout.json(IMPORT)?),
        ["lib/chaos lab imported", "lib/old - unreached", "lib/web lab imported", "lib/web prod imported"]
    );
    checkout.exits(0, "lint")?;
    assert_eq!(checkout.data("lib-web", "prod")?, json!({"web": {"size": "small"}}));
    assert_eq!(checkout.data("lib-chaos", "lab")?, json!({"chaos": {"size": "small"}}));
    ensure!(checkout.data("lib-chaos", "prod").is_err() && checkout.data("lib-old", "prod").is_err());

    // The release is named after the link.
    let text = checkout.exits(0, &format!("{IMPORT} --update --take-over-helm-releases"))?;
    ensure!(text.contains("Not applied by any root (1 application):\nlib/old/fleet.yaml: disabled"), "{text}");
    ensure!(text.ends_with("3 of 4 applications translated, 1 not applied\n"), "{text}");
    let chaos = checkout.read("drover/bundles/lib-chaos.drover.yaml")?;
    ensure!(chaos.contains("takeOverHelmRelease: lab-clusters-lab-chaos\n"), "{chaos}");
    checkout.exits(0, &format!("{IMPORT} --check")).map(drop)
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn each_rancher_keeps_its_clusters() -> Result<()> {
    let mut case = ["web", "chaos", "old"].map(folder).concat();
    for (site, path) in [("dev", "lib/chaos"), ("prod", "lib/web")] {
        let target = "{clusterSelector: {matchLabels: {management.cattle.io/cluster-display-name: shop}}}";
        case += &git_repo(&format!("{site}.yaml"), ["local", "root"], site, "");
        case += &git_repo(&format!("{site}/shop.yaml"), ["default", "shop"], path, target);
        case += &git_repo(&format!("{site}/retired.yaml"), ["default", "retired"], "lib/old", target);
        case += &format!("-- {site}/kustomization.yaml --\nresources: [shop.yaml]\n");
    }
    let checkout = Checkout::new(&case, str::to_owned)?;
    let text = checkout.exits(1, IMPORT)?;
    ensure!(text.contains("dev.yaml:1 defines it differently") && text.contains("--cluster NAME=PATH"), "{text}");
    for (root, error) in
        [("dev", "expected NAME=PATH"), ("dev=../dev", "not in the imported"), ("dev=dev,dev.yaml", "no Chart.yaml")]
    {
        let text = checkout.exits(1, &format!("{IMPORT} --cluster {root}"))?;
        ensure!(text.contains(error), "{text}");
    }
    ensure!(checkout.new_files()?.is_empty());
    let only_prod = checkout.json(&format!("{IMPORT} --dry-run --skip dev.yaml"))?;
    assert_eq!(
        applications(&only_prod),
        ["lib/chaos - unreached", "lib/old - unreached", "lib/web shop imported", "root - skipped"]
    );
    let both = checkout.json(&format!("{IMPORT} --cluster dev=dev.yaml --cluster prod=prod.yaml"))?;
    assert_eq!(applications(&both), ["lib/chaos shop imported", "lib/old - unreached", "lib/web prod-shop imported"]);
    checkout.exits(0, &format!("{IMPORT} --check")).map(drop)
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn an_object_in_two_bundles_needs_an_owner() -> Result<()> {
    let case = ["api", "web"].map(|name| folder(name) + &map(&format!("lib/{name}/shared.yaml"), "shared")).concat();
    let checkout = Checkout::new(&case, str::to_owned)?;
    let import = format!("{IMPORT} --cluster prod=lib");
    let text = checkout.exits(1, &import)?;
    ensure!(text.contains("lib-api and lib-web both have ConfigMap shop/shared in cluster prod"), "{text}");
    ensure!(text.contains("--prefer BUNDLE") && checkout.new_files()?.is_empty(), "{text}");
    let skipped = checkout.json(&format!("{import} --dry-run --skip lib-api"))?;
    assert_eq!(applications(&skipped), ["lib/api prod disabled", "lib/web prod imported"]);
    checkout.exits(0, &format!("{import} --prefer lib-web"))?;
    assert_eq!(checkout.data("lib-api", "prod")?, json!({"api": {"size": "small"}}));
    assert_eq!(checkout.data("lib-web", "prod")?, json!({"shared": {"size": "small"}, "web": {"size": "small"}}));
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn custom_resources_in_two_namespaces_do_not_conflict() -> Result<()> {
    let policy = "{apiVersion: example.com/v1, kind: Policy, metadata: {name: deny}}";
    let folder = |name| format!("-- {name}/fleet.yaml --\ndefaultNamespace: {name}\n-- {name}/a.yaml --\n{policy}\n");
    let checkout = Checkout::new(&["api", "web"].map(folder).concat(), str::to_owned)?;
    let result = checkout.json(&format!("{IMPORT} --cluster prod=."))?;
    assert_eq!(applications(&result), ["api prod imported", "web prod imported"]);
    Ok(())
}

const CHARTS: &str = r#"-- apps/cache/fleet.yaml --
helm: {chart: "https://charts.example.com/cache-1.0.0.tgz"}
-- apps/web/fleet.yaml --
helm:
  chart: chart
  values:
    key: ${`${KEY}`}
targetCustomizations:
- helm: {values: {site: "${ .ClusterLabels.site }"}}
  clusterSelector:
    matchLabels:
    matchExpressions: [{key: site, operator: In, values: [lab]}]
-- apps/web/chart/Chart.yaml --
{apiVersion: v2, name: web, version: 1.0.0}
-- apps/web/chart/templates/map.yaml --
apiVersion: v1
kind: ConfigMap
metadata: {name: web}
data: {{ toJson .Values }}
-- apps/web/kustomization.yaml --
resources: [extra.yaml]
patches: [{path: web-patch.yaml}, {path: extra-patch.yaml}]
-- apps/web/extra.yaml --
{apiVersion: v1, kind: ConfigMap, metadata: {name: extra}, data: {size: large}}
"#;

#[test]
#[ignore = "needs Helm and Kustomize"]
fn charts_get_added_resources_and_labels_from_rancher() -> Result<()> {
    let patches = ["web", "extra"].map(|name| map(&format!("apps/web/{name}-patch.yaml"), name)).concat();
    let case = git_repo("repo.yaml", ["default", "shop"], "apps/*", "{clusterName: one}") + CHARTS + &patches;
    let checkout = Checkout::new(&case, str::to_owned)?;
    let text = checkout.exits(0, IMPORT)?;
    ensure!(text.contains("not in Git: site;") && text.ends_with("2 of 2 applications translated\n"), "{text}");
    let cache = checkout.read("drover/bundles/apps-cache.drover.yaml")?;
    ensure!(cache.contains("\n      url: https://charts.example.com/cache-1.0.0.tgz\n"), "{cache}");
    assert_eq!(checkout.data("apps-web", "one")?, json!({"web": {"key": "${KEY}", "size": "small"}}));
    assert_eq!(checkout.data("apps-web-manifests", "one")?, json!({"extra": {"size": "small"}}));

    checkout.edit("drover/clusters/one.drover.yaml", "  labels:\n", "  labels:\n    site: lab\n")?;
    let text = checkout.exits(0, &format!("{IMPORT} --update"))?;
    ensure!(!text.contains("not in Git"), "{text}");
    assert_eq!(checkout.data("apps-web", "one")?["web"]["site"], "lab");
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_template_in_a_key_needs_a_known_cluster() -> Result<()> {
    let case = git_repo("repo.yaml", ["default", "shop"], "web", "{clusterName: one}, {clusterName: two}")
        + "-- web/fleet.yaml --\nhelm: {values: {'${ .ClusterName }.${ .ClusterLabels.site }': first}}\n\
           -- web/Chart.yaml --\n{apiVersion: v2, name: web, version: 1.0.0}\n\
           -- web/templates/map.yaml --\napiVersion: v1\nkind: ConfigMap\nmetadata: {name: web}\n\
           data: {{ toJson .Values }}\n";
    let checkout = Checkout::new(&case, str::to_owned)?;
    let result = checkout.json(IMPORT)?;
    assert_eq!(applications(&result), ["web one disabled", "web two disabled"]);
    ensure!(result["findings"].to_string().contains("cannot fill in the key /${ .ClusterName }"), "{result}");
    for (name, site) in [("one", "lab"), ("two", "prod")] {
        let labels = format!("  labels:\n    site: {site}\n");
        checkout.edit(&format!("drover/clusters/{name}.drover.yaml"), "  labels:\n", &labels)?;
    }
    checkout.exits(0, &format!("{IMPORT} --update"))?;
    assert_eq!(checkout.data("web", "one")?, json!({"web": {"one.lab": "first"}}));
    assert_eq!(checkout.data("web", "two")?, json!({"web": {"two.prod": "first"}}));
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_label_that_is_a_whole_value_has_its_type() -> Result<()> {
    let case = git_repo("repo.yaml", ["default", "shop"], "web", "{clusterName: one}")
        + "-- web/fleet.yaml --\nhelm: {values: {ha: '${ .ClusterLabels.ha }', size: '${ .ClusterLabels.size }'}}\n\
           -- web/Chart.yaml --\n{apiVersion: v2, name: web, version: 1.0.0}\n\
           -- web/templates/map.yaml --\napiVersion: v1\nkind: ConfigMap\nmetadata: {name: web}\n\
           data: {values: {{ toJson .Values | quote }} }\n\
           -- one.yaml --\napiVersion: fleet.cattle.io/v1alpha1\nkind: Cluster\n\
           metadata: {name: one, namespace: fleet-default, labels: {ha: 'false', size: '3'}}\n";
    let checkout = Checkout::new(&case, str::to_owned)?;
    assert_eq!(applications(&checkout.json(IMPORT)?), ["web one imported"]);
    assert_eq!(checkout.data("web", "one")?["web"]["values"], r#"{"ha":false,"size":3}"#);
    let checkout = Checkout::new(&case.replace("'false'", "'off'"), str::to_owned)?;
    assert_eq!(applications(&checkout.json(IMPORT)?), ["web one disabled"]);
    Ok(())
}
