//! Misbehaving servers and repositories. Each gives a clear error, and earlier commits stay readable.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

use crate::common;

use std::ffi::OsStr;
use std::io::Write as _;
use std::os::unix::ffi::OsStrExt as _;
use std::process::{Command, Stdio};
use std::time::Duration;

use common::{Behavior, Fault, Mirror, Repo, fetch, fetcher, git, serve, still_reads};
use hub_desired::source::tree::Mode;
use hub_git::limits;
use hub_git::{FetchError, ReadError, fill, is_descendant, read};

/// A mirror with one good commit, whose server is then replaced by a faulty one.
struct Fixture {
    repo: Repo,
    mirror: Mirror,
    good: String,
}

impl Fixture {
    async fn new() -> Self {
        let repo = Repo::new();
        let good = repo.commit("a.yaml", "good");
        let behavior = Behavior::Git { root: repo.path().to_owned(), authorization: None };
        let mut mirror = Mirror::of(&format!("http://{}/.git", serve(behavior)), "main");
        assert_eq!(fetch(&mirror.source).await.unwrap().commit, good);
        mirror.source.accepted = Some(good.clone());
        repo.commit("a.yaml", &"bad ".repeat(50_000));
        Self { repo, mirror, good }
    }

    /// Points the source at a new server.
    fn switch_server(&mut self, behavior: Behavior) {
        self.mirror.source.url = format!("http://{}/.git", serve(behavior));
    }

    /// Serves the same repository, but fails when the pack is requested.
    fn inject_fault(&mut self, fault: Fault) {
        self.switch_server(Behavior::Faulty { root: self.repo.path().to_owned(), fault });
    }

    /// Returns the fetch error, after checking that the good commit stays readable and that a healthy server recovers.
    async fn error(mut self, deadline: Duration) -> FetchError {
        let error = fetcher().deadline(deadline).fetch(&self.mirror.source).await.unwrap_err();
        assert!(error.to_string().contains(&self.mirror.source.url), "{error}");
        still_reads(&self.mirror, &self.good).await;
        self.switch_server(Behavior::Git { root: self.repo.path().to_owned(), authorization: None });
        assert_eq!(fetch(&self.mirror.source).await.unwrap().commit, self.repo.head());
        still_reads(&self.mirror, &self.repo.head()).await;
        error
    }
}

const LONG: Duration = Duration::from_secs(60);

#[tokio::test]
async fn a_git_server_that_hangs() {
    for fault in [None, Some(Fault::Hang)] {
        let mut fixture = Fixture::new().await;
        match fault {
            None => fixture.switch_server(Behavior::Hang),
            Some(fault) => fixture.inject_fault(fault),
        }
        let error = fixture.error(Duration::from_secs(2)).await;
        assert!(matches!(error, FetchError::TimedOut { secs: 2, .. }), "{error}");
    }
}

#[tokio::test]
async fn a_git_server_that_answers_500() {
    let mut fixture = Fixture::new().await;
    fixture.inject_fault(Fault::Status500);
    let error = fixture.error(LONG).await;
    assert!(matches!(error, FetchError::Unreachable { .. }) && error.to_string().contains("500"), "{error}");
}

#[tokio::test]
async fn a_git_server_that_closes_in_the_middle() {
    let mut fixture = Fixture::new().await;
    fixture.inject_fault(Fault::Close);
    let error = fixture.error(LONG).await;
    assert!(matches!(error, FetchError::Failed { .. } | FetchError::Unreachable { .. }), "{error}");
}

#[tokio::test]
async fn a_git_server_that_sends_a_corrupt_pack() {
    let mut fixture = Fixture::new().await;
    fixture.inject_fault(Fault::Corrupt);
    let error = fixture.error(LONG).await;
    assert!(matches!(error, FetchError::Failed { .. }), "{error}");
}

#[tokio::test]
async fn a_deleted_branch_is_reported() {
    let repo = Repo::new();
    let good = repo.commit("a.yaml", "good");
    repo.git(&["branch", "other"]);
    let mirror = Mirror::of(repo.path().to_str().unwrap(), "main");
    fetch(&mirror.source).await.unwrap();
    repo.git(&["checkout", "-q", "other"]);
    repo.git(&["branch", "-D", "main"]);
    let error = fetch(&mirror.source).await.unwrap_err();
    assert!(matches!(error, FetchError::MissingRef { .. }) && error.to_string().contains("other"), "{error}");
    still_reads(&mirror, &good).await;
}

