//! Follows Secrets that the real `sops` encrypted from Gitea to a real API server, and searches the hub for their
//! plaintext.

use std::fs;
use std::io::Read as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hub_server::storage::data_dir::DataDir;
use hub_store::{SealingKey, Store};
use serde_json::{Value as Json, json};
use spoke_core::port::LedgerStorage as _;
use spoke_kube::{Access, KubeCluster};
use tests_cluster::conformance::World;
use tests_cluster::site::{Site, connected};
use tests_tools::fleet::{self, Backend};
use tests_tools::gitea::Gitea;
use tests_tools::sops::{self, AgeKey};
use tests_tools::{Options, Program, tools};

/// Every value starts with it. Its length is a multiple of 3, so their base64 has a common prefix too.
const MARKER: &str = "plaintext-42";

const CLUSTERS: &str = "\
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: shop, labels: {env: prod}}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: edge, labels: {env: prod}}
";

const DEPLOYMENT: &str = "\
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers: [{name: web, image: web, envFrom: [{secretRef: {name: login}}]}]
";

const KUSTOMIZATION: &str = "\
namespace: store
namePrefix: prod-
labels: [{pairs: {team: shop}}]
resources: [login.yaml, web.yaml]
";

/// Its values are not in alphabetical order, and it uses a variable inside and outside the ciphertext.
fn secret(name: &str, password: &str) -> String {
    format!(
        "apiVersion: v1\nkind: Secret\nmetadata:\n  name: {name}\n  labels: {{site: '${{cluster.name}}'}}\n\
         stringData:\n  # Rotated by hand.\n  password: {MARKER}{password}\n  empty: ''\n\
         data:\n  certificate: {}\n",
        STANDARD.encode(format!("{MARKER} ${{cluster.name}}"))
    )
}

struct Shop {
    site: Site,
    gitea: Gitea,
    /// The key of the person who edits the files.
    person: AgeKey,
}

impl Shop {
    fn start() -> Result<Self> {
        let (mut site, gitea) = (Site::start(Options::bare("shop"))?, Gitea::start()?);
        gitea.create("fleet")?;
        let credentials = site.fleet.dir().join("credentials");
        fs::create_dir_all(credentials.join("git"))?;
        fs::write(credentials.join("git/token"), gitea.token())?;
        fs::set_permissions(credentials.join("git/token"), fs::Permissions::from_mode(0o600))?;
        fs::write(credentials.join("git/ca.crt"), gitea.ca())?;
        site.fleet.kill_hub();
        site.fleet.follow(&gitea.https("fleet"));
        site.fleet.use_renderers()?;
        let credentials = credentials.to_string_lossy();
        site.fleet.hub_args(&["--credentials-dir", &credentials, "--credentials", "git", "--poll", "1s"]);
        site.fleet.hub_env([("RUST_LOG".to_owned(), "info,hub_server=debug".to_owned())]);
        let mut shop = Self { site, gitea, person: AgeKey::generate()? };
        shop.site.write("drover.yaml", CLUSTERS)?;
        shop.push()?;
        shop.site.fleet.start_hub()?;
        fleet::wait_for("the clusters are declared", || Ok(shop.site.fleet.cluster("edge").is_ok()))?;
        shop.site.fleet.join("edge", Backend::Memory)?;
        shop.site.fleet.spoke_args(&["--identity", "secret", "--age-key-secret", "flux-system/sops-age"]);
        shop.site.join(shop.site.cluster.kubeconfig())?;
        Ok(shop)
    }

    fn push(&self) -> Result<String> {
        let commit = self.site.fleet.repo.commit("change")?;
        self.gitea.git(self.repo(), &["push", "-q", &self.gitea.https("fleet"), "main"])?;
        if self.repo().join("app").exists() {
            self.site.supersede("app", &commit)?;
        }
        Ok(commit)
    }

    fn repo(&self) -> &Path {
        self.site.fleet.repo.dir()
    }

    fn read(&self, path: &str) -> Result<String> {
        Ok(fs::read_to_string(self.repo().join(path))?)
    }

    /// Runs `drover` in the repository, with or without the person's key.
    fn drover(&self, args: &[&str], key: &str) -> Result<String> {
        let mut command = self.site.fleet.command("drover");
        command.args(args).current_dir(self.repo()).env("DROVER_CONTEXT", self.site.fleet.context());
        command.env("PATH", tools::path_with(&[Program::Sops, Program::Kustomize])?);
        command.env("SOPS_AGE_KEY", key).env("HOME", self.site.fleet.dir());
        fleet::run(command)
    }

