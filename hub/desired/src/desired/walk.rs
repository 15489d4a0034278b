//! Lists the entries below a folder, with symbolic links resolved.

use super::paths::relative;
use super::tracked::TrackedTree;
use crate::limits;
use crate::source::links::{LinkCause, LinkError};
use crate::source::tree::{File, Mode};

pub(super) enum Entry<'a> {
    /// Anything but a link, with the path at which it is stored.
    Stored(&'a str, &'a File),
    FolderLink,
    BrokenLink(LinkError),
}

pub(super) enum Step {
    Next,
    /// Also lists the entries behind an [`Entry::FolderLink`].
    Follow,
    Stop,
}

/// Visits each entry under the path by which it is reached. Returns `false` if the visitor stopped. Links can multiply
/// entries, so a visitor that follows them must have a limit.
pub(super) fn walk<'a>(
    snapshot: TrackedTree<'a>,
    folder: &str,
    mut visit: impl FnMut(&str, Entry<'a>) -> Step,
) -> bool {
    let Ok(stored) = snapshot.resolve(folder) else { return true };
    let mut pending = vec![(folder.to_owned(), stored, Vec::<&str>::new())];
    while let Some((reached, stored, links)) = pending.pop() {
        for (own, file) in snapshot.below(&stored) {
            let alias = relative(own, &stored).filter(|_| reached != stored).map(|rest| format!("{reached}/{rest}"));
            let path = alias.as_deref().unwrap_or(own);
            let (entry, behind) = if file.mode == Mode::Symlink {
                link_entry(snapshot, own, &links)
            } else {
                (Entry::Stored(own, file), None)
            };
            match (visit(path, entry), behind) {
                (Step::Stop, _) => return false,
                (Step::Follow, Some(behind)) => {
                    pending.push((path.to_owned(), behind, links.iter().copied().chain([own.as_str()]).collect()));
                }
                _ => {}
            }
        }
    }
    true
}

/// The entry for a link that was reached through `links`, and its target if that is a folder.
fn link_entry<'a>(snapshot: TrackedTree<'a>, link: &str, links: &[&str]) -> (Entry<'a>, Option<String>) {
    let target = match snapshot.resolve(link) {
        Ok(target) => target,
        Err(error) => return (Entry::BrokenLink(error), None),
    };
    if let Some((stored, file)) = snapshot.entry(&target) {
        return (Entry::Stored(stored, file), None);
    }
    let is_inside = |path: &str| relative(path, &target).is_some();
    if is_inside(link) || links.iter().copied().any(is_inside) || links.len() >= limits::LINK_HOPS_MAX {
        return (Entry::BrokenLink(LinkError { link: link.to_owned(), cause: LinkCause::Loop }), None);
    }
    (Entry::FolderLink, Some(target))
}
