//! Mirrors with damaged files. Each is rebuilt, and a failing server is not mistaken for damage.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

use std::fs;
use std::path::{Path, PathBuf};

use hub_git::{is_descendant, read};

use crate::common::{Behavior, Mirror, Repo, fetch, serve, still_reads};

type Damage = (&'static str, fn(&Path));

/// These leave the objects intact.
const METADATA: &[Damage] = &[
    ("empty ref", |git| write(git.join("refs/drover/head"), b"")),
    ("garbage ref", |git| write(git.join("refs/drover/head"), b"\0\0\0\0garbage")),
    ("dangling ref", |git| write(git.join("refs/drover/head"), &[b'1'; 40])),
    ("empty second ref", |git| write(git.join("refs/drover/accepted"), b"")),
    ("no refs", |git| fs::remove_dir_all(git.join("refs")).unwrap()),
    ("garbage packed-refs", |git| write(git.join("packed-refs"), b"\0garbage\n")),
    ("garbage shallow", |git| write(git.join("shallow"), b"garbage\n")),
    ("empty shallow", |git| write(git.join("shallow"), b"")),
    ("empty config", |git| write(git.join("config"), b"")),
    ("garbage config", |git| write(git.join("config"), b"[\0garbage")),
    ("empty HEAD", |git| write(git.join("HEAD"), b"")),
];

const OBJECTS: &[Damage] = &[
    ("no objects", |git| fs::remove_dir_all(git.join("objects")).unwrap()),
    ("empty packs", |git| packs(git, "pack").into_iter().for_each(|pack| write(pack, b""))),
    ("empty indexes", |git| packs(git, "idx").into_iter().for_each(|index| write(index, b""))),
    ("short packs", |git| edit_packs(git, |bytes| bytes.truncate(bytes.len() / 2))),
    ("zeroes in a file", |git| edit_packs(git, zero_the_middle)),
    ("no first pack", |git| {
        let largest = packs(git, "pack").into_iter().max_by_key(|pack| fs::metadata(pack).unwrap().len()).unwrap();
        fs::remove_file(largest.with_extension("idx")).unwrap();
        fs::remove_file(largest).unwrap();
    }),
];

/// Packs are read-only.
fn write(path: PathBuf, bytes: &[u8]) {
    let _ = fs::remove_file(&path);
    fs::write(path, bytes).unwrap();
}

fn packs(git: &Path, extension: &str) -> Vec<PathBuf> {
    let files = fs::read_dir(git.join("objects/pack")).unwrap().map(|entry| entry.unwrap().path());
    files.filter(|path| path.extension().is_some_and(|found| found == extension)).collect()
}

fn edit_packs(git: &Path, edit: fn(&mut Vec<u8>)) {
    for pack in packs(git, "pack") {
        let mut bytes = fs::read(&pack).unwrap();
        edit(&mut bytes);
        write(pack, &bytes);
    }
}

#[allow(clippy::ptr_arg, reason = "the signature of an edit")]
fn zero_the_middle(bytes: &mut Vec<u8>) {
    let middle = bytes.len() / 2;
    if middle > 1_000 {
        bytes[middle..middle + 100].fill(0);
    }
}

/// A mirror of two packs, whose head is accepted. The first pack has a large file that the head still uses.
async fn mirrored(is_local: bool) -> (Repo, Mirror, String) {
    let repo = Repo::new();
    repo.commit("a.yaml", "zero");
    repo.commit("large", &(0..5_000_u32).map(|n| n.wrapping_mul(2_654_435_761).to_string()).collect::<String>());
    let mut mirror = Mirror::main(&repo);
    if !is_local {
        let server = serve(Behavior::Git { root: repo.path().to_owned(), authorization: None });
        mirror.source.url = format!("http://{server}/.git");
    }
    fetch(&mirror.source).await.unwrap();
    let accepted = repo.commit("a.yaml", "one");
    fetch(&mirror.source).await.unwrap();
    mirror.source.accepted = Some(accepted.clone());
    (repo, mirror, accepted)
}

/// Polls as the hub does: a failed read is followed by another fetch.
async fn poll(mirror: &Mirror, case: &str) -> String {
    let head = fetch(&mirror.source).await.unwrap_or_else(|error| panic!("{case}: {error}")).commit;
    if read(&mirror.source.dir, &head, "", |_, _| true).await.is_err() {
        assert_eq!(fetch(&mirror.source).await.map(|fetched| fetched.commit).as_ref(), Ok(&head), "{case}");
    }
    read(&mirror.source.dir, &head, "", |_, _| true).await.unwrap_or_else(|error| panic!("{case}: {error}"));
    head
}

#[tokio::test]
async fn a_damaged_mirror_gets_the_next_commit() {
    for (is_local, (name, damage)) in
        METADATA.iter().chain(OBJECTS).flat_map(|damage| [(true, damage), (false, damage)])
    {
        let (repo, mirror, accepted) = mirrored(is_local).await;
        let case = format!("{name}, local: {is_local}");
        damage(&mirror.git_dir());
        let next = repo.commit("a.yaml", "two");
        assert_eq!(poll(&mirror, &case).await, next, "{case}");
        assert_eq!(is_descendant(&mirror.source.dir, &accepted, &next).await, Ok(true), "{case}");
        still_reads(&mirror, &accepted).await;
    }
}

#[tokio::test]
async fn a_damaged_mirror_is_repaired_without_a_new_commit() {
    for (is_local, (name, damage)) in
        METADATA.iter().chain(OBJECTS).flat_map(|damage| [(true, damage), (false, damage)])
    {
        let (_repo, mirror, accepted) = mirrored(is_local).await;
        let case = format!("{name}, local: {is_local}");
        damage(&mirror.git_dir());
        assert_eq!(poll(&mirror, &case).await, accepted, "{case}");
        assert!(fetch(&mirror.source).await.unwrap().unchanged, "{case}");
    }
}

#[tokio::test]
async fn a_force_push_is_noticed_across_a_repair() {
    for (is_local, damage) in METADATA.iter().chain(OBJECTS).flat_map(|damage| [(true, damage), (false, damage)]) {
        let (repo, mirror, accepted) = mirrored(is_local).await;
        let case = format!("{}, local: {is_local}", damage.0);
        damage.1(&mirror.git_dir());
        repo.git(&["reset", "-q", "--hard", "HEAD~1"]);
        let forced = repo.commit("a.yaml", "forced");
        repo.git(&["reflog", "expire", "--expire=all", "--all"]);
        repo.git(&["gc", "-q", "--prune=now"]);
        assert_eq!(poll(&mirror, &case).await, forced, "{case}");
        assert_eq!(is_descendant(&mirror.source.dir, &accepted, &forced).await, Ok(false), "{case}");
        // Only the mirror has the commit that clusters run.
        if METADATA.iter().any(|(name, _)| *name == damage.0) {
            let kept = read(&mirror.source.dir, &accepted, "", |_, _| true).await;
            assert!(kept.is_ok(), "{case}: {kept:?}");
        }
    }
}

#[tokio::test]
async fn neither_an_outage_nor_a_mistaken_read_replaces_a_mirror() {
    let (_repo, mut mirror, accepted) = mirrored(false).await;
    let before = packs(&mirror.git_dir(), "pack");
    let mut snapshot = read(&mirror.source.dir, &accepted, "", |_, _| false).await.unwrap().snapshot;
    snapshot.files.get_mut("a.yaml").unwrap().id = "1".repeat(40);
    hub_git::fill(&mirror.source.dir, &mut snapshot, ["a.yaml"]).await.unwrap_err();
    assert!(fetch(&mirror.source).await.unwrap().unchanged);
    mirror.source.url = format!("http://{}/.git", serve(Behavior::Bytes(b"")));
    fetch(&mirror.source).await.unwrap_err();
    assert_eq!(packs(&mirror.git_dir(), "pack"), before);
}

#[tokio::test]
async fn a_repair_during_an_outage_keeps_what_is_readable() {
    let (_repo, mut mirror, accepted) = mirrored(false).await;
    mirror.source.url = format!("http://{}/.git", serve(Behavior::Bytes(b"")));
    edit_packs(&mirror.git_dir(), zero_the_middle);
    read(&mirror.source.dir, &accepted, "", |_, _| true).await.unwrap_err();
    fetch(&mirror.source).await.unwrap_err();
    read(&mirror.source.dir, &accepted, "", |path, _| path == "a.yaml").await.unwrap();

    let (_repo, mut mirror, accepted) = mirrored(false).await;
    mirror.source.url = format!("http://{}/.git", serve(Behavior::Bytes(b"")));
    write(mirror.git_dir().join("config"), b"[\0garbage");
    fetch(&mirror.source).await.unwrap_err();
    still_reads(&mirror, &accepted).await;
}
