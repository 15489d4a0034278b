//! Remote sources: credentials, shallow history and invalid responses.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

use crate::common;

use std::io::Write as _;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use common::{Behavior, CHILD, Mirror, Repo, child_args, fetch, fetcher, serve};
use hub_git::{FetchError, is_descendant, read};

/// `x-access-token:s3cret` and `me:s3cret`.
const TOKEN: &str = "Basic eC1hY2Nlc3MtdG9rZW46czNjcmV0";
const USER: &str = "Basic bWU6czNjcmV0";

fn git(repo: &Repo, authorization: Option<&'static str>) -> Behavior {
    Behavior::Git { root: repo.path().to_owned(), authorization }
}

fn over_http(behavior: Behavior) -> Mirror {
    Mirror::of(&format!("http://{}/.git", serve(behavior)), "main")
}

#[tokio::test]
async fn a_branch_is_followed_over_http() {
    let repo = Repo::new();
    let first = repo.commit("a.yaml", "one");
    let mirror = over_http(git(&repo, None));
    let fetched = fetch(&mirror.source).await.unwrap();
    assert_eq!((fetched.commit, fetched.unchanged), (first.clone(), false));
    assert!(fetch(&mirror.source).await.unwrap().unchanged);
    let second = repo.commit("a.yaml", "two");
    assert_eq!(fetch(&mirror.source).await.unwrap().commit, second);
    let tree = read(&mirror.source.dir, &second, "", |_, _| true).await.unwrap();
    assert_eq!(tree.snapshot.read("a.yaml").map(|b| b.to_vec()), Some(b"two".to_vec()));
    assert_eq!(is_descendant(&mirror.source.dir, &first, &second).await, Ok(true));

    let mut by_id = Mirror::of(&mirror.source.url, &first);
    assert_eq!(fetch(&by_id.source).await.unwrap().commit, first);
    by_id.source.reference = "absent".to_owned();
    let error = fetch(&by_id.source).await.unwrap_err().to_string();
    assert!(error.ends_with("existing branches include main"), "{error}");
    let nowhere = Mirror::of(&mirror.source.url.replace(".git", "absent"), "main");
    assert!(matches!(fetch(&nowhere.source).await, Err(FetchError::NotARepository { .. })));
}

#[tokio::test]
async fn a_token_is_needed_and_never_shown() {
    let repo = Repo::new();
    let head = repo.commit("a.yaml", "one");
    for (authorization, good, bad) in [(TOKEN, "s3cret\n", "wr0ng"), (USER, "me:s3cret", "you:s3cret")] {
        let mut mirror = over_http(git(&repo, Some(authorization)));
        let none = fetch(&mirror.source).await.unwrap_err();
        assert!(matches!(none, FetchError::AccessDenied { .. }) && none.to_string().contains("add a token"), "{none}");
        mirror.credentials(bad);
        let wrong = fetch(&mirror.source).await.unwrap_err();
        assert!(matches!(wrong, FetchError::AccessDenied { .. }), "{wrong}");
        assert!(!wrong.to_string().contains("wr0ng") && !wrong.to_string().contains("s3cret"), "{wrong}");
        mirror.credentials(good);
        assert_eq!(fetch(&mirror.source).await.unwrap().commit, head);
    }
}

#[tokio::test]
async fn history_is_fetched_only_as_far_as_it_is_needed() {
    let repo = Repo::new();
    let mut commits = Vec::new();
    for n in 0..130 {
        commits.push(repo.commit("a.yaml", &n.to_string()));
    }
    let behavior = git(&repo, None);
    let mut mirror = over_http(behavior.clone());
    let head = fetch(&mirror.source).await.unwrap().commit;
    assert!(mirror.git_dir().join("shallow").exists(), "the first fetch is shallow");
    assert_eq!(count(&mirror), 1);
    let unknown = is_descendant(&mirror.source.dir, &commits[100], &head).await;
    assert!(unknown.is_err(), "{unknown:?}");

    mirror.source.accepted = Some(commits[100].clone());
    assert!(fetch(&mirror.source).await.unwrap().unchanged);
    assert_eq!(is_descendant(&mirror.source.dir, &commits[100], &head).await, Ok(true));
    assert!(count(&mirror) < 130, "{} commits", count(&mirror));

    mirror.source.accepted = Some(commits[0].clone());
    fetch(&mirror.source).await.unwrap();
    assert_eq!(is_descendant(&mirror.source.dir, &commits[0], &head).await, Ok(true));

    repo.git(&["reset", "-q", "--hard", &commits[90]]);
    let rewound = repo.commit("a.yaml", "rewound");
    let mut fresh = over_http(behavior);
    fresh.source.accepted = Some(head.clone());
    assert_eq!(fetch(&fresh.source).await.unwrap().commit, rewound);
    assert_eq!(is_descendant(&fresh.source.dir, &head, &rewound).await, Ok(false));
    let kept = read(&fresh.source.dir, &head, "", |_, _| true).await;
    assert!(kept.is_ok(), "the accepted commit is fetched too");
    fresh.source.accepted = Some("0123456789012345678901234567890123456789".to_owned());
    assert_eq!(fetch(&fresh.source).await.unwrap().commit, rewound);
    mirror.source.accepted = Some(head.clone());
    assert_eq!(fetch(&mirror.source).await.unwrap().commit, rewound);
    assert_eq!(is_descendant(&mirror.source.dir, &head, &rewound).await, Ok(false));
}

