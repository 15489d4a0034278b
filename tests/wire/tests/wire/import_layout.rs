//! Tests the form of imported bundles: one for each application, with its variables and comments, and selected by profile.

use anyhow::{Result, ensure};
use serde_json::{Value as Json, json};

use crate::import::Checkout;

pub(crate) const FLEET: &str = include_str!("import/flux-fleet.in");
/// The files that release 0.2.0 wrote for it.
const IMPORTED_BY_0_2_0: &str = include_str!("import/flux-fleet.0.2.0");
pub(crate) const IMPORT: &str = "import --from flux --offline";
const UPDATE: &str = "import --from flux --offline --update";
const NEW_CLUSTER: &str = "apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: prod-north, labels: {cluster-profile: prod}}
spec: {variables: {DOMAIN: north.example, SIZE: 2}}
";

fn web(chart: &str, domain: &str, size: u32) -> Json {
    json!({"web": {"chart": chart, "hosts": format!("web.{domain},shop.internal"), "size": format!("float64-{size}")}})
}

fn imported(case: &str) -> Result<(Checkout, String)> {
    let checkout = Checkout::new(case, str::to_owned)?;
    let output = checkout.exits(0, IMPORT)?;
    Ok((checkout, output))
}

fn application(name: &str, cluster: &str, policy: &str) -> String {
    format!(
        "-- argo/{name}.yaml --\napiVersion: argoproj.io/v1alpha1\nkind: Application\nmetadata: {{name: {name}}}\nspec:\n  \
         source: {{repoURL: 'https://git.example.com/acme/fleet.git', path: charts/1.0}}\n  \
         destination: {{name: {cluster}, namespace: shop}}\n  syncPolicy: {policy}\n"
    )
}

