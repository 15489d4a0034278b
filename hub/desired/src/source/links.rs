//! Resolves symbolic links within a snapshot. The file system is never asked, so no link can lead out of the source.

use super::tree::{IN_SUBMODULE, Mode, Snapshot};
use crate::limits;

/// A link that cannot be followed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("symbolic link {link} {cause}")]
pub struct LinkError {
    /// The path of the link itself, which goes through no other link.
    pub link: String,
    pub cause: LinkCause,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LinkCause {
    /// The snapshot does not have the link's content.
    #[error("cannot be read; replace it with a copy of its target")]
    Unread,
    #[error("leaves the source; give it a relative target inside the source, or replace it with a copy")]
    Outside,
    #[error("forms a loop, or a chain of more than {} links; correct or remove it", limits::LINK_HOPS_MAX)]
    Loop,
    #[error("leads to nothing; correct or remove it")]
    Dangling,
    #[error("has a target that {IN_SUBMODULE}")]
    Submodule,
}

impl Snapshot {
    /// The path with every link in it followed. The result need not exist, but the target of each link does.
    pub fn resolve(&self, path: &str) -> Result<String, LinkError> {
        self.follow(String::new(), path, path, &mut 0)
    }

    /// Whether a path without links is a folder. The empty path is the root.
    #[must_use]
    pub fn is_folder(&self, path: &str) -> bool {
        let prefix = format!("{path}/");
        path.is_empty() || self.files.range(prefix.clone()..).next().is_some_and(|(file, _)| file.starts_with(&prefix))
    }

    /// Walks `path`, the content of `link`, from the folder `at`.
    fn follow(&self, mut at: String, path: &str, link: &str, hops: &mut usize) -> Result<String, LinkError> {
        for part in path.split('/').filter(|part| !matches!(*part, "" | ".")) {
            if part == ".." && at.is_empty() {
                return Err(LinkError { link: link.to_owned(), cause: LinkCause::Outside });
            }
            if part == ".." {
                at.truncate(at.rfind('/').unwrap_or(0));
                continue;
            }
            let next = if at.is_empty() { part.to_owned() } else { format!("{at}/{part}") };
            let is_link = self.files.get(&next).is_some_and(|file| file.mode == Mode::Symlink);
            at = if is_link { self.target(at, &next, hops)? } else { next };
        }
        Ok(at)
    }

    fn target(&self, folder: String, link: &str, hops: &mut usize) -> Result<String, LinkError> {
        let failed = |cause| LinkError { link: link.to_owned(), cause };
        *hops += 1;
        if *hops > limits::LINK_HOPS_MAX {
            return Err(failed(LinkCause::Loop));
        }
        let bytes = self.read(link).ok_or_else(|| failed(LinkCause::Unread))?;
        let text =
            std::str::from_utf8(bytes).ok().filter(|text| (1..=limits::TREE_PATH_BYTES_MAX).contains(&text.len()));
        let text = text.ok_or_else(|| failed(LinkCause::Dangling))?;
        if text.starts_with('/') {
            return Err(failed(LinkCause::Outside));
        }
        let target = self.follow(folder, text, link, hops)?;
        if self.files.contains_key(&target) || self.is_folder(&target) {
            return Ok(target);
        }
        let mut above = target.match_indices('/').filter_map(|(end, _)| self.files.get(&target[..end]));
        let is_in_submodule = above.any(|file| file.mode == Mode::Submodule);
        Err(failed(if is_in_submodule { LinkCause::Submodule } else { LinkCause::Dangling }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::tree::File;

    #[test]
    fn resolves_like_a_file_system() {
        let entry = |path: &str, mode, text: &str| {
            (path.to_owned(), File { id: String::new(), mode, bytes: Some(text.as_bytes().into()) })
        };
        for (target, expected) in [
            ("../lib/deep/./a", Ok("lib/deep/a")),
            ("../short/", Ok("lib/deep")),
            ("../short/..", Ok("lib")),
            ("..", Ok("")),
            ("../..", Err(LinkCause::Outside)),
            ("/", Err(LinkCause::Outside)),
            ("/lib", Err(LinkCause::Outside)),
            ("link", Err(LinkCause::Loop)),
            ("../lib/dee", Err(LinkCause::Dangling)),
            ("", Err(LinkCause::Dangling)),
        ] {
            let files = [
                entry("lib/deep/a", Mode::Regular, ""),
                entry("short", Mode::Symlink, "lib/deep"),
                entry("app/link", Mode::Symlink, target),
            ];
            let found = Snapshot { files: files.into(), ..Snapshot::default() }.resolve("app/link");
            assert_eq!(found.map_err(|error| error.cause), expected.map(str::to_owned), "{target}");
        }
    }
}