#[tokio::test]
async fn detects_a_force_push() {
    let mut fixture = Fixture::new().await;
    let Fixture { repo, mirror, good } = &mut fixture;
    repo.git(&["checkout", "-q", "--orphan", "again"]);
    let forced = repo.commit("a.yaml", "forced");
    repo.git(&["branch", "-f", "main", "again"]);
    assert_eq!(fetch(&mirror.source).await.unwrap().commit, forced);
    assert_eq!(is_descendant(&mirror.source.dir, good, &forced).await, Ok(false));
    still_reads(mirror, good).await;
}

#[tokio::test]
async fn a_non_utf8_file_name_is_marked_unnamed() {
    let repo = Repo::new();
    std::fs::write(repo.path().join(OsStr::from_bytes(b"\xfe\xff.yaml")), "x").unwrap();
    let head = repo.commit("a.yaml", "x");
    let mirror = Mirror::main(&repo);
    fetch(&mirror.source).await.unwrap();
    let tree = read(&mirror.source.dir, &head, "", |_, _| true).await.unwrap();
    let modes: Vec<Mode> = tree.snapshot.files.values().map(|file| file.mode).collect();
    assert_eq!(modes, [Mode::InvalidName, Mode::Regular], "{:?}", tree.snapshot.files.keys());
    assert!(tree.snapshot.files.keys().all(|path| path.is_ascii()));
}

/// Creates a repository with `count` small files, without a work tree.
fn with_files(count: usize) -> Repo {
    let repo = Repo::new();
    let mut import = Command::new("git")
        .current_dir(repo.path())
        .args(["fast-import", "--quiet"])
        .stdin(Stdio::piped())
        .spawn()
        .unwrap();
    let mut stream =
        String::from("commit refs/heads/main\ncommitter Ada <ada@example.com> 1700000000 +0000\ndata 1\nx\n");
    for n in 0..count {
        let text = format!("n: {n}");
        stream.push_str(&format!("M 644 inline apps/{}/{n}.yaml\ndata {}\n{text}\n", n / 500, text.len()));
    }
    import.stdin.take().unwrap().write_all(stream.as_bytes()).unwrap();
    assert!(import.wait().unwrap().success());
    repo
}

#[tokio::test]
async fn a_repository_of_100_000_files_is_read() {
    let repo = with_files(100_000);
    let mirror = Mirror::main(&repo);
    let head = fetch(&mirror.source).await.unwrap().commit;
    let mut snapshot = read(&mirror.source.dir, &head, "", |_, _| false).await.unwrap().snapshot;
    assert_eq!(snapshot.files.len(), 100_000);
    fill(&mirror.source.dir, &mut snapshot, ["apps/199/99999.yaml"]).await.unwrap();
    assert_eq!(snapshot.read("apps/199/99999.yaml").map(|bytes| bytes.to_vec()), Some(b"n: 99999".to_vec()));
}

/// Uses a lower limit than [`limits::FETCH_BYTES_MAX`].
#[tokio::test]
async fn a_repository_that_is_larger_than_the_limit() {
    let mut fixture = Fixture::new().await;
    // Incompressible data.
    let noise: Vec<u8> =
        (0..1_000_000_u32).flat_map(|n| (n.wrapping_mul(2_654_435_761) ^ (n << 7)).to_le_bytes()).collect();
    std::fs::write(fixture.repo.path().join("noise"), noise).unwrap();
    fixture.repo.commit("b.yaml", "x");
    fixture.inject_fault(Fault::Slow);
    let limited = fetcher().bytes_max(100_000);
    let error = limited.fetch(&fixture.mirror.source).await.unwrap_err();
    assert!(matches!(error, FetchError::TooLarge { max: 100_000, .. }), "{error}");
    still_reads(&fixture.mirror, &fixture.good).await;
    let packs = std::fs::read_dir(fixture.mirror.git_dir().join("objects/pack")).unwrap();
    let bytes: u64 = packs.map(|entry| entry.unwrap().metadata().unwrap().len()).sum();
    assert!(bytes < 100_000, "the aborted download is removed: {bytes} bytes");
    const { assert!(limits::FETCH_BYTES_MAX == 1 << 30) };
}

