//! Searches everything that a new cluster gets for the names of imported clusters, after the particulars are replaced.
//!
//! It reads the inputs and not a rendering, which would need the new cluster's own files and values.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use proto_model::json_pointer;
use serde_json::Value as Json;

use super::own_paths::patch_files;
use super::own_values::visit_scalars;
use super::{Comparison, STOCK_NAMES, find_word};
use crate::finding::{Cause, Finding, Level};
use crate::inspect;
use crate::path_variables::content_path;
use crate::paths::{STAGES, base_name, declaration_path, within};
use crate::unit::{Chart, Engine, Unit};

const PLACES_MAX: usize = 3;

/// Like the names of stages, these are in many files for other reasons.
const COMMON_WORDS: [&str; 3] = ["home", "main", "test"];

/// A value, patch or setting of a unit.
#[derive(PartialEq)]
struct Input {
    place: String,
    text: String,
}

/// A cluster's name or alias.
struct Name {
    word: String,
    /// It counts only where no other cluster gets it too.
    is_common: bool,
}

impl Comparison<'_> {
    /// `reported` are the release name and the namespace, if another finding has them.
    pub(super) fn leftover_names(
        &self,
        bundle: &str,
        shared_values: &BTreeMap<String, String>,
        reported: &[&String],
    ) -> Option<Finding> {
        let newcomer = self.unit.newcomer.as_deref()?;
        let names = self.searched_names();
        let mut found: Vec<(&str, String)> = Vec::new();
        let other_inputs =
            LazyCell::new(|| Vec::from_iter(self.others.iter().flat_map(|other| inputs(other, shared_values, &[]))));
        for input in inputs(newcomer, shared_values, reported) {
            let text = searchable(&input.text);
            let present = names.iter().filter(|name| find_word(&text, &name.word).is_some());
            let present = present.filter(|name| !(name.is_common && other_inputs.contains(&input)));
            found.extend(present.map(|name| (&*name.word, input.place.clone())));
        }
        let other_files = LazyCell::new(|| BTreeSet::from_iter(self.others.iter().flat_map(|other| self.files(other))));
        for (file, text) in self.context.texts(&self.inherited_files(newcomer)) {
            let text = searchable(&deployed_lines(&text));
            for name in names.iter().filter(|name| text.contains(&name.word)) {
                let Some(index) = text.lines().position(|line| find_word(line, &name.word).is_some()) else { continue };
                if !(name.is_common && other_files.contains(&file)) {
                    found.push((&name.word, format!("{file}:{}", index + 1)));
                }
            }
        }
        (!found.is_empty()).then(|| finding(self.cluster, bundle, &found))
    }

    fn searched_names(&self) -> Vec<Name> {
        let clusters = self.context.clusters.borrow();
        let aliases = self.context.aliases.borrow();
        let words: BTreeSet<&str> = clusters.keys().chain(aliases.values()).map(String::as_str).collect();
        let name = |word: &str| {
            let is_common = STAGES.contains(&word) || COMMON_WORDS.contains(&word);
            let is_searched = !STOCK_NAMES.contains(&word) && (!is_common || self.names_cluster(word));
            is_searched.then(|| Name { word: word.to_ascii_lowercase(), is_common })
        };
        words.into_iter().filter_map(name).collect()
    }

    /// The files that shape a unit's objects.
    fn files(&self, unit: &Unit) -> Vec<String> {
        let mut files = inspect::files(self.context, unit);
        // A chart's folder also has its documentation, and the values files of other clusters.
        let is_rendered = |file: &String| {
            self.context.repository.chart_of_template(file).is_some()
                || base_name(file) == "values.yaml"
                || file.contains("/files/")
        };
        files.retain(|file| !unit.is_chart() || is_rendered(file));
        files.extend(unit.values_files.iter().cloned());
        files.extend(patch_files(unit).into_iter().map(str::to_owned));
        files
    }

    /// Without the files that a new cluster has its own versions of. Its overlay probably builds on the same bases.
    fn inherited_files(&self, newcomer: &Unit) -> Vec<String> {
        let mut files = self.files(self.unit);
        files.retain(|file| !self.unit.values_files.contains(file) || newcomer.values_files.contains(file));
        if let Some(own) = self.unit.engine.folder().filter(|own| newcomer.engine.folder() != Some(*own)) {
            files.retain(|file| within(own, file).is_none() && !self.names_cluster(file));
        }
        files
    }
}

