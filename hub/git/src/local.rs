//! Detects an unchanged local source without starting a child process.

use std::path::Path;

use crate::mirror;
use crate::source::Reference;

/// Returns the commit that the ref points to, if it is already the mirror's head. Any error yields `None`, so that the
/// child runs and reports it.
pub(crate) fn unchanged(repository: &Path, reference: &Reference, dir: &Path) -> Option<String> {
    if mirror::is_suspect(dir) {
        return None;
    }
    let mirrored = mirror::head_commit(&mirror::open(dir).ok()?)?;
    let head = match reference {
        Reference::Commit(id) => *id,
        Reference::Names(names) => {
            let repository = gix::open_opts(repository, gix::open::Options::isolated()).ok()?;
            let found = names.iter().find_map(|name| repository.try_find_reference(name.as_str()).ok().flatten());
            found?.peel_to_commit().ok()?.id
        }
    };
    (head == mirrored).then(|| mirrored.to_string())
}
