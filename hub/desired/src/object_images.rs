//! Finds the images and the chart label in a rendered object, for `get versions` and `drover render --images`.
//!
//! An image is any field `image`, `imageName` or `image.reference` that has the form of one. That covers every kind of
//! container and Pod template, image volumes, and most custom resources.
//!
//! | Field | [`Found`] |
//! |---|---|
//! | `image: web:1.4` | the image `web:1.4` |
//! | `image: web:${tag}` | an unbound text, which each cluster's variables complete |
//! | `image: {repository: web, tag: "1.4"}` | incomplete, because only a controller knows how the parts are joined |
//! | an image that depends on a decrypted value | the mask, and incomplete |

use std::collections::BTreeSet;
use std::mem;
use std::sync::Arc;

use proto_model::difference::MASK;
use proto_model::hook::Hook;
use proto_model::{ObjectPolicy, Settings, bind, decrypted, json_pointer, object};
use serde_json::Value as Json;

use crate::limits;

const IMAGE_FIELDS: [&str; 3] = ["/image", "/imageName", "/image/reference"];
/// Their keys are chosen by users, or they describe something else than a workload.
const SKIPPED_FIELDS: [&str; 7] =
    ["metadata", "status", "selector", "matchLabels", "nodeSelector", "labels", "annotations"];
const SKIPPED_KINDS: [(&str, &str); 3] =
    [("", "Secret"), ("", "ConfigMap"), ("apiextensions.k8s.io", "CustomResourceDefinition")];
pub const CHART_LABEL: &str = "helm.sh/chart";

#[derive(Debug, Default)]
pub struct Found {
    pub images: BTreeSet<Arc<str>>,
    pub charts: BTreeSet<Arc<str>>,
    /// The pointer and text of each scalar that may become an image, or contain one, when it is bound.
    pub unbound: BTreeSet<(String, String)>,
    /// Whether there may be other images.
    pub is_incomplete: bool,
}

impl Found {
    /// Adds the images in the value that one of [`Self::unbound`] was bound to.
    pub fn add_bound(&mut self, pointer: &str, value: &Json) {
        let mut walk = Walk { found: mem::take(self), ..Walk::default() };
        walk.value(pointer, value);
        *self = walk.found;
    }
}

/// Reads an object whose variables are not bound yet.
#[must_use]
pub fn scan(manifest: &Json, settings: &Settings) -> Found {
    let Ok(mut identity) = object::identity(manifest) else { return Found::default() };
    if identity.namespace.is_empty() {
        identity.namespace = settings.namespace.clone().unwrap_or_default();
    }
    let rules = settings.ignored_in_updates().filter(|rule| rule.selects(&identity, manifest));
    let mut ignored: Vec<&str> = rules.flat_map(|rule| &rule.fields).map(String::as_str).collect();
    ignored.extend(ObjectPolicy::read(manifest).is_ok_and(|policy| policy.create_only).then_some(""));
    let is_excluded = object::annotation(manifest, bind::BIND_ANNOTATION) == Some("disabled")
        || (bind::is_flux(&settings.binds) && bind::disables_substitution(manifest));
    let hidden = decrypted::hidden_pointers(manifest, &Json::Null);
    let mut walk = Walk { found: Found::default(), hidden, ignored, is_unbound: !is_excluded };
    if !walk.is_hidden(&json_pointer::child("/metadata/labels", CHART_LABEL)) {
        let chart = object::label(manifest, CHART_LABEL).filter(|chart| chart.len() <= limits::VERSION_TEXT_BYTES_MAX);
        walk.found.charts.extend(chart.filter(|chart| is_reference(chart)).map(Arc::<str>::from));
    }
    let is_skipped = SKIPPED_KINDS.iter().any(|(group, kind)| identity.kind.is(group, kind));
    if !is_skipped && !Hook::of(manifest).is_some_and(Hook::is_dormant) {
        walk.value("", manifest);
    }
    walk.found
}

