//! Tests a hub that follows a Gitea repository over HTTPS, over SSH and through nginx with client certificates, and
//! receives Gitea's webhooks.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use tests_tools::fleet::{Backend, Fleet};
use tests_tools::gitea::{Gitea, ssh_key};
use tests_tools::nginx::Nginx;

const SECRET: &str = "what only the two of them know";
const DECLARATIONS: &str = "apiVersion: drover.dev/v1alpha1\nkind: Cluster\nmetadata: {name: a}\n---\n\
                            apiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {name: web}\n\
                            spec: {path: web, targets: [{selector: {}}]}\n";

/// A Gitea repository and a hub that has not started yet.
struct GitServer {
    gitea: Gitea,
    fleet: Fleet,
}

impl GitServer {
    fn new() -> Result<Self> {
        let server = Self { gitea: Gitea::start()?, fleet: Fleet::new()? };
        server.gitea.create("fleet")?;
        server.fleet.repo.write("drover.yaml", DECLARATIONS)?;
        server.push("one")?;
        Ok(server)
    }

    fn push(&self, text: &str) -> Result<String> {
        let object = format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: web}}\ndata: {{text: {text}}}\n");
        self.fleet.repo.write("web/web.yaml", &object)?;
        let commit = self.fleet.repo.commit(text)?;
        self.gitea.git(self.fleet.repo.dir(), &["push", "-q", &self.gitea.https("fleet"), "HEAD:main"])?;
        Ok(commit)
    }

    /// Writes files of the credentials named `fleet`, and returns the credentials directory.
    fn credentials(&self, files: &[(&str, &str)]) -> Result<PathBuf> {
        let folder = self.fleet.dir().join("credentials");
        fs::create_dir_all(folder.join("fleet"))?;
        for (name, text) in files {
            let path = folder.join("fleet").join(name);
            fs::write(&path, text)?;
            fs::set_permissions(&path, fs::Permissions::from_mode(0o600))?;
        }
        Ok(folder)
    }

    /// Starts the hub and a spoke, and waits until the first commit is applied.
    fn start(&mut self, url: &str, folder: &Path, more: &[&str]) -> Result<()> {
        self.fleet.follow(url);
        let folder = folder.to_str().context("the path is not UTF-8")?;
        let mut args = vec!["--credentials-dir", folder, "--credentials", "fleet"];
        args.extend(more);
        self.fleet.hub_args(&args);
        self.fleet.start_hub()?;
        self.fleet.join("a", Backend::Memory)?;
        let head = self.fleet.repo.git(&["rev-parse", "HEAD"])?;
        self.fleet.wait_settled(head.trim()).with_context(|| self.fleet.hub_log()).map(drop)
    }
}

#[test]
#[ignore = "needs Gitea"]
fn a_push_to_gitea_reaches_clusters_by_its_webhook() -> Result<()> {
    let mut server = GitServer::new()?;
    let (ca, token) = (server.gitea.ca().to_owned(), server.gitea.token().to_owned());
    let folder = server.credentials(&[("token", &token), ("ca.pem", &ca), ("webhook", SECRET)])?;
    let url = server.gitea.https("fleet");
    // Poll only once a day, so that only the webhook can trigger a fetch.
    server.start(&url, &folder, &["--poll", "1d", "--hooks", "127.0.0.1:0"])?;
    server.gitea.add_webhook("fleet", &format!("{}/hooks/gitea", server.fleet.hooks()?), SECRET)?;
    for text in ["two", "three"] {
        let commit = server.push(text)?;
        server.fleet.wait_settled(&commit).with_context(|| server.fleet.hub_log())?;
    }
    // A rotated token takes effect without a restart. An invalid one leaves the current commit in place.
    server.credentials(&[("token", "wrong")])?;
    let commit = server.push("four")?;
    let status = server.fleet.wait("the invalid token is reported", |status| {
        status["sources"][0]["error"].as_str().is_some_and(|error| error.contains("denied access"))
    })?;
    ensure!(status["sources"][0]["commit"] != commit.as_str(), "{status:#}");
    server.credentials(&[("token", &token)])?;
    let commit = server.push("five")?;
    server.fleet.wait_settled(&commit).map(drop)
}

#[test]
#[ignore = "needs Gitea"]
fn a_repository_is_followed_over_ssh() -> Result<()> {
    let mut server = GitServer::new()?;
    let key = server.fleet.dir().join("deploy-key");
    ssh_key(&key)?;
    server.gitea.add_ssh_key(&fs::read_to_string(key.with_extension("pub"))?)?;
    let (private, hosts) = (fs::read_to_string(&key)?, server.gitea.known_hosts()?);
    let folder = server.credentials(&[("ssh-key", &private), ("known_hosts", &hosts)])?;
    let url = server.gitea.ssh("fleet");
    server.start(&url, &folder, &["--poll", "5s"])?;
    let commit = server.push("two")?;
    server.fleet.wait_settled(&commit).map(drop)
}

#[test]
#[ignore = "needs Gitea and nginx"]
fn client_certificate_is_required_and_used() -> Result<()> {
    let mut server = GitServer::new()?;
    let direct = server.gitea.https("fleet");
    let origin: String = direct.split_inclusive('/').take(3).collect();
    let origin = origin.trim_end_matches('/');
    let nginx = Nginx::proxy_for(origin)?;
    let url = direct.replace(origin, &nginx.origin());
    let token = server.gitea.token().to_owned();

    // Without a client certificate nginx rejects the request, and the hub reports it.
    let folder = server.credentials(&[("token", &token), ("ca.pem", nginx.ca())])?;
    server.fleet.follow(&url);
    let folder_text = folder.to_str().context("the path is not UTF-8")?.to_owned();
    server.fleet.hub_args(&["--credentials-dir", &folder_text, "--credentials", "fleet", "--poll", "5s"]);
    server.fleet.start_hub()?;
    server.fleet.wait("the missing client certificate is reported", |status| {
        let error = status["sources"][0]["error"].as_str().unwrap_or_default();
        error.contains("denied access") || error.contains("certificate")
    })?;
    // Adding the certificate takes effect without a restart.
    let (certificate, key) = nginx.client();
    server.credentials(&[("client.pem", certificate), ("client.key", key)])?;
    server.fleet.join("a", Backend::Memory)?;
    let commit = server.push("two")?;
    server.fleet.wait_settled(&commit).with_context(|| server.fleet.hub_log()).map(drop)
}
