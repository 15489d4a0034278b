//! Tests Helm values and generator inputs that the real sops encrypted, with a real hub, Helm, Kustomize and spoke.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hub_server::storage::data_dir::DataDir;
use hub_store::{Kind, SealingKey, Store};
use serde_json::{Value as Json, json};
use tests_tools::fleet::{Backend, Fleet, Repo, bundle, wait_for_value};
use tests_tools::sops::{self, AgeKey};
use tests_tools::{Program, process, tools};
use tests_wire::web::sign_in;

const CLUSTER: &str = "apiVersion: drover.dev/v1alpha1\nkind: Cluster\nmetadata: {name: a, labels: {site: a}}\n";

const CHART_BUNDLE: &str = "\
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: web}
spec:
  path: web
  namespace: shop
  targets: [{selector: {}}]
  render: {helm: {valuesFiles: [secrets.yaml]}}
  overrides: [{selector: {matchLabels: {site: a}}, valuesFiles: [../sites/a.yaml]}]
";

/// Only a search for "hunter" finds most of these forms; `shuffled` defeats any search.
const TEMPLATE: &str = r#"
{{- if contains "weak" .Values.password }}{{ fail (printf "%s is weak" (upper .Values.password)) }}{{ end }}
apiVersion: v1
kind: ConfigMap
metadata: {name: web}
data:
  url: postgres://app:{{ required "set a password" .Values.password }}@db:{{ .Values.port }}
  encoded: {{ b64enc .Values.password }}
  shuffled: {{ .Values.password | replace "hunter" "gatherer" | upper }}
  site: {{ .Values.site }}
  colour: {{ .Values.colour }}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: public}
data: {colour: {{ .Values.colour }}}
"#;

const SCHEMA: &str =
    r#"{"properties": {"password": {"pattern": "^hunter"}, "port": {"type": "integer", "minimum": 1024}}}"#;

const KUSTOMIZATION: &str = "secretGenerator:\n- {name: login, envs: [login.env], files: [key.bin, app.yaml]}\n";

fn write_key(fleet: &Fleet, name: &str, key: &AgeKey) -> Result<()> {
    let folder = fleet.dir().join("credentials").join(name);
    fs::create_dir_all(&folder)?;
    fs::write(folder.join("new"), &key.file)?;
    fs::set_permissions(folder.join("new"), Permissions::from_mode(0o600))?;
    Ok(fs::rename(folder.join("new"), folder.join("age.agekey"))?)
}

fn write_encrypted(repo: &Repo, path: &str, content: impl AsRef<[u8]>, key: &AgeKey) -> Result<()> {
    let name = path.rsplit('/').next().unwrap_or(path);
    repo.write(path, &sops::encrypt(name, content, &key.recipient, &[])?)
}

fn write_password(repo: &Repo, password: &str, key: &AgeKey) -> Result<()> {
    write_encrypted(repo, "web/secrets.yaml", format!("password: {password}\nport: 5432\n"), key)
}

fn write_generator(repo: &Repo, key: &AgeKey) -> Result<()> {
    let declaration = "apiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {name: login}\n\
                       spec: {namespace: shop, targets: [{selector: {}}]}\n";
    repo.write("login/drover.yaml", declaration)?;
    repo.write("login/kustomization.yaml", KUSTOMIZATION)?;
    write_encrypted(repo, "login/login.env", "TOKEN=hunter-env\n", key)?;
    write_encrypted(repo, "login/key.bin", b"\x00\xff hunter-bin", key)?;
    write_encrypted(repo, "login/app.yaml", "db:\n  password: hunter-yaml\n", key)
}

/// A hub whose root source uses the key `root`, which the caller provides.
fn new_fleet() -> Result<Fleet> {
    let mut fleet = Fleet::new()?;
    fleet.use_renderers()?;
    let credentials = fleet.dir().join("credentials").display().to_string();
    fleet.hub_args(&["--credentials-dir", &credentials, "--decryption-key", "root", "--web", "127.0.0.1:0"]);
    fleet.repo.write("drover.yaml", CLUSTER)?;
    Ok(fleet)
}