    /// Waits until a cluster's row of `drover secret recipients` meets a condition.
    fn wait_keys(&self, cluster: &str, is_so: impl Fn(&Json) -> bool) -> Result<Json> {
        let row = || {
            let list = self.site.fleet.drover(&["secret", "recipients", "-l", "env=prod", "-o", "json"])?;
            let rows = serde_json::from_str::<Json>(&list)?["clusters"].as_array().cloned().unwrap_or_default();
            Ok(rows.into_iter().find(|row| row["cluster"] == cluster).unwrap_or_default())
        };
        fleet::wait_for_value(&format!("the keys of {cluster}"), row, is_so)
    }

    fn own_key(&self, cluster: &str) -> Result<String> {
        Ok(self.wait_keys(cluster, |row| row["state"] == "active")?["recipient"].as_str().context("no key")?.into())
    }

    fn wait_password(&self, name: &str, password: &str) -> Result<()> {
        let expected = STANDARD.encode(format!("{MARKER}{password}"));
        let has_password = |secret: Option<&Json>| secret.is_some_and(|secret| secret["data"]["password"] == *expected);
        self.site.wait_object("the Secret has the password", ("secret", name, "store"), has_password)
    }

    /// Waits until the Deployment is from this revision of its file, and returns the stamp of its pod template.
    fn stamp(&self, revision: &str) -> Result<Json> {
        let is_current = |web: Option<&Json>| web.is_some_and(|web| web["metadata"]["labels"]["revision"] == revision);
        self.site.wait_object("the Deployment is updated", ("deployment", "prod-web", "store"), is_current)?;
        let web = self.site.object("deployment", "prod-web", "store")?;
        Ok(web["spec"]["template"]["metadata"]["annotations"]["drover.dev/bound"].clone())
    }

    fn push_revision(&self, revision: &str) -> Result<()> {
        let labels = format!("{{name: web, labels: {{revision: {revision}}}}}");
        self.site.write("app/web.yaml", &DEPLOYMENT.replacen("{name: web}", &labels, 1))?;
        self.push().map(drop)
    }
}

#[test]
#[ignore = "needs an API server, Gitea and sops"]
fn encrypted_secrets_arrive_and_the_hub_never_has_their_plaintext() -> Result<()> {
    let mut shop = Shop::start()?;
    let (own, edge) = (shop.own_key("shop")?, shop.own_key("edge")?);
    shop.site.fleet.kill_spoke("edge");
    shop.site.fleet.wait("edge is offline", |status| !connected(status, "edge"))?;
    ensure!(shop.site.fleet.drover(&["secret", "recipients", "--sops"])? == format!("{edge},{own}\n"));

    wrong_recipient_holds_the_bundles(&shop, &own)?;
    let stamp = rekey_delivers_the_secrets(&shop, &edge)?;
    rekey_after_a_revocation_restarts_nothing(&shop, &edge, &stamp)?;

    let recipients = format!("{},{own}", shop.person.recipient);
    let changed = sops::encrypt_secrets(&secret("login", "-changed"), &recipients)?;
    shop.site.write("app/login.yaml", &changed)?;
    shop.push_revision("third")?;
    shop.wait_password("prod-login", "-changed")?;
    ensure!(shop.stamp("third")? != stamp, "a changed Secret did not restart its pods");

    failures_name_their_cause(&shop, &own, &changed)?;
    let backup = shop.site.fleet.dir().join("backup.tar.zst");
    shop.site.fleet.drover(&["hub", "backup", "--unencrypted", &backup.to_string_lossy()])?;

    shop.site.fleet.kill_hub();
    shop.site.fleet.kill_spoke("shop");
    shop.site.kubectl(&["delete", "secret", "team", "second", "-n", "store"])?;
    shop.site.start_spoke()?;
    shop.wait_password("second", "-second")?;
    shop.wait_password("team", "-team")?;
    shop.site.fleet.kill_spoke("shop");
    plaintext_is_nowhere(&shop, &backup)
}

fn wrong_recipient_holds_the_bundles(shop: &Shop, own: &str) -> Result<()> {
    let (site, person) = (&shop.site, &shop.person.recipient);
    let config =
        format!("# Ours.\ncreation_rules:\n  - encrypted_regex: ^(data|stringData)$\n    age: {person} # Ada\n");
    site.write(".sops.yaml", &config)?;
    site.bundle("plain", "  namespace: store\n  variables: {cluster: {}}\n")?;
    let documents = format!("{}---\n{}", secret("first", "-${cluster.name}"), secret("second", "-second"));
    site.write("plain/both.yaml", &sops::encrypt_secrets(&documents, person)?)?;
    site.bundle("app", "  namespace: store\n  variables: {cluster: {}}\n")?;
    site.write("app/kustomization.yaml", KUSTOMIZATION)?;
    site.write("app/login.yaml", &sops::encrypt_secrets(&secret("login", "-login"), person)?)?;
    shop.push_revision("first")?;
    shop.drover(&["lint"], "")?;
    site.wait_explained("plain", &["Secret store/first", "plain/both.yaml: it is not encrypted for", own])?;
    site.wait_explained("app", &["app/login.yaml: it is not encrypted for"])?;
    ensure!(site.get("deployment", "prod-web", "store")?.is_none(), "a held bundle was applied in part");
    Ok(())
}

