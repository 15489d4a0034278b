//! A chart's version and its pin change together, on the tracked branch and on a proposal's branch.

use hub_desired::desired::lock::{Lock, Locked, Origin};
use hub_desired::image_updates::{Image, Outcome};
use hub_git::{PolicyUpdate, WriteOptions};
use proto_model::Digest;

use super::{assert_fails, fleet, policy, update_all};
use crate::common::{Mirror, Repo};

const URL: &str = "https://c.example";
const LOCK: &str = "apps/drover.lock";

/// `NAME VERSION`, and a third word for other content.
fn pin(text: &str) -> Locked {
    let words: Vec<&str> = text.split(' ').collect();
    let origin = Origin { repo: Some(URL.into()), oci: None, chart: words[0].into(), version: words[1].into() };
    Locked { origin, digest: Digest::of(text.as_bytes()), resolved: None }
}

fn lock(pins: &[&str]) -> String {
    Lock { charts: pins.iter().copied().map(pin).collect(), ..Lock::default() }.write()
}

#[track_caller]
fn assert_pins(repo: &Repo, branch: &str, pins: &[&str]) {
    assert_eq!(repo.git(&["show", &format!("{branch}:{LOCK}")]), lock(pins).trim());
}

fn chart(text: &str, write: &WriteOptions) -> PolicyUpdate {
    let Locked { origin: Origin { chart: name, version: tag, .. }, digest, .. } = pin(text);
    let image = Image { name: format!("{URL}/{name}"), tag, digest: format!("sha256:{digest}") };
    PolicyUpdate { name, chart: Some(image.name.clone()), image: Some(image), selection: None, write: write.clone() }
}

fn kustomization(version: &str) -> String {
    format!("helmCharts:\n- name: db\n  repo: {URL}\n  version: {version} # {{\"$imagepolicy\": \"db\"}}")
}

#[tokio::test]
async fn keeps_the_pins_that_others_use_and_never_replaces_a_digest() {
    let (repo, direct) = (fleet(), WriteOptions::default());
    let mirror = Mirror::main(&repo);
    let update =
        async |text: &str| update_all(&mirror.source, vec![chart(text, &direct)]).await.policies["db"].outcome.clone();
    repo.write("apps/drover.vendor/base/kustomization.yaml", &kustomization("1.0.0"));
    repo.commit("apps/kustomization.yaml", &kustomization("1.0.0"));
    assert_fails(&update("db 1.1.0").await, "has no drover.lock");
    repo.commit(LOCK, &lock(&[]));
    let report = update_all(&mirror.source, vec![chart("db 1.1.0", &direct), policy("web", "1.1.0", &direct)]).await;
    assert_fails(&report.policies["db"].outcome, "kustomization.yaml:4: version 1.0.0 is not pinned");
    assert_eq!(report.policies["web"].outcome, Outcome::Committed { commit: repo.head() });

    repo.commit(LOCK, &lock(&["db 1.0.0", "db 1.x", "other 1.0.0"]));
    for new in ["db 1.1.0", "db 1.2.0"] {
        assert_eq!(update(new).await, Outcome::Committed { commit: repo.head() });
        assert_pins(&repo, "main", &["db 1.0.0", new, "db 1.x", "other 1.0.0"]);
        assert_eq!(repo.git(&["diff", "--name-only", "HEAD~"]), "apps/drover.lock\napps/kustomization.yaml");
    }
    let before = repo.head();
    assert_fails(&update("db 1.2.0 again").await, "1.2.0 was overwritten");
    assert_fails(&update("db v1.2.0").await, "v1.2.0 was overwritten");
    assert_eq!((update("db 1.2.0+2").await, repo.head()), (Outcome::Current, before));
    repo.git(&["revert", "--no-edit", "HEAD"]);
    let commit = repo.head();
    assert_eq!(update("db 1.2.0 again").await, Outcome::Reverted { commit });
}

#[tokio::test]
async fn a_branch_merges_the_lock_pin_by_pin() {
    let (repo, write) = (fleet(), WriteOptions { branch: Some("charts".into()), ..WriteOptions::default() });
    let mirror = Mirror::main(&repo);
    let propose = async |text: &str| update_all(&mirror.source, vec![chart(text, &write)]).await.policies["db"].clone();
    let on_branch = |pins: &[&str]| {
        repo.git(&["checkout", "-q", "charts"]);
        repo.commit(LOCK, &lock(pins));
        repo.git(&["checkout", "-q", "main"]);
    };
    repo.write("apps/kustomization.yaml", &kustomization("1.0.0"));
    repo.commit(LOCK, &lock(&["db 1.0.0"]));
    let first = propose("db 1.1.0").await;
    assert_pins(&repo, "charts", &["db 1.1.0"]);
    let overwritten = propose("db 1.1.0 again").await;
    assert_eq!(overwritten.outcome, first.outcome);
    assert!(overwritten.problems[0].message.contains("`drover lock --update` on branch charts"), "{overwritten:?}");

    on_branch(&["db 1.1.0 again", "mine 1.0.0"]);
    repo.commit(LOCK, &lock(&["db 1.0.0", "theirs 1.0.0"]));
    assert_eq!(propose("db 1.1.0 again").await.problems, []);
    assert_pins(&repo, "charts", &["db 1.1.0 again", "mine 1.0.0", "theirs 1.0.0"]);
    propose("db 1.2.0").await;
    repo.git(&["merge", "-q", "--squash", "charts"]);
    repo.git(&["commit", "-q", "-m", "squashed"]);
    assert_pins(&repo, "main", &["db 1.2.0", "mine 1.0.0", "theirs 1.0.0"]);
    propose("db 1.3.0").await;
    assert_pins(&repo, "charts", &["db 1.3.0", "mine 1.0.0", "theirs 1.0.0"]);

    // A new bundle needs the pin that the branch has removed.
    repo.commit("apps/Chart.yaml", &format!("dependencies: [{{name: db, repository: '{URL}', version: 1.2.0}}]"));
    propose("db 1.3.0").await;
    assert_pins(&repo, "charts", &["db 1.2.0", "db 1.3.0", "mine 1.0.0", "theirs 1.0.0"]);
    // Without its policy, the chart leaves the proposal with both its version and its pin.
    update_all(&mirror.source, vec![policy("web", "1.1.0", &write)]).await;
    assert_eq!(repo.git(&["diff", "--name-only", "main", "charts"]), "apps/web/pod.yaml");

    on_branch(&["db 1.2.0", "mine 1.0.0 one"]);
    repo.commit(LOCK, &lock(&["db 1.2.0", "mine 1.0.0 another"]));
    assert_fails(&propose("db 1.4.0").await.outcome, "apps/drover.lock was changed both");
    repo.git(&["fsck", "--strict"]);
}
