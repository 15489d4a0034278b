//! Converts the logs, hub directories and backups in `tests/compat`.

use std::fs::File;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use hub_migrate::OldFleet;
use hub_raft::{Machine, Stop};
use serde::Deserialize;
use tests_migration::conversion::convert_and_check;
use tests_sweep::sample_or_whole;

const FIXTURES: [&str; 10] =
    ["c34722b", "level-4", "level-5", "level-6", "level-7", "level-8", "level-9", "level-10", "level-11", "level-12"];

#[derive(Deserialize)]
struct Log {
    snapshot: Vec<u8>,
    entries: Vec<(Vec<u8>, String)>,
}

/// Converts after every entry.
#[derive(Clone)]
struct Replica(OldFleet);

impl Machine for Replica {
    fn apply(&mut self, _: u64, entry: &[u8]) -> Result<Vec<u8>, Stop> {
        self.0.replay(entry).unwrap();
        convert_and_check(&self.0);
        Ok(Vec::new())
    }

    fn snapshot(&self, out: &mut dyn Write) -> io::Result<()> {
        self.0.write(out)
    }

    fn restore(from: &mut dyn Read) -> Result<Self, Stop> {
        Ok(Self(OldFleet::read(from).unwrap()))
    }
}

fn fixtures() -> &'static [&'static str] {
    sample_or_whole(&FIXTURES[FIXTURES.len() - 1..], &FIXTURES)
}

fn file(fixture: &str, name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../compat/fixtures").join(fixture).join(name)
}

fn unpack(archive: &Path, to: &Path) {
    tar::Archive::new(zstd::Decoder::new(File::open(archive).unwrap()).unwrap()).unpack(to).unwrap();
}

#[test]
fn logs_convert_along_the_way() {
    let interval = sample_or_whole(7, 1);
    for fixture in fixtures() {
        let mut with_releases = 0;
        for log in tests_migration::load::<Vec<Log>>(&file(fixture, "logs.cbor.zst")) {
            let mut old = OldFleet::read(&mut log.snapshot.as_slice()).unwrap();
            for (remaining, (entry, _)) in (0..log.entries.len()).rev().zip(&log.entries) {
                old.replay(entry).unwrap();
                if remaining.is_multiple_of(interval) {
                    with_releases += usize::from(!convert_and_check(&old).records.is_empty());
                }
            }
        }
        assert_ne!(with_releases, 0, "{fixture}");
    }
}

#[test]
fn hub_directories_and_backups_convert() {
    for fixture in fixtures() {
        let dir = tempfile::tempdir().unwrap();
        unpack(&file(fixture, "deployment.tar.zst"), dir.path());
        unpack(&dir.path().join("backup"), &dir.path().join("unpacked"));
        let backup = OldFleet::read(&mut File::open(dir.path().join("unpacked/fleet")).unwrap()).unwrap();
        let Replica(hub) = hub_raft::read(&dir.path().join("hub/raft"), Replica(OldFleet::new(""))).unwrap().machine;
        for old in [hub, backup] {
            let delivery = convert_and_check(&old);
            let web = delivery.named("main/web").unwrap();
            let app = &delivery.rules.applications[web.spec.home.unwrap().app];
            let running = Vec::from_iter(app.deployments.runs.split(&web.assigned()).map(|(own, _)| own.release));
            assert_eq!(running, [app.last_finished(0)], "{fixture}");
            assert!(app.last_finished(0).is_some() && app.deployments.unconfirmed.is_empty(), "{fixture}");
        }
    }
}