fn rekey_delivers_the_secrets(shop: &Shop, edge: &str) -> Result<Json> {
    let rekey = ["secret", "rekey", "-l", "env=prod"];
    let preview = shop.drover(&[&rekey[..], &["--dry-run"]].concat(), "")?;
    ensure!(preview.contains("app/login.yaml: add ") && preview.contains("Would rekey 2 files"), "{preview}");
    let error = shop.drover(&rekey, "").err().context("rekeyed without a key")?.to_string();
    ensure!(error.contains("cannot rekey app/login.yaml, so no file was changed"), "{error}");
    ensure!(shop.site.fleet.repo.git(&["status", "--porcelain"])?.trim().is_empty());

    shop.drover(&rekey, &shop.person.file)?;
    let config = shop.read(".sops.yaml")?;
    ensure!(["# Ours.", "# Ada", &format!("- {edge} # edge")].iter().all(|part| config.contains(part)), "{config}");
    ensure!(shop.drover(&["secret", "rekey"], "")? == "Rekeyed 0 files; 2 up to date.\n");
    let plan = shop.drover(&["plan", "--against", "HEAD"], "")?;
    ensure!(plan.contains("/stringData/password") && !plan.contains("ENC["), "{plan}");
    shop.push()?;

    shop.wait_password("first", "-${cluster.name}")?;
    shop.wait_password("second", "-second")?;
    shop.wait_password("prod-login", "-login")?;
    let login = shop.site.object("secret", "prod-login", "store")?;
    ensure!(login["metadata"]["labels"]["team"] == "shop" && login["metadata"]["labels"]["site"] == "shop", "{login}");
    let encoded = |rest: &str| STANDARD.encode(format!("{MARKER}{rest}"));
    let data = json!({"password": encoded("-login"), "empty": "", "certificate": encoded(" ${cluster.name}")});
    ensure!(login["data"] == data, "{login}");
    let stamp = shop.stamp("first")?;
    ensure!(stamp.is_string(), "the pod template has no stamp");
    Ok(stamp)
}

fn rekey_after_a_revocation_restarts_nothing(shop: &Shop, edge: &str, stamp: &Json) -> Result<()> {
    let key = fs::read_to_string(shop.site.fleet.spoke_dir("edge").join("identity.agekey"))?;
    let edge = AgeKey { file: key, recipient: edge.into() };
    let before = shop.read("app/login.yaml")?;
    edge.decrypt("login.yaml", &before)?;
    shop.site.fleet.drover(&["cluster", "revoke", "edge"])?;
    shop.wait_keys("edge", |row| row["state"] == "revoked")?;
    let output = shop.drover(&["secret", "rekey"], &shop.person.file)?;
    ensure!(output.contains("app/login.yaml: remove edge"), "{output}");
    let after = shop.read("app/login.yaml")?;
    ensure!(edge.decrypt("login.yaml", &after).is_err() && !shop.read(".sops.yaml")?.contains(&edge.recipient));
    let password = before.lines().find(|line| line.contains("password: ENC[")).context("no password")?;
    ensure!(!after.contains(password), "the data key was not rotated");
    shop.push_revision("second")?;
    ensure!(shop.stamp("second")? == *stamp, "rekeying restarted the pods");

    shop.site.fleet.drover(&["cluster", "replace", "edge"])?;
    shop.wait_keys("edge", |row| row["state"] == "not-joined" && row["recipient"].is_null()).map(drop)
}

