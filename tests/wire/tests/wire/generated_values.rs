//! Tests charts with generated values: in a fleet that takes minutes to render, their renewal, and who can read them.

use anyhow::{Result, ensure};
use proto_model::generated::{certificates, values};
use proto_model::{GroupKind, Identity};
use serde_json::Value as Json;
use spoke_memory::Memory;
use tests_tools::fleet::{Fleet, bundle, wait_for};
use tests_wire::access::{Cli, create_operator};
use tests_wire::faults::{FaultConfig, Faults};
use tests_wire::hub::config_map;

/// The hub waits a second between the two runs of a chart that mentions `now`, so renderings are slow but cheap.
const SECRET: &str = "{{ if false }}{{ now }}{{ end }}\napiVersion: v1\nkind: Secret\nmetadata: {name: login}\n\
                      data:\n  password: {{ randAlphaNum 20 | b64enc }}\n";
const JOINED: [&str; 2] = ["east", "west"];

fn declaration(kind: &str, name: &str, rest: &str) -> String {
    format!("---\napiVersion: drover.dev/v1alpha1\nkind: {kind}\nmetadata: {{name: {name}}}\n{rest}\n")
}

fn declare_bundle(fleet: &Fleet, name: &str) -> Result<()> {
    let spec = format!("spec: {{path: {name}, namespace: {name}, targets: [{{selector: {{}}}}]}}");
    fleet.repo.write(&format!("{name}.drover.yaml"), &declaration("Bundle", name, &spec))
}

/// Commits, and waits until both joined clusters are shown as Healthy at that commit. Returns their variants, whose
/// digests cover the passwords.
fn deploy(fleet: &Fleet, name: &str) -> Result<[Option<Json>; 2]> {
    let head = fleet.repo.commit("a change")?;
    let status = fleet.wait(&format!("{name} is deployed"), |status| {
        let is_current =
            |item: &Json| item["commit"] == *head && item["sync"] == "Applied" && item["health"] == "Healthy";
        JOINED.iter().all(|cluster| bundle(status, cluster, name).is_some_and(is_current))
    })?;
    Ok(JOINED.map(|cluster| bundle(&status, cluster, name).map(|item| item["variant"].clone())))
}

#[test]
#[ignore = "needs Helm"]
fn joined_clusters_and_other_bundles_do_not_wait_for_the_rest() -> Result<()> {
    let mut fleet = Fleet::new()?;
    fleet.hub_args(&["--web", "127.0.0.1:0"]);
    fleet.use_renderers()?;
    fleet.repo.write(
        "rollout.drover.yaml",
        &declaration("RolloutPolicy", "default", "spec: {waves: [{take: 1, soak: 0s}, {}]}"),
    )?;
    let mut declarations =
        Vec::from_iter((0..998).map(|number| declaration("Cluster", &format!("absent-{number}"), "")));
    declarations.extend(JOINED.map(|name| declaration("Cluster", name, "")));
    fleet.repo.write("drover.yaml", &declarations.concat())?;
    declare_bundle(&fleet, "web")?;
    fleet.repo.write("web/web.yaml", &config_map("web", "one"))?;
    let first = fleet.repo.commit("initial commit")?;
    fleet.start_hub()?;
    fleet.join_all(&JOINED)?;
    fleet.wait_settled(&first)?;

    declare_bundle(&fleet, "db")?;
    fleet.repo.write("db/Chart.yaml", "apiVersion: v2\nname: db\nversion: 1.0.0\n")?;
    fleet.repo.write("db/templates/login.yaml", SECRET)?;
    let installed = deploy(&fleet, "main/db")?;
    ensure!(installed[0] != installed[1], "both clusters have the same password");
    fleet.repo.write("web/web.yaml", &config_map("web", "two"))?;
    deploy(&fleet, "main/web")?;
    let text = fleet.drover(&["rollout", "describe", "db"])?;
    ensure!(text.contains("generated values are ready for ") && text.contains(" of 1000 clusters"), "{text}");
    let mut browser = tests_wire::web::sign_in(&fleet.drover(&["ui", "--print"])?)?;
    let page = browser.get(&format!("{}/rollouts/main/db", fleet.endpoint("web")?))?;
    ensure!(page.text.contains("Generated values are ready for "), "{page:?}");

    // Each cluster needs Helm again, and a new leader knows the passwords only from the log.
    fleet.kill_hub();
    fleet.start_hub()?;
    fleet.repo.write("db/templates/login.yaml", &[SECRET, "  salt: {{ randAlpha 20 | b64enc }}\n"].concat())?;
    let updated = deploy(&fleet, "main/db")?;
    let is_new = updated.iter().all(|variant| !installed.contains(variant));
    ensure!(is_new, "a cluster is shown at the new commit with old content");
    fleet.repo.write("db/templates/login.yaml", &[SECRET, "# not cached\n"].concat())?;
    ensure!(deploy(&fleet, "main/db")? == installed, "a password changed");
    let rollout: Json = serde_json::from_str(&fleet.drover(&["rollout", "describe", "db", "-o", "json"])?)?;
    ensure!(rollout["unrendered_clusters"].as_u64().is_some_and(|count| count <= 998), "{rollout:#}");
    Ok(())
}

