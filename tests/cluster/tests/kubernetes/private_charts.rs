//! Tests private charts, served by Gitea with its own CA as an OCI registry and as an HTTPS chart repository.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value as Json, json};
use tests_tools::fleet::{Backend, Fleet, Repo, bundle, program};
use tests_tools::gitea::{Gitea, USER};
use tests_tools::registry::write_credentials;
use tests_tools::{Program, process, tools};

const CLUSTER: &str = "apiVersion: drover.dev/v1alpha1\nkind: Cluster\nmetadata: {name: a}\n---\n";

/// A Gitea instance with two private charts: `web` in the OCI registry and `api` in the chart repository.
struct Registry {
    gitea: Gitea,
    dir: tempfile::TempDir,
}

impl Registry {
    fn start() -> Result<Self> {
        let registry = Self { gitea: Gitea::start()?, dir: tempfile::tempdir()? };
        let settings = json!({"login_name": USER, "visibility": "private"});
        registry.gitea.api("PATCH", &format!("admin/users/{USER}"), &settings)?;
        registry.credentials("charts", registry.gitea.token())?;
        let (ca, login) = (registry.folder("charts").join("ca.pem"), registry.dir.path().join("login.json"));
        let web = registry.package("web")?;
        let host = registry.gitea.host();
        let mut login_command = helm()?;
        let secret = ["--username", USER, "--password", registry.gitea.token()];
        login_command.args(["registry", "login", &host]).args(secret).arg("--ca-file").arg(&ca);
        ensure_success(&login_command.arg("--registry-config").arg(&login).output()?)?;
        let mut push = helm()?;
        push.arg("push").arg(web).arg(registry.oci()).arg("--ca-file").arg(&ca);
        ensure_success(&push.arg("--registry-config").arg(&login).output()?)?;
        let archive = fs::read(registry.package("api")?)?;
        registry.gitea.upload(&format!("api/packages/{USER}/helm/api/charts"), archive)?;
        Ok(registry)
    }

    fn package(&self, name: &str) -> Result<PathBuf> {
        let chart = self.dir.path().join(name);
        fs::create_dir_all(chart.join("templates"))?;
        fs::write(chart.join("Chart.yaml"), format!("apiVersion: v2\nname: {name}\nversion: 1.2.3\n"))?;
        let object = format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: {name}}}\ndata: {{a: b}}\n");
        fs::write(chart.join("templates/config.yaml"), object)?;
        ensure_success(&helm()?.arg("package").arg(&chart).arg("-d").arg(self.dir.path()).output()?)?;
        Ok(self.dir.path().join(format!("{name}-1.2.3.tgz")))
    }

    fn oci(&self) -> String {
        format!("oci://{}/{USER}", self.gitea.host())
    }

    fn repo(&self) -> String {
        format!("https://{}/api/packages/{USER}/helm", self.gitea.host())
    }

    fn credentials_dir(&self) -> PathBuf {
        self.dir.path().join("credentials")
    }

    fn folder(&self, name: &str) -> PathBuf {
        self.credentials_dir().join(name)
    }

    /// Writes credentials with Gitea's CA and a token.
    fn credentials(&self, name: &str, token: &str) -> Result<()> {
        let folder = self.folder(name);
        fs::create_dir_all(&folder)?;
        for (file, text) in [("token", token), ("username", USER), ("ca.pem", self.gitea.ca())] {
            fs::write(folder.join(file), text)?;
            fs::set_permissions(folder.join(file), fs::Permissions::from_mode(0o600))?;
        }
        Ok(())
    }

    /// Declares one bundle per chart with these credentials.
    fn bundles(&self, credentials: &str) -> String {
        let of = |name: &str, location: String| {
            format!(
                "apiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {{name: {name}}}\nspec:\n  namespace: shop\n  \
                 targets: [{{selector: {{}}}}]\n  render:\n    helm:\n      {location}\n      chart: {name}\n      \
                 version: 1.2.3\n      {credentials}\n---\n"
            )
        };
        of("web", format!("oci: {}", self.oci())) + &of("api", format!("repo: {}", self.repo()))
    }

    /// Runs `drover lock` with a separate cache, so that charts from other runs are not reused.
    fn lock(&self, source: &Path, with_credentials: bool) -> Result<Output> {
        let mut lock = Command::new(program("drover")?);
        lock.arg("lock").arg(source).arg("--helm").arg(tools::program(Program::Helm)?);
        lock.env("XDG_CACHE_HOME", self.dir.path().join("cache"));
        lock.env("SSL_CERT_DIR", self.dir.path().join("certs"));
        if with_credentials {
            lock.arg("--credentials-dir").arg(self.credentials_dir());
        }
        process::output(lock)
    }

    /// Runs `drover lock`, expects it to fail, and returns its error output.
    fn lock_error(&self, source: &Path, with_credentials: bool) -> Result<String> {
        let output = self.lock(source, with_credentials)?;
        ensure!(!output.status.success(), "drover lock should have failed");
        ensure!(!source.join("drover.lock").exists(), "drover.lock was written despite the failure");
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        ensure!(
            !stderr.contains(self.gitea.token()) && !stderr.contains("of-no-use"),
            "the error output contains the token"
        );
        Ok(stderr)
    }
}

