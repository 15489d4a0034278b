//! Committing new images: to local repositories and `git http-backend`. `tests/wire` has the tests with Gitea.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

mod charts;
mod forges;
mod signing;

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use hub_desired::image_updates::{Image, Outcome};
use hub_desired::source::image::TagSelection;
use hub_git::{ImageUpdate, PolicyUpdate, Source, UpdateReport, WriteOptions};

use crate::common::{Behavior, Mirror, Repo, Request, fetcher, git, serve};

fn image(name: &str, tag: &str) -> Image {
    Image {
        name: format!("registry.example/{name}"),
        tag: tag.to_owned(),
        digest: format!("sha256:{:0>64}", tag.replace('.', "")),
    }
}

fn manifest(name: &str, tag: &str) -> String {
    format!("kind: Pod\r\nimage: '{}' # {{\"$imagepolicy\": \"flux-system:{name}\"}}\r\n# the end", image(name, tag))
}

fn policy(name: &str, tag: &str, write: &WriteOptions) -> PolicyUpdate {
    PolicyUpdate {
        name: name.to_owned(),
        chart: None,
        image: Some(image(name, tag)),
        selection: None,
        write: write.clone(),
    }
}

async fn update_all(source: &Source, policies: Vec<PolicyUpdate>) -> UpdateReport {
    fetcher().update_images(&ImageUpdate { source: source.clone(), path: "apps".to_owned(), policies }).await
}

/// Updates the policy `web`.
async fn update(source: &Source, tag: &str, write: &WriteOptions) -> Outcome {
    update_all(source, vec![policy("web", tag, write)]).await.policies["web"].outcome.clone()
}

#[track_caller]
fn assert_fails(outcome: &Outcome, expected: &str) {
    assert!(matches!(outcome, Outcome::Failed { message } if message.contains(expected)), "{outcome:?}");
}

/// A repository that has version 1.0.0 of `web`, and accepts pushes over HTTP.
fn fleet() -> Repo {
    let repo = Repo::new();
    repo.git(&["config", "http.receivepack", "true"]);
    repo.commit("apps/web/pod.yaml", &manifest("web", "1.0.0"));
    repo
}

/// Serves a repository at any path, unless `intercept` responds.
fn server(repo: &Repo, intercept: impl Fn(&Request) -> Option<Vec<u8>> + Send + Sync + 'static) -> String {
    repo.git(&["config", "receive.denyCurrentBranch", "updateInstead"]);
    fs::create_dir(repo.path().join(".git/acme")).unwrap();
    std::os::unix::fs::symlink("..", repo.path().join(".git/acme/fleet.git")).unwrap();
    let root = repo.path().join(".git");
    let respond = move |request: &Request| intercept(request).unwrap_or_else(|| request.run_backend(&root));
    format!("http://{}/acme/fleet.git", serve(Behavior::Custom(Arc::new(respond))))
}

fn response(status: u16, body: &str) -> Vec<u8> {
    format!("HTTP/1.1 {status} X\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{body}", body.len()).into_bytes()
}

fn is_push(request: &Request) -> bool {
    request.path.ends_with("/git-receive-pack")
}