/// Creates a history with 200 KB of incompressible data per commit.
fn with_heavy_history(commits: u32) -> Repo {
    let repo = Repo::new();
    for n in 0..commits {
        let noise: Vec<u8> = (0..50_000_u32)
            .flat_map(|i| ((i + n * 50_000).wrapping_mul(2_654_435_761) ^ (i << 7)).to_le_bytes())
            .collect();
        std::fs::write(repo.path().join("noise"), noise).unwrap();
        repo.commit("a.yaml", &n.to_string());
    }
    repo
}

/// If the search for the old head exceeds a limit, ancestry stays unknown but the new head is usable.
#[tokio::test]
async fn an_aborted_history_search_keeps_the_new_head() {
    let repo = with_heavy_history(40);
    let unrelated = "0123456789012345678901234567890123456789".to_owned();
    let limited = fetcher().bytes_max(2_000_000);
    let behavior = Behavior::Git { root: repo.path().to_owned(), authorization: None };
    let mut mirror = Mirror::of(&format!("http://{}/.git", serve(behavior)), "main");
    mirror.source.accepted = Some(unrelated.clone());
    let head = limited.fetch(&mirror.source).await.unwrap();
    assert_eq!(head.commit, repo.head());
    let ancestry = is_descendant(&mirror.source.dir, &unrelated, &head.commit).await;
    assert!(matches!(ancestry, Err(ReadError::HistoryTooLong { .. })), "{ancestry:?}");
    still_reads(&mirror, &head.commit).await;
    // The expensive search is not repeated.
    mirror.source.url =
        format!("http://{}/.git", serve(Behavior::Faulty { root: repo.path().to_owned(), fault: Fault::Hang }));
    assert!(limited.fetch(&mirror.source).await.unwrap().unchanged);

    // The same with the time limit, in a new mirror.
    let mut mirror = Mirror::main(&repo);
    let behavior = Behavior::Git { root: repo.path().to_owned(), authorization: None };
    mirror.source.url = format!("http://{}/.git", serve(behavior));
    let head = fetch(&mirror.source).await.unwrap().commit;
    mirror.source.accepted = Some(unrelated.clone());
    mirror.source.url =
        format!("http://{}/.git", serve(Behavior::Faulty { root: repo.path().to_owned(), fault: Fault::Hang }));
    let fetched = fetcher().deadline(Duration::from_secs(3)).fetch(&mirror.source).await.unwrap();
    assert_eq!((fetched.commit, fetched.unchanged), (head, true));
}

/// One megabyte that decompresses past the object size limit.
#[tokio::test]
async fn a_decompression_bomb_is_rejected() {
    let mut fixture = Fixture::new().await;
    let file = std::fs::File::create(fixture.repo.path().join("zeros")).unwrap();
    file.set_len(limits::FETCH_OBJECT_BYTES_MAX as u64 + 1).unwrap();
    fixture.repo.commit("b.yaml", "x");
    fixture.switch_server(Behavior::Git { root: fixture.repo.path().to_owned(), authorization: None });
    let error = fetch(&fixture.mirror.source).await.unwrap_err();
    let max = limits::FETCH_OBJECT_BYTES_MAX as u64;
    assert_eq!(error, FetchError::TooMuchMemory { url: fixture.mirror.source.url.clone(), max });
    still_reads(&fixture.mirror, &fixture.good).await;
}

#[tokio::test]
async fn a_fetch_stops_at_the_memory_limit() {
    let mut fixture = Fixture::new().await;
    fixture.inject_fault(Fault::Slow);
    let error = fetcher().memory_bytes_max(1_000_000).fetch(&fixture.mirror.source).await.unwrap_err();
    assert_eq!(error, FetchError::TooMuchMemory { url: fixture.mirror.source.url.clone(), max: 1_000_000 });
    still_reads(&fixture.mirror, &fixture.good).await;
}