const WEBHOOK: &str = r#"{{- $password := randAlphaNum 16 }}
{{- $ca := genCA "ca" 1 }}
{{- $certificate := genSignedCert "web" nil (list .Values.host) 1 $ca }}
apiVersion: v1
kind: Secret
metadata: {name: tls}
data: {ca.crt: {{ b64enc $ca.Cert }}, tls.crt: {{ b64enc $certificate.Cert }}, tls.key: {{ b64enc $certificate.Key }} }
---
apiVersion: v1
kind: Secret
metadata: {name: login}
data: {password: {{ b64enc $password }} }
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
      - {name: main, image: "web:1", env: [{name: DB, value: "pg://{{ $password }}@{{ .Values.host }}"}, {name: A, value: plain}]}
"#;

/// The Secrets `tls` and `login` of the cluster `east`, whose spoke stops meanwhile.
fn secrets(fleet: &mut Fleet) -> Result<[Json; 2]> {
    fleet.kill_spoke("east");
    let memory = Memory::open(&fleet.spoke_dir("east").join("cluster"), "east")?;
    let found = ["tls", "login"].map(|name| {
        let identity = Identity { kind: GroupKind::of("v1", "Secret"), namespace: "web".into(), name: name.into() };
        memory.with_state(|state, _| state.object(&identity)).map_or(Json::Null, |one| Json::clone(&one))
    });
    drop(memory);
    fleet.start_spoke("east")?;
    Ok(found)
}

#[test]
#[ignore = "needs Helm and a C compiler"]
fn certificates_are_replaced_by_rollouts_and_the_password_stays_hidden() -> Result<()> {
    let mut fleet = Fleet::new()?;
    let clock = Faults::new(fleet.dir().join("clock"))?;
    fleet.hub_env(clock.environment()?);
    fleet.use_renderers()?;
    fleet.repo.write("rollout.drover.yaml", &declaration("RolloutPolicy", "default", "spec: {waves: [{}]}"))?;
    fleet.repo.write("drover.yaml", &JOINED.map(|name| declaration("Cluster", name, "")).concat())?;
    declare_bundle(&fleet, "web")?;
    fleet.repo.write("web/Chart.yaml", "apiVersion: v2\nname: web\nversion: 1.0.0\n")?;
    fleet.repo.write("web/templates/all.yaml", WEBHOOK)?;
    fleet.repo.write("web/values.yaml", "host: old.example")?;
    let first = fleet.repo.commit("initial commit")?;
    fleet.start_hub()?;
    fleet.join_all(&JOINED)?;
    fleet.wait_settled(&first)?;
    let [_, login] = secrets(&mut fleet)?;

    fleet.repo.write("web/values.yaml", "host: new.example")?;
    let renamed = deploy(&fleet, "main/web")?;
    create_operator(&fleet, "ann", "viewer")?;
    let password = String::from_iter(values(&login).map(|(_, text)| text));
    for (line, text) in [("get objects east web Deployment/web --manifest", "plain"), ("rollout diff web", "***")] {
        let (shown, _) = Cli::new(&fleet, "ann").expect(line, 0, text)?;
        ensure!(password.len() == 16 && !shown.contains(&password), "{line}: {shown}");
    }
    let [tls, _] = secrets(&mut fleet)?;
    let names = format!("{:?}", certificates(&tls).attributes);
    ensure!(names.contains("new.example") && !names.contains("old.example"), "{names}");

    fleet.drover(&["freeze", "-l", "tier!=lab", "--for", "48h", "--reason", "a sale"])?;
    clock.set(FaultConfig { clock_millis: 17 * 3_600_000, ..FaultConfig::default() })?;
    let is_held = |text: String| text.contains("not up to date") && text.contains("held by freeze");
    wait_for("the freeze to hold the renewal", || Ok(fleet.drover(&["explain", "east", "web"]).is_ok_and(is_held)))?;
    let variants =
        |status: &Json| JOINED.map(|cluster| bundle(status, cluster, "main/web").map(|one| one["variant"].clone()));
    assert_eq!(variants(&fleet.status()?), renamed);
    fleet.drover(&["unfreeze", "-l", "tier!=lab"])?;
    fleet.wait("the renewal", |status| {
        bundle(status, "east", "main/web").is_some_and(|one| one["sync"] == "Applied")
            && variants(status)[0] != renamed[0]
    })?;
    let [renewed, kept] = secrets(&mut fleet)?;
    ensure!(["ca.crt", "tls.crt", "tls.key"].iter().all(|key| renewed["data"][key] != tls["data"][key]));
    assert_eq!(kept["data"], login["data"]);
    Ok(())
}
