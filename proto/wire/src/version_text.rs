//! The wording of versions that the CLI and the console share.

use crate::status::Version;

/// `sha256:` and twelve digits.
const SHORT_DIGEST_BYTES: usize = 19;

/// An image without its registry and folders, and with the start of its digest.
#[must_use]
pub fn short_image(image: &str) -> &str {
    let last = image.rsplit('/').next().unwrap_or(image);
    last.find('@').and_then(|at| last.get(..=at + SHORT_DIGEST_BYTES)).unwrap_or(last)
}

impl Version {
    /// The reasons to read it with care, such as `2 offline, 1 unconfirmed`; empty if there are none.
    #[must_use]
    pub fn notes(&self) -> String {
        let counted = |clusters: u32, state: &str| match clusters {
            0 => None,
            _ if self.clusters == 1 => Some(state.to_owned()),
            _ => Some(format!("{clusters} {state}")),
        };
        let idle: Vec<&str> = self.not_running_images.iter().map(|image| short_image(image)).collect();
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
