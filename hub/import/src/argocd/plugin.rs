//! Recognises config management plugins that only run Kustomize.

use hub_desired::source::yaml;
use serde_json::Value as Json;

use crate::context::Context;

/// Drover builds as if these were set, and reports an exec plugin other than KSOPS.
const FLAGS: [&str; 6] =
    [".", "--enable-helm", "--enable-alpha-plugins", "--enable-exec", "--load-restrictor", "LoadRestrictionsNone"];

/// Whether the repository defines the plugin, and every definition is a plain `kustomize build`.
pub(super) fn only_runs_kustomize(context: &Context<'_>, name: &str) -> bool {
    let (repository, mut found) = (&context.repository, Vec::new());
    for file in repository.snapshot.files.keys().filter(|file| may_define(&repository.text(file))) {
        repository.documents(file).iter().for_each(|one| definitions(&one.node.to_json(), "", name, &mut found));
    }
    !found.is_empty() && found.iter().all(is_plain_build)
}

fn may_define(text: &str) -> bool {
    text.contains("generate:") && text.contains("command")
}

/// Searches ConfigManagementPlugins, also as text in a ConfigMap, and the values of Argo CD's chart.
fn definitions(value: &Json, key: &str, wanted: &str, found: &mut Vec<Json>) {
    let spec = value.get("spec").unwrap_or(value);
    match value {
        _ if spec["generate"].is_object() => {
            let name = value["metadata"]["name"].as_str().or(value["name"].as_str()).unwrap_or(key);
            if wanted == spec["version"].as_str().map_or(name.to_owned(), |version| format!("{name}-{version}")) {
                found.push(spec.clone());
            }
        }
        Json::Object(map) => map.iter().for_each(|(key, inner)| definitions(inner, key, wanted, found)),
        Json::Array(items) => items.iter().for_each(|inner| definitions(inner, "", wanted, found)),
        Json::String(text) if may_define(text) => {
            let embedded = yaml::read(text.as_bytes()).unwrap_or_default().into_iter().map(|one| one.root.to_json());
            embedded.filter(|inner| !inner.is_string()).for_each(|inner| definitions(&inner, "", wanted, found));
        }
        _ => {}
    }
}

fn is_plain_build(spec: &Json) -> bool {
    let parts = ["command", "args"].into_iter().filter_map(|key| spec["generate"][key].as_array()).flatten();
    let line = parts.filter_map(Json::as_str).collect::<Vec<_>>().join(" ").replace('=', " ");
    let words: Vec<&str> = line.split_whitespace().collect();
    match &words[..] {
        ["sh" | "bash" | "/bin/sh" | "/bin/bash", "-c", "kustomize", "build", flags @ ..]
        | ["kustomize", "build", flags @ ..] => spec["init"].is_null() && flags.iter().all(|flag| FLAGS.contains(flag)),
        _ => false,
    }
}
