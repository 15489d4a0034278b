//! Unpacks chart archives, treating them as untrusted input, and packs them for Helm.

use std::collections::BTreeMap;
use std::io::{self, Read as _, Write as _};
use std::path::{Component, Path};
use std::sync::Arc;

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use tar::{Archive, Builder, EntryType, Header};

use crate::engine::input::Files;
use crate::limits;

/// Extra bytes allowed for tar headers.
const HEADERS_BYTES: usize = 64 * 1024;
/// Helm refuses a larger file in a chart. Below this size, compressing would only cost time.
const UNCOMPRESSED_BYTES_MAX: usize = 5_000_000;

/// The remaining bytes and files for a chart and all its subcharts. They share one limit, so that subcharts cannot
/// multiply it.
#[derive(Clone, Copy, Debug)]
pub(super) struct ChartBudget {
    bytes: usize,
    files: usize,
}

impl Default for ChartBudget {
    fn default() -> Self {
        Self { bytes: limits::BUNDLE_BYTES_MAX, files: limits::CHART_FILES_MAX }
    }
}

impl ChartBudget {
    /// Counts one file against the limits.
    pub(super) fn consume(&mut self, bytes: usize) -> Result<(), String> {
        match (self.files.checked_sub(1), self.bytes.checked_sub(bytes)) {
            (Some(files), Some(bytes)) => {
                *self = Self { bytes, files };
                Ok(())
            }
            _ => Err(too_large()),
        }
    }
}

fn too_large() -> String {
    let (files_max, bytes_max) = (limits::CHART_FILES_MAX, limits::BUNDLE_BYTES_MAX);
    format!("the chart and its subcharts have more than {files_max} files or {bytes_max} bytes; split the chart")
}

/// The files of an archive, by their path in the chart.
pub(super) fn unpack(bytes: &[u8], budget: &mut ChartBudget) -> Result<Files, String> {
    // Limit the decompressed size to stop compression bombs, allowing for each entry's header.
    let max = budget.bytes.saturating_mul(2).saturating_add(HEADERS_BYTES);
    let mut archive = Archive::new(GzDecoder::new(bytes).take(u64::try_from(max).unwrap_or(u64::MAX)));
    let bad =
        |error: io::Error| format!("the file is not a valid chart archive, or is too large when unpacked: {error}");
    let (mut files, mut entries) = (BTreeMap::new(), 0usize);
    for entry in archive.entries().map_err(bad)? {
        let mut entry = entry.map_err(bad)?;
        entries += 1;
        if entries > limits::CHART_FILES_MAX {
            return Err(too_large());
        }
        let path = entry.path().map_err(bad)?.into_owned();
        let inside = path_in_chart(&path)?;
        match entry.header().entry_type() {
            EntryType::Regular | EntryType::Continuous => {}
            EntryType::Directory | EntryType::XGlobalHeader | EntryType::XHeader => continue,
            _ => {
                return Err(format!(
                    "the archive contains {}, which is neither a file nor a folder; links are not followed",
                    display_path(&path)
                ));
            }
        }
        // Only files in the chart's top-level folder belong to it.
        let Some(inside) = inside else { continue };
        let mut content = Vec::new();
        let left = u64::try_from(budget.bytes).unwrap_or(u64::MAX).saturating_add(1);
        entry.by_ref().take(left).read_to_end(&mut content).map_err(bad)?;
        budget.consume(content.len())?;
        files.insert(inside, Arc::from(content));
    }
    Ok(files)
}

/// Packs files in the order in which Helm reads a folder, which decides the order of the CRDs in its output.
pub(super) fn pack<'a>(files: impl Iterator<Item = (&'a str, &'a Arc<[u8]>)>) -> io::Result<Vec<u8>> {
    let mut files = Vec::from_iter(files);
    files.sort_by_key(|(path, _)| Path::new(*path));
    let mut archive = Builder::new(Vec::new());
    for (path, bytes) in files {
        let mut header = Header::new_gnu();
        header.set_size(bytes.len() as u64);
        archive.append_data(&mut header, format!("chart/{path}"), &**bytes)?;
    }
    let archive = archive.into_inner()?;
    let level = if archive.len() > UNCOMPRESSED_BYTES_MAX { Compression::new(2) } else { Compression::none() };
    let mut encoder = GzEncoder::new(Vec::new(), level);
    encoder.write_all(&archive)?;
    encoder.finish()
}