/// A server that no longer has the old head shares nothing with the mirror, and would send its whole history.
#[tokio::test]
async fn a_force_push_does_not_fetch_the_whole_history() {
    let repo = Repo::new();
    // More commits than the first search depth.
    for n in 0..200 {
        repo.commit("a.yaml", &n.to_string());
    }
    let mut mirror = over_http(git(&repo, None));
    let old = fetch(&mirror.source).await.unwrap().commit;
    for text in ["amended", "once more"] {
        repo.write("a.yaml", text);
        repo.git(&["commit", "-q", "-a", "--amend", "-m", "amended"]);
        repo.git(&["reflog", "expire", "--expire=all", "--all"]);
        repo.git(&["gc", "-q", "--prune=now"]);
        assert_eq!(fetch(&mirror.source).await.unwrap().commit, repo.head());
        assert!(count(&mirror) < 10, "{} commits", count(&mirror));
    }
    // With an accepted head, history is fetched until ancestry is known.
    mirror.source.accepted = Some(old.clone());
    assert_eq!(fetch(&mirror.source).await.unwrap().commit, repo.head());
    assert_eq!(is_descendant(&mirror.source.dir, &old, &repo.head()).await, Ok(false));
}

/// The initial depth covers a merge or a few commits, so no deepening is needed.
#[tokio::test]
async fn an_ordinary_push_needs_one_fetch() {
    let repo = Repo::new();
    for n in 0..20 {
        repo.commit("a.yaml", &n.to_string());
    }
    let mut mirror = over_http(git(&repo, None));
    for n in 0..3 {
        let old = fetch(&mirror.source).await.unwrap().commit;
        mirror.source.accepted = Some(old.clone());
        repo.git(&["checkout", "-q", "-B", "topic"]);
        repo.commit("b.yaml", &n.to_string());
        repo.git(&["checkout", "-q", "main"]);
        repo.git(&["merge", "-q", "--no-ff", "--no-edit", "topic"]);
        assert_eq!(fetch(&mirror.source).await.unwrap().commit, repo.head());
        assert_eq!(is_descendant(&mirror.source.dir, &old, &repo.head()).await, Ok(true));
        assert!(count(&mirror) < 12, "{} commits", count(&mirror));
    }
}

/// Counts the commits in a mirror.
fn count(mirror: &Mirror) -> usize {
    common::git(&mirror.git_dir(), &["rev-list", "--count", "refs/drover/head"]).parse().unwrap()
}

#[tokio::test]
async fn a_hanging_server_times_out_and_the_next_fetch_works() {
    let mirror = over_http(Behavior::Hang);
    let start = Instant::now();
    let error = fetcher().deadline(Duration::from_millis(700)).fetch(&mirror.source).await.unwrap_err();
    assert!(matches!(error, FetchError::TimedOut { .. }), "{error}");
    assert!(start.elapsed() < Duration::from_secs(20));

    let repo = Repo::new();
    let head = repo.commit("a.yaml", "one");
    let mut mirror = mirror;
    mirror.source.url = over_http(git(&repo, None)).source.url;
    assert_eq!(fetch(&mirror.source).await.unwrap().commit, head);
}

#[tokio::test]
async fn invalid_responses_give_clean_errors() {
    let responses: [&[u8]; 7] = [
        b"",
        b"\x00\xff\xfe garbage",
        b"HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n<html>hello</html>",
        b"HTTP/1.1 500 No\r\nContent-Length: 0\r\nConnection: close\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nContent-Type: application/x-git-upload-pack-advertisement\r\nConnection: close\r\n\r\nzzzz",
        b"HTTP/1.1 200 OK\r\nContent-Type: application/x-git-upload-pack-advertisement\r\nConnection: close\r\n\r\n001e# service=git-upload-pack\n0000000eversion 2\nffffx",
        b"HTTP/1.1 200 OK\r\nContent-Type: application/x-git-upload-pack-advertisement\r\nContent-Length: 900\r\nConnection: close\r\n\r\n001e# service=git-upload-pack\n0000",
    ];
    for behavior in responses {
        let mirror = over_http(Behavior::Bytes(behavior));
        let error = fetcher().deadline(Duration::from_secs(60)).fetch(&mirror.source).await.unwrap_err();
        let text = error.to_string();
        assert!(text.contains(&mirror.source.url), "{text}");
        assert!(!matches!(error, FetchError::TimedOut { .. } | FetchError::AccessDenied { .. }), "{text}");
    }
    // Nothing listens on the port of a closed listener.
    let closed = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let error = fetch(&Mirror::of(&format!("http://{closed}/x"), "main").source).await.unwrap_err();
    assert!(matches!(error, FetchError::Unreachable { .. }), "{error}");
}

#[tokio::test]
async fn reports_a_crashed_child() {
    let mirror = over_http(Behavior::Hang);
    let dies = hub_git::Fetcher::new("/bin/sh", ["-c", "echo broken >&2; exit 7"]);
    let error = dies.fetch(&mirror.source).await.unwrap_err().to_string();
    assert!(error.contains("broken") && error.contains('7'), "{error}");
}

#[test]
fn the_child_exits_with_its_parent() {
    let mirror = over_http(Behavior::Hang);
    std::fs::create_dir_all(&mirror.source.dir).unwrap();
    let mut child = Command::new(std::env::current_exe().unwrap())
        .args(child_args())
        .env(CHILD, "1")
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    let mut stdin = child.stdin.take().unwrap();
    let request = format!(
        r#"{{"source":{{"url":"{}","reference":"main","dir":"{}","credentials":null,"signers":null,"accepted":null}},"limits":{{"fetch_bytes_max":1000,"memory_bytes_max":1000000000,"deadline_millis":60000,"mirror_bytes_max":1000,"mirror_packs_max":1}},"private":null}}"#,
        mirror.source.url,
        mirror.source.dir.display()
    );
    writeln!(stdin, "{request}").unwrap();
    // Closing stdin imitates the parent being killed.
    drop(stdin);
    assert_eq!(child.wait().unwrap().code(), Some(3));
}
