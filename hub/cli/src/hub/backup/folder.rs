//! Names and prunes the files of `drover hub backup --keep`.

use std::num::NonZeroUsize;
use std::path::Path;
use std::{fs, io};

use proto_model::time::utc;

/// Ends the name of a file that is still being written.
pub(super) const PARTIAL: &str = ".new";
const ARCHIVE: &str = ".tar.zst";
const ENCRYPTED: &str = ".age";

/// Names sort by time, and have no colon, which some file systems refuse.
pub(super) fn file_name(unix_millis: u64, is_encrypted: bool) -> String {
    let time = utc(unix_millis).replace(['-', ':'], "");
    format!("hub-{time}{ARCHIVE}{}", if is_encrypted { ENCRYPTED } else { "" })
}

fn is_backup(name: &str) -> bool {
    let archive = name.strip_suffix(ENCRYPTED).unwrap_or(name);
    let time = archive.strip_prefix("hub-").and_then(|rest| rest.strip_suffix(ARCHIVE));
    time.is_some_and(|time| time.replace(|digit: char| digit.is_ascii_digit(), "0") == "00000000T000000Z")
}

/// Deletes the oldest backups beyond `keep`, and the remains of interrupted ones. `written` stays whatever the clock says.
pub(super) fn prune(folder: &Path, written: &Path, keep: NonZeroUsize) -> io::Result<()> {
    let (mut others, mut partials) = (Vec::new(), Vec::new());
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        if is_backup(name) && path != written {
            others.push(path);
        } else if name.strip_suffix(PARTIAL).is_some_and(is_backup) && path.as_path() < written {
            partials.push(path);
        }
    }
    // Where the volume cannot rename, a backup beside its partial file is an unfinished copy.
    let copies = others.extract_if(.., |path| partials.contains(&super::partial_path(path)));
    Vec::from_iter(copies).iter().chain(&partials).try_for_each(fs::remove_file)?;
    others.sort();
    others.iter().rev().skip(keep.get() - 1).try_for_each(fs::remove_file)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    const DAY_MILLIS: u64 = 86_400_000;

    fn left_after(written: &str, keep: usize, others: &[&str]) -> Vec<String> {
        let folder = tempfile::tempdir().unwrap();
        others.iter().chain([&written]).for_each(|name| fs::write(folder.path().join(name), "").unwrap());
        prune(folder.path(), &folder.path().join(written), NonZeroUsize::new(keep).unwrap()).unwrap();
        let entries = fs::read_dir(folder.path()).unwrap();
        let mut names = Vec::from_iter(entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()));
        names.sort();
        names
    }

    #[test]
    fn keeps_the_newest_backups_and_every_other_file() {
        let [first, second, third] = [1, 2, 3].map(|day| file_name(day * DAY_MILLIS, day > 1));
        assert_eq!(second, "hub-19700103T000000Z.tar.zst.age");
        let (interrupted, own) = (format!("{first}{PARTIAL}"), "hub-before-upgrade.tar.zst");
        assert_eq!(left_after(&third, 2, &[&first, &second, &interrupted, own]), [&second, &third, own]);
        let copying = format!("{second}{PARTIAL}");
        assert_eq!(left_after(&third, 2, &[&first, &second, &copying]), [&*first, &*third]);
        // The clock has gone back.
        assert_eq!(left_after(&first, 2, &[&second, &third]), [&*first, &*third]);
    }
}