/// Runs a command that reads the working tree, without any key. Returns its exit code and output.
fn offline(fleet: &Fleet, args: &[&str]) -> Result<(Option<i32>, String)> {
    let mut command = fleet.command("drover");
    command.args(args).current_dir(fleet.repo.dir());
    command.arg("--helm").arg(tools::program(Program::Helm)?);
    command.arg("--kustomize").arg(tools::program(Program::Kustomize)?);
    let output = process::output(command)?;
    Ok((output.status.code(), String::from_utf8([output.stdout, output.stderr].concat())?))
}

fn ensure_hidden(place: &str, text: &str) -> Result<()> {
    let lower = text.to_lowercase();
    // The last one is "hunter" in base64.
    let found = ["hunter", "gatherer", "ahvudgvy"].into_iter().find(|word| lower.contains(word));
    ensure!(found.is_none(), "{place} has {found:?}: {}", &text[..text.floor_char_boundary(4_000)]);
    Ok(())
}

/// Waits until a source reports a defect in `file` that contains `cause`, and returns the status.
fn wait_for_defect(fleet: &Fleet, source: &str, file: &str, cause: &str) -> Result<Json> {
    let is_expected =
        |one: &Json| one["file"] == file && one["message"].as_str().is_some_and(|text| text.contains(cause));
    fleet.wait(&format!("{source} reports {file}: {cause}"), |status| {
        let mut sources = status["sources"].as_array().into_iter().flatten().filter(|one| one["source"] == source);
        sources.any(|one| one["defects"].as_array().is_some_and(|defects| defects.iter().any(is_expected)))
    })
}

fn variant(status: &Json) -> Result<Json> {
    Ok(bundle(status, "a", "main/web").context("the bundle is not assigned")?["variant"].clone())
}

/// Stops the hub, checks that its directory has no plaintext, and returns the objects that are sealed in it.
fn sealed_objects(fleet: &mut Fleet) -> Result<Vec<Json>> {
    fn check_files(folder: &Path) -> Result<()> {
        for entry in fs::read_dir(folder)? {
            let path = entry?.path();
            if path.is_dir() {
                check_files(&path)?;
            } else if path.is_file() {
                ensure_hidden(&path.display().to_string(), &String::from_utf8_lossy(&fs::read(&path)?))?;
            }
        }
        Ok(())
    }
    ensure_hidden("a log", &(fleet.hub_log() + &fleet.spoke_log("a")))?;
    fleet.kill_hub();
    check_files(&fleet.hub_dir())?;
    let dir = DataDir::new(fleet.hub_dir());
    let store = Store::open(&dir.bodies(), SealingKey::load(&dir.sealing_key())?)?;
    let mut sealed = Vec::new();
    for digest in store.list(None, 10_000)? {
        let body = store.get(&digest)?.context("a listed body is missing")?;
        match store.kind(&digest)? {
            Some(Kind::Secret) => sealed.push(serde_json::from_slice(&body)?),
            // Bodies are compressed, so the search of the files does not cover them.
            _ => ensure_hidden("a body that is not sealed", &String::from_utf8_lossy(&body))?,
        }
    }
    Ok(sealed)
}

/// `lint` and `plan` on a working tree in which the password and a plain value have changed.
fn check_without_key(fleet: &Fleet) -> Result<()> {
    let (code, lint) = offline(fleet, &["lint"])?;
    ensure!(code == Some(0), "{lint}");
    let (code, plan) = offline(fleet, &["plan", "--against", "HEAD", "--exit-code"])?;
    ensure!(
        code == Some(6) && plan.contains("encrypted: web/secrets.yaml of main/web: changed: /password\n"),
        "{plan}"
    );
    ensure!(plan.contains("/data/shuffled") && plan.contains("red") && !plan.contains("drover-encrypted"), "{plan}");
    ensure!(!plan.contains("/data/site") && !plan.contains("main/login"), "{plan}");
    ensure_hidden("the plan", &plan)
}

fn check_console(fleet: &Fleet) -> Result<()> {
    let (mut admin, url) = (sign_in(&fleet.drover(&["ui", "--print"])?)?, fleet.endpoint("web")?);
    let changes = wait_for_value(
        "the console to show the changes",
        || Ok(admin.get(&format!("{url}/rollouts/main/web"))?.text),
        |page| page.contains("/data/shuffled") && page.contains("red</ins>"),
    )?;
    ensure_hidden("the console", &changes)
}