fn inputs(unit: &Unit, shared_values: &BTreeMap<String, String>, reported: &[&String]) -> Vec<Input> {
    let mut inputs = Vec::new();
    let mut add = |place: String, text: &str| inputs.push(Input { place, text: text.to_owned() });
    visit_scalars(&mut unit.values.clone().into(), "", &mut |pointer, scalar| {
        let keys: String = json_pointer::keys(pointer).map(|key| format!("/{key}")).collect();
        add(format!("the Helm value {keys}"), &format!("{keys} {}", scalar.as_str().unwrap_or_default()));
    });
    for patch in &unit.patches {
        add("a patch".into(), patch["patch"].as_str().unwrap_or_default());
    }
    let from_set = unit.unknown_variables.iter().filter_map(|name| shared_values.get_key_value(name));
    for (name, value) in unit.variables.iter().chain(from_set).chain(&unit.fallbacks) {
        add(format!("the variable {name}"), value);
    }
    for path in unit.values_files.iter().map(String::as_str).chain(content_path(&unit.engine)) {
        add(format!("the path {path}"), path);
    }
    if let Engine::Remote { from, .. } | Engine::Helm { chart: Chart::Remote(from), .. } = &unit.engine {
        let origin = ["git", "oci", "ref"].map(|key| from.get(key).and_then(Json::as_str).unwrap_or_default());
        add("`from`".into(), &origin.join(" "));
    }
    if let Engine::Helm { chart: Chart::Published { url, name, version, .. }, .. } = &unit.engine {
        add("the chart's address".into(), &format!("{url} {name} {version}"));
    }
    let release = if let Engine::Helm { release, .. } = &unit.engine { Some(release) } else { None };
    for (place, name) in [
        ("the release name", release),
        ("the namespace", unit.settings.namespace.as_ref()),
        ("the service account", unit.settings.service_account.as_ref()),
    ] {
        if let Some(name) = name.filter(|name| !reported.contains(name)) {
            add(place.into(), name);
        }
    }
    inputs
}

/// In lower case, and without the names of variables. Lines keep their numbers.
fn searchable(text: &str) -> String {
    let mut parts = text.split("${");
    let mut result = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        result.push(' ');
        result += part.trim_start_matches(|letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter));
    }
    result.to_ascii_lowercase()
}

/// Empties comments, API versions, CRDs and the old tool's objects, which are bundles of their own.
fn deployed_lines(text: &str) -> String {
    let lines: Vec<&str> = text.lines().collect();
    let mut result = String::new();
    for document in lines.split_inclusive(|line| line.starts_with("---")) {
        let is_left_out = document.iter().any(|line| {
            let field = line.trim_start_matches('{').split(',').next().unwrap_or_default().trim_end();
            field.starts_with("apiVersion:") && field.contains("fluxcd.")
                || matches!(field, "kind: Application" | "kind: ApplicationSet" | "kind: CustomResourceDefinition")
        });
        for line in document {
            let content = line.split(" #").next().unwrap_or_default().trim_start();
            let is_version = content.starts_with("apiVersion:") && !content.contains(',');
            if !(is_left_out || is_version || content.starts_with('#')) {
                result += content;
            }
            result.push('\n');
        }
    }
    result
}

/// `found` has each name with its place.
fn finding(cluster: &str, bundle: &str, found: &[(&str, String)]) -> Finding {
    let names: BTreeSet<&str> = found.iter().map(|(name, _)| *name).collect();
    let mut seen = BTreeSet::new();
    let places: Vec<&str> = found.iter().map(|(_, place)| &**place).filter(|place| seen.insert(*place)).collect();
    let mut list = places[..places.len().min(PLACES_MAX)].join(", ");
    if places.len() > PLACES_MAX {
        list += &format!(" and {} more", places.len() - PLACES_MAX);
    }
    let text = format!(
        "a new cluster with this profile gets another cluster's name ({}) from {bundle}, in {list}; if it needs its own \
         there, use a variable or an override",
        Vec::from_iter(names).join(", ")
    );
    Finding::at(Level::Note, &declaration_path("clusters", cluster), 0, text).because(Cause::Cluster)
}