#[tokio::test]
async fn one_commit_changes_only_the_marked_lines_of_the_source() {
    let (repo, direct) = (fleet(), WriteOptions::default());
    repo.write("outside.yaml", &manifest("web", "1.0.0"));
    repo.write("apps/web.yaml", &manifest("db", "1.0.0"));
    repo.write("apps/other.yaml", &manifest("other", "1.0.0"));
    let mac = "\nsops: {mac: 'ENC[AES256_GCM,data:aGk=,iv:aGk=,tag:aGk=,type:str]'}";
    repo.write("apps/secret.yaml", &(manifest("web", "1.0.0") + mac));
    std::os::unix::fs::symlink(manifest("web", "1.0.0"), repo.path().join("apps/link.yaml")).unwrap();
    let before = repo.commit("apps/notes.txt", &manifest("web", "1.0.0"));
    let mirror = Mirror::of(repo.path().to_str().unwrap(), "HEAD");
    let policies = ["web", "db", "unmarked"].map(|name| policy(name, "1.1.0", &direct)).to_vec();

    repo.write("outside.yaml", "uncommitted");
    assert_fails(&update(&mirror.source, "1.1.0", &direct).await, "commit or stash");
    repo.git(&["checkout", "-q", "."]);
    let report = update_all(&mirror.source, policies).await;
    let web = &report.policies["web"];
    assert_eq!(web.outcome, Outcome::Committed { commit: repo.head() });
    assert_eq!(report.policies["unmarked"].outcome, Outcome::NoMarkers);
    let current: Vec<_> = web.current.iter().map(|value| (&*value.path, value.line, value.tag.as_deref())).collect();
    assert_eq!(current, [("web/pod.yaml", 2, Some("1.1.0"))]);
    assert!(web.problems[0].to_string().starts_with("secret.yaml:2: the file is encrypted"), "{web:?}");
    assert!(report.problems[0].to_string().starts_with("other.yaml:2: the source has no ImagePolicy"), "{report:?}");
    assert_eq!(repo.git(&["diff", "--name-only", &before, "HEAD"]), "apps/web.yaml\napps/web/pod.yaml");
    assert_eq!(fs::read_to_string(repo.path().join("apps/web/pod.yaml")).unwrap(), manifest("web", "1.1.0"));
    assert_eq!(
        repo.git(&["log", "--format=%an <%ae> %s%n%(trailers:key=Drover-Image,valueonly)", &format!("{before}..")]),
        format!(
            "Drover <drover@localhost> Update db to 1.1.0, web to 1.1.0\ndb {}\nweb {}",
            image("db", "1.1.0"),
            image("web", "1.1.0")
        )
    );
    repo.git(&["fsck", "--strict"]);
    assert_eq!(update(&mirror.source, "1.1.0", &direct).await, Outcome::Current);

    let selection = Some(TagSelection { semver: Some("1.x".to_owned()), ..TagSelection::default() });
    let report = update_all(&mirror.source, vec![PolicyUpdate { selection, ..policy("web", "1.0.5", &direct) }]).await;
    assert_eq!(
        report.policies["web"].outcome,
        Outcome::Ahead { path: "web/pod.yaml".into(), line: 2, tag: "1.1.0".into() }
    );
    assert_fails(&update(&mirror.source, "1\nkind: Job", &direct).await, "not a valid image");
    repo.git(&["tag", "-a", "-m", "release", "v1"]);
    for pinned in ["v1", &repo.head()] {
        let source = Source { reference: pinned.to_owned(), ..mirror.source.clone() };
        assert_fails(&update(&source, "1.2.0", &direct).await, "which is not a branch");
    }
}

#[tokio::test]
async fn a_reverted_image_is_skipped_and_a_newer_one_is_not() {
    let (repo, direct) = (fleet(), WriteOptions::default());
    let url = server(&repo, |_| None);
    // Every call has an empty mirror, like a new leader.
    let update = async |tag| update(&Mirror::of(&url, "main").source, tag, &direct).await;
    repo.git(&["branch", "colleague"]);
    assert_eq!(update("1.1.0").await, Outcome::Committed { commit: repo.head() });
    repo.git(&["revert", "--no-edit", "HEAD"]);
    let reverted = Outcome::Reverted { commit: repo.head() };
    // A colleague's `git pull` puts both commits behind a second parent.
    repo.git(&["checkout", "-q", "colleague"]);
    repo.git(&["mv", "apps/web", "apps/shop"]);
    repo.git(&["commit", "-q", "-m", "move"]);
    repo.git(&["merge", "-q", "--no-edit", "main"]);
    repo.git(&["checkout", "-q", "-B", "main"]);
    assert_eq!(update("1.1.0").await, reverted);

    assert_eq!(update("1.2.0").await, Outcome::Committed { commit: repo.head() });
    assert_eq!(update("1.1.0").await, reverted);
    // As after a squash merge, no message tells that Drover wrote the image.
    repo.git(&["commit", "-q", "--amend", "-m", "squashed"]);
    let edited = repo.commit("apps/shop/pod.yaml", &manifest("web", "1.0.0"));
    assert_eq!(update("1.2.0").await, Outcome::Reverted { commit: edited });
    // An image that a person restored, and that Drover itself replaced, can return.
    repo.git(&["revert", "--no-edit", "HEAD"]);
    for tag in ["1.3.0", "1.2.0"] {
        assert_eq!(update(tag).await, Outcome::Committed { commit: repo.head() });
    }
}

