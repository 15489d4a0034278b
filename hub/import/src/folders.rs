//! Replaces the bundles of a Git generator's folders with one declaration that also deploys new folders.
//!
//! **Invariant:** for today's folders, it expands to the bundles that it replaces, which have been linted one by one. Any other
//! folder is excluded and keeps its own file.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value as Json, json};

use crate::bundles::{self, Bundle, compact, declaration};
use crate::context::Context;
use crate::finding::{Cause, Finding, Level};
use crate::paths::{base_name, free_name, label, within};
use crate::unit::FolderGlob;
use crate::{values, yaml_text};

pub(crate) const FROZEN: &str = "only today's matches of its Git generator have bundles; run `drover import --update` \
                                 after a change, or write a bundle with `folders`";

pub(crate) struct Collapsed {
    pub(crate) name: String,
    pub(crate) text: String,
    /// The names of the bundles that it replaces.
    pub(crate) members: Vec<String>,
}

/// `text` gives the file of a bundle.
pub(crate) fn collapse(context: &Context<'_>, all: &[Bundle<'_>], text: impl Fn(&str) -> String) -> Vec<Collapsed> {
    let mut by_glob: BTreeMap<&FolderGlob, (_, BTreeMap<&str, BTreeSet<usize>>)> = BTreeMap::new();
    for (index, bundle) in all.iter().enumerate() {
        for unit in &bundle.units {
            let Some((glob, folder)) = &unit.glob else { continue };
            let (_, folders) = by_glob.entry(glob).or_insert((&unit.origin, BTreeMap::new()));
            folders.entry(folder).or_default().insert(index);
        }
    }
    let (mut taken, mut collapsed) = (BTreeSet::from_iter(all.iter().map(|bundle| bundle.name.clone())), Vec::new());
    for (glob, (origin, folders)) in by_glob {
        let mut by_spec: BTreeMap<String, (Json, BTreeMap<&str, String>)> = BTreeMap::new();
        for (folder, indexes) in folders.into_iter().filter(|(_, indexes)| indexes.len() == 1) {
            let Some(bundle) = indexes.first().map(|index| &all[*index]) else { continue };
            let Some(spec) = generalize(glob, folder, bundle, &text(&bundle.name)) else { continue };
            by_spec.entry(spec.to_string()).or_insert((spec, BTreeMap::new())).1.insert(folder, bundle.name.clone());
        }
        let Some((mut spec, members)) = by_spec.into_values().max_by_key(|(_, members)| members.len()) else {
            let message = format!("ApplicationSet {}: {FROZEN}", glob.declaration);
            context.report([
                Finding::at(Level::Untranslated, &origin.file, origin.line, message).because(Cause::Generator)
            ]);
            continue;
        };
        let others = glob.folders.iter().filter(|folder| !members.contains_key(folder.as_str()));
        let exclude = glob.exclude.iter().cloned().chain(others.map(|folder| globset::escape(folder))).collect();
        let [include, exclude] = [&glob.include, &exclude].map(|patterns: &Vec<String>| {
            patterns.iter().map(|pattern| format!("../../{pattern}")).collect::<Vec<_>>()
        });
        spec["folders"] = compact(json!({"include": include, "exclude": exclude, "name": glob.name})).into();
        let is_free =
            |name: &str| !taken.contains(name) && !context.catalog.bundles.contains_key(&format!("main/{name}"));
        let name = free_name(&label(&glob.declaration), is_free);
        taken.insert(name.clone());
        let body = yaml_text::write(&declaration("Bundle", &name, spec));
        let text = format!("# Imported from {}\n{body}", proto_model::printable::line(&origin.file));
        collapsed.push(Collapsed { name, text, members: members.into_values().collect() });
    }
    collapsed
}

/// The bundle's `spec` with placeholders. `None` if it is disabled, or has something that is particular to its folder.
fn generalize(glob: &FolderGlob, folder: &str, bundle: &Bundle<'_>, text: &str) -> Option<Json> {
    let mut spec = values::parse(text)?.remove("spec")?;
    let is_member = |own: &(std::rc::Rc<FolderGlob>, String)| *own.0 == *glob && own.1 == folder;
    let is_whole = bundle.units.len().is_multiple_of(glob.units_per_folder)
        && bundle.units.iter().all(|unit| unit.glob.as_ref().is_some_and(is_member) && unit.patches.is_empty());
    // A comment can be a marker for a bot.
    let is_particular = text.contains(" # ") || text.contains("${folder.") || !spec["exclude"].is_null();
    let filled = |template: &Option<String>| json!(template.as_ref().map(|template| fill(template, folder)));
    if !is_whole
        || is_particular
        || fill(&glob.name, folder) != bundle.name
        || filled(&glob.namespace) != spec["namespace"]
    {
        return None;
    }
    spec["path"] = json!(Some(within(folder, bundles::folder(&bundle.units)?)?).filter(|path| !path.is_empty()));
    spec["namespace"] = json!(glob.namespace);
    let top_level = json!(["*.{yaml,yml,json}"]);
    if !spec["include"].is_null() && spec["include"] != top_level {
        return None;
    }
    if let Some(release) = spec.pointer_mut("/render/helm/releaseName") {
        if *release != if glob.is_detected { json!(bundle.name) } else { filled(&glob.release) } {
            return None;
        }
        *release = json!(glob.release);
    }
    if glob.is_detected && !spec["render"].take().is_null() {
        spec["include"] = top_level;
    }
    Some(compact(spec).into())
}

fn fill(template: &str, folder: &str) -> String {
    let name = base_name(folder);
    let slug = name.to_ascii_lowercase().replace(|letter: char| !letter.is_ascii_alphanumeric(), "-");
    let named = template.replace("${folder.name}", name).replace("${folder.slug}", slug.trim_matches('-'));
    folder
        .split('/')
        .enumerate()
        .fold(named, |text, (index, segment)| text.replace(&format!("${{folder.{index}}}"), segment))
}
