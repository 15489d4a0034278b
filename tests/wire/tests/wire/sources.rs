//! Tests additional sources declared by the root source: permissions, webhooks, limits and guarded removal.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value as Json;
use tests_tools::fleet::{Backend, Repo, bundle};
use tests_wire::hub::{Hub, config_map};
use tests_wire::webhook::{self, address, connect, push_payload, signed_headers};

/// Cluster `a` belongs to the team, and `b` to another team.
const CLUSTERS: &str = "\
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: a, labels: {team: a}}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: b, labels: {team: b}}
";

/// The team's bundle, which targets all clusters.
const APP: &str = "\
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: app}
spec: {path: app, namespace: team-a, targets: [{selector: {}}]}
";

fn team(url: &str, extra: &str) -> String {
    format!(
        "apiVersion: drover.dev/v1alpha1\nkind: Source\nmetadata: {{name: team}}\nspec:\n  url: {url}\n{extra}  may:\n    \
         clusters: {{selector: {{matchLabels: {{team: a}}}}}}\n    namespaces: [\"team-a\", \"team-a-*\"]\n"
    )
}

fn repository(dir: &std::path::Path, value: &str) -> Result<Repo> {
    let repo = Repo::new(dir.to_owned())?;
    repo.write("drover.yaml", APP)?;
    repo.write("app/app.yaml", &config_map("app", value))?;
    repo.commit("initial commit")?;
    Ok(repo)
}

/// A hub whose root source declares the source `team`, and a spoke for cluster `a`.
struct Fixture {
    hub: Hub,
    team: Repo,
    dir: tempfile::TempDir,
}

impl Fixture {
    fn start() -> Result<Self> {
        Self::start_with("", &[])
    }

    fn start_with(extra: &str, args: &[&str]) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let team = repository(&dir.path().join("team"), "one")?;
        let declared = self::team(&team.dir().display().to_string(), extra);
        let mut hub = Hub::start_with_args(&[("drover.yaml", CLUSTERS), ("team.drover.yaml", &declared)], args)?;
        hub.fleet.join("a", Backend::Memory)?;
        let fixture = Self { hub, team, dir };
        fixture.wait_applied(&fixture.head()?)?;
        Ok(fixture)
    }

    fn head(&self) -> Result<String> {
        Ok(self.team.git(&["rev-parse", "HEAD"])?.trim().to_owned())
    }

    /// Waits until cluster `a` runs the team's bundle at this commit.
    fn wait_applied(&self, commit: &str) -> Result<Json> {
        self.hub.fleet.wait("the team's bundle is applied", |status| {
            bundle(status, "a", "team/app")
                .is_some_and(|app| app["commit"] == commit && app["sync"] == "Applied" && app["hold"].is_null())
        })
    }

    fn source(&self) -> Result<Option<Json>> {
        let items: Json = serde_json::from_str(&self.hub.fleet.drover(&["get", "sources", "-o", "json"])?)?;
        let items = items["sources"].as_array().context("no sources")?;
        Ok(items.iter().find(|item| item["source"] == "team").cloned())
    }

    fn source_until(&self, description: &str, predicate: impl Fn(&Json) -> bool) -> Result<Json> {
        let mut found = Json::Null;
        self.hub.fleet.wait(description, |_| {
            found = self.source().ok().flatten().unwrap_or_default();
            predicate(&found)
        })?;
        Ok(found)
    }

    fn write(&self, path: &str, text: &str) -> Result<String> {
        self.team.write(path, text)?;
        self.team.commit("the team's change")
    }
}

