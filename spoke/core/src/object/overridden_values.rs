//! Finds the values of an apply that the stored object lacks, usually because a mutating webhook has replaced them.
//!
//! Additions do not count, nor do other spellings: `500m` for `0.5`, `1h0m0s` for `1h`, or a mirror's name for an image.

use std::collections::BTreeSet;

use serde_json::Value as Json;

use crate::object::ignore::{self, Path, Segment};
use crate::object::lost_fields;

/// Returns JSON pointers, without those that `ignored` covers.
pub(crate) fn find(sent: &Json, stored: &Json, ignored: &[String]) -> BTreeSet<String> {
    let mut found = Vec::new();
    compare(sent, stored, &mut Path::new(), &mut found);
    let skipped = ignored.iter().map(String::as_str).chain(["/metadata/resourceVersion", "/status", "/stringData"]);
    for pointer in skipped {
        found.retain(|path: &Path| !ignore::paths(sent, pointer).iter().any(|start| path.starts_with(start)));
    }
    found.iter().map(lost_fields::pointer).collect()
}

fn compare(sent: &Json, stored: &Json, path: &mut Path, found: &mut Vec<Path>) {
    match sent {
        _ if sent == stored => {}
        Json::Object(fields) => {
            for (key, value) in fields {
                path.push(Segment::Key(key.clone()));
                compare(value, &stored[key], path, found);
                path.pop();
            }
        }
        Json::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                path.push(Segment::Index(index));
                compare_item(item, stored, index, path, found);
                path.pop();
            }
        }
        _ if is_equivalent(path, sent, stored) => {}
        _ => found.push(path.clone()),
    }
}

/// A webhook may have inserted items before this one.
fn compare_item(item: &Json, stored: &Json, index: usize, path: &mut Path, found: &mut Vec<Path>) {
    let candidates = || stored.get(index).into_iter().chain(stored.as_array().into_iter().flatten());
    let is_kept = candidates().any(|other| {
        let mut differences = Vec::new();
        compare(item, other, path, &mut differences);
        differences.is_empty()
    });
    if !is_kept {
        compare(item, candidates().find(|other| other["name"] == item["name"]).unwrap_or(&Json::Null), path, found);
    }
}

pub(crate) fn is_equivalent(path: &Path, sent: &Json, stored: &Json) -> bool {
    let is_field = |name: &str| matches!(path.last(), Some(Segment::Key(key)) if key == name);
    let text = |value: &Json| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    // The API server omits an empty value, or replaces it with a default.
    if sent.is_null() || sent == "" || sent == 0 && !is_field("replicas") || sent == false && stored.is_null() {
        return true;
    }
    let [sent, stored] = [sent, stored].map(text);
    if is_field("image") {
        let name = |image: &str| image.rsplit('/').next().unwrap_or_default().replace(":latest", "");
        return name(&stored).strip_prefix(&name(&sent)).is_some_and(|rest| rest.is_empty() || rest.starts_with('@'));
    }
    let is_same_amount = |parse: fn(&str) -> Option<f64>| {
        parse(&sent).zip(parse(&stored)).is_some_and(|(sent, stored)| (sent - stored).abs() <= sent.abs() * 1e-9)
    };
    sent.replace(['\n', '\r'], "") == stored || is_same_amount(quantity) || is_same_amount(duration_secs)
}

fn quantity(text: &str) -> Option<f64> {
    let binary = ["Ki", "Mi", "Gi", "Ti", "Pi", "Ei"].into_iter().zip((1..).map(|power| 1024_f64.powi(power)));
    let decimal =
        ["n", "u", "m", "", "k", "M", "G", "T", "P", "E"].into_iter().zip((-3..).map(|power| 1000_f64.powi(power)));
    binary.chain(decimal).find_map(|(suffix, factor)| Some(text.strip_suffix(suffix)?.parse::<f64>().ok()? * factor))
}

fn duration_secs(text: &str) -> Option<f64> {
    let secs = |part: &str| {
        let mut units = [('h', 3600.0), ('m', 60.0), ('s', 1.0)].into_iter();
        units.find_map(|(unit, factor)| Some(part.strip_suffix(unit)?.parse::<f64>().ok()? * factor))
    };
    text.split_inclusive(['h', 'm', 's']).map(secs).sum()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn replaced_values_count_but_additions_and_spellings_do_not() {
        let sent = json!({"replicas": 0, "timeout": "90s", "hostNetwork": false,
            "containers": [{"name": "app", "image": "web:2", "cpu": 0.5, "memory": "1024Mi"}]});
        let mut stored = json!({"replicas": 0, "timeout": "1m30s", "containers": [{"name": "proxy", "image": "proxy:1"},
            {"name": "app", "image": "mirror.example.com/web:2@sha256:00", "cpu": "500m", "memory": "1Gi"}]});
        assert_eq!(find(&sent, &stored, &[]), BTreeSet::new());
        stored["replicas"] = 2.into();
        stored["containers"][1]["image"] = "web:2.1".into();
        assert_eq!(Vec::from_iter(find(&sent, &stored, &[])), ["/containers/0/image", "/replicas"]);
        assert_eq!(Vec::from_iter(find(&sent, &stored, &["/containers/*".into()])), ["/replicas"]);
    }
}