/// The path within the chart's top-level folder; `None` for an entry at the archive's root.
fn path_in_chart(path: &Path) -> Result<Option<String>, String> {
    let mut parts = Vec::new();
    for part in path.components() {
        match part {
            Component::Normal(part) => {
                parts.push(
                    part.to_str().ok_or_else(|| {
                        format!("the archive contains {}, whose name is not UTF-8", display_path(path))
                    })?,
                );
            }
            Component::CurDir => {}
            _ => {
                return Err(format!(
                    "the archive contains {}, which is outside the chart's folder",
                    display_path(path)
                ));
            }
        }
    }
    Ok((parts.len() > 1).then(|| parts[1..].join("/")))
}

fn display_path(path: &Path) -> String {
    path.to_string_lossy().chars().filter(|character| !character.is_control()).take(200).collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    fn packed(entries: &[(&str, EntryType, &[u8])]) -> Vec<u8> {
        let mut archive = Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
        for (path, kind, content) in entries {
            let mut header = Header::new_old();
            // The builder rejects unsafe paths, so write the header directly.
            header.as_old_mut().name[..path.len()].copy_from_slice(path.as_bytes());
            header.set_entry_type(*kind);
            header.set_size(content.len() as u64);
            header.set_cksum();
            archive.append(&header, *content).unwrap();
        }
        archive.into_inner().unwrap().finish().unwrap()
    }

    fn unpack_default(bytes: &[u8]) -> Result<Files, String> {
        unpack(bytes, &mut ChartBudget::default())
    }

    #[test]
    fn strips_the_top_level_folder() {
        let files = unpack_default(&packed(&[
            ("app/Chart.yaml", EntryType::Regular, b"name: app"),
            ("app/templates/a.yaml", EntryType::Regular, b"x"),
        ]))
        .unwrap();
        assert_eq!(files.keys().collect::<Vec<_>>(), ["Chart.yaml", "templates/a.yaml"]);
    }

    #[test]
    fn rejects_unsafe_archives() {
        for (path, kind, expected) in [
            ("../../etc/x", EntryType::Regular, "outside the chart's folder"),
            ("/etc/x", EntryType::Regular, "outside the chart's folder"),
            ("app/x", EntryType::Symlink, "links are not followed"),
            ("app/x", EntryType::Link, "links are not followed"),
            ("app/x", EntryType::Fifo, "neither a file nor a folder"),
        ] {
            let error = unpack_default(&packed(&[(path, kind, b"")])).unwrap_err();
            assert!(error.contains(expected), "{path}: {error}");
        }
        assert!(unpack_default(b"no archive").is_err());
        assert!(unpack_default(&packed(&[("app/x", EntryType::Regular, b"abc")])[..20]).is_err());
    }

    #[test]
    fn archives_share_one_limit() {
        let archive = packed(&[("app/x", EntryType::Regular, &[0; 60_000])]);
        let mut budget = ChartBudget { bytes: 100_000, files: 10 };
        assert!(unpack(&archive, &mut budget).is_ok());
        assert!(unpack(&archive, &mut budget).unwrap_err().contains("have more than"));
    }

    #[test]
    fn rejects_compression_bomb() {
        let bomb =
            packed(&[("app/x", EntryType::Regular, &[0; 100_000]), ("app/y", EntryType::Regular, &[0; 100_000])]);
        assert!(bomb.len() < 20_000);
        let within = |bytes| unpack(&bomb, &mut ChartBudget { bytes, files: 10 });
        assert!(within(200_000).is_ok());
        assert!(within(150_000).unwrap_err().contains("have more than"));
        assert!(within(50_000).unwrap_err().contains("have more than"));
        assert!(unpack(&bomb, &mut ChartBudget { bytes: 1_000_000, files: 1 }).is_err());
        // Decompression stops at the limit.
        assert!(within(10_000).is_err());
    }
}