#[test]
#[ignore = "slow end-to-end test"]
fn source_is_restricted_to_its_permissions() -> Result<()> {
    let mut fixture = Fixture::start()?;
    let status = fixture.hub.fleet.status()?;
    ensure!(
        bundle(&status, "b", "team/app").is_none(),
        "the source selected a cluster outside its permissions: {status:#}"
    );

    // A permission violation holds only that bundle, is reported with file and line, and reaches no cluster.
    let role = "apiVersion: rbac.authorization.k8s.io/v1\nkind: ClusterRole\nmetadata: {name: all}\nrules: []\n";
    for (path, text, expected) in [
        ("app/role.yaml", role, "scope"),
        ("app/role.yaml", &*config_map("x", "y").replace("name: x", "name: x, namespace: kube-system"), "kube-system"),
        ("c.drover.yaml", "apiVersion: drover.dev/v1alpha1\nkind: Cluster\nmetadata: {name: mine}\n", "root source"),
    ] {
        let commit = fixture.write(path, text)?;
        let source = fixture.source_until("the defect is shown", |source| {
            let defects = source["defects"].as_array().cloned().unwrap_or_default();
            source["commit"] == commit.as_str()
                && defects.iter().any(|item| item["message"].as_str().is_some_and(|message| message.contains(expected)))
        })?;
        let defect = &source["defects"][0];
        ensure!(defect["file"].is_string() && defect["line"].as_u64().is_some_and(|line| line > 0), "{defect}");
    }
    let good = fixture.write("app/role.yaml", &config_map("role", "fine"))?;
    fixture.wait_applied(&good)?;
    ensure!(fixture.hub.fleet.cluster("mine").is_err(), "an additional source declared a cluster");

    // The source keeps working after a change to the root source and a restart.
    fixture.hub.commit("team.drover.yaml", &team(&fixture.team.dir().display().to_string(), "  poll: 1s\n"))?;
    fixture.hub.restart()?;
    let next = fixture.write("app/app.yaml", &config_map("app", "two"))?;
    fixture.wait_applied(&next).map(drop)
}

#[test]
#[ignore = "slow end-to-end test"]
fn source_removal_waits_for_the_guard() -> Result<()> {
    let mut fixture = Fixture::start()?;
    fs::remove_file(fixture.hub.fleet.repo.dir().join("team.drover.yaml"))?;
    fixture.hub.fleet.repo.commit("without the team")?;
    let is_held = |status: &Json| bundle(status, "a", "team/app").is_some_and(|app| app["hold"]["kind"] == "guard");
    let status = fixture.hub.fleet.wait("the guard holds the deletion", is_held)?;
    ensure!(bundle(&status, "a", "team/app").is_some_and(|app| app["sync"] == "Applied"), "{status:#}");
    let is_removed = |source: &Json| source["error"].as_str().is_some_and(|error| error.contains("no longer declares"));
    fixture.source_until("the source is shown as removed", is_removed)?;
    // The source is no longer fetched, even after a restart.
    fixture.write("app/app.yaml", &config_map("app", "two"))?;
    fixture.hub.restart()?;
    fixture.source_until("the source is still shown as removed", is_removed)?;
    fixture.hub.fleet.wait("the guard still holds the deletion", is_held)?;

    fixture.hub.fleet.drover(&["rollout", "approve", "team/app", "--deletions", "--reason", "a test"])?;
    fixture.hub.fleet.wait("the source and its bundle are removed", |status| {
        bundle(status, "a", "team/app").is_none() && fixture.source().is_ok_and(|source| source.is_none())
    })?;
    // Declaring the same name again creates a new source.
    fixture.hub.commit("team.drover.yaml", &team(&fixture.team.dir().display().to_string(), ""))?;
    fixture.wait_applied(&fixture.head()?).map(drop)
}

