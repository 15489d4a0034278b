//! Unpacks the layer of an OCI artifact into a snapshot. The layer is untrusted, so it never reaches the file system.

use std::io::{self, Read};

use flate2::read::MultiGzDecoder;
use hub_desired::source::tree::{File, Mode, Snapshot, path_of};
use tar::{Archive, EntryType};

use crate::limits;

const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

/// Reads a tar archive, with or without gzip.
pub(super) fn unpack(layer: &[u8]) -> Result<Snapshot, String> {
    let plain = decompress(layer, limits::ARTIFACT_UNPACKED_BYTES_MAX)?;
    let (mut snapshot, mut archive) = (Snapshot::default(), Archive::new(plain.as_slice()));
    for entry in archive.entries().map_err(invalid)? {
        let mut entry = entry.map_err(invalid)?;
        let kind = entry.header().entry_type();
        if matches!(kind, EntryType::Directory | EntryType::XGlobalHeader) {
            continue;
        }
        let Some(path) = checked_path(&entry.path_bytes())? else { continue };
        let target = entry.link_name_bytes().unwrap_or_default().into_owned();
        let unsupported = || format!("the artifact's entry {path} is not a file, a folder or a link to one; remove it");
        let file = match kind {
            EntryType::Regular | EntryType::Continuous => {
                let mut content = Vec::new();
                entry.read_to_end(&mut content).map_err(invalid)?;
                let bytes = (content.len() <= limits::FILE_BYTES_MAX).then(|| content.into());
                File { id: path.clone(), mode: Mode::Regular, bytes }
            }
            EntryType::Symlink => File { id: path.clone(), mode: Mode::Symlink, bytes: Some(target.into()) },
            EntryType::Link => {
                checked_path(&target)?.and_then(|first| snapshot.files.get(&first).cloned()).ok_or_else(unsupported)?
            }
            _ => return Err(unsupported()),
        };
        snapshot.files.insert(path, file);
    }
    match snapshot.files.keys().find(|path| snapshot.is_folder(path)) {
        Some(path) => Err(format!("the artifact has {path:?} both as a file and as a folder; build it again")),
        None => Ok(snapshot),
    }
}

/// The whole stream is read first, because an archive that is cut between two entries looks complete.
fn decompress(layer: &[u8], bytes_max: u64) -> Result<Vec<u8>, String> {
    let stream: Box<dyn Read + '_> =
        if layer.starts_with(&GZIP_MAGIC) { Box::new(MultiGzDecoder::new(layer)) } else { Box::new(layer) };
    let mut plain = Vec::new();
    stream.take(bytes_max + 1).read_to_end(&mut plain).map_err(invalid)?;
    if plain.len() as u64 > bytes_max {
        return Err(format!("the artifact has more than {bytes_max} bytes when unpacked; split it"));
    }
    Ok(plain)
}

/// The cause is left out, because it can quote the content.
fn invalid(_: io::Error) -> String {
    "the artifact's layer is not a complete tar or tar.gz archive; push a folder, as `flux push artifact` does".into()
}

/// `None` for Git's own files, and for those in which macOS stores attributes.
fn checked_path(name: &[u8]) -> Result<Option<String>, String> {
    let mut folder = String::new();
    for part in name.split(|byte| *byte == b'/').filter(|part| !matches!(*part, b"" | b".")) {
        if part == b".git" || part.starts_with(b"._") {
            return Ok(None);
        }
        match path_of(&folder, part) {
            (path, true) => folder = path + "/",
            (path, false) => {
                return Err(format!("the artifact has the invalid path {path}; build it from inside its folder"));
            }
        }
    }
    folder.pop();
    Ok(Some(folder))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    fn packed(paths: &[&str]) -> Vec<u8> {
        let mut archive = tar::Builder::new(flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast()));
        for path in paths {
            let mut header = tar::Header::new_old();
            header.as_old_mut().name[..path.len()].copy_from_slice(path.as_bytes());
            header.set_size(1);
            header.set_cksum();
            archive.append(&header, &b"x"[..]).unwrap();
        }
        archive.into_inner().unwrap().finish().unwrap()
    }

    #[test]
    fn reads_files_with_and_without_gzip() {
        let layer = packed(&["./a.yaml", "b/c.yaml", "b/._c.yaml", ".git/config"]);
        let snapshot = unpack(&layer).unwrap();
        assert_eq!(snapshot.files.keys().collect::<Vec<_>>(), ["a.yaml", "b/c.yaml"]);
        assert_eq!(unpack(&decompress(&layer, 10_000).unwrap()).unwrap(), snapshot);
    }

    #[test]
    fn rejects_invalid_layers() {
        let layer = packed(&["a", "b"]);
        assert!(decompress(&layer, 1_024).unwrap_err().contains("more than 1024 bytes"));
        assert!(unpack(&layer[..layer.len() - 4]).unwrap_err().contains("not a complete"));
        assert!(unpack(b"kind: ConfigMap").unwrap_err().contains("not a complete"));
        assert!(unpack(&packed(&["a/../../b"])).unwrap_err().contains("invalid path a/.."));
        assert!(unpack(&packed(&["a", "a/b"])).unwrap_err().contains("both as a file and as a folder"));
    }
}