#[tokio::test]
async fn merging_an_old_branch_neither_hides_nor_causes_a_revert() {
    let (repo, direct) = (fleet(), WriteOptions::default());
    let mirror = Mirror::main(&repo);
    let commit_on = |branch: &str, path: &str, text: &str| {
        repo.git(&["checkout", "-q", branch]);
        let commit = repo.commit(path, text);
        repo.git(&["checkout", "-q", "main"]);
        repo.git(&["merge", "-q", "--no-ff", "--no-edit", branch]);
        commit
    };
    repo.commit("apps/job.yaml", &manifest("web", "1.0.0"));
    repo.git(&["branch", "oldest"]);
    assert_eq!(update(&mirror.source, "1.1.0", &direct).await, Outcome::Committed { commit: repo.head() });
    repo.git(&["branch", "revert"]);
    let commit = commit_on("revert", "apps/job.yaml", &manifest("web", "1.0.0"));
    commit_on("oldest", "apps/a.yaml", "a: 1");
    assert_eq!(update(&mirror.source, "1.1.0", &direct).await, Outcome::Reverted { commit });

    assert_eq!(update(&mirror.source, "1.2.0", &direct).await, Outcome::Committed { commit: repo.head() });
    repo.git(&["branch", "old"]);
    assert_eq!(update(&mirror.source, "1.3.0", &direct).await, Outcome::Committed { commit: repo.head() });
    commit_on("old", "apps/b.yaml", "a: 1");
    assert_eq!(update(&mirror.source, "1.2.0", &direct).await, Outcome::Committed { commit: repo.head() });
}

#[tokio::test]
async fn a_revert_counts_within_the_fetched_history() {
    let (repo, direct) = (fleet(), WriteOptions::default());
    let mirror = Mirror::of(&server(&repo, |_| None), "main");
    repo.commit("apps/web/pod.yaml", &manifest("web", "1.1.0"));
    let reverted = repo.commit("apps/web/pod.yaml", &manifest("web", "1.0.0"));
    let add_commits = |count: u32| {
        let commit = "commit refs/heads/main\ncommitter Ada <ada@example.com> 4000000000 +0000\ndata 1\nx\n";
        let stream = repo.path().join(".git/stream");
        fs::write(&stream, format!("{commit}from {}\n{}", repo.head(), commit.repeat(count as usize - 1))).unwrap();
        let mut import = std::process::Command::new("git");
        import.args(["fast-import", "--quiet"]).current_dir(repo.path()).stdin(fs::File::open(stream).unwrap());
        assert!(import.status().unwrap().success());
    };
    add_commits(hub_git::limits::IMAGE_HISTORY_COMMITS_MAX - 1);
    assert_eq!(update(&mirror.source, "1.1.0", &direct).await, Outcome::Reverted { commit: reverted });
    add_commits(1);
    for tag in ["1.1.0", "1.2.0"] {
        assert_eq!(update(&mirror.source, tag, &direct).await, Outcome::Committed { commit: repo.head() });
    }
}

#[tokio::test]
async fn a_racing_push_or_a_lost_reply_causes_no_lost_or_duplicate_commit() {
    let (repo, colleague, direct) = (fleet(), Repo::new(), WriteOptions::default());
    let (origin, pushes) = (repo.path().to_owned(), AtomicUsize::new(0));
    let url = server(&repo, move |request| {
        // The colleague pushes between Drover's handshake and its pack.
        match is_push(request).then(|| pushes.fetch_add(1, Ordering::SeqCst))? {
            2 => return None,
            3 => return Some(request.run_backend(&origin.join(".git"))[..0].to_vec()),
            number => {
                colleague.git(&["pull", "-q", origin.to_str().unwrap(), "main"]);
                colleague.commit(&format!("apps/{number}.yaml"), "a: 1");
                colleague.git(&["push", "-q", origin.to_str().unwrap(), "main"]);
            }
        }
        None
    });
    // Git would update the work tree even for a push that then loses the race.
    repo.git(&["checkout", "-q", "--detach"]);
    let log = || repo.git(&["log", "--reverse", "--format=%s", "main"]);
    let mirror = Mirror::of(&url, "main");
    let outcome = update(&mirror.source, "1.1.0", &direct).await;
    assert_eq!(outcome, Outcome::Committed { commit: repo.git(&["rev-parse", "main"]) });
    assert!(log().ends_with("pod.yaml\nwrite apps/0.yaml\nwrite apps/1.yaml\nUpdate web to 1.1.0"), "{}", log());

    assert!(matches!(update(&mirror.source, "1.2.0", &direct).await, Outcome::Failed { .. }));
    assert_eq!(update(&Mirror::of(&url, "main").source, "1.2.0", &direct).await, Outcome::Current);
    assert!(log().ends_with("Update web to 1.1.0\nUpdate web to 1.2.0"), "{}", log());

    assert_fails(&update(&mirror.source, "1.3.0", &direct).await, "in 5 attempts");
    assert_eq!(git(repo.path(), &["rev-list", "--count", "main"]), "10");
}

