//! Tests content from elsewhere end to end: a private Gitea and registry, symbolic links and `folders`.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value as Json, json};
use tests_tools::fleet::{Backend, Fleet, Repo, bundle, run};
use tests_tools::gitea::{Gitea, USER};
use tests_tools::registry::{PASSWORD, Registry, write_credentials};
use tests_tools::{Program, tools};

const HEADER: &str = "apiVersion: drover.dev/v1alpha1";

fn config_map(value: &str) -> String {
    format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: web}}\ndata: {{a: '{value}'}}\n")
}

fn declare(repo: &Repo, name: &str, mut spec: Json) -> Result<()> {
    spec["targets"] = json!([{"selector": {}}]);
    if spec["namespace"].is_null() {
        spec["namespace"] = name.into();
    }
    repo.write(
        &format!("{name}/drover.yaml"),
        &format!("{HEADER}\nkind: Bundle\nmetadata: {{name: {name}}}\nspec: {spec}\n"),
    )
}

fn fleet() -> Result<Fleet> {
    let mut fleet = Fleet::new()?;
    fleet.use_renderers()?;
    fleet.repo.write("drover.yaml", &format!("{HEADER}\nkind: Cluster\nmetadata: {{name: a}}\n"))?;
    Ok(fleet)
}

fn variant(status: &Json, name: &str) -> Result<Json> {
    Ok(bundle(status, "a", &format!("main/{name}")).with_context(|| format!("no bundle {name}: {status}"))?["variant"]
        .clone())
}

struct Setup {
    fleet: Fleet,
    gitea: Gitea,
    registry: Registry,
    upstream: Repo,
    credentials: PathBuf,
}

impl Setup {
    fn start() -> Result<Self> {
        let (fleet, gitea, registry) = (fleet()?, Gitea::start()?, Registry::start(None)?);
        let (upstream, credentials) = (Repo::new(fleet.dir().join("upstream"))?, fleet.dir().join("logins"));
        gitea.api("PATCH", &format!("admin/users/{USER}"), &json!({"login_name": USER, "visibility": "private"}))?;
        gitea.create("charts")?;
        registry.write_credentials(&credentials.join("registry"))?;
        write_credentials(
            &credentials.join("gitea"),
            &[("username", USER), ("token", gitea.token()), ("ca.pem", gitea.ca())],
        )?;
        Ok(Self { fleet, gitea, registry, upstream, credentials })
    }

    /// Publishes a value everywhere, under the same names. Returns the digests of the artifact and of the OCI chart.
    fn publish(&self, value: &str) -> Result<(String, String)> {
        let Self { upstream, gitea, registry, fleet, .. } = self;
        upstream.write("web/Chart.yaml", "apiVersion: v2\nname: web\nversion: 1.0.0\n")?;
        upstream.write("web/templates/a.yaml", &config_map(value))?;
        upstream.write("out/plain/a.yaml", &config_map(value))?;
        upstream.write("out/base/kustomization.yaml", "resources: [../plain/a.yaml]")?;
        upstream.commit(value)?;
        gitea.git(upstream.dir(), &["push", &gitea.https("charts"), "HEAD:refs/heads/main"])?;
        let mut helm = Command::new(tools::program(Program::Helm)?);
        helm.arg("package").arg(upstream.dir().join("web")).current_dir(fleet.dir());
        run(helm)?;
        let artifact = registry.push_artifact("manifests:v1", &upstream.dir().join("out"))?;
        Ok((artifact, registry.push_chart("web:1.0.0", &fleet.dir().join("web-1.0.0.tgz"))?))
    }