#[tokio::test]
async fn a_mirror_with_many_packs_is_rebuilt_and_keeps_the_accepted_commit() {
    let repo = Repo::new();
    let first = repo.commit("a.yaml", "one");
    let mut mirror = Mirror::main(&repo);
    fetch(&mirror.source).await.unwrap();
    mirror.source.accepted = Some(first.clone());
    let packs = mirror.git_dir().join("objects/pack");
    let with_extension = |end: &str| {
        let files = std::fs::read_dir(&packs).unwrap().map(|f| f.unwrap().path());
        files.filter(|p| p.extension().is_some_and(|e| e == end)).collect::<Vec<_>>()
    };
    let (pack, index) = (with_extension("pack").remove(0), with_extension("idx").remove(0));
    for n in 0..=limits::MIRROR_PACKS_MAX {
        std::fs::copy(&pack, packs.join(format!("pack-{n:040x}.pack"))).unwrap();
        std::fs::copy(&index, packs.join(format!("pack-{n:040x}.idx"))).unwrap();
    }
    // Only the old mirror still has the accepted head.
    repo.git(&["checkout", "-q", "--orphan", "other"]);
    let second = repo.commit("a.yaml", "two");
    repo.git(&["branch", "-f", "main", "other"]);
    repo.git(&["reflog", "expire", "--expire=all", "--all"]);
    repo.git(&["gc", "-q", "--prune=now"]);
    let fetched = fetch(&mirror.source).await.unwrap();
    assert_eq!((fetched.commit.as_str(), fetched.unchanged), (second.as_str(), false));
    assert!(with_extension("pack").len() <= 2, "{:?}", with_extension("pack"));
    still_reads(&mirror, &first).await;
    still_reads(&mirror, &second).await;
    assert_eq!(is_descendant(&mirror.source.dir, &first, &second).await, Ok(false));
    assert!(fetch(&mirror.source).await.unwrap().unchanged);
    assert_eq!(repositories(&mirror), ["mirror.git"]);
}

/// Lists the repositories in a source's directory.
fn repositories(mirror: &Mirror) -> Vec<String> {
    let entries = std::fs::read_dir(&mirror.source.dir).unwrap();
    let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    names.filter(|name| name.ends_with(".git")).collect()
}

#[tokio::test]
async fn an_oversized_mirror_is_rebuilt() {
    let mut fixture = Fixture::new().await;
    let head = fixture.repo.head();
    fetch(&fixture.mirror.source).await.unwrap();
    assert!(git(&fixture.mirror.git_dir(), &["rev-list", "--count", "refs/drover/head"]) != "0");
    let small = fetcher().mirror_bytes_max(1);
    let fetched = small.fetch(&fixture.mirror.source).await.unwrap();
    assert_eq!((fetched.commit.as_str(), fetched.unchanged), (head.as_str(), true));
    still_reads(&fixture.mirror, &fixture.good).await;
    still_reads(&fixture.mirror, &head).await;
    assert_eq!(is_descendant(&fixture.mirror.source.dir, &fixture.good, &head).await, Ok(true));

    // If the rebuild fails, the old mirror stays in use.
    fixture.inject_fault(Fault::Status500);
    assert!(small.fetch(&fixture.mirror.source).await.unwrap().unchanged);
    still_reads(&fixture.mirror, &head).await;
    // A rebuild that was interrupted between its two renames is undone.
    std::fs::rename(fixture.mirror.git_dir(), fixture.mirror.source.dir.join("old.git")).unwrap();
    assert!(fetch(&fixture.mirror.source).await.unwrap().unchanged);
    assert_eq!(repositories(&fixture.mirror), ["mirror.git"]);
}

#[tokio::test]
async fn only_a_large_fetch_waits_for_the_memory_budget() {
    let repo = Repo::new();
    repo.commit("a.yaml", "one");
    let mirror = Mirror::main(&repo);
    let budget = std::sync::Arc::new(proto_os::budget::Budget::new(Some(1)));
    let rendering = budget.try_reserve(budget.capacity()).unwrap();
    let run = async |script: &str| {
        let fetcher = hub_git::Fetcher::new("/bin/sh", ["-c", script]).deadline(Duration::from_secs(60));
        fetcher.budget(std::sync::Arc::clone(&budget)).fetch(&mirror.source).await.unwrap_err().to_string()
    };
    assert!(run("sleep 0.1; echo small one >&2").await.contains("small one"));

    let large = r"[ -e pid ] && { ls released >&2; exit; }; echo $$ >pid; x=$(head -c 40000000 /dev/zero | tr '\0' a); sleep 99; :";
    let release = async {
        let is_gone = |pid: String| !std::path::Path::new("/proc").join(pid.trim()).exists();
        while !std::fs::read_to_string(mirror.source.dir.join("pid")).is_ok_and(is_gone) {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        std::fs::write(mirror.source.dir.join("released"), "").unwrap();
        drop(rendering);
    };
    let (second_run, ()) = tokio::join!(run(large), release);
    assert!(second_run.contains("(exit status: 0): released"), "{second_run}");
}
