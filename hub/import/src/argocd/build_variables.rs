//! Expands `$name` as Argo CD does in Helm parameters, and in Kustomize's images and labels.

use serde_json::Value as Json;

use super::row::{PER_CLUSTER, PER_FOLDER};
use crate::context::Context;
use crate::finding::{Cause, Level};
use crate::object::Field;
use crate::unit::Unit;
use crate::values::visit_strings;

/// Argo CD's own variables start with this. They stay in the text, and the caller disables the unit.
pub(super) const PREFIX: &str = "ARGOCD_";

/// Expands the strings in `value`, which was read from `field`.
pub(super) fn expand(context: &Context<'_>, field: &Field<'_>, mut value: Json, unit: &mut Unit) -> Json {
    let written = value.clone();
    visit_strings(&mut value, "", &mut |_, text| *text = expanded(text.as_str().unwrap_or_default()).into());
    if value != written {
        let text = "as in Argo CD, `$$` became `$` and each unknown `$name` was removed";
        context.report([field.remark(Level::Note, text).because(Cause::Values)]);
        unit.correct(field, "copied `$$` or `$name`, which Argo CD expands");
    }
    value
}

fn expanded(mut rest: &str) -> String {
    let mut text = String::new();
    while let Some(start) = rest.find('$') {
        text += &rest[..start];
        let (reference, after) = rest[start..].split_at(1 + name_length(&rest[start + 1..]));
        let is_placeholder = reference.starts_with(PER_CLUSTER) || reference.starts_with(PER_FOLDER);
        text += match reference {
            "$" | "$$" | "${$}" => "$",
            _ if is_placeholder || reference.trim_start_matches(['$', '{']).starts_with(PREFIX) => reference,
            _ => "",
        };
        rest = after;
    }
    text + rest
}

/// The number of bytes after a `$` that Go's `os.Expand` consumes.
fn name_length(text: &str) -> usize {
    match text.chars().next() {
        Some('{') => text.find('}').map_or(1, |end| end + 1),
        Some('*' | '#' | '$' | '@' | '!' | '?' | '-' | '0'..='9') => 1,
        _ => text.find(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_').unwrap_or(text.len()),
    }
}