fn helm() -> Result<Command> {
    Ok(Command::new(tools::program(Program::Helm)?))
}

fn ensure_success(output: &Output) -> Result<()> {
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{stderr}");
    Ok(())
}

/// A Docker config file serves the OCI chart, but not the chart repository on the same host.
fn check_docker_config(registry: &Registry) -> Result<()> {
    let config = json!({"auths": {registry.gitea.host(): {"username": USER, "password": registry.gitea.token()}}});
    let files = [(".dockerconfigjson", &*config.to_string()), ("ca.pem", registry.gitea.ca())];
    write_credentials(&registry.folder("docker"), &files)?;
    let (source, bundles) = (tempfile::tempdir()?, registry.bundles("credentials: docker"));
    let (oci, repo) = bundles.split_once("---\n").context("one bundle")?;
    fs::write(source.path().join("drover.yaml"), format!("{CLUSTER}{repo}"))?;
    let stderr = registry.lock_error(source.path(), true)?;
    ensure!(stderr.contains("applies only to OCI registries"), "{stderr}");
    fs::write(source.path().join("drover.yaml"), format!("{CLUSTER}{oci}"))?;
    ensure_success(&registry.lock(source.path(), true)?)
}

#[test]
#[ignore = "needs Gitea, a registry and Helm"]
fn private_charts_are_pinned_and_followed() -> Result<()> {
    let registry = Registry::start()?;
    let mut fleet = Fleet::new()?;
    fleet.use_renderers()?;
    let declare =
        |credentials: &str| fleet.repo.write("drover.yaml", &(CLUSTER.to_owned() + &registry.bundles(credentials)));

    // Missing, unknown and invalid credentials all fail.
    declare("lookup: refuse")?;
    let stderr = registry.lock_error(fleet.repo.dir(), true)?;
    ensure!(
        stderr.contains("cannot be fetched")
            && stderr.contains("ca.pem")
            && stderr.contains("`credentials: NAME` beside oci"),
        "{stderr}"
    );
    declare("credentials: charts")?;
    let stderr = registry.lock_error(fleet.repo.dir(), false)?;
    ensure!(stderr.contains("credentials charts are required") && stderr.contains("--credentials-dir"), "{stderr}");
    declare("credentials: absent")?;
    let stderr = registry.lock_error(fleet.repo.dir(), true)?;
    ensure!(stderr.contains("/absent") && stderr.contains("no such folder"), "{stderr}");
    registry.credentials("wrong", "of-no-use")?;
    declare("credentials: wrong")?;
    let stderr = registry.lock_error(fleet.repo.dir(), true)?;
    ensure!(stderr.contains("rejected credentials wrong (") && stderr.contains("user and token"), "{stderr}");

    check_docker_config(&registry)?;
    declare("credentials: charts")?;
    ensure_success(&registry.lock(fleet.repo.dir(), true)?)?;
    let lock = fs::read_to_string(fleet.repo.dir().join("drover.lock"))?;
    ensure!(lock.matches("sha256:").count() == 2 && !lock.contains("charts\"}"), "{lock}");

    // The hub reports an invalid token and recovers once the token is fixed.
    let commit = fleet.repo.commit("private charts")?;
    registry.credentials("charts", "of-no-use")?;
    let folder = registry.credentials_dir();
    fleet.hub_args(&["--credentials-dir", folder.to_str().context("the path is not UTF-8")?]);
    fleet.start_hub()?;
    fleet.join("a", Backend::Memory)?;
    let status = fleet.wait("the credentials error is reported", |status| {
        let defects = status["sources"][0]["defects"].as_array().cloned().unwrap_or_default();
        let of = |name: &str| {
            let begins = format!("chart {name} 1.2.3 from ");
            defects.iter().any(|item| item["message"].as_str().is_some_and(|message| message.starts_with(&begins)))
        };
        of("web") && of("api")
    })?;
    for defect in status["sources"][0]["defects"].as_array().context("no defects")? {
        let message = defect["message"].as_str().unwrap_or_default();
        ensure!(message.contains("rejected credentials charts ("), "{defect}");
        ensure!(defect["file"] == "drover.lock", "{defect}");
    }
    registry.credentials("charts", registry.gitea.token())?;
    // A cluster without bundles counts as settled too.
    let has_both = |status: &Json| ["main/web", "main/api"].iter().all(|name| bundle(status, "a", name).is_some());
    fleet.wait("the charts are rendered", has_both).with_context(|| fleet.hub_log())?;
    fleet.wait_settled(&commit).with_context(|| fleet.hub_log())?;
    let log = fleet.hub_log();
    ensure!(!log.contains(registry.gitea.token()) && !log.contains("of-no-use"), "the log shows a token");
    Ok(())
}

