//! Evicts the least recently used charts when the cache exceeds its size. An evicted chart is fetched again when
//! needed.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

/// A temporary file of this age was left by a process that was killed while writing it.
const ABANDONED_AGE_MIN: Duration = Duration::from_secs(3_600);

/// Records a use of the chart in its modification time.
pub(super) fn touch(chart: &Path) {
    // If this fails, the chart is only evicted sooner.
    let _ = File::open(chart).and_then(|file| file.set_modified(SystemTime::now()));
}

/// Evicts charts other than `newest` until the cache fits. Errors are ignored, because they only cost disk space.
pub(super) fn evict(newest: &Path, bytes_max: u64) {
    let Some(entries) = newest.parent().and_then(|folder| fs::read_dir(folder).ok()) else { return };
    let (mut charts, mut total): (Vec<(SystemTime, u64, PathBuf)>, u64) = (Vec::new(), 0);
    for entry in entries.flatten() {
        let (path, Ok(metadata)) = (entry.path(), entry.metadata()) else { continue };
        let Ok(time) = metadata.modified() else { continue };
        if path.extension().is_some_and(|extension| extension == "tgz") {
            total = total.saturating_add(metadata.len());
            charts.push((time, metadata.len(), path));
        } else if metadata.is_file() && time.elapsed().is_ok_and(|age| age > ABANDONED_AGE_MIN) {
            let _ = fs::remove_file(&path);
        }
    }
    charts.sort();
    for (_, bytes, path) in charts.iter().filter(|(_, _, path)| path != newest) {
        if total <= bytes_max {
            return;
        }
        if fs::remove_file(path).is_ok() {
            total = total.saturating_sub(*bytes);
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    #[test]
    fn evicts_least_recently_used() {
        let folder = tempfile::tempdir().unwrap();
        let write = |name: &str, age: u64| {
            let path = folder.path().join(name);
            fs::write(&path, [0; 100]).unwrap();
            let time = SystemTime::now() - Duration::from_secs(age);
            File::open(&path).unwrap().set_modified(time).unwrap();
            path
        };
        let (a, b, c) = (write("a.tgz", 9_000), write("b.tgz", 8_000), write("c.tgz", 7_000));
        let (abandoned, writing) = (write(".tmp1", 9_000), write(".tmp2", 1));
        touch(&a);
        evict(&c, 200);
        assert!(a.exists() && !b.exists() && c.exists(), "the recently used chart stays");
        assert!(!abandoned.exists() && writing.exists());
        evict(&c, 0);
        assert!(!a.exists() && c.exists(), "the newest chart is never evicted");
    }
}