#[test]
#[ignore = "needs sops, Helm and Kustomize"]
fn decrypted_values_are_deployed_sealed_and_masked() -> Result<()> {
    let (mut fleet, key) = (new_fleet()?, AgeKey::generate()?);
    write_key(&fleet, "root", &key)?;
    fleet.repo.write("web.drover.yaml", CHART_BUNDLE)?;
    fleet.repo.write("web/Chart.yaml", "apiVersion: v2\nname: web\nversion: 1.0.0\n")?;
    fleet.repo.write("web/values.yaml", "colour: blue\n")?;
    fleet.repo.write("web/values.schema.json", SCHEMA)?;
    fleet.repo.write("web/templates/all.yaml", TEMPLATE)?;
    write_password(&fleet.repo, "hunter-one", &key)?;
    write_encrypted(&fleet.repo, "sites/a.yaml", "site: hunter-site\n", &key)?;
    write_generator(&fleet.repo, &key)?;
    let first = fleet.repo.commit("install")?;
    fleet.start_hub()?;
    fleet.join("a", Backend::Memory)?;
    fleet.wait_settled(&first)?;

    let mut set = sops::command(fleet.repo.dir())?;
    set.args(["set", "web/secrets.yaml", r#"["password"]"#, r#""hunter-two""#]).env("SOPS_AGE_KEY", &key.file);
    tests_tools::fleet::run(set)?;
    fleet.repo.write("web/values.yaml", "colour: red\n")?;
    check_without_key(&fleet)?;
    let deployed = variant(&fleet.wait_settled(&fleet.repo.commit("another password")?)?)?;
    check_console(&fleet)?;

    write_password(&fleet.repo, "hunter-two", &key)?;
    let status = fleet.wait_settled(&fleet.repo.commit("the same values, encrypted again")?)?;
    ensure!(variant(&status)? == deployed, "encrypting again changed the objects");

    let altered = fs::read_to_string(fleet.repo.dir().join("web/secrets.yaml"))?;
    let altered: String = altered.split_inclusive('\n').filter(|line| !line.starts_with("port:")).collect();
    fleet.repo.write("web/secrets.yaml", &altered)?;
    fleet.repo.commit("a value removed without sops")?;
    let status = wait_for_defect(&fleet, "main", "web/secrets.yaml", "the MAC does not match")?;
    ensure!(variant(&status)? == deployed);

    write_password(&fleet.repo, "hunter-weak", &key)?;
    fleet.repo.commit("a password that the chart quotes in an error")?;
    let status = wait_for_defect(&fleet, "main", "web/templates/all.yaml", "hidden because it may quote a secret")?;
    ensure!(variant(&status)? == deployed);
    ensure_hidden("the status", &format!("{status} {}", fleet.drover(&["get", "events"])?))?;

    let sealed = sealed_objects(&mut fleet)?;
    let config = json!({"url": "postgres://app:hunter-two@db:5432", "encoded": STANDARD.encode("hunter-two"),
                        "shuffled": "GATHERER-TWO", "site": "hunter-site", "colour": "red"});
    let login = json!({"TOKEN": STANDARD.encode("hunter-env"), "key.bin": STANDARD.encode(b"\x00\xff hunter-bin"),
                       "app.yaml": STANDARD.encode("db:\n    password: hunter-yaml\n")});
    ensure!([config, login].iter().all(|data| sealed.iter().any(|object| object["data"] == *data)), "{sealed:#?}");
    ensure!(sealed.iter().all(|object| object["metadata"]["name"] != "public"), "{sealed:#?}");
    Ok(())
}

/// A chart that accepts no placeholder, and a Secret manifest, which is for spokes to decrypt and targets none.
fn write_special_cases(repo: &Repo, key: &AgeKey) -> Result<()> {
    let head = "apiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata";
    repo.write("strict/drover.yaml", &format!("{head}: {{name: strict}}\nspec: {{targets: [{{selector: {{}}}}]}}\n"))?;
    repo.write("strict/Chart.yaml", "apiVersion: v2\nname: strict\nversion: 1.0.0\n")?;
    let template = "{{ if not (hasPrefix \"valid\" .Values.token) }}{{ fail \"invalid\" }}{{ end }}\n\
                    {apiVersion: v1, kind: ConfigMap, metadata: {name: strict}, data: {token: {{ .Values.token }} }}\n";
    repo.write("strict/templates/all.yaml", template)?;
    write_encrypted(repo, "strict/values.yaml", "token: valid-hunter\n", key)?;
    let nowhere = "spec: {targets: [{selector: {matchLabels: {site: none}}}]}\n";
    repo.write("manifest/drover.yaml", &format!("{head}: {{name: manifest}}\n{nowhere}"))?;
    repo.write("manifest/kustomization.yaml", "resources: [secret.yaml]\n")?;
    let secret = "apiVersion: v1\nkind: Secret\nmetadata: {name: manifest}\nstringData: {token: hunter-spoke}\n";
    repo.write("manifest/secret.yaml", &sops::encrypt_secrets(secret, &key.recipient)?)
}

fn check_special_cases(sealed: &[Json]) -> Result<()> {
    let named = |name: &str| sealed.iter().find(|object| object["metadata"]["name"] == name).context(name.to_owned());
    let strict = named("strict")?;
    let is_fully_marked = strict["metadata"]["annotations"]["drover.dev/decrypted"] == r#"[""]"#;
    ensure!(strict["data"]["token"] == "valid-hunter" && is_fully_marked, "{strict}");
    ensure_hidden("the unsealed Secret manifest", &named("manifest")?.to_string())
}

#[test]
#[ignore = "needs sops and Helm"]
fn a_source_decrypts_only_with_its_own_key() -> Result<()> {
    let (mut fleet, root_key, team_key) = (new_fleet()?, AgeKey::generate()?, AgeKey::generate()?);
    write_key(&fleet, "root", &root_key)?;
    write_generator(&fleet.repo, &root_key)?;
    write_special_cases(&fleet.repo, &root_key)?;
    let first = fleet.repo.commit("install")?;
    fleet.start_hub()?;
    fleet.join("a", Backend::Memory)?;
    fleet.wait_settled(&first)?;

    // The copy has the same paths and bytes, so only the key tells its rendering from the root's cached one.
    let team = Repo::new(fleet.dir().join("team"))?;
    for file in ["drover.yaml", "kustomization.yaml", "login.env", "key.bin", "app.yaml"] {
        team.write(&format!("login/{file}"), &fs::read_to_string(fleet.repo.dir().join("login").join(file))?)?;
    }
    team.commit("a copy of the root's bundle")?;
    let declare = |extra: &str| {
        let head = "apiVersion: drover.dev/v1alpha1\nkind: Source\nmetadata: {name: team}\n";
        let spec = format!("{{url: {}, may: {{namespaces: ['*']}}{extra}}}", team.dir().display());
        fleet.repo.write("team.drover.yaml", &format!("{head}spec: {spec}\n"))?;
        fleet.repo.commit("the team's source")
    };
    // The root's own key counts as none.
    declare(", decryptionKey: root")?;
    wait_for_defect(&fleet, "team", "login/login.env", "its source has no key; set decryptionKey")?;
    write_key(&fleet, "team", &team_key)?;
    declare(", decryptionKey: team")?;
    let status =
        wait_for_defect(&fleet, "team", "login/app.yaml", &format!("not encrypted for {}", team_key.recipient))?;
    ensure!(bundle(&status, "a", "team/login").is_none_or(|login| login["variant"].is_null()), "{status:#}");

    // The team's own files, for a key that the hub gets only afterwards and without a commit.
    let next_key = AgeKey::generate()?;
    team.write("login/kustomization.yaml", "secretGenerator: [{name: own, envs: [own.env]}]\n")?;
    write_encrypted(&team, "login/own.env", "TOKEN=hunter-team\n", &next_key)?;
    team.commit("the team's own secret")?;
    wait_for_defect(&fleet, "team", "login/own.env", "not encrypted for")?;
    write_key(&fleet, "team", &next_key)?;
    fleet.wait("the team's bundle is applied", |status| {
        bundle(status, "a", "team/login").is_some_and(|login| login["sync"] == "Applied" && login["hold"].is_null())
    })?;
    let own = json!({"TOKEN": STANDARD.encode("hunter-team")});
    let sealed = sealed_objects(&mut fleet)?;
    ensure!(sealed.iter().any(|object| object["data"] == own), "{sealed:#?}");
    check_special_cases(&sealed)
}
