//! Marks the fields that depend on encrypted values, by comparing a rendering with controls that had other values.
//!
//! **Invariant:** a field stays unmarked only if every control has it too. It can then be derived without the key.

use std::collections::{BTreeMap, BTreeSet};

use hub_desired::desired::{RenderInput, VariantMeta};
use proto_model::decrypted::{ANNOTATION, ANY_ITEM};
use proto_model::json_pointer::child;
use proto_model::{Identity, Object};
use serde_json::{Value as Json, json};

use crate::rendered::Rendered;
use crate::{generated, limits};

/// Hexadecimal digits, and the letters that Kustomize puts in place of some.
const HASH_CHARACTERS: &str = "0123456789abcdefghkmt";
const HASH_DIFFERENCE_MIN: usize = 3;
/// A shorter value, such as `postgres`, is often part of a name by chance.
const SEARCHED_BYTES_MIN: usize = 12;

const NAME_ADVICE: &str =
    "depends on an encrypted value, and names cannot be masked; move that value to a file that is not encrypted";

/// Annotates the objects. Without a control, all their content is marked.
pub(super) fn mark(input: &RenderInput, rendered: &mut Rendered, controls: &[Rendered]) -> Result<(), String> {
    let counterparts: Vec<_> = controls.iter().map(|control| counterparts(rendered, control)).collect();
    for (index, object) in rendered.objects.iter_mut().enumerate() {
        let (mut manifest, mut paths) = (object.manifest(), BTreeSet::new());
        for (control, counterparts) in controls.iter().zip(&counterparts) {
            match counterparts.get(&index).and_then(|other| control.objects.get(*other)) {
                Some(other) => differing(String::new(), &manifest, &other.manifest(), &mut paths),
                None => drop(paths.insert(String::new())),
            }
        }
        // A generated name ends with a hash of the content, and is shown in any case.
        paths.remove("/metadata/name");
        // Only a template has the digest of its certificates there.
        paths.remove(&child("/metadata/annotations", proto_model::generated::GENERATED));
        if paths.is_empty() && !controls.is_empty() {
            continue;
        }
        let mut listed = json!(paths).to_string();
        if paths.is_empty() || paths.contains("/metadata") || listed.len() > limits::DECRYPTED_PATHS_BYTES_MAX {
            listed = json!([""]).to_string();
        }
        manifest["metadata"]["annotations"][ANNOTATION] = listed.into();
        *object = Object::new(&manifest).map_err(|bad| format!("an object with decrypted values {bad}"))?;
    }
    let invalid = |_| "an object with decrypted values uses a variable where it is not allowed";
    rendered.meta = VariantMeta::of(&input.settings, &rendered.objects).map_err(invalid)?;
    rendered.variant = rendered.meta.variant(&input.settings, Vec::new());
    Ok(())
}

/// Fails if a kind, name or namespace holds an encrypted value. They appear in every status, log and event.
pub(super) fn check_names(rendered: &Rendered, control: Option<&Rendered>, secrets: &[&str]) -> Result<(), String> {
    let matched = control.map(|control| counterparts(rendered, control)).unwrap_or_default();
    let taken: BTreeSet<usize> = matched.values().copied().collect();
    let others = control.into_iter().flat_map(identities).filter(|(index, _)| !taken.contains(index));
    let others: Vec<&Identity> = others.map(|(_, identity)| identity).collect();
    for (_, own) in identities(rendered).filter(|(index, _)| !matched.contains_key(index)) {
        if let Some(other) = others.iter().find(|other| other.kind == own.kind) {
            return Err(format!("the name or namespace of {other} (shown with placeholders) {NAME_ADVICE}"));
        }
        let text = own.to_string().to_lowercase();
        if secrets.iter().any(|secret| secret.len() >= SEARCHED_BYTES_MIN && text.contains(&secret.to_lowercase())) {
            return Err(format!("the name or namespace of an object {NAME_ADVICE}"));
        }
    }
    Ok(())
}

