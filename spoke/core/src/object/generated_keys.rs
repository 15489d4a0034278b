//! Keeps a Secret's copies of a generated password equal to the live password, which an update keeps.
//!
//! The hub generates a new password for a cluster that it has no record of, as after a rename or a takeover.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use proto_model::generated::{self, GENERATED};
use proto_model::object::annotation;
use serde_json::Value as Json;

use crate::object::ignore;

fn text(value: Option<&Json>) -> Option<String> {
    String::from_utf8(STANDARD.decode(value?.as_str()?).ok()?).ok()
}

pub(crate) fn has_generated_values(manifest: &Json) -> bool {
    annotation(manifest, GENERATED).is_some()
}

/// Puts the live value of each kept key into the other keys that contain the generated one, such as a URL.
pub(crate) fn update_copies(manifest: &mut Json, live: &Json) {
    let kept = Vec::from_iter(ignore::kept_data(manifest));
    for pointer in &kept {
        let (Some(generated), Some(in_use)) = (text(manifest.pointer(pointer)), text(live.pointer(pointer))) else {
            continue;
        };
        let (generated, in_use) = (generated.trim(), in_use.trim());
        if generated == in_use || generated.is_empty() {
            continue;
        }
        for (copy, start, end) in locations(manifest).into_iter().rev().filter(|(copy, ..)| !kept.contains(copy)) {
            let Some(mut plain) = text(manifest.pointer(&copy)) else { continue };
            // An earlier replacement of another length may have moved it.
            let found = plain.find(generated).filter(|_| end.saturating_sub(start) == generated.len());
            let start = if plain.get(start..end) == Some(generated) { Some(start) } else { found };
            if let (Some(start), Some(value)) = (start, manifest.pointer_mut(&copy)) {
                plain.replace_range(start..start + generated.len(), in_use);
                *value = STANDARD.encode(plain).into();
            }
        }
    }
}

/// The pointer and byte range of each generated value, as the hub has recorded them.
fn locations(manifest: &Json) -> Vec<(String, usize, usize)> {
    generated::locations(manifest)
        .into_iter()
        .map(|(_, pointer, start, end)| (pointer.replacen("/stringData/", "/data/", 1), start, end))
        .collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn copies_get_the_live_password_and_other_text_stays() {
        let secret = |password: &str, url: &str| {
            let places = json!([["a", "/stringData/password", 0, 3], ["b", "/stringData/url", 3, 6]]).to_string();
            json!({
                "metadata": {"annotations": {"drover.dev/generated": places, "drover.dev/keep-data": "password"}},
                "data": {"password": STANDARD.encode(password), "url": STANDARD.encode(url), "note": STANDARD.encode("new")},
            })
        };
        let mut manifest = secret("new", "pg:new@new-host");
        update_copies(&mut manifest, &secret("in-use", "pg:in-use@old-host"));
        assert_eq!(manifest, secret("new", "pg:in-use@new-host"));
        update_copies(&mut manifest, &json!({"data": {}}));
        assert_eq!(manifest, secret("new", "pg:in-use@new-host"));
    }
}
