//! The wording of versions that the CLI and the console share.

use std::collections::{BTreeMap, BTreeSet};

use crate::status::{Version, VersionCell};

/// `sha256:` and twelve digits.
const SHORT_DIGEST_BYTES: usize = 19;

/// The short names of the images in one view. Images that differ only in registry or folder keep enough of those.
#[derive(Debug, Default)]
pub struct ImageNames<'a> {
    by_last_part: BTreeMap<&'a str, BTreeSet<&'a str>>,
}

impl<'a> ImageNames<'a> {
    pub fn of(cells: impl IntoIterator<Item = &'a VersionCell>) -> Self {
        let mut names = Self::default();
        for version in cells.into_iter().flat_map(|cell| &cell.versions) {
            for image in version.images.iter().chain(&version.not_running_images) {
                let image = with_short_digest(image);
                names.by_last_part.entry(last_parts(image, 1)).or_default().insert(image);
            }
        }
        names
    }

    /// The shortest end of an image that no other has, with the start of its digest.
    #[must_use]
    pub fn short<'i>(&self, image: &'i str) -> &'i str {
        let image = with_short_digest(image);
        let Some(similar) = self.by_last_part.get(last_parts(image, 1)) else { return last_parts(image, 1) };
        let is_distinct = |count: &usize| {
            similar.iter().all(|other| *other == image || last_parts(other, *count) != last_parts(image, *count))
        };
        (1..=image.matches('/').count()).find(is_distinct).map_or(image, |count| last_parts(image, count))
    }
}

fn with_short_digest(image: &str) -> &str {
    image.find('@').and_then(|at| image.get(..=at + SHORT_DIGEST_BYTES)).unwrap_or(image)
}

/// `count` is at least 1.
fn last_parts(image: &str, count: usize) -> &str {
    image.rmatch_indices('/').nth(count - 1).and_then(|(at, _)| image.get(at + 1..)).unwrap_or(image)
}

impl Version {
    /// The reasons to read it with care, such as `2 offline, 1 unconfirmed`; empty if there are none.
    #[must_use]
    pub fn notes(&self, names: &ImageNames<'_>) -> String {
        let counted = |clusters: u32, state: &str| match clusters {
            0 => None,
            _ if self.clusters == 1 => Some(state.to_owned()),
            _ => Some(format!("{clusters} {state}")),
        };
        let idle: Vec<&str> = self.not_running_images.iter().map(|image| names.short(image)).collect();
        let place =
            if self.not_running < self.clusters { format!(" in {} of them", self.not_running) } else { String::new() };
        let notes = [
            self.partial.then(|| "not fully applied".to_owned()),
            (!idle.is_empty()).then(|| format!("no Pod runs {}{place}", idle.join(" or "))),
            counted(self.offline, "offline"),
            counted(self.unconfirmed, "unconfirmed").filter(|_| !self.partial),
            self.incomplete.then(|| "has unknown images".to_owned()),
        ];
        notes.into_iter().flatten().collect::<Vec<_>>().join(", ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn images_that_differ_only_in_registry_or_folder_get_distinct_names() {
        let pinned = format!("example.com/db@sha256:{}", "ab".repeat(32));
        let cases = [
            ("eu.example.com/shop/pos:2", "eu.example.com/shop/pos:2"),
            ("us.example.com/shop/pos:2", "us.example.com/shop/pos:2"),
            ("eu.example.com/test/pos:2", "test/pos:2"),
            ("pos:2", "pos:2"),
            ("eu.example.com/shop/pos:3", "pos:3"),
            (pinned.as_str(), "db@sha256:abababababab"),
        ];
        let version = |(image, _): (&str, &str)| Version { images: vec![image.into()], ..Version::default() };
        let cell = VersionCell { versions: cases.map(version).into(), ..VersionCell::default() };
        let names = ImageNames::of([&cell]);
        assert_eq!(cases.map(|(image, _)| names.short(image)), cases.map(|(_, short)| short));
    }
}