#[tokio::test]
async fn a_read_only_token_fails_and_still_reports_the_current_image() {
    let repo = fleet();
    let deny = |request: &Request| request.query.contains("receive-pack").then(|| response(403, ""));
    let mut mirror = Mirror::of(&server(&repo, deny), "main");
    mirror.credentials("s3cret");
    let report = update_all(&mirror.source, vec![policy("web", "1.1.0", &WriteOptions::default())]).await;
    assert_fails(&report.policies["web"].outcome, "denied write access");
    assert_eq!(report.policies["web"].current[0].tag.as_deref(), Some("1.0.0"));
}

#[tokio::test]
async fn a_branch_keeps_the_changes_of_people_and_stays_mergeable() {
    let repo = fleet();
    repo.commit("apps/db.yaml", &manifest("db", "1.0.0"));
    let (mirror, write) = (
        Mirror::of(&server(&repo, |_| None), "main"),
        WriteOptions { branch: Some("images".into()), ..WriteOptions::default() },
    );
    let propose = async |web: &str, db: Option<&str>| {
        let db = PolicyUpdate { image: db.map(|tag| image("db", tag)), ..policy("db", "", &write) };
        update_all(&mirror.source, vec![policy("web", web, &write), db]).await.policies["web"].outcome.clone()
    };
    let tip = || Outcome::Proposed {
        branch: "images".into(),
        commit: repo.git(&["rev-parse", "images"]),
        pull_request: None,
    };
    let on_branch = |path: &str, text: &str| {
        repo.git(&["checkout", "-q", "images"]);
        let commit = repo.commit(path, text);
        repo.git(&["checkout", "-q", "main"]);
        commit
    };
    assert_eq!(propose("1.1.0", Some("2.0.0")).await, tip());
    let first = tip();
    repo.commit("apps/unrelated.yaml", "a: 1");
    assert_eq!(propose("1.1.0", Some("2.0.0")).await, first);

    on_branch("migrations/1.sql", "select 1");
    repo.commit("apps/web/pod.yaml", &manifest("web", "1.0.0").replace("Pod", "Job"));
    // The registry of db is unreachable now.
    assert_eq!(propose("1.2.0", None).await, tip());
    assert_eq!(
        repo.git(&["diff", "--name-only", "main", "images"]),
        "apps/db.yaml\napps/web/pod.yaml\nmigrations/1.sql"
    );
    repo.git(&["merge", "-q", "--squash", "images"]);
    repo.git(&["commit", "-q", "-m", "squashed"]);
    assert_eq!(propose("1.2.0", None).await, Outcome::Current);

    assert_eq!(propose("1.3.0", None).await, tip());
    repo.git(&["merge", "-q", "--no-ff", "--no-edit", "images"]);
    assert_eq!(repo.git(&["show", "main:apps/web/pod.yaml"]), manifest("web", "1.3.0").replace("Pod", "Job"));
    // A new mirror gets the merged branch's commits with the tracked one.
    fs::remove_dir_all(&mirror.source.dir).unwrap();
    assert_eq!(propose("1.4.0", None).await, tip());
    assert_eq!(repo.git(&["rev-parse", "images^@"]), repo.head());

    let commit = on_branch("apps/web/pod.yaml", &manifest("web", "1.3.0").replace("Pod", "Job"));
    assert_eq!(propose("1.4.0", None).await, Outcome::Reverted { commit });
    on_branch("migrations/1.sql", "select 2");
    repo.commit("migrations/1.sql", "select 3");
    assert_fails(&propose("1.5.0", None).await, "migrations/1.sql was changed both");
    let rival = policy("db", "3.0.0", &WriteOptions { author_name: Some("Other".into()), ..write.clone() });
    let report = update_all(&mirror.source, vec![policy("web", "1.3.0", &write), rival]).await;
    assert_fails(&report.policies["db"].outcome, "same branch");
    repo.git(&["fsck", "--strict"]);
}
