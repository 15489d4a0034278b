//! Imports the layouts and features of Flux repositories, and checks what each cluster then gets.

use anyhow::{Context, Result, ensure};
use serde_json::{Value as Json, json};

use crate::import::Checkout;

const IMPORT: &str = "import --from flux --offline";
const SOURCE: &str = "sourceRef: {kind: GitRepository, name: flux-system, namespace: flux-system}";
const CHART: &str = "-- chart/Chart.yaml --\n{apiVersion: v2, name: web, version: 1.0.0}\n\
    -- chart/templates/map.yaml --\napiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: {{ .Release.Name }}\n\
    data:\n  values: {{ toJson .Values | quote }}\n";

fn checkout(files: &[(&str, &str)]) -> Result<Checkout> {
    let case: String = files.iter().map(|(path, text)| format!("-- {path} --\n{text}\n")).collect();
    Checkout::new(&(case + CHART), str::to_owned)
}

fn object(kind: &str, name: &str, spec: &str) -> String {
    let group = match kind {
        "Kustomization" => "kustomize.toolkit.fluxcd.io",
        "HelmRelease" => "helm.toolkit.fluxcd.io",
        "GitRepository" | "OCIRepository" | "HelmRepository" => "source.toolkit.fluxcd.io",
        _ if kind.starts_with("Image") => "image.toolkit.fluxcd.io",
        _ => "fluxcd.controlplane.io",
    };
    let spec = spec.replace('\n', "\n  ");
    format!(
        "---\napiVersion: {group}/v1\nkind: {kind}\nmetadata: {{name: {name}, namespace: flux-system}}\nspec:\n  {spec}\n"
    )
}

fn kustomization(name: &str, path: &str, more: &str) -> String {
    object("Kustomization", name, &format!("path: {path}\nprune: true\n{SOURCE}\n{more}"))
}

fn release(name: &str, more: &str) -> String {
    object("HelmRelease", name, &format!("chart: {{spec: {{chart: ./chart, {SOURCE}}}}}\n{more}"))
}

fn map(name: &str, data: &str) -> String {
    format!(
        "---\n{{apiVersion: v1, kind: ConfigMap, metadata: {{name: {name}, namespace: flux-system}}, data: {{{data}}}}}\n"
    )
}

/// Each application as `NAME CLUSTER STATE`, sorted.
fn import(checkout: &Checkout, options: &str) -> Result<Vec<String>> {
    let result = checkout.json(format!("{IMPORT} {options}").trim())?;
    eprintln!("{:#}", result["findings"]);
    let line = |one: &Json| ["name", "cluster", "state"].map(|key| one[key].as_str().unwrap_or("-")).join(" ");
    let mut lines: Vec<String> =
        result["applications"].as_array().context("no applications")?.iter().map(line).collect();
    lines.sort();
    Ok(lines)
}

fn values(checkout: &Checkout, release: &str, cluster: &str) -> Result<Json> {
    Ok(serde_json::from_str(checkout.data(release, cluster)?[release]["values"].as_str().context("no values")?)?)
}

