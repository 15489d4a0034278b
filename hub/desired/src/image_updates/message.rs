//! The text of commits and pull requests, and the trailers by which Drover recognizes them later.

use std::collections::BTreeMap;

use super::Image;

const TRAILER: &str = "Drover-Image: ";
const SUBJECT_CHARS_MAX: usize = 72;

/// Images by the name of their policy.
pub type Images = BTreeMap<String, Image>;

#[must_use]
pub fn subject(images: &Images) -> String {
    let updates: Vec<String> = images.iter().map(|(policy, image)| format!("{policy} to {}", image.tag)).collect();
    let subject = format!("Update {}", updates.join(", "));
    if subject.len() <= SUBJECT_CHARS_MAX || images.len() == 1 {
        return subject;
    }
    format!("Update {} {}", images.len(), noun(images))
}

fn noun(images: &Images) -> &'static str {
    match images.values().filter(|image| image.is_chart()).count() {
        0 => "images",
        charts if charts == images.len() => "charts",
        _ => "images and charts",
    }
}

#[must_use]
pub fn commit(subject: &str, images: &Images) -> String {
    format!("{subject}\n\n{}", trailers(images))
}

#[must_use]
pub fn pull_request(images: &Images) -> String {
    let noun = noun(images);
    format!(
        "Drover found new {noun}. Merge to deploy them, or close to skip them; newer {noun} are still proposed.\n\n\
         ```\n{}```\n",
        trailers(images)
    )
}

fn trailers(images: &Images) -> String {
    images.iter().map(|(policy, image)| format!("{TRAILER}{policy} {image}\n")).collect()
}

/// The images in a text's trailers. A squash merge can move them to the middle of a message and indent them.
#[must_use]
pub fn images_in(text: &str) -> Images {
    let parse = |line: &str| {
        let (policy, image) = line.trim().strip_prefix(TRAILER)?.split_once(' ')?;
        Some((policy.to_owned(), Image::parse(image)?))
    };
    text.lines().filter_map(parse).collect()
}
