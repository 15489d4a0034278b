//! Polling with one request, against `git http-backend`.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use hub_git::{FetchError, Fetched, Probed};

use crate::common::{Behavior, Host, Mirror, Repo, Request, fetch, fetcher, serve};

async fn accept(mirror: &mut Mirror) -> Probed {
    let commit = fetch(&mirror.source).await.unwrap().commit;
    mirror.source.accepted = Some(commit.clone());
    Probed::Unchanged(Fetched { commit, unchanged: true })
}

async fn probe(mirror: &Mirror) -> Probed {
    fetcher().probe(&mirror.source).await.unwrap()
}

fn served(behavior: Behavior, reference: &str) -> Mirror {
    Mirror::of(&format!("http://{}/.git", serve(behavior)), reference)
}

#[tokio::test]
async fn an_unchanged_repository_costs_one_small_request() {
    let (repo, exchanged) = (Repo::new(), Arc::new(Mutex::new(Vec::new())));
    repo.commit("a", "1");
    (0..50).for_each(|number| drop(repo.git(&["branch", &format!("feature-{number}")])));
    let (root, bytes) = (repo.path().to_owned(), Arc::clone(&exchanged));
    let respond = move |request: &Request| {
        let response = request.run_backend(&root);
        bytes.lock().unwrap().push(request.body.len() + response.len());
        response
    };
    let mut mirror = served(Behavior::Custom(Arc::new(respond)), "main");
    let unchanged = accept(&mut mirror).await;
    exchanged.lock().unwrap().clear();
    assert_eq!(probe(&mirror).await, unchanged);
    let exchanged = exchanged.lock().unwrap();
    assert!(matches!(exchanged[..], [..500]), "{exchanged:?}");
}

#[tokio::test]
async fn anything_but_the_accepted_and_mirrored_head_needs_a_fetch() {
    let repo = Repo::new();
    repo.commit("a", "1");
    let mut mirror = served(Behavior::Host { root: repo.path().to_owned(), host: Host::V2 }, "main");
    assert_eq!(probe(&mirror).await, Probed::NeedsFetch, "there is no mirror");
    accept(&mut mirror).await;
    repo.commit("a", "2");
    assert_eq!(probe(&mirror).await, Probed::NeedsFetch, "the branch has moved");
    fetch(&mirror.source).await.unwrap();
    assert_eq!(probe(&mirror).await, Probed::NeedsFetch, "the head is not accepted");
    assert_eq!(accept(&mut mirror).await, probe(&mirror).await);
    std::fs::remove_dir_all(mirror.git_dir()).unwrap();
    assert_eq!(probe(&mirror).await, Probed::NeedsFetch, "the mirror is gone");
}

#[tokio::test]
async fn a_new_tag_on_the_same_commit_needs_a_fetch() {
    let repo = Repo::new();
    repo.commit("a", "1");
    repo.git(&["tag", "-m", "first", "v1"]);
    let mut mirror = served(Behavior::Host { root: repo.path().to_owned(), host: Host::V2 }, "v1");
    assert_eq!(accept(&mut mirror).await, probe(&mirror).await);
    repo.git(&["tag", "--force", "-m", "second", "v1"]);
    assert_eq!(probe(&mirror).await, Probed::NeedsFetch);
}

#[tokio::test]
async fn it_logs_in_and_leaves_a_refusal_to_the_fetch() {
    let repo = Repo::new();
    repo.commit("a", "1");
    let authorization = Some("Bearer right");
    let mut mirror = served(Behavior::Git { root: repo.path().to_owned(), authorization }, "main");
    mirror.folder(&[("bearerToken", "right")]);
    assert_eq!(accept(&mut mirror).await, probe(&mirror).await);
    mirror.folder(&[("bearerToken", "revoked")]);
    assert_eq!(probe(&mirror).await, Probed::Unanswered);
}

#[tokio::test]
async fn a_server_without_protocol_v2_and_a_deleted_branch_are_left_to_the_fetch() {
    for host in [Host::V0, Host::V2] {
        let repo = Repo::new();
        repo.commit("a", "1");
        let mut mirror = served(Behavior::Host { root: repo.path().to_owned(), host }, "main");
        accept(&mut mirror).await;
        if matches!(host, Host::V2) {
            repo.git(&["branch", "--move", "main", "main-old"]);
        }
        assert_eq!(probe(&mirror).await, Probed::Unanswered, "{host:?}");
    }
}

