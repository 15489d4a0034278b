//! Finds the bundles that still name a Service which a change removes.
//!
//! No rollout can see this mistake: open connections outlive the Service, so its clients fail only at their next restart.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hub_desired::source::catalog::{Defect, full_name};
use proto_model::Identity;
use serde_json::Value as Json;

use super::{Change, ChangeKind, Worktree, contents, objects};

/// Fields whose values often equal a Service's name without referring to it.
const UNRELATED_FIELDS: [&str; 6] = ["image", "labels", "matchExpressions", "matchLabels", "selector", "sops"];
/// Fields with an application's own settings, in which any word may be a host.
const SETTINGS_FIELDS: [&str; 5] = ["args", "command", "data", "stringData", "value"];
/// Fields that refer to Services by `name`, as in an Ingress, a route or a webhook.
const REFERENCE_FIELDS: [&str; 5] = ["backendRef", "backendRefs", "service", "services", "to"];
/// Parts of the names of other fields that hold a host.
const HOST_WORDS: [&str; 5] = ["address", "endpoint", "externalname", "host", "servicename"];

pub(super) fn notes(before: &Worktree, after: &Worktree, changes: &[Change]) -> Vec<Defect> {
    let mut removed: BTreeMap<(&str, &Identity), BTreeSet<&str>> = BTreeMap::new();
    for change in changes {
        let services = change.objects.iter().filter(|entry| entry.object.kind.is("", "Service"));
        for entry in services.filter(|entry| entry.kind == ChangeKind::Removed) {
            let clusters = change.clusters.iter().map(String::as_str);
            removed.entry((&change.bundle, &entry.object)).or_default().extend(clusters);
        }
    }
    let mut notes = Vec::new();
    for ((owner, service), clusters) in removed {
        for bundle in linked_bundles([before, after], owner) {
            let Some(item) = after.catalog.bundles.get(&bundle) else { continue };
            let affected = contents(after, &bundle).filter(|(cluster, _)| clusters.contains(cluster));
            let distinct: BTreeSet<_> = affected.map(|(_, content)| content).collect();
            let mut all = distinct.into_iter().flat_map(|content| objects(after, &bundle, Some(content)));
            let Some((client, _)) = all.find(|(client, manifest)| names_service(client, manifest, service)) else {
                continue;
            };
            let message = format!(
                "{owner} removes {service}, which {client} of {bundle} still names; change that too, or keep the \
                 Service until its clients have moved"
            );
            notes.push(item.defect("", message).as_note());
        }
    }
    notes
}

/// The bundle itself, with its direct and indirect dependencies and dependents in either tree.
fn linked_bundles(trees: [&Worktree; 2], bundle: &str) -> BTreeSet<String> {
    let mut links = Vec::new();
    for (name, item) in trees.iter().flat_map(|tree| &tree.catalog.bundles) {
        links.extend(item.spec.depends_on.iter().map(|on| (name.clone(), full_name(&item.source, &on.bundle))));
    }
    let reversed = Vec::from_iter(links.iter().cloned().map(|(from, to)| (to, from)));
    let reachable = |links: Vec<(String, String)>| {
        let (mut found, mut pending) = (BTreeSet::from([bundle.to_owned()]), vec![bundle]);
        while let Some(next) = pending.pop() {
            let targets = links.iter().filter(|(from, _)| from == next).map(|(_, to)| to.as_str());
            pending.extend(targets.filter(|to| found.insert((*to).to_owned())));
        }
        found
    };
    [links, reversed].into_iter().flat_map(reachable).collect()
}

fn names_service(client: &Identity, manifest: &Json, service: &Identity) -> bool {
    let search = Search { service, is_same_namespace: client.namespace == service.namespace };
    if client.kind.is("", "Secret") {
        let encoded = manifest["data"].as_object().into_iter().flatten().filter_map(|(_, value)| value.as_str());
        let mut decoded = encoded.filter_map(|value| String::from_utf8(STANDARD.decode(value).ok()?).ok());
        if decoded.any(|text| search.is_in_text(&text, true)) {
            return true;
        }
    }
    let mut fields = manifest.as_object().into_iter().flatten().filter(|(field, _)| *field != "metadata");
    fields.any(|(field, value)| search.is_in_field(field, value, false))
        || search.is_in_field("annotations", &manifest["metadata"]["annotations"], false)
}

struct Search<'a> {
    service: &'a Identity,
    /// Whether the Service's name alone resolves to it.
    is_same_namespace: bool,
}