#[test]
#[ignore = "slow end-to-end test"]
fn changed_source_url_is_accepted_without_rewind_approval() -> Result<()> {
    let fixture = Fixture::start()?;
    let other = repository(&fixture.dir.path().join("other"), "unrelated history")?;
    let commit = other.git(&["rev-parse", "HEAD"])?.trim().to_owned();
    fixture.hub.commit("team.drover.yaml", &team(&other.dir().display().to_string(), ""))?;
    fixture.wait_applied(&commit)?;
    let source = fixture.source()?.context("no source")?;
    ensure!(source["rewind_commit"].is_null() && source["error"].is_null(), "{source}");
    let audit = fixture.hub.fleet.drover(&["get", "audit", "-o", "json"])?;
    ensure!(audit.contains("read from another place"), "{audit}");
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn deleted_branch_keeps_the_last_commit() -> Result<()> {
    let fixture = Fixture::start()?;
    let first = fixture.head()?;
    fixture.team.git(&["branch", "--move", "main", "elsewhere"])?;
    let source = fixture.source_until("the error is shown", |source| source["error"].is_string())?;
    ensure!(source["error"].as_str().is_some_and(|error| error.contains("main")), "{source}");
    ensure!(source["commit"] == first.as_str(), "{source}");
    fixture.wait_applied(&first)?;
    let root_commit = fixture.hub.commit("web.drover.yaml", &APP.replace("team-a", "x").replace("app", "web"))?;
    fixture.hub.fleet.wait("the root source is still updated", |status| {
        status["sources"]
            .as_array()
            .is_some_and(|items| items.iter().any(|item| item["commit"] == root_commit.as_str()))
    })?;

    fixture.team.git(&["branch", "--move", "elsewhere", "main"])?;
    let second = fixture.write("app/app.yaml", &config_map("app", "two"))?;
    fixture.wait_applied(&second)?;
    fixture.source_until("the error is cleared", |source| source["error"].is_null()).map(drop)
}

#[test]
#[ignore = "slow end-to-end test"]
fn additional_source_uses_its_own_webhook_secret() -> Result<()> {
    let credentials = tempfile::tempdir()?;
    let path = credentials.path().join("team-a");
    fs::create_dir(&path)?;
    fs::write(path.join("webhook"), "team secret")?;
    fs::set_permissions(path.join("webhook"), Permissions::from_mode(0o600))?;
    let folder = credentials.path().to_str().context("the path is not UTF-8")?;
    let args = ["--hooks", "127.0.0.1:0", "--credentials-dir", folder];
    let fixture = Fixture::start_with("  poll: 1d\n  credentials: team-a\n", &args)?;
    let commit = fixture.write("app/app.yaml", &config_map("app", "two"))?;
    let body = push_payload(&fixture.team.dir().display().to_string(), "main");
    let send = |secret: &str, body: &str| {
        let mut stream = connect(address(&fixture.hub, "hooks")?)?;
        webhook::post(&mut stream, "/hooks/github", &signed_headers(secret, "push", body), body)
    };
    ensure!(send("a guess", &body)?.0 == 401);
    let root_push = push_payload(&fixture.hub.fleet.repo.dir().display().to_string(), "main");
    ensure!(
        send("team secret", &root_push)?.1["outcome"] == "unmatched",
        "the secret must be valid only for its own source"
    );
    ensure!(send("team secret", &body)?.1["sources"] == serde_json::json!(["team"]));
    fixture.wait_applied(&commit).map(drop)
}

#[test]
#[ignore = "slow end-to-end test"]
fn bad_root_head_does_not_block_other_sources_after_restart() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let team = repository(&dir.path().join("team"), "one")?;
    let declared = self::team(&team.dir().display().to_string(), "");
    let files = [("fleet/drover.yaml", CLUSTERS), ("fleet/team.drover.yaml", &*declared)];
    let mut hub = Hub::start_with_args(&files, &["--path", "fleet"])?;
    hub.fleet.join("a", Backend::Memory)?;
    let mut fixture = Fixture { hub, team, dir };
    fixture.wait_applied(&fixture.head()?)?;
    fixture.hub.fleet.repo.git(&["mv", "fleet", "elsewhere"])?;
    fixture.hub.fleet.repo.commit("the folder has another name")?;
    fixture.hub.restart()?;
    let commit = fixture.write("app/app.yaml", &config_map("app", "two"))?;
    fixture.wait_applied(&commit)?;
    // Each source has its own poller, so the root source may not have been fetched yet.
    fixture.hub.fleet.wait("the root source's error is shown", |status| {
        let root = status["sources"].as_array().into_iter().flatten().find(|item| item["source"] == "main");
        root.is_some_and(|root| root["error"].as_str().is_some_and(|error| error.contains("fleet")))
    })?;
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn source_over_the_limit_waits_without_writing_log_entries() -> Result<()> {
    // Fill up to the source limit. These name missing credentials, so the hub never contacts their URL.
    let others: String = (1..hub_core::limits::SOURCES_MAX)
        .map(|number| {
            let name = format!("metadata: {{name: other-{number}}}\nspec: {{url: \"https://git.example.com/x\", ");
            let rest = "credentials: none, poll: 1h, may: {namespaces: []}";
            format!("---\napiVersion: drover.dev/v1alpha1\nkind: Source\n{name}{rest}}}\n")
        })
        .collect();
    let fixture = Fixture::start_with("", &["--metrics", "127.0.0.1:0"])?;
    fixture.hub.commit("others.drover.yaml", &others)?;
    let count = |fixture: &Fixture| -> Result<usize> {
        let items: Json = serde_json::from_str(&fixture.hub.fleet.drover(&["get", "sources", "-o", "json"])?)?;
        Ok(items["sources"].as_array().map_or(0, Vec::len))
    };
    tests_tools::fleet::wait_for("all sources are listed", || {
        Ok(count(&fixture)? == hub_core::limits::SOURCES_MAX + 1)
    })?;

    // Replace a source whose removal the guard still holds.
    let fresh = repository(&fixture.dir.path().join("fresh"), "fresh")?;
    fresh.write(
        "drover.yaml",
        &APP.replace("{name: app}", "{name: fresh}").replace("namespace: team-a", "namespace: team-a-b"),
    )?;
    let fresh_head = fresh.commit("a bundle of its own")?;
    let declared = team(&fresh.dir().display().to_string(), "").replace("{name: team}", "{name: fresh}");
    fixture.hub.commit("team.drover.yaml", &declared)?;
    let mut source = Json::Null;
    tests_tools::fleet::wait_for("the source limit is reported", || {
        let items: Json = serde_json::from_str(&fixture.hub.fleet.drover(&["get", "sources", "-o", "json"])?)?;
        source =
            items["sources"].as_array().into_iter().flatten().find(|item| item["source"] == "fresh").cloned().into();
        Ok(source["error"].as_str().is_some_and(|error| error.contains("at most")))
    })?;
    let before = webhook::metric(&fixture.hub, "drover_hub_applied_index")?;
    std::thread::sleep(std::time::Duration::from_secs(3));
    let entries = webhook::metric(&fixture.hub, "drover_hub_applied_index")? - before;
    ensure!(entries < 10, "{entries} entries in three seconds");
    fixture.hub.fleet.drover(&["rollout", "approve", "team/app", "--deletions", "--reason", "a test"])?;
    fixture.hub.fleet.wait("the new source is deployed", |status| {
        bundle(status, "a", "fresh/fresh").is_some_and(|item| item["commit"] == fresh_head.as_str())
    })?;
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn restart_without_keys_does_not_disable_verification() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let key = dir.path().join("key");
    tests_tools::gitea::ssh_key(&key)?;
    let keys = key.with_extension("pub").display().to_string();
    let mut hub = Hub::start_with_args(&[("drover.yaml", CLUSTERS)], &["--verify-with", &keys])?;
    hub.fleet.wait("the unsigned head is refused", |status| {
        status["sources"][0]["error"].as_str().is_some_and(|error| error.contains("signed"))
    })?;
    hub.fleet.kill_hub();
    hub.fleet.hub_args(&[]);
    let refused = hub.fleet.start_hub().map_or_else(|error| error.to_string(), |()| "the hub started".to_owned());
    ensure!(refused.contains("--unverified"), "{refused}");
    hub.fleet.hub_args(&["--unverified"]);
    hub.fleet.start_hub()?;
    let head = hub.head()?;
    hub.fleet.wait("the head is read", |status| status["sources"][0]["commit"] == head.as_str()).map(drop)
}
