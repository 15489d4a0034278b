//! Differences between Git hosts, and rebuilding a mirror on a machine without Git.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fs;

use hub_git::is_descendant;

use crate::common::{Behavior, Host, Mirror, Repo, fetch, fetcher, git, serve, still_reads};

fn mirror_of(repo: &Repo, host: Host) -> Mirror {
    let address = serve(Behavior::Host { root: repo.path().to_owned(), host });
    Mirror::of(&format!("http://{address}/.git"), "main")
}

/// Fetches and accepts a head that must descend from the accepted one.
async fn follow(mirror: &mut Mirror, head: &str) {
    assert_eq!(fetch(&mirror.source).await.unwrap().commit, head);
    still_reads(mirror, head).await;
    if let Some(previous) = mirror.source.accepted.replace(head.to_owned()) {
        assert_eq!(is_descendant(&mirror.source.dir, &previous, head).await, Ok(true));
        still_reads(mirror, &previous).await;
    }
}

fn packs(mirror: &Mirror) -> usize {
    let files = fs::read_dir(mirror.git_dir().join("objects/pack")).unwrap();
    files.flatten().filter(|file| file.path().extension().is_some_and(|extension| extension == "pack")).count()
}

/// Replays pushes for which Git builds a valid thin pack that gix cannot read.
async fn replay_thin_pack_history(host: Host) -> Mirror {
    let repo = Repo::new();
    repo.git(&["fetch", "-q", concat!(env!("CARGO_MANIFEST_DIR"), "/tests/thin-pack/history.bundle"), "main"]);
    let log = repo.git(&["rev-list", "--reverse", "FETCH_HEAD"]);
    let commits: Vec<&str> = log.lines().collect();
    // Git would reuse the bundle's deltas. A small push stores loose objects instead.
    let server = Repo::new();
    server.git(&["config", "receive.denyCurrentBranch", "ignore"]);
    let mut mirror = mirror_of(&server, host);
    for head in [7, 8, 9, 15].map(|index| commits[index]) {
        repo.git(&["push", "-q", server.path().to_str().unwrap(), &format!("{head}:refs/heads/main")]);
        follow(&mut mirror, head).await;
    }
    mirror
}

#[tokio::test]
async fn thin_packs_are_not_requested() {
    for host in [Host::V2, Host::V0] {
        assert_eq!(packs(&replay_thin_pack_history(host).await), 5, "{host:?}: the mirror was rebuilt");
    }
}

#[tokio::test]
async fn an_unreadable_pack_rebuilds_the_mirror() {
    assert_eq!(packs(&replay_thin_pack_history(Host::AlwaysThin).await), 1);
}

#[tokio::test]
async fn protocol_v0_hosts_send_only_the_requested_history() {
    let repo = Repo::new();
    let commits: Vec<String> = (0..70).map(|n| repo.commit("a.yaml", &n.to_string())).collect();
    for host in [Host::V0, Host::V0WithoutDeepenRelative] {
        let mut mirror = mirror_of(&repo, host);
        for (index, depth) in [(60, "1"), (61, "3"), (69, "50")] {
            repo.git(&["update-ref", "refs/heads/main", &commits[index]]);
            follow(&mut mirror, &commits[index]).await;
            assert_eq!(git(&mirror.git_dir(), &["rev-list", "--count", "refs/drover/head"]), depth, "{host:?}");
        }
        assert_eq!(packs(&mirror), 4, "{host:?}: the mirror was rebuilt");
    }
}

#[tokio::test]
async fn a_mirror_is_rebuilt_without_git_and_keeps_the_accepted_commit() {
    let repo = Repo::new();
    let mut mirror = mirror_of(&repo, Host::V2);
    for n in 0..5 {
        follow(&mut mirror, &repo.commit("apps/web/a.yaml", &n.to_string())).await;
    }
    repo.git(&["update-index", "--add", "--cacheinfo", &format!("160000,{},submodule", "1".repeat(40))]);
    repo.git(&["commit", "-q", "-m", "add a submodule"]);
    let accepted = fetch(&mirror.source).await.unwrap().commit;
    mirror.source.accepted = Some(accepted.clone());
    // After this, only the mirror has the accepted commit.
    repo.git(&["update-ref", "-d", "refs/heads/main"]);
    let head = repo.commit("apps/web/a.yaml", "rewritten");
    repo.git(&["reflog", "expire", "--expire=all", "--all"]);
    repo.git(&["gc", "-q", "--prune=now"]);

    let without_git = fetcher().env("PATH", "/nonexistent").mirror_bytes_max(1);
    assert_eq!(without_git.fetch(&mirror.source).await.unwrap().commit, head);
    assert!(packs(&mirror) <= 2, "{} packs", packs(&mirror));
    assert_eq!(git(&mirror.git_dir(), &["show", &format!("{accepted}:apps/web/a.yaml")]), "4");
    git(&mirror.git_dir(), &["fsck", "--full"]);
    assert_eq!(is_descendant(&mirror.source.dir, &accepted, &head).await, Ok(false));
}

#[tokio::test]
async fn a_refused_token_names_the_users_that_bitbucket_requires() {
    let repo = Repo::new();
    let head = repo.commit("a.yaml", "one");
    // x-token-auth:s3cret
    let address = serve(Behavior::Git {
        root: repo.path().to_owned(),
        authorization: Some("Basic eC10b2tlbi1hdXRoOnMzY3JldA=="),
    });
    let mut mirror = Mirror::of(&format!("http://{address}/.git"), "main");
    mirror.folder(&[("token", "s3cret")]);
    let error = fetch(&mirror.source).await.unwrap_err().to_string();
    assert!(error.contains("x-token-auth") && error.contains("x-bitbucket-api-token-auth"), "{error}");
    assert!(!error.contains("s3cret"), "{error}");
    mirror.folder(&[("token", "s3cret"), ("username", "x-token-auth")]);
    follow(&mut mirror, &head).await;
}

#[tokio::test]
async fn an_azure_devops_url_keeps_its_encoded_spaces() {
    let repo = Repo::new();
    let head = repo.commit("a.yaml", "one");
    // The test server does not decode paths.
    repo.git(&["clone", "-q", "--bare", ".", "acme/Web%20Shop/_git/fleet"]);
    let address = serve(Behavior::Host { root: repo.path().to_owned(), host: Host::V0WithoutDeepenRelative });
    follow(&mut Mirror::of(&format!("http://{address}/acme/Web%20Shop/_git/fleet"), "main"), &head).await;
}