fn charts() -> &'static str {
    &FLEET[FLEET.find("-- charts/1.0/").unwrap_or_default()..]
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_new_cluster_is_one_declaration_and_a_promotion_moves_nothing() -> Result<()> {
    let (checkout, _) = imported(FLEET)?;
    let bundle = checkout.read("drover/bundles/web.drover.yaml")?;
    for part in ["# Public names.", "- \"web.${DOMAIN}\"", "size: \"${SIZE|int}\" # never above 4"] {
        ensure!(bundle.matches(part).count() == 1, "{part}: {bundle}");
    }
    checkout.repo.write("north.drover.yaml", NEW_CLUSTER)?;
    assert_eq!(checkout.data("web", "staging")?, web("1.1.0", "staging.example", 1));
    assert_eq!(checkout.data("web", "prod-west")?, web("1.0.0", "west.example", 4));
    assert_eq!(checkout.data("web", "prod-north")?, web("1.0.0", "north.example", 2));

    // One cluster of the profile goes ahead, and then the others follow.
    checkout.edit("clusters/prod-west/apps.yaml", "apps/prod", "apps/staging")?;
    let output = checkout.exits(0, UPDATE)?;
    ensure!(!output.contains("created ") && !output.contains("removed "), "{output}");
    assert_eq!(checkout.data("web", "prod-west")?, web("1.1.0", "west.example", 4));
    assert_eq!(checkout.data("web", "prod-north")?, web("1.0.0", "north.example", 2));
    checkout.edit("apps/base/web.yaml", "charts/1.0", "charts/1.1")?;
    checkout.exits(0, UPDATE)?;
    assert_eq!(checkout.data("web", "prod-north")?, web("1.1.0", "north.example", 2));
    assert_eq!(checkout.data("apps", "prod-north")?, checkout.data("apps", "prod-east")?);
    checkout.exits(0, "lint").map(drop)
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_manifest_stays_the_source_of_its_content() -> Result<()> {
    let nested = "    backup --keep 7 --for ${TEAM} $$HOME\n  notes: |\n    one\n    ${NONE:=${TEAM}}\n";
    let (checkout, output) = imported(&FLEET.replace("    backup --keep 7 --for ${TEAM} $$HOME\n", nested))?;
    ensure!(output.contains("ConfigMap backup: Drover cannot substitute here as Flux does"), "{output}");
    checkout.edit("apps/base/backup.yaml", "keep 7", "keep 30")?;
    let expected = json!({"backup": {"run.sh": "backup --keep 30 --for shop $HOME\n", "notes": "one\nshop\n"}});
    assert_eq!(checkout.data("apps", "staging")?, expected);
    // The patch has a copy of this one.
    checkout.edit("apps/base/backup.yaml", "one", "two")?;
    let defect = checkout.exits(1, "lint")?;
    ensure!(defect.contains("/data/notes"), "{defect}");
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_generators_file_stays_the_source_of_its_values() -> Result<()> {
    let generator = "- web.yaml\nconfigMapGenerator:\n- {name: more, namespace: shop, files: [values.yaml], options: \
                     {disableNameSuffixHash: true}}\n-- apps/base/values.yaml --\nhosts:\n- old.${DOMAIN}\n";
    let from =
        "  valuesFrom: [{kind: ConfigMap, name: more}, {kind: ConfigMap, name: absent, optional: true}]\n  values:\n";
    let hosts = "  values:\n    # Public names.\n    hosts:\n    - web.${DOMAIN}\n    - ${TEAM}.internal\n";
    let (checkout, output) = imported(&FLEET.replace("- web.yaml\n", generator).replace(hosts, from))?;
    ensure!(output.contains("ConfigMap shop/absent is not in Git, and is taken to be absent"), "{output}");
    checkout.edit("apps/base/values.yaml", "old", "new")?;
    assert_eq!(checkout.data("web", "prod-east")?["web"]["hosts"], "new.east.example");
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn values_from_secrets_are_bound_by_the_spoke_or_the_field_is_named() -> Result<()> {
    let from = "  values: {hosts: [\"${TOKEN}\", \"${ZONE:=a}\"]}\n  \
                valuesFrom: [{kind: Secret, name: db, valuesKey: password, targetPath: size}]\n";
    let case = FLEET.replace("  values: {hosts: [\"${TOKEN}\"]}\n", from);
    let (checkout, output) = imported(&case)?;
    ensure!(output.contains("--variables-secret flux-system/tokens --variables-secret vault/db:vault.db."), "{output}");
    let expected = json!({"chart": "1.1.0", "hosts": "***,a", "size": "***"});
    let mut data = checkout.data("vault", "staging")?["vault"].take();
    data["size"] = data["size"].as_str().map(|size| size.replace("string-", "")).into();
    assert_eq!(data, expected);

    let (_, output) = imported(&case.replace("| quote", "| upper | quote"))?;
    ensure!(
        output.contains("vault.drover.yaml (disabled)") && output.contains("ConfigMap vault: /data/hosts"),
        "{output}"
    );
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn only_an_application_that_reads_another_object_is_disabled() -> Result<()> {
    let user = |name: &str, sources: &str| {
        format!(
            "-- clusters/one/{name}.yaml --\napiVersion: kustomize.toolkit.fluxcd.io/v1\nkind: Kustomization\n\
             metadata: {{name: {name}, namespace: flux-system}}\nspec: {{prune: true, path: ./{name}, sourceRef: {{kind: \
             GitRepository, name: flux-system}}, postBuild: {{substituteFrom: [{sources}]}}}}\n-- {name}/map.yaml --\n\
             {{apiVersion: v1, kind: ConfigMap, metadata: {{name: {name}, namespace: shop}}, data: {{host: \"a.${{ZONE}}\"}}}}\n"
        )
    };
    let settings = "{kind: ConfigMap, name: settings}";
    let case = user("web", settings)
        + &user("issuer", &format!("{{kind: Secret, name: account}}, {settings}"))
        + &user("odd", "{kind: ConfigMap, name: other}");
    let (_, output) = imported(&case)?;
    let disabled: Vec<&str> = output.lines().filter(|line| line.ends_with("(disabled)")).collect();
    assert_eq!(disabled, ["created drover/bundles/odd.drover.yaml (disabled)"], "{output}");
    ensure!(output.contains("look for ZONE in different lists") && !output.contains("flux-system/other"), "{output}");
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn an_artifact_can_start_in_a_subfolder_and_flux_itself_stays_disabled() -> Result<()> {
    let case = "-- k8s/web/map.yaml --
{apiVersion: v1, kind: ConfigMap, metadata: {name: web, namespace: shop}, data: {a: b}}
-- k8s/sites/one/values.yaml --
instance: {sync: {kind: OCIRepository, url: 'oci://registry.example.com/fleet', ref: main, path: ./sites/one}}
-- k8s/sites/one/all.yaml --
apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata: {name: web, namespace: flux-system}
spec: {prune: true, path: ./web, sourceRef: {kind: OCIRepository, name: flux-system}}
---
apiVersion: source.toolkit.fluxcd.io/v1
kind: OCIRepository
metadata: {name: chart, namespace: flux-system}
spec: {url: 'oci://registry.example.com/charts/flux-instance', ref: {tag: 0.50.0}}
---
apiVersion: helm.toolkit.fluxcd.io/v2
kind: HelmRelease
metadata: {name: engine, namespace: flux-system}
spec: {chartRef: {kind: OCIRepository, name: chart}}
";
    let (checkout, output) = imported(case)?;
    for part in [
        "k8s: note: it is taken for the root",
        "engine.drover.yaml (disabled)",
        "engine: it installs Flux",
        "helm.sh/chart",
    ] {
        ensure!(output.contains(part), "{part}: {output}");
    }
    assert_eq!(checkout.data("web", "default")?, json!({"web": {"a": "b"}}));
    let error = checkout.exits(1, &format!("{UPDATE} --artifact-folder nowhere"))?;
    ensure!(error.contains("--artifact-folder \"nowhere\" is no folder"), "{error}");
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn an_automatic_and_a_manual_application_share_a_rollout() -> Result<()> {
    let case = application("web-staging", "staging", "{automated: {prune: true, selfHeal: true}}")
        + &application("web-prod", "prod", "{}")
        + "-- charts/1.0/.argocd-source-web-prod.yaml --\nhelm: {parameters: [{name: size, value: '7', forcestring: true}]}\n"
        + charts();
    let checkout = Checkout::new(&case, str::to_owned)?;
    let output = checkout.exits(0, "import --from argocd --offline")?;
    ensure!(
        output.contains("1 bundle and 0 disabled") && output.contains("drift is only reported in staging too"),
        "{output}"
    );
    assert_eq!(checkout.data("web", "prod")?["web-prod"]["size"], "string-7");
    assert_eq!(checkout.data("web", "staging")?["web-staging"]["chart"], "1.0.0");
    let policy = checkout.read("drover/policies/manual-sync-no-prune-except-staging.drover.yaml")?;
    let waves = "  - name: automatic\n    selector:\n      matchLabels:\n        cluster-name: staging\n  - name: manual\n    approval: required\n";
    ensure!(policy.ends_with(waves), "{policy}");
    checkout.exits(0, "lint").map(drop)
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_cluster_that_argo_cd_has_released_keeps_its_bundles() -> Result<()> {
    const UPDATE: &str = "import --from argocd --offline --update";
    let automated = "{automated: {prune: true, selfHeal: true}}";
    let case =
        application("web-staging", "staging", automated) + &application("web-prod", "prod", automated) + charts();
    let checkout = Checkout::new(&case, str::to_owned)?;
    checkout.exits(0, "import --from argocd --offline")?;
    let before = checkout.data("web", "staging")?;
    std::fs::remove_file(checkout.repo.dir().join("argo/web-staging.yaml"))?;
    let output = checkout.exits(1, UPDATE)?;
    ensure!(output.contains("cluster staging would lose all its bundles"), "{output}");
    checkout.exits(0, &format!("{UPDATE} --keep drover"))?;
    checkout.exits(0, "import --from argocd --offline --check")?;
    checkout.exits(0, UPDATE)?;
    assert_eq!(checkout.data("web", "staging")?, before);
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_retired_parent_is_no_root_and_an_unreadable_one_asks_for_the_roots() -> Result<()> {
    let parent = |file: &str, name: &str, path: &str, cluster: &str| {
        application(name, cluster, "{}").replace(&format!("argo/{name}"), file).replace("charts/1.0", path)
    };
    let mut case =
        "-- argocd/kustomization.yaml --\nresources: [parents, 'https://git.example.com/argo//manifests?ref=v3']\n\
                    configMapGenerator: [{name: argocd-cm, behavior: merge, literals: [a=b]}]\n\
                    -- argocd/parents/kustomization.yaml --\nresources: [live.yaml]\n"
            .to_owned();
    for name in ["live", "retired"] {
        case += &parent(&format!("argocd/parents/{name}"), name, &format!("sets/{name}"), "in-cluster");
        case += &parent(&format!("sets/{name}/app"), &format!("web-{name}"), "charts/1.0", "east");
    }
    let checkout = Checkout::new(&(case.clone() + charts()), str::to_owned)?;
    let output = checkout.exits(0, "import --from argocd --offline --dry-run")?;
    ensure!(output.contains("bundles/web-live.drover.yaml\n") && !output.contains("bundles/web-retired"), "{output}");

    checkout.repo.write("sets/live/kustomization.yaml", "resources: [app.yaml, missing.yaml]\n")?;
    let output = checkout.exits(1, "import --from argocd --offline")?;
    ensure!(
        output.contains("cannot be listed, so the roots are unknown; give each cluster's root with --cluster"),
        "{output}"
    );
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn an_update_of_an_import_by_0_2_0_changes_no_cluster() -> Result<()> {
    let checkout = Checkout::new(&format!("{FLEET}{IMPORTED_BY_0_2_0}"), str::to_owned)?;
    checkout.exits(0, UPDATE)?;
    let plan = checkout.json("plan --against HEAD")?;
    assert_eq!(plan["changes"], json!([]), "{plan}");
    checkout.exits(0, "import --from flux --offline --check")?;

    // That release could not translate this one, and it stays disabled until somebody asks for it.
    checkout.edit("clusters/staging/apps.yaml", "SIZE: \"1\"", "SIZE: \"2\"")?;
    ensure!(checkout.exits(0, UPDATE)?.contains("vault.drover.yaml (disabled)"));
    assert_eq!(checkout.data("web-staging", "staging")?, web("1.1.0", "staging.example", 2));
    checkout.exits(0, &format!("{UPDATE} --overwrite drover/bundles/vault.drover.yaml"))?;
    assert_eq!(checkout.data("vault", "staging")?["vault"]["hosts"], "***");
    checkout.exits(0, "import --from flux --offline --check").map(drop)
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn each_version_of_a_published_chart_needs_its_pin() -> Result<()> {
    let published = |name: &str, version: &str| {
        let source = format!("{{repoURL: 'https://charts.example.com', chart: web, targetRevision: {version}}}");
        let local = "{repoURL: 'https://git.example.com/acme/fleet.git', path: charts/1.0}";
        application(&format!("web-{name}"), name, "{}").replace(local, &source)
    };
    let checkout = Checkout::new(&(published("prod", "1.0.0") + &published("staging", "1.1.0")), str::to_owned)?;
    ensure!(checkout.exits(0, "import --from argocd --offline")?.contains("1 bundle and 0 disabled"));
    let defects = checkout.exits(1, "lint")?;
    ensure!(
        ["1.0.0", "1.1.0"].iter().all(|version| defects.contains(&format!("chart web {version} from"))),
        "{defects}"
    );
    Ok(())
}