    /// Runs `drover` in the checkout, as a user whose Git has a login.
    fn drover(&self, args: &[&str]) -> Result<String> {
        let mut command = self.fleet.command("drover");
        command.args(args).current_dir(self.fleet.repo.dir()).arg("--credentials-dir").arg(&self.credentials);
        command
            .arg("--helm")
            .arg(tools::program(Program::Helm)?)
            .arg("--kustomize")
            .arg(tools::program(Program::Kustomize)?);
        command
            .env("XDG_CACHE_HOME", self.fleet.dir().join("cache"))
            .env("GIT_SSL_CAINFO", self.credentials.join("gitea/ca.pem"));
        command.env("GIT_CONFIG_COUNT", "1").env("GIT_CONFIG_KEY_0", "http.extraHeader");
        command.env("GIT_CONFIG_VALUE_0", format!("Authorization: token {}", self.gitea.token()));
        run(command)
    }

    fn renders(&self, bundles: &[&str], value: &str) -> Result<()> {
        for &name in bundles {
            let objects = self.drover(&["render", name, "--cluster", "a"])?;
            ensure!(objects.contains(&format!("a: {value}")), "{name}: {objects}");
        }
        Ok(())
    }

    fn lock_fails(&self, spec: Json, cause: &str) -> Result<()> {
        declare(&self.fleet.repo, "tag", spec)?;
        let error = format!("{:#}", self.drover(&["lock"]).err().context("it was pinned")?);
        ensure!(error.contains(cause) && !error.contains(PASSWORD), "{error}");
        ensure!(!self.fleet.repo.dir().join("drover.lock").exists());
        Ok(())
    }
}

#[test]
#[ignore = "needs Gitea, a registry and Helm"]
fn pins_and_deploys_private_content() -> Result<()> {
    const MOVING: [&str; 3] = ["git", "tag", "base"];
    const FIXED: [&str; 3] = ["digest", "chart", "url"];
    let mut setup = Setup::start()?;
    let (artifact, chart) = setup.publish("first")?;
    let Setup { fleet, gitea, registry, credentials, .. } = &setup;
    gitea.upload(&format!("api/packages/{USER}/helm/api/charts"), fs::read(fleet.dir().join("web-1.0.0.tgz"))?)?;
    let url = format!("https://{}/api/packages/{USER}/helm/web-1.0.0.tgz", gitea.host());
    let (oci, charts) = (format!("oci://{}/manifests", registry.host()), format!("oci://{}/charts", registry.host()));
    let from = |reference: &str, login: &str| json!({"from": {"oci": oci, "ref": reference, "path": "plain", "credentials": login}});
    let archive = |login: &str| json!({"render": {"helm": {"url": url, "credentials": login}}});
    write_credentials(&credentials.join("wrong"), &[("username", USER), ("token", "expired"), ("ca.pem", gitea.ca())])?;
    setup.lock_fails(archive("wrong"), "rejected credentials wrong")?;
    setup.lock_fails(from("v1", "wrong"), "put its CA in the file ca.pem")?;
    fs::copy(credentials.join("registry/ca.pem"), credentials.join("wrong/ca.pem"))?;
    setup.lock_fails(from("v1", "wrong"), "denied access")?;
    setup.lock_fails(from("v9", "registry"), "manifests:v9 does not exist")?;

    let repo = &fleet.repo;
    declare(repo, "git", json!({"from": {"git": gitea.https("charts"), "ref": "main", "path": "web"}}))?;
    declare(repo, "tag", from("v1", "registry"))?;
    declare(repo, "digest", from(&artifact, "registry"))?;
    declare(repo, "base", json!({"render": {"chartCredentials": {oci.clone(): "registry"}}}))?;
    repo.write("base/kustomization.yaml", &format!("resources: ['{oci}//base?ref=v1']"))?;
    declare(repo, "url", archive("gitea"))?;
    declare(
        repo,
        "chart",
        json!({"render": {"helm": {"oci": charts, "chart": "web", "digest": chart, "credentials": "registry"}}}),
    )?;
    setup.drover(&["lock"])?;
    setup.publish("second")?;
    fs::remove_dir_all(repo.dir().join("drover.vendor"))?;
    setup.drover(&["lock"])?;
    setup.renders(&MOVING, "first")?;

    let (commit, logins) = (repo.commit("pinned")?, credentials.display().to_string());
    setup.fleet.hub_args(&["--credentials-dir", &logins]);
    setup.fleet.start_hub()?;
    setup.fleet.join("a", Backend::Memory)?;
    setup
        .fleet
        .wait("all are assigned", |status| MOVING.iter().chain(&FIXED).all(|name| variant(status, name).is_ok()))?;
    let before = setup.fleet.wait_settled(&commit)?;
    setup.drover(&["lock", "--update"])?;
    setup.renders(&MOVING, "second")?;
    setup.renders(&FIXED, "first")?;
    setup.gitea.stop();
    setup.registry.stop();
    let after = setup.fleet.wait_settled(&setup.fleet.repo.commit("updated")?)?;
    for name in MOVING.iter().chain(&FIXED) {
        ensure!((variant(&before, name)? == variant(&after, name)?) == FIXED.contains(name), "{name}");
    }
    Ok(())
}

