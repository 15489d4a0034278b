//! Writes a [`Tree`] as the files of a repository, and reads a revision back from a cluster's Deployment.

use std::collections::BTreeMap;

use proto_model::generated::{GENERATED, TEMPLATE};
use serde_json::{Value as Json, json};

use crate::guarantees::event::Workload;
use crate::guarantees::git::{App, EXTRAS, Env, Labels, Revision, Scope, Tag, Tree};
use crate::guarantees::setup::{Bundle, DAY_MILLIS, DEADLINE_MILLIS, Dependency, START_UNIX_MILLIS, Setup, Wave};
use crate::invariants::owners;

/// The text of each file, by path. Every document is JSON, which is also YAML.
#[must_use]
pub fn files(setup: &Setup, tree: &Tree) -> BTreeMap<String, String> {
    let mut files = BTreeMap::new();
    let mut add = |path: String, document: Json| drop(files.insert(path, document.to_string()));
    for (cluster, labels) in &tree.clusters {
        let mut variables = json!({"id": cluster});
        for app in setup.apps() {
            if let Some(tag) = tree.content(*app).values.get(&Scope::Cluster(cluster)) {
                variables[app.name()] = tag.to_string().into();
            }
        }
        let mut document = declaration("Cluster", cluster, json!({"variables": variables}));
        if setup.has_windows {
            let timezone = if labels.region == "us" { "America/St_Johns" } else { "Europe/Berlin" };
            let schedule = format!("*/{} * * * *", DAY_MILLIS / 60_000);
            document["spec"]["maintenance"] = json!([{"schedule": schedule, "duration": "1m", "timezone": timezone}]);
        }
        document["metadata"]["labels"] = json!(label_map(cluster, *labels));
        add(format!("fleet/{cluster}.drover.yaml"), document);
    }
    for app in setup.apps() {
        let folder = app.name();
        let mut bundles = Env::ALL.map(|env| setup.bundle(*app, env)).to_vec();
        bundles.dedup();
        for bundle in bundles {
            add(format!("{folder}/{}.drover.yaml", tree.name(bundle)), bundle_declaration(setup, tree, bundle));
            add(format!("policies/{}.drover.yaml", policy_name(bundle)), policy(setup, tree, bundle));
        }
        let sets = tree.content(*app).values.iter().filter(|(scope, _)| !matches!(scope, Scope::Cluster(_)));
        for (index, (scope, tag)) in sets.enumerate() {
            let spec = json!({"selector": selector(*scope), "variables": {folder: tag.to_string()}});
            let name = format!("{folder}-{index}");
            add(format!("values/{name}.drover.yaml"), declaration("VariableSet", &name, spec));
        }
        add(format!("{folder}/deployment.yaml"), deployment(setup, tree, *app));
        if setup.has_late_values || setup.has_generated_values {
            add(format!("{folder}/Chart.yaml"), json!({"name": folder}));
        }
        if setup.has_generated_values {
            let metadata = json!({"name": format!("{folder}-password"), "namespace": "default", "annotations": {GENERATED: TEMPLATE}});
            add(format!("{folder}/password.yaml"), json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata}));
        }
        if tree.content(*app).has_config_map {
            add(format!("{folder}/settings.yaml"), config_map("settings"));
        }
    }
    if setup.has_assets {
        add(format!("{}/assets.yaml", if tree.is_split { EXTRAS } else { App::Web.name() }), config_map("assets"));
    }
    if tree.is_split {
        let spec = json!({"rollout": "plain", "targets": [{"selector": {}}]});
        add(format!("{EXTRAS}/drover.yaml"), declaration("Bundle", EXTRAS, spec));
    }
    if let Some(freeze) = tree.freeze {
        let until =
            jiff::Timestamp::UNIX_EPOCH + std::time::Duration::from_millis(START_UNIX_MILLIS + freeze.until_millis);
        let spec = json!({"selector": selector(freeze.scope), "until": until.to_string(), "reason": "sale"});
        add("freeze.drover.yaml".into(), declaration("Freeze", "sale", spec));
    }
    files
}

fn config_map(name: &str) -> Json {
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "namespace": "default"}})
}

fn declaration(kind: &str, name: &str, spec: Json) -> Json {
    let mut document = json!({"apiVersion": "drover.dev/v1alpha1", "kind": kind, "metadata": {"name": name}});
    document["spec"] = spec;
    document
}

pub(crate) fn label_map(cluster: &str, labels: Labels) -> BTreeMap<String, String> {
    BTreeMap::from([
        ("name".into(), cluster.into()),
        ("env".into(), labels.env.name().into()),
        ("region".into(), labels.region.into()),
        ("site".into(), format!("{}-{}", labels.env.name(), labels.region)),
        ("canary".into(), labels.is_canary.to_string()),
    ])
}

pub(crate) fn selector(scope: Scope) -> Json {
    match scope {
        Scope::Fleet => json!({}),
        Scope::Env(env) => json!({"matchLabels": {"env": env.name()}}),
        Scope::Region(region) => json!({"matchLabels": {"region": region}}),
        Scope::Cluster(cluster) => json!({"matchLabels": {"name": cluster}}),
    }
}

