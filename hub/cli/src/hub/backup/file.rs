//! Creates the file of a backup, and gives it its final name once it is complete.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

pub(super) fn create_private(path: &Path) -> io::Result<File> {
    File::options().create(true).truncate(true).write(true).mode(0o600).open(path)
}

/// Makes `file`, which is open at `partial`, durable as `target`.
pub(super) fn finish(file: File, partial: &Path, target: &Path) -> io::Result<()> {
    file.sync_all()?;
    // An object store lets nobody read a file that is open for writing.
    drop(file);
    fs::rename(partial, target).or_else(|refusal| copy_instead(refusal, partial, target))?;
    proto_os::file::sync_parent(target)
}

/// For a volume that cannot rename, such as Mountpoint for S3. `partial` goes last, and so marks an interrupted copy.
fn copy_instead(refusal: io::Error, partial: &Path, target: &Path) -> io::Result<()> {
    // After a fault of the disk, a copy would only destroy the earlier backup.
    if !matches!(refusal.kind(), ErrorKind::Unsupported | ErrorKind::CrossesDevices) {
        return Err(refusal);
    }
    let mut from = File::open(partial)?;
    let mut to = create_private(target)?;
    let copied = io::copy(&mut from, &mut to).and_then(|_| to.sync_all());
    drop((from, to));
    copied.inspect_err(|_| drop(fs::remove_file(target)))?;
    fs::remove_file(partial)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn a_backup_is_copied_only_where_the_volume_cannot_rename() {
        let folder = tempfile::tempdir().unwrap();
        let [partial, target] = ["hub.new", "hub"].map(|name| folder.path().join(name));
        fs::write(&partial, "first").unwrap();
        copy_instead(ErrorKind::Unsupported.into(), &partial, &target).unwrap();
        assert_eq!((fs::read(&target).unwrap(), partial.exists()), (b"first".to_vec(), false));
        assert_eq!(fs::metadata(&target).unwrap().permissions().mode() & 0o777, 0o600);

        fs::write(&partial, "second").unwrap();
        copy_instead(ErrorKind::StorageFull.into(), &partial, &target).unwrap_err();
        assert_eq!(fs::read(&target).unwrap(), b"first");
    }

    #[test]
    fn a_failed_copy_leaves_no_file_with_the_final_name() {
        let folder = tempfile::tempdir().unwrap();
        let target = folder.path().join("hub");
        // A folder can be opened, but not read.
        copy_instead(ErrorKind::Unsupported.into(), folder.path(), &target).unwrap_err();
        assert!(!target.exists());
    }
}
