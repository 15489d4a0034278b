//! Tests how a Secret that spokes decrypt moves through waves, with the real sops and in-memory clusters.

use std::fs;

use anyhow::Result;
use tests_tools::fleet::{Fleet, bundle, wait_for_value};
use tests_tools::sops::{self, AgeKey};

const DECLARATIONS: &str = "\
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: canary, labels: {canary: 'true'}}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: store}
---
apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {name: waves}
spec: {waves: [{name: canary, selector: {matchLabels: {canary: 'true'}}}, {name: rest}]}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: login}
spec: {path: login, rollout: waves, namespace: shop, targets: [{selector: {}}]}
";

fn commit_password(fleet: &Fleet, password: &str, key: &AgeKey) -> Result<String> {
    let secret =
        format!("apiVersion: v1\nkind: Secret\nmetadata: {{name: login}}\nstringData: {{password: {password}}}\n");
    fleet.repo.write("login/secret.yaml", &sops::encrypt_secrets(&secret, &key.recipient)?)?;
    fleet.repo.commit("Change the password")
}

#[test]
#[ignore = "needs sops"]
fn secret_for_a_missing_key_stops_at_the_canary_until_the_key_arrives() -> Result<()> {
    let (mut fleet, old, new) = (Fleet::new()?, AgeKey::generate()?, AgeKey::generate()?);
    let key_file = fleet.dir().join("shared.agekey");
    fs::write(&key_file, &old.file)?;
    fleet.spoke_args(&["--age-key-file", &key_file.to_string_lossy()]);
    fleet.repo.write("drover.yaml", DECLARATIONS)?;
    let first = commit_password(&fleet, "one", &old)?;
    fleet.start_hub()?;
    fleet.join_all(&["canary", "store"])?;
    let before = fleet.wait_settled(&first)?;

    let second = commit_password(&fleet, "two", &new)?;
    let stopped = fleet.wait("the rollout to stop at the canary", |status| {
        bundle(status, "store", "main/login").is_some_and(|one| one["hold"]["kind"] == "failed")
    })?;
    let variant = |status| bundle(status, "store", "main/login").map(|one| &one["variant"]);
    assert_eq!(variant(&stopped), variant(&before));

    let staged = fleet.dir().join("staged.agekey");
    fs::write(&staged, format!("{}\n{}", old.file, new.file))?;
    fs::rename(staged, key_file)?;
    fleet.wait("the canary to recover by itself", |status| {
        bundle(status, "canary", "main/login").is_some_and(|one| one["sync"] == "Applied")
    })?;
    let recipients = || fleet.drover(&["secret", "recipients", "-o", "json"]);
    wait_for_value("both spokes to have the key", recipients, |text| text.matches(&new.recipient).count() == 2)?;
    fleet.drover(&["rollout", "retry", "login"])?;
    let after = fleet.wait_settled(&second)?;
    assert_ne!(variant(&after), variant(&before));
    let list = || fleet.drover(&["rollout", "list"]);
    wait_for_value("the rollout to succeed", list, |text| text.contains("succeeded")).map(drop)
}