fn identities(rendered: &Rendered) -> impl Iterator<Item = (usize, &Identity)> {
    rendered.meta.objects.iter().map(|object| &object.identity).enumerate()
}

/// For the index of each object, the index of the same object in the control.
fn counterparts(rendered: &Rendered, control: &Rendered) -> BTreeMap<usize, usize> {
    let mut free: BTreeMap<&Identity, usize> = identities(control).map(|(index, identity)| (identity, index)).collect();
    let mut found: BTreeMap<usize, usize> =
        identities(rendered).filter_map(|(index, identity)| Some((index, free.remove(identity)?))).collect();
    for (index, own) in identities(rendered) {
        if found.contains_key(&index) {
            continue;
        }
        let similar =
            free.keys().copied().filter(|other| (&other.kind, &other.namespace) == (&own.kind, &own.namespace));
        let closest = similar.filter_map(|other| Some((hash_difference(&own.name, &other.name)?, other))).min();
        found.extend(closest.and_then(|(_, other)| free.remove(other)).map(|other| (index, other)));
    }
    found
}

/// The length of the part in which two names differ, if that part is a hash.
fn hash_difference(first: &str, second: &str) -> Option<usize> {
    let differs = |(a, b): (u8, u8)| a != b;
    let pairs = || first.bytes().zip(second.bytes());
    let (start, end) = (pairs().position(differs)?, pairs().rposition(differs)? + 1);
    let is_hash =
        |name: &str| name.get(start..end).is_some_and(|part| part.chars().all(|c| HASH_CHARACTERS.contains(c)));
    let fits = first.len() == second.len() && end - start >= HASH_DIFFERENCE_MIN;
    (fits && is_hash(first) && is_hash(second)).then_some(end - start)
}

/// Collects the paths of the innermost values that differ. A path has only keys and names that both sides have.
fn differing(path: String, own: &Json, control: &Json, found: &mut BTreeSet<String>) {
    // A spoke substitutes variables in the annotation, but not in keys.
    let is_step = |step: &str| !step.contains("${");
    match (own, control) {
        (Json::Object(own), Json::Object(control))
            if own.keys().all(|key| is_step(key) && control.contains_key(key)) =>
        {
            for (key, value) in own {
                differing(child(&path, key), value, control.get(key).unwrap_or(&Json::Null), found);
            }
        }
        (Json::Array(own), Json::Array(control)) if own.len() == control.len() => {
            for (item, other) in own.iter().zip(control) {
                let name = item["name"].as_str().filter(|name| is_step(name) && other["name"] == *name);
                differing(child(&path, name.unwrap_or(ANY_ITEM)), item, other, found);
            }
        }
        // A chart may derive a generated value from a secret, as `htpasswd` does.
        _ if own != control || generated::has_placeholder(own) => drop(found.insert(path)),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_contain_nothing_that_differs() {
        let own = json!({"env": [{"name": "A", "value": "s"}, {"name": "s"}, {"name": "B", "value": "b"}],
                         "args": ["-p", "s"], "data": {"s": "x"}, "same": {"${v}": 1}, "random": "drover-generated-0000"});
        let control: Json = serde_json::from_str(&own.to_string().replace("\"s\"", "\"p\"")).unwrap_or_default();
        let mut found = BTreeSet::new();
        differing(String::new(), &own, &control, &mut found);
        assert_eq!(Vec::from_iter(found), ["/args/*", "/data", "/env/*/name", "/env/A/value", "/random"]);
    }

    #[test]
    fn tells_hashes_from_values() {
        assert_eq!(hash_difference("login-5t2hk8m9cf", "login-b7g64dd72f"), Some(9));
        assert_eq!(hash_difference("db-secret", "db-ijlnop"), None);
        assert_eq!(hash_difference("db-abc123", "db-drover-encrypted"), None);
        assert_eq!(hash_difference("shard-7", "shard-2"), None);
    }
}
