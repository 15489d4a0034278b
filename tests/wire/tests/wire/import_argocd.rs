//! Imports Argo CD repositories, and checks which cluster gets which objects.

use anyhow::{Context, Result, ensure};
use serde_json::{Value as Json, json};

use crate::import::Checkout;

const IMPORT: &str = "import --from argocd --offline";
const REPO: &str = "https://git.example.com/acme/fleet.git";
const LOCAL: &str = "https://kubernetes.default.svc";

/// Its ConfigMap has the values.
const CHART: &str = "-- chart/Chart.yaml --\n{apiVersion: v2, name: web, version: 1.0.0}\n\
    -- chart/templates/map.yaml --\napiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: {{ .Release.Name }}\n\
    data: {{ toJson .Values }}\n";

fn checkout(files: &[&str]) -> Result<Checkout> {
    Checkout::new(&files.concat(), str::to_owned)
}

fn file(path: &str, text: &str) -> String {
    format!("-- {path} --\n{text}\n")
}

fn config_map(name: &str, size: &str) -> String {
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": {"size": size}}).to_string()
}

fn map(folder: &str, name: &str, size: &str) -> String {
    file(&format!("{folder}/map.yaml"), &config_map(name, size))
}

fn template(name: &str, server: &str, mut source: Json) -> Json {
    if source["repoURL"].is_null() {
        source["repoURL"] = REPO.into();
    }
    json!({"metadata": {"name": name}, "spec": {"source": source, "destination": {"server": server, "namespace": "shop"}}})
}

fn object(path: &str, kind: &str, mut fields: Json) -> String {
    (fields["apiVersion"], fields["kind"]) = ("argoproj.io/v1alpha1".into(), kind.into());
    file(path, &format!("{fields:#}"))
}

fn app(path: &str, name: &str, source: Json) -> String {
    object(path, "Application", template(name, LOCAL, source))
}

fn set(path: &str, name: &str, spec: &Json) -> String {
    object(path, "ApplicationSet", json!({"metadata": {"name": name}, "spec": spec}))
}

fn secret(folder: &str, name: &str, tier: &str) -> String {
    let labels = json!({"argocd.argoproj.io/secret-type": "cluster", "tier": tier});
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name, "labels": labels},
        "stringData": {"name": name, "server": format!("https://{name}.example.com")}});
    file(&format!("{folder}/{name}.yaml"), &secret.to_string())
}

/// Imports and returns the findings. `expected` has `NAME@CLUSTER` for each application, with its state unless it is imported.
fn import(checkout: &Checkout, options: &str, expected: &[&str]) -> Result<String> {
    let result = checkout.json(format!("{IMPORT} {options}").trim())?;
    let describe = |one: &Json| {
        let [name, cluster, state] = ["name", "cluster", "state"].map(|key| one[key].as_str().unwrap_or_default());
        format!("{name}@{cluster} {state}").replace(" imported", "")
    };
    let actual: Vec<String> =
        result["applications"].as_array().context("no applications")?.iter().map(describe).collect();
    ensure!(actual == expected && result["written"] == true, "{actual:?}\n{}", result["findings"]);
    Ok(result["findings"].to_string())
}