#[tokio::test]
async fn a_silent_server_is_unreachable() {
    let mirror = served(Behavior::Hang, "main");
    let error = fetcher().deadline(Duration::from_millis(200)).probe(&mirror.source).await.unwrap_err();
    assert!(matches!(error, FetchError::Unreachable { .. }), "{error}");
}

/// The URL of a server that gives every request this status line and these headers, and the count of its requests.
fn refusing(head: &'static str) -> (String, Arc<AtomicUsize>) {
    let requests = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&requests);
    let respond = move |_: &Request| {
        count.fetch_add(1, Ordering::SeqCst);
        format!("HTTP/1.1 {head}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n").into_bytes()
    };
    (format!("http://{}", serve(Behavior::Custom(Arc::new(respond)))), requests)
}

/// Asserts that `error` asks for a pause of `secs`, from a time between `start` and now.
fn assert_pause(error: &FetchError, start: SystemTime, secs: u64) {
    let end = |time: SystemTime| time.duration_since(SystemTime::UNIX_EPOCH).unwrap().as_secs() + secs;
    let expected = end(start)..=end(SystemTime::now());
    let is_expected = |millis: &u64| expected.contains(&(millis / 1_000));
    assert!(
        matches!(error, FetchError::Throttled { until_unix_millis, .. } if is_expected(until_unix_millis)),
        "{error}"
    );
}

#[tokio::test]
async fn a_throttling_host_gets_no_request_for_any_of_its_sources() {
    for (head, secs) in [
        ("429 Slow\r\nRetry-After: 900", 900),
        ("403 Slow\r\nRetry-After: 900", 900),
        ("503 Slow\r\nRetry-After: 900", 900),
        ("429 Slow\r\nRetry-After: 86400", 3_600),
        ("429 Slow", 60),
    ] {
        let ((host, requests), fetcher, start) = (refusing(head), fetcher(), SystemTime::now());
        let [first, mut second] = ["a", "b"].map(|name| Mirror::of(&format!("{host}/{name}.git"), "main"));
        second.folder(&[("bearerToken", "other")]);
        for mirror in [&first, &second] {
            assert_pause(&fetcher.probe(&mirror.source).await.unwrap_err(), start, secs);
            assert_pause(&fetcher.fetch(&mirror.source).await.unwrap_err(), start, secs);
        }
        assert_eq!(requests.load(Ordering::SeqCst), 1, "{head}");
        let elsewhere = Mirror::of(&format!("{}/a.git", refusing("404 No").0), "main");
        assert_eq!(fetcher.probe(&elsewhere.source).await, Ok(Probed::Unanswered));
    }
}

#[tokio::test]
async fn a_throttled_fetch_pauses_the_host_too() {
    let ((host, requests), fetcher, start) = (refusing("429 Slow"), fetcher(), SystemTime::now());
    let mirror = Mirror::of(&format!("{host}/a.git"), "main");
    assert_pause(&fetcher.fetch(&mirror.source).await.unwrap_err(), start, 60);
    assert_pause(&fetcher.probe(&mirror.source).await.unwrap_err(), start, 60);
    assert_eq!(requests.load(Ordering::SeqCst), 1);
}

#[tokio::test]
async fn requests_resume_after_the_pause() {
    let ((host, requests), fetcher) = (refusing("429 Slow\r\nRetry-After: 0"), fetcher());
    let mirror = Mirror::of(&format!("{host}/a.git"), "main");
    for count in 1..=2 {
        fetcher.probe(&mirror.source).await.unwrap_err();
        assert_eq!(requests.load(Ordering::SeqCst), count);
    }
}

#[tokio::test]
async fn an_outage_says_nothing_about_the_protocol() {
    let bad_gateway = Mirror::of(&format!("{}/a.git", refusing("502 Down").0), "main");
    for mirror in [bad_gateway, served(Behavior::Bytes(b""), "main")] {
        assert_eq!(probe(&mirror).await, Probed::NeedsFetch);
    }
}