/// `declaration` is a path within `drover`, without its ending.
fn has(checkout: &Checkout, declaration: &str, parts: &[&str]) -> Result<()> {
    let text = checkout.read(&format!("drover/{declaration}.drover.yaml"))?;
    for part in parts {
        ensure!(text.contains(part), "{part} is not in:\n{text}");
    }
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn starts_at_the_instance_or_the_outermost_kustomization() -> Result<()> {
    let patch = "patches:\n- target: {kind: Kustomization}\n  \
                 patch: '- {op: add, path: /spec/postBuild, value: {substitute: {DOMAIN: example.com}}}'";
    let sync = "sync: {url: 'https://git.example.com/acme/fleet.git', ref: refs/heads/main, path: flux/cluster}";
    let instance = object("FluxInstance", "flux", sync) + &kustomization("old", "retired", "");
    for (file, text) in [("flux/instance.yaml", instance), (".archive/old.yaml", kustomization("old", "retired", ""))] {
        let checkout = checkout(&[
            (file, &text),
            ("flux/cluster/apps.yaml", &kustomization("apps", "./apps", patch)),
            ("apps/kustomization.yaml", "{namespace: media, resources: [web.yaml]}"),
            ("apps/web.yaml", &kustomization("web", "./web", "")),
            ("apps/retired.yaml", &kustomization("retired", "./retired", "")),
            ("web/a.yaml", &map("web", "host: 'web.${DOMAIN}'")),
            ("retired/a.yaml", &map("retired", "a: b")),
        ])?;
        assert_eq!(import(&checkout, "")?, ["old - unreached", "retired - unreached", "web default imported"]);
        assert_eq!(checkout.data("web", "default")?, json!({"web": {"host": "web.example.com"}}));
    }
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn nested_folders_are_clusters_and_their_base_is_not() -> Result<()> {
    let east = "resources: [../base]\npatches:\n- target: {kind: Kustomization}\n  \
                patch: '- {op: replace, path: /spec/postBuild/substitute/ZONE, value: east}'";
    let checkout = checkout(&[
        ("clusters/prod/base/kustomization.yaml", "resources: [web.yaml]"),
        ("clusters/prod/base/web.yaml", &kustomization("web", "./web", "postBuild: {substitute: {ZONE: none}}")),
        ("clusters/prod/east/kustomization.yaml", east),
        ("clusters/prod/west/kustomization.yaml", &east.replace("east", "west")),
        ("web/a.yaml", &map("web", "zone: '${ZONE}'")),
    ])?;
    let refusal = checkout.exits(1, &format!("{IMPORT} --cluster prod=clusters/prod"))?;
    ensure!(refusal.contains("defines it differently") && checkout.new_files()?.is_empty(), "{refusal}");
    assert_eq!(import(&checkout, "")?, ["web prod-east imported", "web prod-west imported"]);
    for zone in ["east", "west"] {
        assert_eq!(checkout.data("web", &format!("prod-{zone}"))?, json!({"web": {"zone": zone}}));
    }
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_root_that_applies_itself_passes_on_its_variables() -> Result<()> {
    let checkout = checkout(&[
        ("sites/eu/sync.yaml", &kustomization("flux-system", "./sites/eu", "postBuild: {substitute: {SITE: eu}}")),
        ("sites/eu/web.yaml", &kustomization("web", "./web/${SITE}", "")),
        ("web/eu/a.yaml", &map("web", "site: eu")),
    ])?;
    assert_eq!(import(&checkout, "")?, ["web default imported"]);
    assert_eq!(checkout.data("web", "default")?, json!({"web": {"site": "eu"}}));
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn an_unclear_layout_needs_the_cluster_option() -> Result<()> {
    for top in ["sites", "clusters/eu"] {
        let checkout = checkout(&[
            (&format!("{top}/lab/a.yaml"), &release("chaos", "")),
            (&format!("{top}/prod/a.yaml"), &release("web", "")),
        ])?;
        let refusal = checkout.exits(1, IMPORT)?;
        ensure!(refusal.contains("--cluster NAME=PATH") && checkout.new_files()?.is_empty(), "{refusal}");
        let options = format!("--cluster lab={top}/lab --cluster prod={top}/prod/a.yaml");
        assert_eq!(import(&checkout, &options)?, ["chaos lab imported", "web prod imported"]);
    }
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn paths_subfolders_and_substitution_follow_flux() -> Result<()> {
    let variables = "postBuild: {substitute: {APP: web, PORT: '8080'}}";
    let data = "'${APP}.conf': 'kill $$PID', '${PORT}': '${NONE:=${APP}}', quoted: '\"${PORT}\"'";
    let checkout = checkout(&[
        ("clusters/prod/apps.yaml", &kustomization("apps", "../apps", variables)),
        ("apps/flux-system/a.yaml", &map("'${NAME:=dashboard}'", "a: b")),
        ("apps/shop/a.yaml", &map("ports", data)),
    ])?;
    assert_eq!(import(&checkout, "")?, ["apps prod imported"]);
    let ports = json!({"web.conf": "kill $PID", "8080": "web", "quoted": "\"8080\""});
    assert_eq!(checkout.data("apps", "prod")?, json!({"dashboard": {"a": "b"}, "ports": ports}));
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn the_cluster_supplies_the_values_that_are_not_in_git() -> Result<()> {
    let from = |kind: &str, name: &str| format!("postBuild: {{substituteFrom: [{{kind: {kind}, name: {name}}}]}}");
    let web = "values: {host: 'web.${DOMAIN}', replicas: '${SIZE}'}\n\
               valuesFrom: [{kind: ConfigMap, name: roles, valuesKey: role, targetPath: aws.role}]";
    let checkout = checkout(&[
        ("clusters/prod/apps.yaml", &kustomization("apps", "apps", &from("ConfigMap", "terraform"))),
        ("clusters/prod/jobs.yaml", &kustomization("jobs", "jobs", &from("Secret", "tokens"))),
        ("apps/a.yaml", &(map("site", "host: 'www.${DOMAIN}'") + &release("web", web))),
        ("jobs/a.yaml", &(map("job", "token: '${TOKEN}'") + &release("db", "values: {token: '${TOKEN}'}"))),
    ])?;
    assert_eq!(
        import(&checkout, "")?,
        ["apps prod imported", "db prod imported", "jobs prod imported", "web prod imported"]
    );
    checkout.exits(0, "lint")?;
    assert_eq!(checkout.data("apps", "prod")?["site"]["host"], "www.from-cluster-domain");
    assert_eq!(checkout.data("jobs", "prod")?["job"]["token"], "***");
    let expected = json!({"host": "web.from-cluster-domain", "replicas": 1, "aws": {"role": "from-cluster-role"}});
    assert_eq!(values(&checkout, "web", "prod")?, expected);
    has(
        &checkout,
        "variables/prod",
        &["--variables-configmap flux-system/terraform", "--variables-secret flux-system/tokens"],
    )?;

    checkout.repo.write("clusters/prod/team.yaml", &kustomization("team", "team", &from("Secret", "other")))?;
    checkout.repo.write("team/a.yaml", &map("team", "token: '${TOKEN}'"))?;
    assert_eq!(values(&checkout, "db", "prod")?, json!({"token": "***"}));
    assert_eq!(import(&checkout, "--update")?[2..4], ["jobs prod imported", "team prod disabled"]);
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn the_values_of_a_generated_secret_stay_in_their_file() -> Result<()> {
    let generator = "namespace: flux-system\nresources: [web.yaml]\nsecretGenerator:\n\
                     - {name: login, files: [values.yaml=login.yaml], options: {disableNameSuffixHash: true}}";
    let checkout = checkout(&[
        ("clusters/prod/kustomization.yaml", generator),
        ("clusters/prod/login.yaml", "{password: hunter2, user: file}"),
        (
            "clusters/prod/web.yaml",
            &release("web", "valuesFrom: [{kind: Secret, name: login}]\nvalues: {user: inline}"),
        ),
    ])?;
    import(&checkout, "")?;
    assert_eq!(values(&checkout, "web", "prod")?, json!({"password": "hunter2", "user": "inline"}));
    ensure!(checkout.new_files()?.values().all(|text| !text.contains("hunter2")));
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn other_repositories_and_artifacts_wait_for_the_lock() -> Result<()> {
    let digest = format!("sha256:{}", "a".repeat(64));
    let objects = [
        object("GitRepository", "charts", "url: https://git.example.com/acme/charts.git\nref: {branch: main}"),
        object(
            "HelmRelease",
            "web",
            "chart: {spec: {chart: ./stable/web, sourceRef: {kind: GitRepository, name: charts}}}\nvalues: {replicas: 3}",
        ),
        object(
            "GitRepository",
            "crds",
            "url: ssh://git@git.example.com/acme/crds\nref: {tag: v1}\nignore: \"/*\\n!/crds\"",
        ),
        object("Kustomization", "crds", "sourceRef: {kind: GitRepository, name: crds}"),
        object(
            "OCIRepository",
            "db",
            &format!("url: oci://registry.example.com/charts/db\nref: {{digest: '{digest}'}}"),
        ),
        object("HelmRelease", "db", "chartRef: {kind: OCIRepository, name: db}"),
        object("HelmRepository", "all", "url: oci://registry.example.com"),
        object(
            "HelmRelease",
            "dns",
            "chart: {spec: {chart: a/dns, version: 1.0.0, sourceRef: {kind: HelmRepository, name: all}}}",
        ),
        object("OCIRepository", "fleet", "url: oci://registry.example.com/acme/fleet\nref: {tag: main}"),
        object("Kustomization", "apps", "path: ./apps\nsourceRef: {kind: OCIRepository, name: fleet}"),
    ];
    let checkout = checkout(&[("clusters/prod/a.yaml", &objects.concat()), ("apps/a.yaml", &map("site", "a: b"))])?;
    assert_eq!(
        import(&checkout, "")?,
        ["apps", "crds", "db", "dns", "web"].map(|name| format!("{name} prod imported"))
    );
    has(
        &checkout,
        "bundles/web",
        &["git: https://git.example.com/acme/charts.git", "path: stable/web", "ref: main", "replicas: 3"],
    )?;
    has(&checkout, "bundles/crds", &["git: ssh://git@git.example.com/acme/crds", "ref: v1", "crds/**/*.{yaml,yml}"])?;
    has(&checkout, "bundles/dns", &["oci: oci://registry.example.com/a\n", "chart: dns"])?;
    has(&checkout, "bundles/db", &[&format!("digest: {digest}")])?;
    has(&checkout, "bundles/apps", &["oci: oci://registry.example.com/acme/fleet", "path: apps"])?;
    import(&checkout, "--update --repo oci://registry.example.com/acme/fleet")?;
    assert_eq!(checkout.data("apps", "prod")?, json!({"site": {"a": "b"}}));
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_patch_on_a_remote_base_hides_no_release() -> Result<()> {
    let checkout = checkout(&[
        ("clusters/prod/apps.yaml", &kustomization("apps", "apps", "")),
        (
            "apps/kustomization.yaml",
            "resources: [web.yaml, 'https://example.com/install.yaml']\npatches: [{path: patch.yaml}]",
        ),
        ("apps/patch.yaml", &(map("operator", "a: b") + &object("HelmRelease", "web", "values: {size: 2}"))),
        ("apps/web.yaml", &release("web", "values: {size: 1}")),
    ])?;
    assert_eq!(import(&checkout, "")?, ["apps prod imported", "web prod imported"]);
    assert_eq!(values(&checkout, "web", "prod")?, json!({"size": 2}));
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_resource_set_is_expanded_with_its_static_inputs() -> Result<()> {
    let set = format!(
        "inputs: [{{team: red, size: '2'}}]\ninputsFrom: [{{name: blue}}]\nresources:\n\
         - apiVersion: helm.toolkit.fluxcd.io/v2\n  kind: HelmRelease\n  metadata: {{name: << inputs.team >>}}\n  spec:\n    \
         chart: {{spec: {{chart: chart, {SOURCE}}}}}\n    \
         values: {{size: << inputs.size | int >>, text: << inputs.size | quote >>, tpl: '{{{{ .a }}}}'}}\n\
         resourcesTemplate: |\n  << if eq inputs.team \"blue\" >>\n  {}<< end >>",
        map("quota", "team: << inputs.team | upper >>").replace('\n', "\n  ")
    );
    let objects = [
        object("ResourceSet", "teams", &set),
        object("ResourceSetInputProvider", "blue", "type: Static\ndefaultValues: {team: blue, size: '3'}"),
        object("ResourceSet", "previews", "inputsFrom: [{name: pulls}]"),
        object("ResourceSetInputProvider", "pulls", "type: GitHubPullRequest"),
    ];
    let checkout = checkout(&[("clusters/prod/a.yaml", &objects.concat())])?;
    assert_eq!(
        import(&checkout, "")?,
        ["blue prod imported", "previews prod skipped", "red prod imported", "teams prod imported"]
    );
    assert_eq!(values(&checkout, "red", "prod")?, json!({"size": 2, "text": "2", "tpl": "{{ .a }}"}));
    assert_eq!(checkout.data("teams", "prod")?, json!({"quota": {"team": "BLUE"}}));
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_secret_without_an_age_key_disables_only_its_cluster() -> Result<()> {
    let secret = "apiVersion: v1\nkind: Secret\nmetadata: {name: key}\n\
                  data: {key: 'ENC[AES256_GCM,data:aGk=,iv:aGk=,tag:aGk=,type:str]'}\n\
                  sops: {version: 3.9.0, azure_kv: [{name: key}]}";
    let checkout = checkout(&[
        ("clusters/lab/a.yaml", &kustomization("apps", "lab", "")),
        ("clusters/prod/a.yaml", &kustomization("apps", "prod", "")),
        ("lab/kustomization.yaml", "resources: [a.yaml]"),
        ("lab/a.yaml", &map("site", "a: b")),
        ("prod/kustomization.yaml", "resources: [../lab, secret.yaml]"),
        ("prod/secret.yaml", secret),
    ])?;
    assert_eq!(import(&checkout, "")?, ["apps lab imported", "apps prod disabled"]);
    Ok(())
}

const MARKER: &str = r#"# {"$imagepolicy": "flux-system:web:tag"}"#;

fn image_automation() -> String {
    object("ImageRepository", "web", "image: registry.example.com/web")
        + &object("ImagePolicy", "web", "imageRepositoryRef: {name: web}\npolicy: {semver: {range: 1.x}}")
        + &object("ImageUpdateAutomation", "all", SOURCE)
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_marker_moves_with_its_value_for_the_clusters_that_follow_it() -> Result<()> {
    let variables =
        format!("postBuild:\n  substitute:\n    TAG: 1.0.0 {MARKER}\nimages:\n- name: a\n  newTag: 1.0.0 {MARKER}");
    let web = format!("values:\n  tag: 1.0.0 {MARKER}\n  job: web:${{TAG}}\n  proxy:\n    tag: 1.0.0");
    let checkout = checkout(&[
        ("clusters/lab/a.yaml", &(kustomization("apps", "base", &variables) + &image_automation())),
        ("clusters/prod/a.yaml", &kustomization("apps", "prod", "postBuild: {substitute: {TAG: 1.0.0}}")),
        ("base/kustomization.yaml", "resources: [web.yaml]"),
        ("base/web.yaml", &(release("web", &web) + &map("site", "image: 'web:${TAG}'"))),
        ("prod/kustomization.yaml", "{resources: [../base], patches: [{path: pin.yaml}]}"),
        ("prod/pin.yaml", &object("HelmRelease", "web", "values: {tag: 1.0.0}")),
    ])?;
    import(&checkout, "")?;
    has(&checkout, "images/web", &["\nkind: ImagePolicy"])?;
    for (path, text) in checkout.new_files()? {
        checkout.repo.write(&path, &text.replace(&format!("1.0.0 {MARKER}"), &format!("1.1.0 {MARKER}")))?;
    }
    ensure!(checkout.read("drover/kustomize/apps/kustomization.yaml")?.contains("newTag: 1.1.0"));
    for (cluster, tag) in [("lab", "1.1.0"), ("prod", "1.0.0")] {
        let image = format!("web:{tag}");
        assert_eq!(values(&checkout, "web", cluster)?, json!({"tag": tag, "job": image, "proxy": {"tag": "1.0.0"}}));
        assert_eq!(checkout.data("apps", cluster)?["site"]["image"], image);
    }
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_marker_that_stays_behind_is_reported() -> Result<()> {
    let set = format!(
        "inputs:\n- tag: 1.0.0 {MARKER}\nresourcesTemplate: |\n  {}",
        map("site", "tag: << inputs.tag >>").replace('\n', "\n  ")
    );
    let checkout = checkout(&[("clusters/prod/a.yaml", &(object("ResourceSet", "site", &set) + &image_automation()))])?;
    import(&checkout, "")?;
    has(&checkout, "images/web", &["copied without its comment", "\n# kind: ImagePolicy"])?;
    let path = "drover/images/web.drover.yaml";
    checkout
        .repo
        .write(path, &checkout.read(path)?.split_once("\n\n").context("no declaration")?.1.replace("# ", ""))?;
    let notes = checkout.exits(0, "lint")?;
    ensure!(notes.contains("ImagePolicy web has markers only in files that no bundle reads"), "{notes}");
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn renovate_comments_move_for_each_tool() -> Result<()> {
    let (chart, image) = ("# renovate: depName=chart", "# renovate: depName=image");
    let flux =
        object("OCIRepository", "web", &format!("url: oci://example.com/charts/web\nref:\n  tag: 1.0.0 {chart}"))
            + &object(
                "HelmRelease",
                "web",
                &format!("chartRef: {{kind: OCIRepository, name: web}}\nvalues:\n  {image}\n  tag: 7"),
            );
    let argocd = format!(
        "apiVersion: argoproj.io/v1alpha1\nkind: Application\nmetadata: {{name: web}}\nspec:\n  \
         destination: {{name: in-cluster, namespace: web}}\n  source:\n    repoURL: https://example.com\n    chart: web\n    \
         targetRevision: 1.0.0 {chart}\n    helm:\n      values: |\n        {image}\n        tag: 7"
    );
    let fleet = format!(
        "helm:\n  releaseName: web\n  repo: https://example.com\n  chart: web\n  version: 1.0.0 {chart}\n  values:\n    {image}\n    tag: 7"
    );
    for (tool, file, text) in
        [("flux", "web.yaml", flux), ("argocd", "web.yaml", argocd), ("fleet", "web/fleet.yaml", fleet)]
    {
        let checkout = checkout(&[(file, &text)])?;
        checkout.exits(0, &format!("import --from {tool} --offline"))?;
        has(&checkout, "bundles/web", &[&format!("version: 1.0.0 {chart}\n"), &format!("{image}\n        tag: 7\n")])?;
    }
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn skipped_crds_stay_skipped() -> Result<()> {
    let cases = [
        ("flag", "install: {skipCRDs: true}", true),
        ("later", "install: {crds: Skip}\nupgrade: {crds: CreateReplace}", false),
        ("policy", "install: {crds: Skip}\nupgrade: {crds: Skip}", true),
    ];
    let releases = cases.map(|(name, policies, _)| release(name, policies)).concat();
    let checkout =
        checkout(&[("clusters/prod/apps.yaml", &kustomization("apps", "./apps", "")), ("apps/all.yaml", &releases)])?;
    let states = import(&checkout, "")?;
    for (name, _, skips) in cases {
        ensure!(states.contains(&format!("{name} prod imported")), "{states:?}");
        assert_eq!(checkout.read(&format!("drover/bundles/{name}.drover.yaml"))?.contains("skipCrds: true"), skips);
    }
    Ok(())
}

const USERS: &str = "users: [{name: reader, role: read-only}, {name: writer}]";
const VALUES_FILE: &str = "{kind: ConfigMap, name: web-values}";
const PASSWORD: &str = "{kind: Secret, name: login, valuesKey: password, targetPath: 'users[0].password'}";

/// The release `web`, and a generator for `web-values` with [`USERS`].
fn with_values_file(generator: &str, fields: &str) -> Result<Checkout> {
    let generated = "{name: web-values, files: [values.yaml], options: {disableNameSuffixHash: true}}";
    checkout(&[
        ("clusters/east/apps.yaml", &kustomization("apps", "apps", "")),
        ("apps/kustomization.yaml", &format!("{{namespace: shop, resources: [web.yaml], {generator}: [{generated}]}}")),
        ("apps/values.yaml", USERS),
        ("apps/web.yaml", &release("web", fields)),
    ])
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_target_path_in_a_list_keeps_the_rest_of_the_list() -> Result<()> {
    let checkout = with_values_file("configMapGenerator", &format!("valuesFrom: [{VALUES_FILE}, {PASSWORD}]"))?;
    ensure!(checkout.exits(0, IMPORT)?.contains("the values of ConfigMap shop/web-values were copied"));
    let users = json!([{"name": "reader", "role": "read-only", "password": "***"}, {"name": "writer"}]);
    assert_eq!(values(&checkout, "web", "east")?["users"], users);

    let own_list = format!("valuesFrom: [{VALUES_FILE}, {PASSWORD}]\nvalues: {{users: [{{name: admin}}]}}");
    let checkout = with_values_file("configMapGenerator", &own_list)?;
    checkout.exits(0, IMPORT)?;
    has(&checkout, "bundles/web", &["valuesFiles"])?;
    assert_eq!(values(&checkout, "web", "east")?["users"], json!([{"name": "admin", "password": "***"}]));

    let from_secret = format!("valuesFrom: [{{kind: Secret, name: web-values}}, {PASSWORD}]");
    let checkout = with_values_file("secretGenerator", &from_secret)?;
    let output = checkout.exits(0, IMPORT)?;
    ensure!(output.contains("web.drover.yaml (disabled)") && output.contains("a list in a Secret's file"), "{output}");
    ensure!(checkout.new_files()?.values().all(|text| !text.contains("read-only")));
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_target_path_that_a_later_merge_replaces_is_left_out_or_reported() -> Result<()> {
    let checkout = with_values_file("configMapGenerator", &format!("valuesFrom: [{PASSWORD}, {VALUES_FILE}]"))?;
    ensure!(checkout.exits(0, IMPORT)?.contains("a later entry replaces the value at its targetPath"));
    let users = json!([{"name": "reader", "role": "read-only"}, {"name": "writer"}]);
    assert_eq!(values(&checkout, "web", "east")?["users"], users);

    for (path, is_reported) in [("token", true), ("auth.token", false)] {
        let from = format!("valuesFrom: [{}]", PASSWORD.replace("users[0].password", path));
        let checkout = with_values_file("configMapGenerator", &(from + "\nvalues: {token: a, auth: {token: a}}"))?;
        let output = checkout.exits(0, IMPORT)?;
        assert_eq!(output.contains("Flux does not always prefer this entry"), is_reported, "{output}");
    }
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_block_scalar_at_the_end_of_a_config_map_gets_no_line_break() -> Result<()> {
    let checkout = checkout(&[
        ("clusters/east/web.yaml", &release("web", &format!("valuesFrom: [{VALUES_FILE}]"))),
        ("clusters/east/map.yaml", &map("web-values", r#"values.yaml: "a: |\n  x\nb: |\n  y\n  z""#)),
    ])?;
    checkout.exits(0, IMPORT)?;
    assert_eq!(values(&checkout, "web", "east")?, json!({"a": "x\n", "b": "y\nz"}));
    Ok(())
}

const DIR: &str = "postBuild: {substitute: {DIR: cache}}";

/// The values of `web` in a cluster, from whichever namesake has it.
fn web_values(checkout: &Checkout, cluster: &str) -> Result<Json> {
    let result = checkout.json(&format!("{IMPORT} --check"))?;
    let mut applications = result["applications"].as_array().context("no applications")?.iter();
    let web = applications.find(|web| web["name"] == "web" && web["cluster"] == cluster).context("no release")?;
    let data = checkout.data(web["bundle"].as_str().context("no bundle")?, cluster)?;
    Ok(serde_json::from_str(data["web"]["values"].as_str().context("no values")?)?)
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_reference_that_one_cluster_leaves_as_text_stays_text() -> Result<()> {
    let web = release("web", "values: {path: '/data/${DIR}'}");
    let disabled =
        web.replacen("name: web,", "name: web, labels: {kustomize.toolkit.fluxcd.io/substitute: disabled},", 1);
    let from_secret = "postBuild: {substituteFrom: [{kind: Secret, name: site}]}";
    for (substitution, lab_substitution, lab_release) in
        [(DIR, "", &web), (from_secret, "", &web), (DIR, DIR, &disabled), (DIR, DIR, &web.replace("${DIR}", "$${DIR}"))]
    {
        let checkout = checkout(&[
            ("clusters/east/apps.yaml", &kustomization("apps", "apps", substitution)),
            ("clusters/west/apps.yaml", &kustomization("apps", "apps", &substitution.replace("cache", "spool"))),
            ("clusters/lab/apps.yaml", &kustomization("apps", "lab", lab_substitution)),
            ("apps/web.yaml", &web),
            ("lab/web.yaml", lab_release),
        ])?;
        assert_eq!(import(&checkout, "")?, ["web east imported", "web lab imported", "web west imported"]);
        checkout.exits(0, "lint")?;
        assert_eq!(web_values(&checkout, "lab")?["path"], "/data/${DIR}", "{lab_release}");
        let expected = if substitution == DIR { "/data/cache" } else { "***" };
        ensure!(web_values(&checkout, "east")?["path"].to_string().contains(expected));
    }
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn a_config_map_without_substitution_keeps_a_reference_that_its_release_substitutes() -> Result<()> {
    let checkout = checkout(&[
        ("clusters/east/apps.yaml", &kustomization("apps", "apps", DIR)),
        ("clusters/east/map.yaml", &map("web-values", "values.yaml: 'script: rm /data/${DIR}'")),
        ("apps/web.yaml", &release("web", &format!("valuesFrom: [{VALUES_FILE}]\nvalues: {{path: '/${{DIR}}'}}"))),
    ])?;
    checkout.exits(0, IMPORT)?;
    assert_eq!(values(&checkout, "web", "east")?, json!({"path": "/cache", "script": "rm /data/${DIR}"}));
    Ok(())
}

fn dependencies(checkout: &Checkout, bundle: &str) -> Result<Vec<String>> {
    let text = checkout.read(&format!("drover/bundles/{bundle}.drover.yaml"))?;
    ensure!(text.contains("\nkind: Bundle\n"), "{text}");
    let mut names: Vec<String> =
        text.lines().filter_map(|line| line.trim().strip_prefix("- bundle: ")).map(str::to_owned).collect();
    names.sort();
    Ok(names)
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn dependents_wait_only_for_the_objects_that_health_checks_name() -> Result<()> {
    let after_parent = "dependsOn: [{name: parent}]";
    let children = kustomization("rules", "rules", after_parent)
        + &kustomization("boards", "boards", after_parent)
        + &kustomization("store", "store", "")
        + &release("operator", "targetNamespace: operators")
        + &release("other", "");
    for (check, expected) in [
        ("kind: ConfigMap, name: parent, namespace: flux-system", &["parent"][..]),
        ("kind: HelmRelease, name: other, namespace: flux-system", &["other", "parent"]),
        ("kind: ConfigMap, name: store, namespace: flux-system", &["parent", "store"]),
        ("kind: Deployment, name: manager, namespace: operators", &["operator", "parent"]),
        ("kind: Deployment, name: manager, namespace: unknown", &["operator", "other", "parent", "store"]),
    ] {
        let checkout = checkout(&[
            ("clusters/east/parent.yaml", &kustomization("parent", "parent", &format!("healthChecks: [{{{check}}}]"))),
            ("parent/a.yaml", &(map("parent", "") + &children)),
            ("rules/a.yaml", &map("rules", "")),
            ("boards/a.yaml", &map("boards", "")),
            ("store/a.yaml", &map("store", "")),
        ])?;
        checkout.exits(0, IMPORT)?;
        for child in ["rules", "boards"] {
            assert_eq!(dependencies(&checkout, child)?, expected, "{check}");
        }
    }
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn wait_reaches_grandchildren_only_through_a_child_that_waits() -> Result<()> {
    for (middle, inner, expected) in
        [("", "dependsOn: [{name: top}]", &["middle"][..]), ("wait: true", "", &["first", "middle", "second"])]
    {
        let checkout = checkout(&[
            ("clusters/east/top.yaml", &kustomization("top", "top", "wait: true")),
            ("clusters/east/web.yaml", &kustomization("web", "web", "dependsOn: [{name: top}]")),
            ("top/a.yaml", &kustomization("middle", "middle", middle)),
            ("middle/a.yaml", &(map("middle", "") + &kustomization("first", "first", inner))),
            ("middle/b.yaml", &kustomization("second", "second", inner)),
            ("first/a.yaml", &map("first", "")),
            ("second/a.yaml", &map("second", "")),
            ("web/a.yaml", &map("web", "")),
        ])?;
        ensure!(import(&checkout, "")?.iter().all(|line| line.ends_with(" imported")));
        assert_eq!(dependencies(&checkout, "web")?, expected);
    }
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn an_invalid_chart_repository_is_reported_at_its_url() -> Result<()> {
    let chart = "chart: {spec: {chart: web, version: 1.0.0, sourceRef: {kind: HelmRepository, name: charts}}}";
    let objects =
        object("HelmRepository", "charts", "url: http://charts.example.com") + &object("HelmRelease", "web", chart);
    let output = checkout(&[("clusters/east/web.yaml", &objects)])?.exits(0, IMPORT)?;
    ensure!(output.contains("disabled: HelmRepository charts: spec.url: repo "), "{output}");
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn the_overview_shows_a_disabled_application_before_a_skipped_object() -> Result<()> {
    let provider =
        object("Provider", "chat", "type: slack").replace("fluxcd.controlplane.io", "notification.toolkit.fluxcd.io");
    let quiet: String = (0..24).map(|number| release(&format!("app{number}"), "interval: 1m")).collect();
    let checkout = checkout(&[("clusters/east/a.yaml", &(provider + &quiet + &release("web", "suspend: true")))])?;
    let screen = String::from_utf8(checkout.run(IMPORT)?.stdout)?;
    let first = screen.lines().find(|line| line.starts_with("clusters/")).context("no example")?;
    ensure!(screen.contains("Details: ") && first.contains("it is suspended"), "{screen}");
    Ok(())
}

#[test]
#[ignore = "needs Helm and Kustomize"]
fn disable_wait_runs_post_hooks_early_only_in_the_clusters_that_set_it() -> Result<()> {
    let checkout = checkout(&[
        ("clusters/east/web.yaml", &release("web", "install: {disableWait: true}\nupgrade: {disableWait: true}")),
        ("clusters/west/web.yaml", &release("web", "uninstall: {disableWait: true}")),
    ])?;
    let output = checkout.exits(0, IMPORT)?;
    ensure!(output.contains("2 of 2 applications translated") && !output.contains("postHooks"), "{output}");
    has(&checkout, "bundles/web-east", &["\n  postHooks: afterApply\n"])?;
    ensure!(!checkout.read("drover/bundles/web-west.drover.yaml")?.contains("postHooks"));
    checkout.exits(0, "lint").map(drop)
}