fn one_per_cluster(folder: &str) -> Result<Checkout> {
    let web = |name: &str| {
        let source = json!({"path": "chart", "helm": {"valueFiles": [format!("{name}.yaml")]}});
        app(&format!("{folder}/{name}/web.yaml"), "web", source)
            + &file(&format!("chart/{name}.yaml"), &format!("database: {name}-db"))
    };
    let wipe = app(&format!("{folder}/staging/wipe.yaml"), "wipe", json!({"path": "wipe"}));
    checkout(&[CHART, &web("prod"), &web("staging"), &wipe, &map("wipe", "wipe", "any")])
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn each_argocd_is_a_cluster() -> Result<()> {
    let (found, unclear) = (one_per_cluster("clusters")?, one_per_cluster("argo")?);
    let refusal = unclear.exits(1, IMPORT)?;
    ensure!(refusal.contains("defines it differently") && refusal.contains("--cluster"), "{refusal}");
    ensure!(unclear.new_files()?.is_empty());
    for (checkout, options) in
        [(found, ""), (unclear, "--cluster prod=argo/prod/web.yaml --cluster staging=argo/staging")]
    {
        import(&checkout, options, &["web@prod", "web@staging", "wipe@staging"])?;
        assert_eq!(checkout.data("web", "prod")?, json!({"web": {"database": "prod-db"}}));
        assert_eq!(checkout.data("web", "staging")?, json!({"web": {"database": "staging-db"}}));
    }
    let staged = ["prod", "staging"].map(|name| {
        app(&format!("{name}.yaml"), &format!("root-{name}"), json!({"path": format!("apps/{name}")}))
            + &app(&format!("apps/{name}/app.yaml"), name, json!({"path": "chart"}))
    });
    ensure!(checkout(&[CHART, &staged.concat()])?.exits(1, IMPORT)?.contains("prod, staging each deploy"));
    let distinct = ["a", "b"].map(|name| app(&format!("envs/{name}/app.yaml"), name, json!({"path": "chart"})));
    ensure!(
        checkout(&[CHART, &distinct.concat()])?.exits(1, IMPORT)?.contains("a, b each deploy to Argo CD's own cluster")
    );
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_root_chart_is_rendered_with_each_clusters_values() -> Result<()> {
    let source = json!({"path": "chart", "helm": {"valuesObject": {"size": "{{ .Values.size }}"}}});
    let checkout = checkout(&[
        CHART,
        &file("root/Chart.yaml", "{apiVersion: v2, name: root, version: 1.0.0}"),
        &app("root/templates/web.yaml", "web", source),
        &file("root/lab.yaml", "size: small"),
        &file("root/prod.yaml", "size: large"),
    ])?;
    ensure!(checkout.exits(1, IMPORT)?.contains("--cluster NAME=root,VALUES_FILE"));
    import(&checkout, "--cluster lab=root,root/lab.yaml --cluster prod=root,root/prod.yaml", &["web@lab", "web@prod"])?;
    assert_eq!(checkout.data("web", "lab")?["web"]["size"], "small");
    assert_eq!(checkout.data("web", "prod")?["web"]["size"], "large");
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn only_applications_that_a_root_reaches_are_enabled() -> Result<()> {
    let leaf = |folder: &str, name| app(&format!("{folder}/{name}.yaml"), name, json!({"path": "chart"}));
    let checkout = checkout(&[
        CHART,
        &app("root.yaml", "root", json!({"path": "apps"})),
        &file("apps/kustomization.yaml", "resources: [web.yaml, edge.yaml, pinned.yaml]"),
        &[leaf("apps", "web"), leaf("apps", "retired"), leaf("archive", "old")].concat(),
        &app("apps/team.yaml", "retired-team", json!({"path": "team"})),
        &object("apps/edge.yaml", "Application", template("edge", "https://edge", json!({"path": "edge"}))),
        &app("apps/pinned.yaml", "pinned", json!({"path": "pinned", "targetRevision": "v1"})),
        &[leaf("team", "tool"), leaf("edge", "till"), leaf("pinned", "new")].concat(),
    ])?;
    let expected = [
        "new@in-cluster disabled",
        "old@ unreached",
        "retired@ unreached",
        "retired-team@ unreached",
        "till@edge",
        "tool@ unreached",
        "web@in-cluster",
    ];
    ensure!(import(&checkout, "", &expected)?.contains("Application retired: not applied"));
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_generator_selects_only_the_clusters_of_its_argocd() -> Result<()> {
    let hub = |name: &str, spoke| {
        let source = json!({"path": "chart", "helm": {"releaseName": "web", "valuesObject": {"hub": name}}});
        let spec = json!({"generators": [{"clusters": {"selector": {"matchLabels": {"tier": "edge"}}}}],
            "template": template("web-{{name}}", "{{server}}", source)});
        set(&format!("{name}/set.yaml"), "web", &spec) + &secret(name, spoke, "edge")
    };
    let checkout = checkout(&[CHART, &hub("lab", "bench"), &hub("prod", "east"), &secret("other", "west", "edge")])?;
    import(&checkout, "--cluster lab=lab --cluster prod=prod", &["web@bench", "web@east"])?;
    assert_eq!(checkout.data("web", "bench")?["web"]["hub"], "lab");
    assert_eq!(checkout.data("web", "east")?["web"]["hub"], "prod");
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_merge_generator_keeps_its_default_for_later_clusters() -> Result<()> {
    let generators = json!([{"clusters": {"values": {"folder": "base"}}},
        {"clusters": {"selector": {"matchLabels": {"tier": "core"}}, "values": {"folder": "core"}}},
        {"list": {"elements": [{"name": "east", "values.folder": "east"}, {"name": "gone", "values.folder": "gone"}]}}]);
    let spec = json!({"generators": [{"merge": {"mergeKeys": ["name"], "generators": generators}}],
        "template": template("web-{{name}}", "{{server}}", json!({"path": "web/{{values.folder}}"}))});
    let checkout = checkout(&[
        &set("set.yaml", "web", &spec),
        &[("east", "core"), ("north", "core"), ("west", "edge")]
            .map(|(name, tier)| secret("argo", name, tier))
            .concat(),
        &[map("web/base", "web", "small"), map("web/core", "web", "medium"), map("web/east", "web", "large")].concat(),
    ])?;
    import(&checkout, "", &["web@east", "web@in-cluster", "web@north", "web@west"])?;
    checkout.repo.write("drover.yaml", "{apiVersion: drover.dev/v1alpha1, kind: Cluster, metadata: {name: later}}")?;
    for (cluster, size) in [("east", "large"), ("north", "medium"), ("west", "small"), ("later", "small")] {
        assert_eq!(checkout.data("web", cluster)?, json!({"web": {"size": size}}), "{cluster}");
    }
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn go_templates_and_template_patches_are_evaluated() -> Result<()> {
    let values = json!({"dropped": "x", "id": r#"{{ printf "%s_%d" .app (add 1 2) | normalize }}"#,
        "size": r#"{{ if eq .metadata.labels.tier "core" }}large{{ else }}{{ dig "a" "b" "small" . }}{{ end }}"#,
        "zone": r#"{{ eq (index .metadata.labels "zone") "" | ternary "none" "some" }}"#});
    let patch = "spec:\n  source:\n    helm:\n      valuesObject:\n        dropped: null\n\
        {{- range $key, $value := .extra }}\n        {{ $key }}: {{ $value | b64enc | quote }}\n{{- end }}";
    let generators = json!([{"clusters": {"selector": {"matchLabels": {"argocd.argoproj.io/secret-type": "cluster"}}}},
        {"list": {"elementsYaml": "- {app: My.Web, extra: {where: {{ .name }} }}"}}]);
    let source = json!({"path": "chart", "helm": {"releaseName": "web", "valuesObject": values}});
    let web = json!({"goTemplate": true, "generators": [{"matrix": {"generators": generators}}],
        "templatePatch": patch, "template": template("web-{{ .name }}", "{{ .server }}", source)});
    let elements = json!([{"app": "broken"}, {"app": "sound", "parts": ["ch", "art"]}]);
    let source = json!({"path": r#"{{ if .parts }}{{ join "" .parts }}{{ else }}{{ fail "no parts" }}{{ end }}"#});
    let other = json!({"goTemplate": true, "generators": [{"list": {"elements": elements}}],
        "template": template("{{ .app }}", LOCAL, source)});
    let secrets = secret("argo", "east", "core") + &secret("argo", "west", "edge");
    let checkout = checkout(&[CHART, &set("web.yaml", "web", &web), &set("other.yaml", "other", &other), &secrets])?;
    let findings = import(&checkout, "", &["broken@in-cluster skipped", "sound@in-cluster", "web@east", "web@west"])?;
    ensure!(findings.contains("no parts") && !findings.contains("jobs.yaml"), "{findings}");
    for (cluster, size, encoded) in [("east", "large", "ZWFzdA=="), ("west", "small", "d2VzdA==")] {
        let expected = json!({"id": "my.web-3", "size": size, "where": encoded, "zone": "none"});
        assert_eq!(checkout.data("web", cluster)?["web"], expected);
    }
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_new_folder_of_a_git_generator_is_deployed() -> Result<()> {
    let mut template = template("{{path.basename}}", LOCAL, json!({"path": "{{path}}"}));
    template["spec"]["destination"]["namespace"] = "team-{{path[1]}}".into();
    let git = json!({"repoURL": REPO, "directories": [{"path": "apps/*"}, {"path": "apps/old*", "exclude": true}]});
    let checkout = checkout(&[
        &set("set.yaml", "apps", &json!({"generators": [{"git": git}], "template": template})),
        &CHART.replace("-- chart", "-- apps/chart"),
        &["a", "odd", "old"].map(|name| map(&format!("apps/{name}"), name, "any")).concat(),
        &file("apps/odd/notes.yaml", "owner: shop"),
    ])?;
    import(&checkout, "", &["a@in-cluster", "chart@in-cluster", "odd@in-cluster"])?;
    let files = checkout.new_files()?;
    let written: Vec<&str> = files.keys().filter_map(|path| path.strip_prefix("drover/bundles/")).collect();
    assert_eq!(written, ["apps.drover.yaml", "odd.drover.yaml"]);
    for (folder, name) in [("b", "b"), ("b/unused", "unused"), ("older", "older")] {
        checkout.repo.write(&format!("apps/{folder}/map.yaml"), &config_map(name, "new"))?;
    }
    assert_eq!(checkout.data("b", "in-cluster")?, json!({"b": {"size": "new"}}));
    ensure!(checkout.exits(0, "render b --cluster in-cluster")?.contains("team-b"));
    ensure!(checkout.data("chart", "in-cluster")?.get("chart").is_some());
    ensure!(checkout.drover("render older --cluster in-cluster")?.0 != Some(0));
    checkout.exits(0, "lint")?;
    checkout.exits(0, &format!("{IMPORT} --check")).map(drop)
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_matrix_of_folders_and_clusters_is_one_declaration() -> Result<()> {
    let checkout = checkout(&[include_str!("import/argocd.in")])?;
    checkout.exits(0, IMPORT)?;
    checkout.repo.write("addons/ntp/map.yaml", &config_map("ntp", "new"))?;
    for cluster in ["eu", "us"] {
        assert_eq!(checkout.data("dns", cluster)?, json!({"dns": null}));
        assert_eq!(checkout.data("ntp", cluster)?, json!({"ntp": {"size": "new"}}));
    }
    ensure!(checkout.drover("render ntp --cluster in-cluster")?.0 != Some(0));
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_git_files_generator_follows_the_configured_globbing() -> Result<()> {
    let spec = json!({"generators": [{"git": {"repoURL": REPO, "files": [{"path": "teams/*/app.json"}]}}],
        "template": template("{{name}}", LOCAL, json!({"path": "chart"}))});
    let files = set("set.yaml", "teams", &spec)
        + CHART
        + &file("teams/a/app.json", r#"{"name": "a"}"#)
        + &file("teams/b/eu/app.json", r#"{"name": "b"}"#);
    let findings = import(&checkout(&[&files])?, "", &["a@in-cluster", "b@in-cluster"])?;
    ensure!(findings.contains("whether teams/b/eu/app.json matches") && findings.contains("--update"), "{findings}");
    let setting = file("params.yaml", "data: {applicationsetcontroller.enable.new.git.file.globbing: 'true'}");
    import(&checkout(&[&files, &setting])?, "", &["a@in-cluster"]).map(drop)
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn charts_can_have_helm_secrets_and_ignored_links() -> Result<()> {
    let files = ["secrets://prod.yaml", "secrets+age-import:///keys/age.txt?eu.yaml", "secrets://?absent.yaml"];
    let checkout = checkout(&[
        CHART,
        &app("app.yaml", "web", json!({"path": "chart", "helm": {"valueFiles": files}})),
        &[file("chart/prod.yaml", "size: large"), file("chart/eu.yaml", "zone: eu"), file("chart/.helmignore", "/ci/")]
            .concat(),
    ])?;
    std::fs::create_dir(checkout.repo.dir().join("chart/ci"))?;
    std::os::unix::fs::symlink("../prod.yaml", checkout.repo.dir().join("chart/ci/prod-values.yaml"))?;
    ensure!(import(&checkout, "", &["web@in-cluster"])?.contains("--decryption-key"));
    assert_eq!(checkout.data("web", "in-cluster")?, json!({"web": {"size": "large", "zone": "eu"}}));
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_plugin_is_enabled_only_if_it_is_a_plain_kustomize_build() -> Result<()> {
    let with_plugin = |name: &str| app(&format!("{name}.yaml"), name, json!({"path": "web", "plugin": {"name": name}}));
    let plugins = "configs:\n  cmp:\n    plugins:\n\
        \x20     plain: {generate: {command: [sh, -c], args: [kustomize build --enable-helm .]}}\n\
        \x20     piped: {generate: {command: [sh, -c], args: [kustomize build | envsubst]}}";
    // Flux's case has a Secret that sops encrypted.
    let encrypted = include_str!("import/flux.in").split("-- apps/base/secret.yaml --\n").nth(1);
    let encrypted = encrypted.and_then(|rest| rest.split("\n-- ").next()).context("no Secret")?;
    let ksops = "apiVersion: viaduct.ai/v1\nkind: ksops\nfiles: [./secret.yaml]\n\
        metadata: {name: secrets, annotations: {config.kubernetes.io/function: 'exec: {path: ksops}'}}";
    let checkout = checkout(&[
        &["piped", "plain", "unknown"].map(with_plugin).concat(),
        &[file("argo/values.yaml", plugins), file("web/secret.yaml", encrypted), file("web/ksops.yaml", ksops)]
            .concat(),
        &file("web/kustomization.yaml", "{namePrefix: my-, resources: [map.yaml], generators: [ksops.yaml]}"),
        &map("web", "web", "small"),
    ])?;
    import(&checkout, "", &["piped@in-cluster disabled", "plain@in-cluster", "unknown@in-cluster disabled"])?;
    ensure!(checkout.read("drover/bundles/unknown.drover.yaml")?.contains("#     kustomize: {}"));
    assert_eq!(checkout.data("plain", "in-cluster")?, json!({"my-web": {"size": "small"}}));
    let list = checkout.json("render plain --cluster in-cluster")?;
    let secret =
        list["items"].as_array().into_iter().flatten().find(|one| one["kind"] == "Secret").context("no Secret")?;
    ensure!(secret["metadata"]["name"].to_string().starts_with("\"my-") && !secret["sopsFiles"].is_null(), "{secret}");
    checkout.edit(
        "web/secret.yaml",
        encrypted,
        "metadata: {annotations: {kustomize.config.k8s.io/needs-hash: 'true'}}",
    )?;
    ensure!(checkout.exits(1, "lint")?.contains("needs KSOPS itself"));
    checkout.edit("web/ksops.yaml", "files:", "secretFrom:")?;
    ensure!(checkout.exits(1, "lint")?.contains("as a secretGenerator"));
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_chart_generator_is_rendered_like_helm_charts() -> Result<()> {
    let generator = json!({"apiVersion": "builtin", "kind": "HelmChartInflationGenerator", "metadata": {"name": "any"},
        "name": "chart", "chartHome": "vendor", "releaseName": "web", "valuesFile": "values.yaml",
        "valuesInline": {"zone": "eu"}});
    let chart = CHART.replace("-- chart", "-- web/vendor/chart");
    let checkout = checkout(&[
        &chart.replace(".Values", r#"(set .Values "in" .Release.Namespace)"#),
        &app("app.yaml", "web", json!({"path": "web"})),
        &file("web/kustomization.yaml", "{namePrefix: my-, namespace: shop, generators: [plugins/chart.yaml]}"),
        &file("web/plugins/chart.yaml", &generator.to_string()),
        &file("web/values.yaml", "size: large"),
    ])?;
    import(&checkout, "", &["web@in-cluster"])?;
    assert_eq!(
        checkout.data("web", "in-cluster")?,
        json!({"my-web": {"in": "default", "size": "large", "zone": "eu"}})
    );
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn sources_in_other_repositories_become_remote_content() -> Result<()> {
    let other = |name: &str, mut source: Json| {
        (source["repoURL"], source["targetRevision"]) = ("git@git.example.com:team/apps.git".into(), "v2".into());
        app(&format!("{name}.yaml"), name, source)
    };
    let checkout = checkout(&[
        &other("chart", json!({"path": "charts/web", "helm": {"valueFiles": ["prod.yaml", "/common.yaml"]}})),
        &other("overlay", json!({"path": "base", "kustomize": {"images": ["web:2"]}})),
        &other("plain", json!({"path": "./plain/"})),
    ])?;
    let findings = import(&checkout, "", &["chart@in-cluster", "overlay@in-cluster", "plain@in-cluster"])?;
    ensure!(findings.contains("drover lock --update"), "{findings}");
    for (path, parts) in [
        ("bundles/chart.drover.yaml", ["$from/prod.yaml", "$from/../../common.yaml", "releaseName: chart"]),
        ("bundles/plain.drover.yaml", ["git@git.example.com:team/apps.git", "ref: v2", "path: plain"]),
        ("kustomize/overlay/kustomization.yaml", ["team/apps.git//base?ref=v2", "name: web", "newTag: \"2\""]),
    ] {
        let text = checkout.read(&format!("drover/{path}"))?;
        ensure!(parts.iter().all(|part| text.contains(part)), "{text}");
    }
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_clusters_name_in_a_key_is_filled_in() -> Result<()> {
    let chart = CHART.replace("{{ toJson .Values }}", "{values: {{ toJson .Values | quote }} }");
    for mut helm in [
        json!({"valuesObject": {"{{name}}": 1}}),
        json!({"values": "{{name}}: 1"}),
        json!({"parameters": [{"name": "{{name}}", "value": "1"}]}),
    ] {
        helm["releaseName"] = "web".into();
        let web = json!({"generators": [{"clusters": {"selector": {"matchLabels": {"tier": "core"}}}}],
            "template": template("web-{{name}}", "{{server}}", json!({"path": "chart", "helm": helm}))});
        let secrets = secret("argo", "east", "core") + &secret("argo", "west", "core");
        let checkout = checkout(&[&chart, &set("web.yaml", "web", &web), &secrets])?;
        import(&checkout, "", &["web@east", "web@west"])?;
        assert_eq!(checkout.data("web", "west")?["web"]["values"], r#"{"west":1}"#, "{helm}");
    }
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_folders_name_in_a_key_does_not_reach_new_folders() -> Result<()> {
    let source = json!({"path": "{{path}}", "helm": {"valuesObject": {"{{path.basename}}": "first"}}});
    let apps = json!({"generators": [{"git": {"repoURL": REPO, "directories": [{"path": "ch*"}]}}],
        "template": template("{{path.basename}}", LOCAL, source)});
    let checkout = checkout(&[CHART, &set("set.yaml", "apps", &apps)])?;
    import(&checkout, "", &["chart@in-cluster"])?;
    assert_eq!(checkout.data("chart", "in-cluster")?, json!({"chart": {"chart": "first"}}));
    ensure!(checkout.new_files()?.values().all(|text| !text.contains("folders:")));
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_large_parameter_is_printed_without_an_exponent() -> Result<()> {
    let chart = CHART.replace("{{ toJson .Values }}", "{build: '{{ .Values.build }}'}");
    let helm = json!({"parameters": [{"name": "build", "value": "20261227"}]});
    let checkout = checkout(&[&chart, &app("web.yaml", "web", json!({"path": "chart", "helm": helm}))])?;
    ensure!(import(&checkout, "", &["web@in-cluster"])?.contains("the number is quoted"));
    assert_eq!(checkout.data("web", "in-cluster")?["web"]["build"], "20261227");
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn an_image_override_that_an_overlay_cannot_repeat_is_disabled() -> Result<()> {
    let own = "resources: [map.yaml]\nimages: [{name: web, newName: reg/web, newTag: v1}]";
    for (image, state) in [("web=reg/web:v2", ""), ("reg/web:v2", " disabled"), ("web=other/web", " disabled")] {
        let web = app("web.yaml", "web", json!({"path": "web", "kustomize": {"images": [image]}}));
        let checkout = checkout(&[&web, &map("web", "web", "small"), &file("web/kustomization.yaml", own)])?;
        import(&checkout, "", &[&format!("web@in-cluster{state}")])?;
    }
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn skipped_crds_stay_skipped() -> Result<()> {
    let checkout = checkout(&[CHART, &app("web.yaml", "web", json!({"path": "chart", "helm": {"skipCrds": true}}))])?;
    import(&checkout, "", &["web@in-cluster"])?;
    ensure!(checkout.new_files()?.values().any(|text| text.contains("skipCrds: true")));
    Ok(())
}
