//! Recognizes a revert by the marked values that a commit changed, because a squash merge can drop any message.

use super::Image;
use super::markers::{Mark, Part};

/// The effect of a commit on an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The image replaced another one.
    Applied,
    /// Another image replaced it.
    Replaced,
}

/// Compares one policy's marks in the files that a commit changed. Counting them makes moved, copied and deleted lines
/// neutral.
#[must_use]
pub fn effect(before: &[&Mark], after: &[&Mark], image: &Image) -> Option<Effect> {
    // A tag alone cannot tell two builds apart, so it counts only if one side has no line with a digest.
    let by_digest = [before, after].iter().all(|marks| marks.iter().any(|mark| mark.tracks_digest()));
    let count = |marks: &[&Mark]| {
        let counted = marks.iter().filter(|mark| mark.part != Part::Name && (mark.tracks_digest() || !by_digest));
        let holds = |mark: &&&Mark| {
            mark.tag.as_ref().map_or(mark.tracks_digest(), |tag| *tag == image.tag)
                && (!mark.tracks_digest() || mark.digest.as_ref() == Some(&image.digest))
        };
        let holding = counted.clone().filter(holds).count();
        (holding, counted.count() - holding)
    };
    let ((held, others), (holding, others_now)) = (count(before), count(after));
    if holding < held && others_now > others {
        return Some(Effect::Replaced);
    }
    (holding > held && others_now < others).then_some(Effect::Applied)
}