impl Search<'_> {
    fn is_in_field(&self, field: &str, value: &Json, is_in_settings: bool) -> bool {
        if !is_in_settings && UNRELATED_FIELDS.contains(&field) {
            return false;
        }
        let is_in_settings = is_in_settings || SETTINGS_FIELDS.contains(&field);
        match value {
            Json::String(text) => {
                let field = field.to_ascii_lowercase();
                self.is_in_text(text, is_in_settings || HOST_WORDS.iter().any(|word| field.contains(word)))
            }
            Json::Array(items) => items.iter().any(|item| self.is_in_field(field, item, is_in_settings)),
            Json::Object(fields) => {
                REFERENCE_FIELDS.contains(&field) && self.is_reference(value)
                    || fields.iter().any(|(field, value)| self.is_in_field(field, value, is_in_settings))
            }
            _ => false,
        }
    }

    fn is_reference(&self, reference: &Json) -> bool {
        let is_in_namespace =
            reference.get("namespace").map_or(self.is_same_namespace, |own| *own == self.service.namespace);
        is_in_namespace
            && reference["name"] == self.service.name
            && reference.get("kind").is_none_or(|kind| kind == "Service")
    }

    /// Unless the text `may_be_host`, the name alone counts only with a port or in a URL.
    fn is_in_text(&self, text: &str, may_be_host: bool) -> bool {
        let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
        lines.into_iter().any(|line| {
            line.match_indices(&self.service.name)
                .any(|(start, name)| self.is_host(&line[..start], &line[start + name.len()..], may_be_host))
        })
    }

    /// Decides by the text before and after the Service's name.
    fn is_host(&self, before: &str, after: &str, may_be_host: bool) -> bool {
        let is_in_name = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_');
        let is_in_url = before.ends_with("//") || before.ends_with('@');
        if before.ends_with(is_in_name) || before.ends_with(['/', '$']) && !is_in_url || after.starts_with(is_in_name) {
            return false;
        }
        if let Some(domain) = after.strip_prefix('.') {
            let namespace = if self.service.namespace.is_empty() { "default" } else { &self.service.namespace };
            let rest = domain.strip_prefix(namespace).filter(|rest| !rest.starts_with(is_in_name));
            return rest.is_some_and(|rest| !rest.starts_with('.') || rest.starts_with(".svc"));
        }
        let has_port = after.strip_prefix(':').is_some_and(|port| port.starts_with(|c: char| c.is_ascii_digit()));
        // Without a port, a colon follows a key or a URL's scheme, and a URL's user precedes the host.
        let is_other_word = after.starts_with(['=', '@']) || after.starts_with(':') && !has_port;
        self.is_same_namespace && !is_other_word && (has_port || !before.ends_with('.') && (is_in_url || may_be_host))
    }
}

#[cfg(test)]
mod tests {
    use proto_model::GroupKind;
    use serde_json::json;

    use super::*;

    fn is_named(namespace: &str, kind: &str, manifest: &Json) -> bool {
        let identity = |kind, namespace: &str| Identity {
            kind: GroupKind::of("v1", kind),
            namespace: namespace.into(),
            name: "db".into(),
        };
        names_service(&identity(kind, namespace), manifest, &identity("Service", "shop"))
    }

    #[test]
    fn finds_hosts_but_not_namesakes() {
        let is_in_data = |namespace, text: &str| is_named(namespace, "ConfigMap", &json!({"data": {"a": text}}));
        for text in ["db", "db:5432", "pg://u:p@db/shop", "host = db\n", "db.shop", "db-0.db.shop.svc.cluster.local"] {
            assert!(is_in_data("shop", text), "{text}");
        }
        for text in ["db2", "my-db", "db.example.com", "db.shop.com", "/var/db", "db://host", "db: a", "# db", "a.db"] {
            assert!(!is_in_data("shop", text), "{text}");
        }
        assert!(is_in_data("other", "http://db.shop:80") && !is_in_data("other", "db:5432"));
        assert!(is_named("shop", "Secret", &json!({"data": {"url": STANDARD.encode("db:5432")}})));
    }

    #[test]
    fn finds_references_but_not_labels_or_images() {
        for (spec, expected) in [
            (json!({"backend": {"service": {"name": "db"}}}), true),
            (json!({"backendRefs": [{"name": "db", "namespace": "other"}]}), false),
            (json!({"serviceName": "db"}), true),
            (json!({"containers": [{"env": [{"name": "A", "value": "db"}]}]}), true),
            (json!({"selector": {"app": "db"}, "containers": [{"name": "db", "image": "db:16"}]}), false),
        ] {
            assert_eq!(is_named("shop", "Any", &json!({"metadata": {"name": "db"}, "spec": spec})), expected, "{spec}");
        }
    }
}