#[test]
#[ignore = "needs Gitea, a registry and Helm"]
fn additional_source_uses_only_permitted_credentials() -> Result<()> {
    let registry = Registry::start()?;
    let mut fleet = Fleet::new()?;
    fleet.use_renderers()?;
    let team = Repo::new(fleet.dir().join("team"))?;
    team.write("drover.yaml", &registry.bundles("credentials: charts"))?;
    ensure_success(&registry.lock(team.dir(), true)?)?;
    let commit = team.commit("private charts")?;
    let source = |permissions: &str| {
        let url = team.dir().display();
        format!(
            "{CLUSTER}apiVersion: drover.dev/v1alpha1\nkind: Source\nmetadata: {{name: team}}\nspec:\n  url: {url}\n  \
             may: {{namespaces: ['*'], {permissions}}}\n"
        )
    };
    fleet.repo.write("drover.yaml", &source("credentials: [others]"))?;
    fleet.repo.commit("the team may use others")?;
    let folder = registry.credentials_dir();
    fleet.hub_args(&["--credentials-dir", folder.to_str().context("the path is not UTF-8")?]);
    fleet.start_hub()?;
    fleet.join("a", Backend::Memory)?;
    let of_team = |status: &Json| {
        let all = status["sources"].as_array().cloned().unwrap_or_default();
        all.into_iter().find(|item| item["source"] == "team").unwrap_or_default()
    };
    let status = fleet.wait("the credentials error is reported", |status| {
        of_team(status)["defects"].as_array().is_some_and(|all| all.len() == 2)
    })?;
    let defect = of_team(&status)["defects"][0].clone();
    let message = defect["message"].as_str().unwrap_or_default();
    ensure!(message.contains("may not use credentials charts") && defect["line"].as_u64() > Some(1), "{defect}");
    ensure!(bundle(&status, "a", "team/web").is_none(), "{status:#}");

    fleet.repo.write("drover.yaml", &source("credentials: [charts]"))?;
    fleet.repo.commit("the team may use these")?;
    fleet.wait("the team's charts run", |status| {
        ["team/web", "team/api"].iter().all(|name| {
            bundle(status, "a", name).is_some_and(|item| item["commit"] == commit.as_str() && item["sync"] == "Applied")
        })
    })?;
    Ok(())
}

/// SUSE and Arch keep only links in their CA folders.
#[test]
#[ignore = "needs Gitea, a registry and Helm"]
fn a_system_ca_may_be_a_link_out_of_its_folder() -> Result<()> {
    let registry = Registry::start()?;
    let [certs, store, source] = ["certs", "store", "source"].map(|name| registry.dir.path().join(name));
    for folder in [&certs, &store, &source] {
        fs::create_dir(folder)?;
    }
    fs::rename(registry.folder("charts").join("ca.pem"), store.join("ca.pem"))?;
    fs::write(source.join("drover.yaml"), format!("{CLUSTER}{}", registry.bundles("credentials: charts")))?;
    let error = registry.lock_error(&source, true)?;
    ensure!(error.contains("x509"), "{error}");
    std::os::unix::fs::symlink(store.join("ca.pem"), certs.join("0123abcd.0"))?;
    ensure_success(&registry.lock(&source, true)?)
}