fn failures_name_their_cause(shop: &Shop, own: &str, login: &str) -> Result<()> {
    let (site, team) = (&shop.site, AgeKey::generate()?);
    site.write("app/login.yaml", &login.replace("name: login", "name: login\n    annotations: {added: later}"))?;
    for bundle in ["team", "rejected", "kms"] {
        site.bundle(bundle, "  namespace: store\n  variables: {cluster: {}}\n")?;
    }
    site.write("team/team.yaml", &sops::encrypt_secrets(&secret("team", "-team"), &team.recipient)?)?;
    let rejected = format!(
        "apiVersion: v1\nkind: Secret\nmetadata: {{name: pull}}\ntype: kubernetes.io/dockerconfigjson\n\
         stringData: {{.dockerconfigjson: {MARKER}}}\n"
    );
    site.write("rejected/pull.yaml", &sops::encrypt_secrets(&rejected, own)?)?;
    site.write("kms/kms.yaml", &login.replace("    age:\n", "    kms:\n"))?;
    shop.push()?;
    site.wait_explained("app", &["app/login.yaml: it was altered after encryption (the MAC does not match)"])?;
    shop.wait_password("prod-login", "-changed")?;
    site.wait_explained("rejected", &["data[.dockerconfigjson]: Invalid value"])?;
    site.wait_explained("team", &["team/team.yaml: it is not encrypted for"])?;
    site.fleet.wait("the key service is a defect", |status| {
        let defects = status["sources"][0]["defects"].to_string();
        defects.contains("kms/kms.yaml") && defects.contains("encrypted with AWS KMS, which is not supported")
    })?;

    site.kubectl(&["create", "namespace", "flux-system"])?;
    let entries = json!({"age.agekey": team.file, "sops.asc": "not an age key"});
    let keys = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "sops-age"}, "stringData": entries});
    site.cluster.kubectl_text(["create", "-n", "flux-system", "-f", "-"], &keys.to_string())?;
    shop.wait_password("team", "-team")?;
    shop.wait_keys("shop", |row| row["shared"] == json!([team.recipient]) && row["recipient"] == own)?;

    // Drift is only reported while the bundle is suspended, so the diff has something to show.
    site.wait_sync("main/plain", "Applied")?;
    ensure!(site.spoke(&["suspend", "plain", "--for", "1h", "--reason", "test"])?.status.success());
    site.kubectl(&["patch", "secret", "first", "-n", "store", "-p", r#"{"stringData": {"password": "edited"}}"#])?;
    let diff = || Ok(format!("{:?}", site.fleet.drover(&["diff", "shop", "plain"])));
    let diff = fleet::wait_for_value("the diff", diff, |diff| diff.contains("/data/password"))?;
    ensure_ciphertext_only("the diff", diff.as_bytes())?;
    ensure!(site.spoke(&["resume", "plain"])?.status.success());
    shop.wait_password("first", "-${cluster.name}")?;
    ensure_ciphertext_only("the status", site.fleet.status()?.to_string().as_bytes())
}

fn ensure_ciphertext_only(place: &str, bytes: &[u8]) -> Result<()> {
    let text = String::from_utf8_lossy(bytes);
    for secret in [MARKER, &STANDARD.encode(MARKER), "AGE-SECRET-KEY-1"] {
        ensure!(!text.contains(secret), "{place} contains {secret}");
    }
    Ok(())
}

fn files_below(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() { files.extend(files_below(&path)?) } else { files.extend(path.is_file().then_some(path)) }
    }
    Ok(files)
}

fn plaintext_is_nowhere(shop: &Shop, backup: &Path) -> Result<()> {
    let fleet = &shop.site.fleet;
    let hub = DataDir::new(fleet.hub_dir());
    let store = Store::open(&hub.bodies(), SealingKey::load(&hub.sealing_key())?)?;
    let mut bodies = Vec::new();
    for digest in store.list(None, 10_000)? {
        bodies.extend_from_slice(&store.get(&digest)?.context("a listed body is missing")?);
    }
    let mut archive = Vec::new();
    zstd::Decoder::new(fs::File::open(backup)?)?.read_to_end(&mut archive)?;
    World::install_provider();
    let ledger = tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let access = Access::Kubeconfig { path: shop.site.cluster.kubeconfig(), context: None };
        anyhow::Ok(KubeCluster::connect(&access, fleet.spoke_dir("shop").join("packs")).await?.load().await?)
    })?;
    let ledger: Vec<u8> = ledger.into_values().flatten().collect();
    for (place, bytes) in [("the body store", bodies), ("the backup", archive), ("the ledger", ledger)] {
        ensure!(String::from_utf8_lossy(&bytes).contains("ENC[AES256_GCM,"), "{place} was not read");
        ensure_ciphertext_only(place, &bytes)?;
    }
    for path in files_below(&fleet.hub_dir())? {
        ensure_ciphertext_only(&path.to_string_lossy(), &fs::read(&path)?)?;
    }
    let events = shop.site.kubectl(&["get", "events,configmaps", "-A", "-o", "json"])?;
    ensure_ciphertext_only("a log or an Event", (fleet.hub_log() + &fleet.spoke_log("shop") + &events).as_bytes())
}