#[test]
#[ignore = "needs Helm"]
fn additional_source_needs_permission_for_credentials() -> Result<()> {
    let fleet = fleet()?;
    let team = Repo::new(fleet.dir().join("team"))?;
    declare(&team, "tag", json!({"from": {"oci": "oci://r.example.com/a", "credentials": "registry"}}))?;
    declare(
        &team,
        "url",
        json!({"render": {"helm": {"url": "https://example.com/a.tgz", "credentials": "registry"}}}),
    )?;
    for (granted, defect) in [("other", "may not use credentials registry"), ("registry", "not pinned")] {
        let spec = json!({"url": team.dir(), "may": {"namespaces": ["*"], "credentials": [granted]}});
        fleet
            .repo
            .write("team.drover.yaml", &format!("{HEADER}\nkind: Source\nmetadata: {{name: team}}\nspec: {spec}"))?;
        let mut lint = fleet.command("drover");
        lint.arg("lint").arg(team.dir()).args(["--as", "team", "--root"]).arg(fleet.repo.dir());
        let text = String::from_utf8(tests_tools::process::output(lint)?.stdout)?;
        ensure!(text.matches(defect).count() == 2, "{text}");
    }
    Ok(())
}

#[test]
#[ignore = "needs Helm"]
fn hub_follows_links_and_folders() -> Result<()> {
    let mut fleet = fleet()?;
    let root = fleet.repo.dir().to_owned();
    declare(&fleet.repo, "set", json!({"folders": {"include": ["../apps/*"]}, "namespace": "${folder.name}"}))?;
    fleet.repo.write("lib/a.yaml", &config_map("first"))?;
    fleet.repo.write("apps/chart/Chart.yaml", "apiVersion: v2\nname: web\nversion: 1.0.0\n")?;
    symlink("../../lib", root.join("apps/chart/templates"))?;
    let commit = fleet.repo.commit("a chart")?;
    fleet.start_hub()?;
    fleet.join("a", Backend::Memory)?;
    fleet.wait_settled(&commit)?;
    fs::create_dir(root.join("apps/plain"))?;
    symlink("../chart/templates/a.yaml", root.join("apps/plain/a.yaml"))?;
    let commit = fleet.repo.commit("a new folder")?;
    fleet.wait("it is assigned", |status| variant(status, "plain").is_ok())?;
    let first = fleet.wait_settled(&commit)?;
    fleet.repo.write("lib/a.yaml", &config_map("second"))?;
    let second = fleet.wait_settled(&fleet.repo.commit("only the target changes")?)?;

    // After a restart, only the stored catalog knows the bundles of the declaration.
    fleet.kill_hub();
    fs::rename(root.join("apps"), root.join("moved"))?;
    fleet.repo.commit("nothing matches")?;
    fleet.start_hub()?;
    let held = fleet.wait("both are held", |status| {
        status["sources"][0]["defects"].to_string().matches("matches no folder").count() == 2
    })?;
    for name in ["chart", "plain"] {
        ensure!(variant(&first, name)? != variant(&second, name)?, "{name} was not rendered again");
        ensure!(variant(&held, name)? == variant(&second, name)?, "{name} was not kept");
    }
    Ok(())
}
