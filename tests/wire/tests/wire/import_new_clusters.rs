//! Tests that a cluster which is added after an import inherits nothing that is particular to another.

use anyhow::{Result, ensure};
use serde_json::json;

use crate::import::Checkout;
use crate::import_sharing::{application, chart, config_map, imported, kustomization, overlay};

fn add_north(checkout: &Checkout, variables: &str) -> Result<()> {
    let declaration = format!(
        "apiVersion: drover.dev/v1alpha1\nkind: Cluster\n\
         metadata: {{name: north, labels: {{cluster-name: north, cluster-profile: east}}}}\nspec: {{variables: {{{variables}}}}}\n"
    );
    checkout.repo.write("drover/clusters/north.drover.yaml", &declaration)
}

fn lint_asks_for(checkout: &Checkout, parts: &[&str]) -> Result<()> {
    let defects = checkout.exits(1, "lint")?;
    ensure!(parts.iter().all(|part| defects.contains(part)), "{parts:?}: {defects}");
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn lint_asks_for_a_variable_that_differs_between_bundles_or_is_empty_elsewhere() -> Result<()> {
    let mut case = String::new();
    for name in ["backup", "logs"] {
        case += &config_map(name, name, "bucket: 's3://${BUCKET}', role: 'role/${ROLE}'");
        for (cluster, role) in [("east", "admin"), ("west", "")] {
            let fields =
                format!("path: ./{name}, postBuild: {{substitute: {{BUCKET: {name}-{cluster}, ROLE: '{role}'}}}}");
            case += &kustomization(cluster, name, &fields);
        }
    }
    let (checkout, _) = imported("flux", &case)?;
    assert_eq!(checkout.data("backup", "east")?["backup"], json!({"bucket": "s3://backup-east", "role": "role/admin"}));
    assert_eq!(checkout.data("logs", "west")?["logs"], json!({"bucket": "s3://logs-west", "role": "role/"}));
    add_north(&checkout, "")?;
    lint_asks_for(&checkout, &["BUCKET", "ROLE"])?;
    // The missing values are no reason to disable the bundles.
    checkout.exits(0, "import --from flux --offline --check")?;

    add_north(&checkout, "ROLE: reader")?;
    for name in ["backup", "logs"] {
        let own = format!(
            "  overrides:\n  - {{selector: {{matchLabels: {{cluster-name: north}}}}, variables: {{BUCKET: {name}-n}}}}\n"
        );
        checkout.edit(&format!("drover/bundles/{name}.drover.yaml"), "  overrides:\n", &own)?;
    }
    assert_eq!(checkout.data("logs", "north")?["logs"], json!({"bucket": "s3://logs-n", "role": "role/reader"}));
    checkout.exits(0, "import --from flux --offline --check").map(drop)
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn the_variables_of_the_only_cluster_are_its_own() -> Result<()> {
    let case = kustomization("east", "web", "path: ./web, postBuild: {substitute: {ADDRESS: 10.0.0.1}}")
        + &config_map("web", "web", "address: '${ADDRESS}'");
    let (checkout, output) = imported("flux", &case)?;
    ensure!(output.contains("gets web, which only east runs"), "{output}");
    add_north(&checkout, "")?;
    lint_asks_for(&checkout, &["ADDRESS"])
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn lint_asks_for_own_helm_values_and_files_and_the_version_follows_the_profile() -> Result<()> {
    let mut case = chart("all: '{{ .Values.hosts }} {{ .Values.id }} {{ .Values.tag }} {{ .Values.zone }}'");
    for (cluster, id) in [("east", 1), ("west", 2)] {
        let values = format!("hosts: [shop, site{id}], id: {id}, tag: build{id}");
        let source = format!("path: chart, helm: {{valueFiles: [values-{cluster}.yaml], valuesObject: {{{values}}}}}");
        case += &application(&format!("apps/web-{cluster}"), cluster, &source);
        case += &format!("-- chart/values-{cluster}.yaml --\nzone: zone{id}\n");
    }
    let (checkout, output) = imported("argocd", &case)?;
    ensure!(output.contains("gets a release or namespace that is named after east in web"), "{output}");
    add_north(&checkout, "")?;
    lint_asks_for(&checkout, &["chart/values-north.yaml does not exist"])?;
    checkout.repo.write("chart/values-north.yaml", "zone: zone3\n")?;
    lint_asks_for(&checkout, &["web.hosts.1", "web.id"])?;
    add_north(&checkout, "web.hosts.1: site3, web.id: 3")?;
    assert_eq!(checkout.data("web", "north")?["web"]["all"], "[shop site3] 3 build1 zone3");
    assert_eq!(checkout.data("web", "west")?["web"]["all"], "[shop site2] 2 build2 zone2");
    checkout.exits(0, "import --from argocd --offline --check").map(drop)
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn twins_share_a_profile_and_a_new_one_needs_its_own_overlay_and_patched_values() -> Result<()> {
    let mut case = String::new();
    for cluster in ["east", "west"] {
        let operation = format!("- {{op: add, path: /data/owner, value: dns-{cluster}}}");
        let merge = format!("{{apiVersion: v1, kind: ConfigMap, metadata: {{name: web}}, data: {{zone: {cluster}}}}}");
        let patches =
            [operation, merge].map(|patch| format!("{{target: {{kind: ConfigMap}}, patch: '{patch}'}}")).join(", ");
        case += &kustomization(cluster, "web", &format!("path: ./web/{cluster}, patches: [{patches}]"));
        case += &overlay(&format!("web/{cluster}"), &format!("site: {cluster}"));
    }
    let (checkout, _) = imported("flux", &case)?;
    ensure!(checkout.read("drover/clusters/west.drover.yaml")?.contains("cluster-profile: east"));
    add_north(&checkout, "")?;
    lint_asks_for(&checkout, &["web/north does not exist"])?;
    checkout.repo.write("web/north/kustomization.yaml", "resources: [../west]\n")?;
    lint_asks_for(&checkout, &["web.data.owner", "web.data.zone"])?;
    add_north(&checkout, "web.data.owner: mine, web.data.zone: arctic")?;
    assert_eq!(checkout.data("web", "north")?["web"], json!({"site": "west", "owner": "mine", "zone": "arctic"}));
    assert_eq!(checkout.data("web", "east")?["web"], json!({"site": "east", "owner": "dns-east", "zone": "east"}));
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn lint_asks_for_a_folder_that_is_not_named_after_its_cluster() -> Result<()> {
    let site = |(cluster, town)| {
        kustomization(cluster, "web", &format!("path: ./web/{town}"))
            + &overlay(&format!("web/{town}"), &format!("town: {town}"))
    };
    let (checkout, _) = imported("flux", &[("east", "oslo"), ("west", "bergen")].map(site).concat())?;
    add_north(&checkout, "")?;
    lint_asks_for(&checkout, &["web.folder"])?;
    add_north(&checkout, "web.folder: bergen")?;
    assert_eq!(checkout.data("web", "north")?["web"]["town"], "bergen");
    checkout.exits(0, "import --from flux --offline --check").map(drop)
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_clusters_own_chart_is_left_out_with_a_finding() -> Result<()> {
    let case =
        application("apps/web", "east", "path: east/chart") + &chart("site: east").replace("-- chart", "-- east/chart");
    let (checkout, output) = imported("argocd", &case)?;
    ensure!(output.contains("a new cluster with this profile does not get web"), "{output}");
    add_north(&checkout, "")?;
    assert_eq!(checkout.data("web", "east")?["web"]["site"], "east");
    ensure!(checkout.exits(1, "render web --cluster north")?.contains("target"));
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_placeholder_is_not_the_name_of_a_cluster() -> Result<()> {
    let secret = "-- example.yaml --
apiVersion: v1
kind: Secret
metadata: {name: example, labels: {argocd.argoproj.io/secret-type: cluster}}
stringData: {name: <name>, server: <server>}
";
    let (checkout, output) =
        imported("argocd", &(application("apps/web", "east", "path: web") + &overlay("web", "") + secret))?;
    ensure!(output.contains("the cluster has no readable name"), "{output}");
    assert_eq!(checkout.json("lint")?["clusters"], 1);
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn an_update_of_an_import_by_0_3_0_names_the_bundles_with_inherited_values() -> Result<()> {
    let files = [include_str!("import/flux-fleet.in"), include_str!("import/flux-fleet.0.3.0")];
    let checkout = Checkout::new(&files.concat(), str::to_owned)?;
    let output = checkout.exits(0, "import --from flux --offline --update")?;
    ensure!(output.contains("inherits the values and files of staging in apps;"), "{output}");
    ensure!(!output.contains("files of prod-east"), "{output}");
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn an_inherited_release_name_is_reported_although_it_lacks_the_clusters_name() -> Result<()> {
    let alone = chart("") + &application("apps/web-prod", "production", "path: chart");
    let both = alone.clone() + &application("apps/web-east", "east", "path: chart, helm: {releaseName: blue}");
    for (case, cluster) in [(&alone, "production"), (&both, "east")] {
        let (_, output) = imported("argocd", case)?;
        ensure!(output.contains(&format!("release name or namespace that only {cluster} has in web")), "{output}");
    }
    let (_, output) = imported("argocd", &both.replace("blue", "web-prod"))?;
    ensure!(!output.contains("release name"), "{output}");
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn the_data_in_a_flux_root_is_left_out_with_a_finding_that_the_overview_mentions() -> Result<()> {
    let mut case = config_map("clusters/east", "site", "");
    for name in (0..12).map(|number| format!("app{number}")) {
        case +=
            &(kustomization("east", &name, &format!("path: ./{name}, interval: 1m")) + &config_map(&name, &name, ""));
    }
    let (checkout, output) = imported("flux", &case)?;
    ensure!(output.contains("does not get the ConfigMaps and Secrets in the Flux root of east"), "{output}");
    let screen = String::from_utf8(checkout.run("import --from flux --update")?.stdout)?;
    ensure!(screen.contains("Before you add a cluster, read 2 notes"), "{screen}");
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn the_bundle_and_a_finding_say_that_imported_clusters_ignore_a_variable() -> Result<()> {
    let site = |cluster: &str| {
        let source = format!("path: chart, helm: {{valuesObject: {{host: {cluster}.example}}}}");
        application(&format!("apps/web-{cluster}"), cluster, &source)
    };
    let (checkout, output) =
        imported("argocd", &(chart("host: '{{ .Values.host }}'") + &site("east") + &site("west")))?;
    ensure!(output.contains("variables for web that have no effect on imported clusters such as east"), "{output}");
    let bundle = checkout.read("drover/bundles/web.drover.yaml")?;
    ensure!(bundle.contains("# Only new clusters can set") && bundle.contains("\n# - web.host\n"), "{bundle}");
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn lint_notes_a_mistyped_profile() -> Result<()> {
    let sites = ["dev", "east"].map(|cluster| kustomization(cluster, "web", "path: ./web"));
    let (checkout, _) = imported("flux", &(sites.concat() + &config_map("web", "web", "")))?;
    add_north(&checkout, "")?;
    assert_eq!(checkout.json("lint")?["defects"], json!([]));
    checkout.edit("drover/clusters/north.drover.yaml", "east", "eats")?;
    let output = checkout.exits(0, "lint")?;
    ensure!(output.contains("no other cluster has cluster-profile: eats"), "{output}");
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn lock_refers_to_lint_only_for_a_folder_that_a_cluster_uses() -> Result<()> {
    let case = kustomization("east", "web", "path: ./web/east") + &overlay("web/east", "");
    let (checkout, _) = imported("flux", &case)?;
    checkout.repo.write("web/north/kustomization.yaml", "resources: [gone.yaml]\n")?;
    let output = checkout.exits(0, "lock")?;
    ensure!(output.contains("no declared cluster uses them") && !output.contains("drover lint"), "{output}");
    add_north(&checkout, "")?;
    ensure!(checkout.exits(0, "lock")?.contains("run `drover lint`"));
    lint_asks_for(&checkout, &["gone.yaml"])
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_cluster_that_a_controller_registers_is_reported() -> Result<()> {
    let secrets = "-- secrets/north.yaml --
apiVersion: external-secrets.io/v1
kind: ExternalSecret
metadata: {name: north}
spec: {target: {template: {metadata: {labels: {argocd.argoproj.io/secret-type: cluster}}}}}
-- web/south.yaml --
apiVersion: bitnami.com/v1alpha1
kind: SealedSecret
metadata: {name: south}
spec: {template: {metadata: {labels: {argocd.argoproj.io/secret-type: cluster}}}}
";
    let case = application("apps/web", "in-cluster", "path: web") + secrets;
    for (kind, expected) in [("type: cluster", 2), ("type: repository", 0)] {
        let (_, output) = imported("argocd", &case.replace("type: cluster", kind))?;
        assert_eq!(output.matches("it registers a cluster").count(), expected, "{output}");
    }
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn the_totals_explain_bundles_that_match_no_cluster() -> Result<()> {
    let repo = "-- repo.yaml --
apiVersion: fleet.cattle.io/v1alpha1
kind: GitRepo
metadata: {name: all, namespace: fleet-local}
spec: {repo: 'https://git.example.com/acme/fleet.git', paths: [web], targets: [{clusterSelector: {matchLabels: {env: lab}}}]}
";
    let (_, output) = imported("fleet", &(config_map("web", "web", "") + repo))?;
    ensure!(output.contains("not counted below: 1 bundle whose targets match no cluster's labels"), "{output}");
    Ok(())
}

/// A cluster that is bootstrapped in `root`, and alone runs the application in `folder`.
fn bootstrapped(root: &str, folder: &str, host: &str) -> String {
    let name = folder.rsplit('/').next().unwrap_or_default();
    let sync = kustomization("ROOT", "flux-system", &format!("path: ./{root}"))
        .replace("flux-system.yaml", "flux-system/gotk-sync.yaml");
    (sync + &kustomization("ROOT", name, &format!("path: ./{folder}"))).replace("clusters/ROOT", root)
        + &config_map(folder, name, &format!("host: {host}"))
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_root_below_a_clusters_folder_does_not_change_its_name() -> Result<()> {
    for (home, root) in
        [("clusters/NAME", "base"), ("clusters/NAME", "entry"), ("envs/NAME", "flux"), ("k8s/NAME", "flux/config")]
    {
        let site = |cluster: &str, application: &str| {
            let home = home.replace("NAME", cluster);
            bootstrapped(&format!("{home}/{root}"), &format!("{home}/{application}"), cluster)
        };
        let (checkout, _) = imported("flux", &(site("east", "shop") + &site("west", "blog")))?;
        assert_eq!(checkout.data("shop", "east")?["shop"]["host"], "east");
        add_north(&checkout, "")?;
        let folder = format!("{}/shop", home.replace("NAME", "north"));
        lint_asks_for(&checkout, &["north"])?;
        checkout
            .repo
            .write(&format!("{folder}/map.yaml"), "{apiVersion: v1, kind: ConfigMap, metadata: {name: own}}")?;
        assert_eq!(checkout.data("shop", "north")?, json!({"own": null}));
    }
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_cluster_that_is_not_named_like_its_folder_keeps_its_name_and_its_files() -> Result<()> {
    let case = bootstrapped("clusters/east/base", "clusters/east/shop", "east");
    let nested = bootstrapped("clusters/prod/east", "apps/east/shop", "east");
    for (case, cluster, option) in
        [(&case, "east-base", " --cluster east-base=clusters/east/base"), (&nested, "prod-east", "")]
    {
        let checkout = Checkout::new(case, str::to_owned)?;
        checkout.exits(0, &format!("import --from flux{option}"))?;
        if !option.is_empty() {
            // Version 0.4.0 chose this name by itself.
            checkout.edit("drover/flux.imported", "\"east-base=clusters/east/base\"", "")?;
        }
        checkout.exits(0, "import --from flux --check")?;
        assert_eq!(checkout.data("shop", cluster)?["shop"]["host"], "east");
        add_north(&checkout, "")?;
        checkout.edit("drover/clusters/north.drover.yaml", "profile: east", &format!("profile: {cluster}"))?;
        lint_asks_for(&checkout, &["shop.folder"])?;
    }
    Ok(())
}

const ROUTE: &str = "-- web/route.yaml --
{apiVersion: gateway.networking.k8s.io/v1, kind: HTTPRoute, metadata: {name: web}, spec: {parentRefs: [{name: gateway}]}}
";

/// The clusters east and west, each with its name for `SITE` in the fields of the Kustomization `web`.
fn twins(fields: &str) -> String {
    ["east", "west"].map(|cluster| kustomization(cluster, "web", &fields.replace("SITE", cluster))).concat()
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn lint_asks_for_a_name_that_a_patch_sets_in_a_list() -> Result<()> {
    for patch in [
        "- {op: replace, path: /spec/parentRefs/0/name, value: gateway-SITE}",
        "- {op: add, path: /spec/parentRefs/0, value: {name: gateway-SITE}}",
        "{kind: HTTPRoute, metadata: {name: web}, spec: {parentRefs: [{name: gateway-SITE}]}}",
    ] {
        let fields = format!("path: ./web, patches: [{{target: {{kind: HTTPRoute}}, patch: '{patch}'}}]");
        let (checkout, output) = imported("flux", &(twins(&fields) + ROUTE))?;
        ensure!(!output.contains("another cluster's name"), "{output}");
        add_north(&checkout, "")?;
        lint_asks_for(&checkout, &["web.spec.parentRefs.0.name"])?;
        add_north(&checkout, "web.spec.parentRefs.0.name: mine")?;
        for (cluster, name) in [("north", "mine"), ("east", "gateway-east")] {
            let list = checkout.json(&format!("render web --cluster {cluster}"))?;
            assert_eq!(list["items"][0]["spec"]["parentRefs"][0]["name"], name, "{patch}");
        }
    }
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_clusters_name_that_a_new_cluster_would_still_get_is_reported() -> Result<()> {
    let rename =
        "patches: [{target: {kind: HTTPRoute}, patch: '- {op: replace, path: /metadata/name, value: web-SITE}'}]";
    let generator = "-- web/kustomization.yaml --\nconfigMapGenerator: [{name: web, envs: [site.env]}]\n\
                     -- web/site.env --\n# east\nPEER=west.example.com\n";
    let overlays = ["east", "west"].map(|site| format!("-- web/{site}/kustomization.yaml --\nresources: [../base]\n"));
    let tagged = |site: &str| {
        let source = format!("path: chart, helm: {{releaseName: web, valuesObject: {{tag: build-{site}}}}}");
        application(&format!("apps/web-{site}"), site, &source)
    };
    let shared_variable = twins("path: ./web, postBuild: {substitute: {HOST: logs.east.example}}");
    for (tool, case, expected) in [
        ("flux", twins(&format!("path: ./web, {rename}")) + ROUTE, "(east) from web, in a patch;"),
        ("flux", twins("path: ./web") + generator, "(west) from web, in web/site.env:2;"),
        ("flux", shared_variable + &config_map("web", "web", "host: '${HOST}'"), "in the variable HOST;"),
        (
            "flux",
            twins("path: ./web/SITE") + &overlays.concat() + &overlay("web/base", "host: east.example"),
            "in web/base/map.yaml:1;",
        ),
        ("argocd", tagged("east") + &tagged("west") + &chart(""), "(east) from web, in the Helm value /tag;"),
    ] {
        let (_, output) = imported(tool, &case)?;
        ensure!(output.contains("gets another cluster's name (") && output.contains(expected), "{expected}: {output}");
    }
    let stages = ["dev", "prod"].map(|cluster| kustomization(cluster, "web", "path: ./web")).concat();
    let own_overlays = twins("path: ./web/SITE") + &overlay("web/east", "a: east") + &overlay("web/west", "a: west");
    for case in [stages + &config_map("web", "web", "log: /dev/null"), own_overlays] {
        let (_, output) = imported("flux", &case)?;
        ensure!(!output.contains("another cluster's name"), "{output}");
    }
    Ok(())
}
