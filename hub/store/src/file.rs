//! Creates a redb file atomically. redb itself sizes the file first and writes its magic number last, and cannot open
//! what a crash in between leaves.

use std::fs::{self, File};
use std::io::{self, BufReader, ErrorKind, Read as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use redb::{Builder, Database, DatabaseError};

const MAGIC_BYTES: usize = 9;
/// The page with redb's header. All data comes after it.
const HEADER_BYTES: usize = 4_096;

/// Opens a database, or creates one that only its owner can read. It must have one caller at a time.
pub fn open_or_create(path: &Path, cache_bytes: usize) -> Result<Database, DatabaseError> {
    let mut builder = Builder::new();
    builder.set_cache_size(cache_bytes);
    if was_created(path)? {
        return builder.open(path);
    }
    let fresh = path.with_added_extension("new");
    let file = File::options().read(true).write(true).create(true).truncate(true).mode(0o600).open(&fresh)?;
    let database = builder.create_with_backend(redb::backends::FileBackend::new(file))?;
    fs::rename(&fresh, path)?;
    proto_os::file::sync_parent(path)?;
    Ok(database)
}

/// False also for a file without a magic number and without data, as a crash of 0.2.0 could leave.
fn was_created(path: &Path) -> io::Result<bool> {
    let file = match File::open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(false),
        other => other?,
    };
    for (position, byte) in BufReader::new(file).bytes().enumerate() {
        if byte? != 0 && !(MAGIC_BYTES..HEADER_BYTES).contains(&position) {
            return Ok(true);
        }
    }
    Ok(false)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    #[test]
    fn replaces_an_unfinished_file_but_none_with_data() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.redb");
        let mut bytes = vec![0; 3 * HEADER_BYTES];
        bytes[MAGIC_BYTES] = 2;
        fs::write(&path, &bytes).unwrap();
        drop(open_or_create(&path, 0).unwrap());
        drop(Database::open(&path).unwrap());

        bytes[HEADER_BYTES] = 1;
        fs::write(&path, &bytes).unwrap();
        assert!(open_or_create(&path, 0).is_err());
        assert_eq!(fs::read(&path).unwrap(), bytes);
    }
}