fn bundle_declaration(setup: &Setup, tree: &Tree, bundle: Bundle) -> Json {
    let mut names = tree.names(bundle);
    let name = names.pop().unwrap_or_default();
    if tree.is_folder_renamed {
        names.clear();
    }
    let mut spec = json!({
        "rollout": policy_name(bundle),
        "targets": [{"selector": selector(bundle.stage.map_or(Scope::Fleet, Scope::Env))}],
        "variables": {bundle.app.name(): tree.content(bundle.app).default.to_string()},
        "replaces": names,
    });
    if setup.is_one_application {
        spec["application"] = "shop".into();
    }
    if setup.has_store_ids {
        spec["variables"]["id"] = json!({});
    }
    if setup.has_generated_values {
        spec["render"] = json!({"helm": {}});
    }
    if setup.has_late_values {
        spec["variables"]["cluster"] = json!({"late": true});
        spec["render"] = json!({"helm": {"values": {"name": "${cluster.name}"}}});
    }
    if let Some(stage) = bundle.previous_stage() {
        spec["promotedFrom"] = tree.name(stage).into();
    }
    let db = tree.name(Bundle { app: App::Db, ..bundle });
    match setup.dependency.filter(|_| bundle.app == App::Web) {
        Some(Dependency::UntilInstalled) => spec["dependsOn"] = json!([{"bundle": db}]),
        Some(Dependency::UntilCurrent) => spec["dependsOn"] = json!([{"bundle": db, "until": "current"}]),
        Some(Dependency::SameSite) => spec["dependsOn"] = json!([{"bundle": db, "sameLabel": "site"}]),
        None => {}
    }
    if setup.depends_only_in_eu && setup.is_linked() && bundle.app == App::Web {
        spec["dependsOn"][0]["selector"] = selector(Scope::Region("eu"));
    }
    declaration("Bundle", &name, spec)
}

fn policy_name(bundle: Bundle) -> &'static str {
    bundle.stage.map_or("plain", Env::name)
}

fn policy(setup: &Setup, tree: &Tree, bundle: Bundle) -> Json {
    if tree.is_all_at_once && bundle.stage.is_none() {
        return declaration("RolloutPolicy", policy_name(bundle), json!({"waves": [{}]}));
    }
    let mut spec = json!({
        "waves": Vec::from_iter(bundle.waves().iter().map(|wave| wave_spec(setup, tree, *wave))),
        "deadline": format!("{}s", DEADLINE_MILLIS / 1_000),
        "onFailure": if setup.rolls_back { "rollback" } else { "pause" },
    });
    if setup.watches_all {
        spec["watch"] = "all".into();
    }
    if setup.has_metric_gates {
        spec["prometheus"] = json!({"url": "https://prometheus.example.com", "interval": "4s"});
    }
    if setup.reverts_at_site && bundle.targets(Env::Prod) {
        spec["revertIfCutOff"] = "6s".into();
        spec["failureBudget"] = "50%".into();
    }
    declaration("RolloutPolicy", policy_name(bundle), spec)
}

fn wave_spec(setup: &Setup, tree: &Tree, wave: Wave) -> Json {
    // A real cluster's change is noticed a moment late.
    let soak = format!("{}s", setup.soak_millis() / 1_000 + u64::from(setup.runs_in_real_time));
    let mut spec = match wave {
        Wave::Lab => {
            let outside_production = json!({"key": "env", "operator": "NotIn", "values": ["prod"]});
            json!({"name": "lab", "soak": soak, "selector": {"matchExpressions": [outside_production]}})
        }
        Wave::Canary if setup.takes_canary && setup.covers_regions => {
            json!({"name": "canary", "soak": soak, "take": 1, "cover": ["region"]})
        }
        Wave::Canary if setup.takes_canary => json!({"name": "canary", "soak": soak, "take": 1}),
        Wave::Canary => json!({"name": "canary", "soak": soak, "selector": {"matchLabels": {"canary": "true"}}}),
        Wave::Rest if setup.groups_by_region => json!({"name": "rest", "groupBy": "region"}),
        Wave::Rest => json!({"name": "rest"}),
    };
    if setup.updates_one_at_a_time {
        spec["maxConcurrent"] = 1.into();
    }
    if setup.prepulls && wave != Wave::Lab {
        spec["prepull"] = true.into();
    }
    if setup.has_windows && wave != Wave::Lab {
        spec["windows"] = "cluster".into();
    }
    if setup.has_metric_gates && wave != Wave::Rest {
        spec["metrics"] = json!([{"name": "errors", "query": "${bundle} ${clusters}", "max": 0.5, "failureLimit": 0}]);
    }
    if setup.needs_approval(wave) || tree.has_added_approval && wave == Wave::Rest {
        spec["approval"] = if setup.needs_two_people { json!({"count": 2}) } else { "required".into() };
    }
    spec
}

/// The image names the whole revision: `web:MANIFEST_VARIABLE_HAS-CONFIG-MAP[_STORE]`.
fn deployment(setup: &Setup, tree: &Tree, app: App) -> Json {
    let name = app.name();
    let content = tree.content(app);
    let store = if setup.has_store_ids { "_${id}" } else { "" };
    let image = format!("{name}:{}_${{{name}}}_{}{store}", content.manifest, content.has_config_map);
    json!({
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": name, "namespace": "default"},
        "spec": {
            "selector": {"matchLabels": {"app": name}},
            "template": {"metadata": {"labels": {"app": name}}, "spec": {"containers": [{"name": name, "image": image}]}},
        },
    })
}

/// The revision, and the store id if there is one.
pub(crate) fn read_image(image: &str) -> Option<(Revision, Option<String>)> {
    let mut parts = image.rsplit(':').next()?.split('_');
    let revision = Revision {
        manifest: Tag::parse(parts.next()?)?,
        variable: Tag::parse(parts.next()?)?,
        has_config_map: parts.next()?.parse().ok()?,
    };
    Some((revision, parts.next().map(str::to_owned)))
}

#[must_use]
pub fn read_workload(deployment: &Json) -> Option<Workload> {
    let (revision, store_id) = read_image(deployment.pointer("/spec/template/spec/containers/0/image")?.as_str()?)?;
    let owner = owners(deployment).pop()?.rsplit('/').next()?.to_owned();
    Some(Workload { owner, revision, store_id })
}
