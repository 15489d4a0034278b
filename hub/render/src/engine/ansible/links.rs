//! Replaces the symbolic links of vendored collections with copies of their targets. Collections use links as aliases of plugins.

use hub_desired::desired::AnsibleFile;
use hub_desired::source::catalog::Defect;
use proto_model::limits;

use crate::engine::input::{self, Files};
use crate::error::{at_file, truncate_defects};

/// Ends a cycle of links.
const LINKS_IN_A_ROW_MAX: usize = 8;
const NO_TARGET: &str = "the symbolic link does not lead to files of this bundle; replace it with a copy of its target, or add \
                         it to the bundle's exclude";

/// `files` must be sorted by path, and so is the result. It is cut off once it exceeds the limit on files.
pub(super) fn resolve(files: &[AnsibleFile], contents: &Files) -> Result<Vec<AnsibleFile>, Vec<Defect>> {
    let (mut resolved, mut defects) = (Vec::new(), Vec::new());
    for file in files {
        match copies(file, files, contents) {
            Some(copies) => resolved.extend(copies),
            None => defects.push(at_file(&file.source, NO_TARGET)),
        }
        if resolved.len() > limits::VARIANT_OBJECTS_MAX {
            break;
        }
    }
    resolved.sort_by(|a, b| a.path.cmp(&b.path));
    truncate_defects(&mut defects);
    if defects.is_empty() { Ok(resolved) } else { Err(defects) }
}

fn copies(file: &AnsibleFile, files: &[AnsibleFile], contents: &Files) -> Option<Vec<AnsibleFile>> {
    let mut current = file;
    for _ in 0..=LINKS_IN_A_ROW_MAX {
        if !current.is_link {
            return Some(vec![AnsibleFile { path: file.path.clone(), ..current.clone() }]);
        }
        let written = str::from_utf8(contents.get(&current.source)?).ok()?;
        let target = input::resolve(current.path.rsplit_once('/')?.0, written.trim_end_matches('\n'))?;
        match files.binary_search_by(|other| other.path.cmp(&target)) {
            Ok(index) => current = &files[index],
            Err(_) => return copy_folder(files, &target, &file.path),
        }
    }
    None
}

/// `None` if the folder is missing or has links itself.
fn copy_folder(files: &[AnsibleFile], from: &str, to: &str) -> Option<Vec<AnsibleFile>> {
    let prefix = format!("{from}/");
    let rest = &files[files.partition_point(|file| file.path < prefix)..];
    let inside = &rest[..rest.partition_point(|file| file.path.starts_with(&prefix))];
    let copy =
        |file: &AnsibleFile| AnsibleFile { path: format!("{to}/{}", &file.path[prefix.len()..]), ..file.clone() };
    (!inside.is_empty() && inside.iter().all(|file| !file.is_link)).then(|| inside.iter().map(copy).collect())
}