/// The images of a bound object, even of a delete hook or in ignored fields, and whether it has others that cannot be read.
#[must_use]
pub fn named_images(manifest: &Json) -> (Vec<String>, bool) {
    let mut walk = Walk { hidden: decrypted::hidden_pointers(manifest, &Json::Null), ..Walk::default() };
    let identity = object::identity(manifest);
    if !identity.is_ok_and(|identity| SKIPPED_KINDS.iter().any(|(group, kind)| identity.kind.is(group, kind))) {
        walk.value("", manifest);
    }
    let images = walk.found.images.iter().map(ToString::to_string).filter(|image| image != MASK);
    (images.collect(), walk.found.is_incomplete)
}

#[derive(Default)]
struct Walk<'a> {
    found: Found,
    /// Pointers to the fields that depend on decrypted values.
    hidden: BTreeSet<String>,
    /// Pointers to the fields that the spoke does not update, so that their live value is unknown.
    ignored: Vec<&'a str>,
    is_unbound: bool,
}

impl Walk<'_> {
    fn value(&mut self, pointer: &str, value: &Json) {
        match value {
            Json::Object(fields) => {
                self.found.is_incomplete |= has_image_in_parts(value);
                for (key, field) in fields.iter().filter(|(key, _)| !SKIPPED_FIELDS.contains(&key.as_str())) {
                    self.value(&json_pointer::child(pointer, key), field);
                }
            }
            Json::Array(items) => {
                items.iter().enumerate().for_each(|(at, item)| self.value(&format!("{pointer}/{at}"), item));
            }
            Json::String(text) if is_image_field(pointer) || (self.is_unbound && text.ends_with("|json}")) => {
                self.text(pointer, text);
            }
            _ => {}
        }
    }

    fn text(&mut self, pointer: &str, text: &str) {
        // A variable from the cluster's Secret is bound as the mask.
        if self.is_hidden(pointer) || text.contains(MASK) {
            self.mask(pointer);
        } else if text.len() > limits::VERSION_TEXT_BYTES_MAX || self.ignored.iter().any(|at| overlaps(at, pointer)) {
            self.found.is_incomplete = true;
        } else if self.is_unbound && text.contains("${") {
            self.found.unbound.insert((pointer.to_owned(), text.to_owned()));
        } else if is_reference(text) {
            self.found.images.insert(text.into());
        } else {
            self.found.is_incomplete |= text.contains("${");
        }
    }

    fn is_hidden(&self, pointer: &str) -> bool {
        self.hidden.iter().any(|hidden| overlaps(hidden, pointer))
    }

    fn mask(&mut self, pointer: &str) {
        self.found.images.extend(is_image_field(pointer).then(|| Arc::<str>::from(MASK)));
        self.found.is_incomplete = true;
    }
}

/// Only the resource's controller knows how it joins `image: {repository, tag}`, or an image and a version beside it.
fn has_image_in_parts(parent: &Json) -> bool {
    let has_tag = |value: &Json| ["tag", "version", "imageTag"].iter().any(|key| value.get(key).is_some());
    match &parent["image"] {
        Json::String(image) => has_tag(parent) && image.rsplit('/').next().is_some_and(|name| !name.contains(':')),
        image => has_tag(image) || image.get("repository").is_some() || image.get("name").is_some(),
    }
}

fn is_image_field(pointer: &str) -> bool {
    IMAGE_FIELDS.iter().any(|field| pointer.ends_with(field))
}

/// Whether one of two pointers leads into the other. The step `*` of `rule` matches any.
#[must_use]
pub fn overlaps(rule: &str, pointer: &str) -> bool {
    rule.split('/').zip(pointer.split('/')).all(|(expected, step)| expected == step || expected == "*")
}

/// Rules out URLs, and the patterns of admission policies.
fn is_reference(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-/:@+[]".contains(&byte);
    !text.is_empty() && !text.starts_with('/') && !text.contains("//") && text.bytes().all(is_allowed)
}
