//! Tests commit signature verification: the hub accepts signed heads and otherwise keeps the last good commit.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value as Json;
use tests_tools::fleet::{Backend, Fleet, Repo, bundle};
use tests_tools::gitea::ssh_key;
use tests_wire::hub::config_map;

const CLUSTER: &str = "apiVersion: drover.dev/v1alpha1\nkind: Cluster\nmetadata: {name: a}\n";
const WEB: &str = "apiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {name: web}\n\
                   spec: {path: web, targets: [{selector: {}}]}\n";

/// SSH signing keys for two users.
struct SigningKeys {
    dir: tempfile::TempDir,
}

impl SigningKeys {
    fn new() -> Result<Self> {
        let keys = Self { dir: tempfile::tempdir()? };
        ssh_key(&keys.key("ada"))?;
        ssh_key(&keys.key("eve"))?;
        Ok(keys)
    }

    fn key(&self, user: &str) -> PathBuf {
        self.dir.path().join(user)
    }

    fn public(&self, user: &str) -> Result<String> {
        Ok(std::fs::read_to_string(self.key(user).with_extension("pub"))?.trim().to_owned())
    }
}

/// Commits a value for the bundle, signed with a key.
fn commit_signed(repo: &Repo, key: &Path, value: &str) -> Result<String> {
    repo.write("web/web.yaml", &config_map("web", value))?;
    repo.git(&["add", "--all"])?;
    let key = format!("user.signingkey={}", key.display());
    repo.git(&["-c", "gpg.format=ssh", "-c", &key, "commit", "-q", "-S", "-m", value])?;
    Ok(repo.git(&["rev-parse", "HEAD"])?.trim().to_owned())
}

/// Changes the head's commit message and keeps its signature.
fn tamper_with_head(repo: &Repo) -> Result<String> {
    let text = repo.git(&["cat-file", "commit", "HEAD"])?;
    let file = repo.dir().join(".git/tampered");
    std::fs::write(&file, text + "and more\n")?;
    let id = repo.git(&["hash-object", "-t", "commit", "-w", &file.to_string_lossy()])?.trim().to_owned();
    repo.git(&["update-ref", "HEAD", &id])?;
    Ok(id)
}

fn source(fleet: &Fleet, name: &str) -> Result<Json> {
    let items: Json = serde_json::from_str(&fleet.drover(&["get", "sources", "-o", "json"])?)?;
    let items = items["sources"].as_array().cloned().unwrap_or_default();
    items.into_iter().find(|item| item["source"] == name).with_context(|| format!("no source {name}"))
}

/// Waits until the source reports why it rejected a head, and checks that the previous commit is still deployed.
fn wait_rejected(fleet: &Fleet, name: &str, good: &str, head: &str, reason: &str) -> Result<()> {
    let expected = format!("signature verification failed for commit {head}: ");
    let status = fleet.wait(&format!("{name}: {expected}"), |_| {
        source(fleet, name).is_ok_and(|item| item["error"].as_str().is_some_and(|error| error.contains(&expected)))
    })?;
    let found = source(fleet, name)?;
    ensure!(found["error"].as_str().is_some_and(|error| error.contains(reason)), "not {reason:?}: {found}");
    ensure!(found["commit"] == good, "the rejected head was accepted: {found}");
    let web = bundle(&status, "a", &format!("{name}/web")).context("the bundle is gone")?;
    ensure!(web["commit"] == good && web["sync"] == "Applied" && web["hold"].is_null(), "{web}");
    Ok(())
}

/// Waits until cluster `a` runs a commit and the source has no error.
fn wait_accepted(fleet: &Fleet, name: &str, head: &str) -> Result<()> {
    fleet.wait(&format!("{name} runs {head}"), |status| {
        let web = bundle(status, "a", &format!("{name}/web"));
        web.is_some_and(|web| web["commit"] == head && web["sync"] == "Applied")
            && source(fleet, name).is_ok_and(|item| item["error"].is_null() && item["commit"] == head)
    })?;
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn root_source_with_verification_accepts_only_signed_heads() -> Result<()> {
    let keys = SigningKeys::new()?;
    let signers = keys.dir.path().join("signers");
    std::fs::write(&signers, keys.public("ada")?)?;
    let mut fleet = Fleet::new()?;
    fleet.hub_args(&["--verify-with", &signers.to_string_lossy()]);
    fleet.repo.write("drover.yaml", &format!("{CLUSTER}---\n{WEB}"))?;
    let first = commit_signed(&fleet.repo, &keys.key("ada"), "one")?;
    fleet.start_hub()?;
    fleet.join("a", Backend::Memory)?;
    wait_accepted(&fleet, "main", &first)?;

    fleet.repo.write("web/web.yaml", &config_map("web", "unsigned"))?;
    let unsigned = fleet.repo.commit("not signed")?;
    wait_rejected(&fleet, "main", &first, &unsigned, "it is not signed")?;
    let untrusted = commit_signed(&fleet.repo, &keys.key("eve"), "untrusted key")?;
    wait_rejected(&fleet, "main", &first, &untrusted, "signed with unknown key")?;
    // A signed head vouches for its ancestors.
    let good = commit_signed(&fleet.repo, &keys.key("ada"), "two")?;
    wait_accepted(&fleet, "main", &good)
}

#[test]
#[ignore = "slow end-to-end test"]
fn additional_source_with_verification_accepts_only_signed_heads() -> Result<()> {
    let keys = SigningKeys::new()?;
    let mut fleet = Fleet::new()?;
    let team = Repo::new(fleet.dir().join("team"))?;
    team.write("drover.yaml", WEB)?;
    let first = commit_signed(&team, &keys.key("ada"), "one")?;
    let declared = format!(
        "{CLUSTER}---\napiVersion: drover.dev/v1alpha1\nkind: Source\nmetadata: {{name: team}}\n\
         spec: {{url: {}, may: {{namespaces: ['*']}}, verify: required, keys: [\"{}\"]}}\n",
        team.dir().display(),
        keys.public("ada")?
    );
    fleet.repo.write("drover.yaml", &declared)?;
    // The root source need not be signed.
    fleet.repo.commit("the team must sign")?;
    fleet.start_hub()?;
    fleet.join("a", Backend::Memory)?;
    wait_accepted(&fleet, "team", &first)?;

    team.write("web/web.yaml", &config_map("web", "unsigned"))?;
    let unsigned = team.commit("not signed")?;
    wait_rejected(&fleet, "team", &first, &unsigned, "it is not signed")?;
    // The hub must never see the valid commit on the branch, because it would accept it.
    team.git(&["checkout", "--quiet", "--detach"])?;
    commit_signed(&team, &keys.key("ada"), "two")?;
    let changed = tamper_with_head(&team)?;
    team.git(&["checkout", "--quiet", "-B", "main"])?;
    wait_rejected(&fleet, "team", &first, &changed, "its signature is invalid")?;
    let good = commit_signed(&team, &keys.key("ada"), "three")?;
    wait_accepted(&fleet, "team", &good)
}
