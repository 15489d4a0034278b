//! Looks a field up in the table of translated settings.

mod table;

use table::{FLEET_FILE, SECTIONS};

/// Whether the table has a field, a field above it or fields below it. `path` starts at the document's root.
pub(crate) fn is_listed(kind: &str, path: &[String]) -> bool {
    let keys: Vec<&str> = path.iter().map(String::as_str).filter(|step| step.parse::<usize>().is_err()).collect();
    let (kind, keys) = match (kind, &keys[..]) {
        ("ApplicationSet", ["spec", "template", "spec", rest @ ..]) => ("Application", rest),
        (_, ["spec", rest @ ..]) => (kind, rest),
        (_, ["targets" | "targetCustomizations", rest @ ..]) if !has("GitRepo", &[&["targets"], rest].concat()) => {
            (FLEET_FILE, rest)
        }
        (_, all) => (FLEET_FILE, all),
    };
    match (kind, keys) {
        ("Application", ["sources", rest @ ..]) => has(kind, &[&["source"], rest].concat()),
        ("HelmChart", _) => has("HelmRelease", &[&["chart", "spec"], keys].concat()),
        _ => has(kind, keys),
    }
}

fn has(kind: &str, keys: &[&str]) -> bool {
    let sections = SECTIONS.iter().filter(|section| section.kinds.contains(&kind));
    let mut settings = sections.flat_map(|section| section.rows).flat_map(table::Row::paths);
    settings.any(|setting| setting.split('.').zip(keys).all(|(listed, key)| listed == *key))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::object::Object;

    #[test]
    fn a_setting_that_is_read_and_not_listed_is_a_finding() {
        let spec = json!({"sources": [{"helm": {"skipCrds": true, "skipHooks": true}}]});
        let object = Object::new(json!({"kind": "Application", "spec": spec}), Vec::new());
        let source = &object.get("spec.sources").items()[0];
        assert!(source.get("helm.skipCrds").is_true() && source.get("helm.skipHooks").is_true());
        let findings = object.unlisted();
        assert!(matches!(&findings[..], [only] if only.message.contains("sources.0.helm.skipHooks")), "{findings:?}");
    }
}
