//! Tests a hub that fetches sources and sets commit statuses as a GitHub App, through a proxy and with a private CA.

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value as Json, json};
use tempfile::TempDir;
use tests_tools::fleet::{Fleet, Repo, wait_for};
use tests_wire::github::{APP_ID, GitHub, INSTALLATION_ID, KEY_PKCS1, KEY_PKCS8, TOKEN_PREFIX};
use tests_wire::hub::{DECLARATIONS, config_map};
use tests_wire::webhook::{self, connect, push_payload, signed_headers};

use crate::notifications::{credentials, document};
use crate::webhooks::SECRET;

/// A hub that fetches its root source only at a webhook.
struct Site {
    github: GitHub,
    fleet: Fleet,
    _credentials: TempDir,
}

impl Site {
    fn start() -> Result<Self> {
        let (github, mut fleet) = (GitHub::start()?, Fleet::new()?);
        github.install("fleet", fleet.repo.dir());
        let (api, ca) = (github.api(), github.ca());
        let mut files = Vec::new();
        for (folder, id, key) in [("flux", APP_ID, KEY_PKCS1), ("argo", APP_ID, KEY_PKCS8), ("wrong", "8", KEY_PKCS1)] {
            let base = if folder == "argo" { "githubAppEnterpriseBaseUrl" } else { "githubAppBaseURL" };
            let common = [("githubAppID", id), ("githubAppPrivateKey", key), (base, &api), ("ca.crt", ca)];
            files.extend(common.map(|(name, text)| (format!("{folder}/{name}"), text)));
        }
        let mut files: Vec<(&str, &str)> = files.iter().map(|(name, text)| (name.as_str(), *text)).collect();
        files.extend([("argo/githubAppInstallationID", INSTALLATION_ID), ("flux/webhook", SECRET)]);
        let dir = credentials(&files)?;
        let receiver = document("Receiver", "github", &format!("type: github, address: '{api}', credentials: flux"));
        let notification = document("Notification", "deploy", "receiver: github");
        fleet.repo.write("drover.yaml", &format!("{DECLARATIONS}{receiver}{notification}"))?;
        fleet.repo.write("web/web.yaml", &config_map("web", "first"))?;
        let first = fleet.repo.commit("first")?;
        fleet.follow(&github.url("fleet"));
        let folder = dir.path().to_str().context("the path is not UTF-8")?;
        fleet.hub_args(&[
            "--credentials-dir",
            folder,
            "--credentials",
            "flux",
            "--poll",
            "1d",
            "--hooks",
            "127.0.0.1:0",
        ]);
        fleet.hub_env(github.proxy_env());
        fleet.start_hub()?;
        let site = Self { github, fleet, _credentials: dir };
        site.wait_for_commit(&first)?;
        Ok(site)
    }

    /// Commits, sends the webhook, and waits until the hub has the commit and has set its status.
    fn push(&self, text: &str) -> Result<()> {
        self.fleet.repo.write("web/web.yaml", &config_map("web", text))?;
        let commit = self.fleet.repo.commit(text)?;
        let body = push_payload(&self.github.url("fleet"), "main");
        let mut stream = connect(self.fleet.hooks()?.trim_start_matches("http://").parse()?)?;
        let response = webhook::post(&mut stream, "/hooks/github", &signed_headers(SECRET, "push", &body), &body)?;
        ensure!(response.1["outcome"] == "poked", "{response:?}");
        self.wait_for_commit(&commit)
    }

    fn wait_for_commit(&self, commit: &str) -> Result<()> {
        self.fleet.wait("the commit is fetched", |status| source(status, "main")["commit"] == commit)?;
        wait_for("the commit has a status", || Ok(self.github.state().statuses.iter().any(|one| one == commit)))
            .with_context(|| self.fleet.hub_log())
    }

    /// How many tokens for fetching the root source were issued.
    fn fetch_tokens(&self) -> usize {
        let scope = ("fleet".to_owned(), json!({"contents": "read"}));
        self.github.state().issued.iter().filter(|one| **one == scope).count()
    }

    fn assert_no_secret(&self, status: &Json) -> Result<()> {
        let text = format!("{}{status}", self.fleet.hub_log());
        // Every JWT starts with `{"alg"` in base64.
        for secret in [TOKEN_PREFIX, "eyJhbGci", &KEY_PKCS1[100..130]] {
            ensure!(!text.contains(secret), "{secret} is in {text}");
        }
        Ok(())
    }
}

fn source<'a>(status: &'a Json, name: &str) -> &'a Json {
    status["sources"].as_array().into_iter().flatten().find(|one| one["source"] == name).unwrap_or(&Json::Null)
}

#[test]
#[ignore = "needs an API server"]
fn tokens_are_cached_and_renewed() -> Result<()> {
    let site = Site::start()?;
    site.push("cached")?;
    ensure!(site.fetch_tokens() == 1, "{} tokens for two fetches", site.fetch_tokens());

    // The replacement of the revoked token is already due for renewal.
    site.github.state().token_secs = 500;
    site.github.revoke_tokens();
    site.push("revoked")?;
    let rejected = site.github.state().rejected_fetches;
    ensure!(rejected > 0 && site.fetch_tokens() == 2, "{rejected} rejections, {} tokens", site.fetch_tokens());
    ensure!(!site.fleet.hub_log().contains("denied access"), "the fetch failed before the token was renewed");

    site.github.state().is_token_api_down = true;
    site.push("outage")?;
    ensure!(site.fetch_tokens() == 2);

    site.github.state().token_secs = 3_600;
    site.github.state().is_token_api_down = false;
    site.push("expiring")?;
    ensure!(site.fetch_tokens() == 3, "{} tokens", site.fetch_tokens());
    ensure!(site.github.state().rejected_fetches == rejected, "an old token was sent");
    site.assert_no_secret(&site.fleet.status()?)
}

#[test]
#[ignore = "needs an API server"]
fn additional_sources_use_an_app_or_report_why_not() -> Result<()> {
    let site = Site::start()?;
    let team = Repo::new(site.fleet.dir().join("team"))?;
    team.write("README.md", "nothing yet")?;
    let head = team.commit("first")?;
    site.github.install("team", team.dir());
    let sources = [
        ("team", "team", "argo", ""),
        ("unlisted", "other", "argo", "install the app on acme/other with the permission \"Contents: read\""),
        ("uninstalled", "other", "flux", "(HTTP status 404: Not Found): install the app on acme/other"),
        ("wrong-id", "team", "wrong", "unknown issuer: ***): check githubAppID"),
    ];
    let declarations = sources.map(|(name, repository, folder, _)| {
        let url = site.github.url(repository);
        document("Source", name, &format!("url: '{url}', credentials: {folder}, may: {{namespaces: [team]}}"))
    });
    site.fleet.repo.write("sources.drover.yaml", &declarations.concat())?;
    site.push("sources")?;
    let status = site.fleet.wait("each source is fetched or has its error", |status| {
        let has_error =
            |name: &str, text: &str| source(status, name)["error"].as_str().is_some_and(|error| error.contains(text));
        source(status, "team")["commit"] == head.as_str() && sources[1..].iter().all(|one| has_error(one.0, one.3))
    })?;
    site.assert_no_secret(&status)
}
