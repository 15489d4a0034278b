//! Finds the config management plugins that Git defines, and the sources that they would render.

use hub_desired::source::yaml;
use serde_json::Value as Json;

use super::discover_command;
use crate::context::{Context, Plugin};
use crate::finding::{Cause, Level};
use crate::object::Field;
use crate::paths::{glob, join, parent};
use crate::unit::Unit;

/// Drover builds as if these were set, and reports an exec plugin other than KSOPS.
const FLAGS: [&str; 6] =
    [".", "--enable-helm", "--enable-alpha-plugins", "--enable-exec", "--load-restrictor", "LoadRestrictionsNone"];

/// Whether the repository defines the plugin, and every definition is a plain `kustomize build`.
pub(super) fn only_runs_kustomize(context: &Context<'_>, name: &str) -> bool {
    let found: Vec<&Plugin> = defined(context).iter().filter(|plugin| plugin.name == name).collect();
    !found.is_empty() && found.iter().all(|plugin| is_plain_build(&plugin.spec))
}

/// Disables a unit that a plugin may render. Argo CD asks the plugins about every source without options for a tool.
pub(super) fn check_discovery(context: &Context<'_>, source: &Field<'_>, folder: Option<&str>, unit: &mut Unit) {
    if !["directory", "helm", "kustomize"].iter().all(|key| source.get(key).is_off()) {
        return;
    }
    let may_render = |plugin: &&Plugin| !is_plain_build(&plugin.spec) && may_match(context, plugin, folder);
    for Plugin { name, file, .. } in defined(context).iter().filter(may_render) {
        let advice = format!(
            "the `discover` rule of the plugin {name} in {file} may match it; enable the bundle unless the Application's \
             status.sourceType is Plugin, or else deploy the plugin's output"
        );
        unit.blockers.push(source.remark(Level::Disabled, &advice).because(Cause::Plugin));
        unit.correct(source, &format!("enabled it without the plugin {name}"));
    }
}

/// The import reads no remote folder, so any rule can match one.
fn may_match(context: &Context<'_>, plugin: &Plugin, folder: Option<&str>) -> bool {
    let rule = &plugin.spec["discover"];
    let mut patterns = [&rule["fileName"], &rule["find"]["glob"]].into_iter().filter_map(Json::as_str);
    let Some(pattern) = patterns.find(|pattern| !pattern.is_empty()) else {
        return rule["find"]["command"].is_array()
            && folder.and_then(|folder| command_matches(context, plugin, folder)).unwrap_or(true);
    };
    let matcher = join("", pattern).and_then(|pattern| glob(&pattern));
    let Some((folder, matcher)) = folder.zip(matcher).filter(|_| !matches!(pattern, "." | "./")) else { return true };
    context.repository.below(folder).iter().any(|(_, name)| {
        let mut paths = std::iter::successors(Some(*name), |path| path.contains('/').then(|| parent(path)));
        paths.any(|path| matcher.is_match(path))
    })
}

/// `None` if only running the command could tell.
fn command_matches(context: &Context<'_>, plugin: &Plugin, folder: &str) -> Option<bool> {
    // The lines with a template's actions were left out.
    let text = context.repository.text(&plugin.file);
    let is_template = context.repository.chart_of_template(&plugin.file).is_some();
    if is_template && text.split_once("discover:").is_some_and(|(_, rest)| rest.contains("{{")) {
        return None;
    }
    let find = &plugin.spec["discover"]["find"];
    let words = ["command", "args"].into_iter().filter_map(|key| find[key].as_array()).flatten();
    discover_command::prints(context, &words.map(Json::as_str).collect::<Option<Vec<_>>>()?, folder)
}

fn defined<'a>(context: &'a Context<'_>) -> &'a [Plugin] {
    context.plugins.get_or_init(|| {
        let repository = &context.repository;
        let mut found = Vec::new();
        for file in repository.snapshot.files.keys().filter(|file| may_define(&repository.text(file))) {
            repository.documents(file).iter().for_each(|one| definitions(&one.node.to_json(), "", file, &mut found));
            if repository.chart_of_template(file).is_some() {
                let text = repository.text(file);
                let plain: String = text.split_inclusive('\n').filter(|line| !line.contains("{{")).collect();
                definitions(&plain.into(), "", file, &mut found);
            }
        }
        found
    })
}

fn may_define(text: &str) -> bool {
    text.contains("generate:") && text.contains("command")
}

/// Searches ConfigManagementPlugins, also as text in a ConfigMap, and the values of Argo CD's chart.
fn definitions(value: &Json, key: &str, file: &str, found: &mut Vec<Plugin>) {
    let spec = value.get("spec").unwrap_or(value);
    match value {
        _ if spec["generate"].is_object() => {
            let name = value["metadata"]["name"].as_str().or(value["name"].as_str()).unwrap_or(key);
            let name = spec["version"].as_str().map_or(name.to_owned(), |version| format!("{name}-{version}"));
            found.push(Plugin { name, file: file.to_owned(), spec: spec.clone() });
        }
        Json::Object(map) => map.iter().for_each(|(key, inner)| definitions(inner, key, file, found)),
        Json::Array(items) => items.iter().for_each(|inner| definitions(inner, "", file, found)),
        Json::String(text) if may_define(text) => {
            let embedded = yaml::read(text.as_bytes()).unwrap_or_default().into_iter().map(|one| one.root.to_json());
            embedded.filter(|inner| !inner.is_string()).for_each(|inner| definitions(&inner, "", file, found));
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
