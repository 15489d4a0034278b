//! Expands an ApplicationSet. A cluster generator becomes a selector, unless the template needs each cluster's name or
//! labels in a place where a bundle has no variables.

use std::collections::BTreeSet;
use std::rc::Rc;

use serde_json::Value as Json;

use super::clusters::{BY_NAME, Clusters, LOCAL};
use super::generators::{Generators, KINDS};
use super::row::{ANY_NAME, Match, PER_CLUSTER, Row};
use super::template::{Failure, Template, at};
use super::{application, glob};
use crate::context::Context;
use crate::finding::Level::{Disabled, Note, Untranslated};
use crate::finding::{Cause, Finding};
use crate::object::{Field, Object, Rule};
use crate::selectors::{overlap, requirements};
use crate::unit::{Engine, FolderGlob, Unit};
use crate::values::{self, Values, visit_strings};
use crate::{folders, overlay};

const RULES: &[Rule] = &[
    Rule(&["spec.goTemplateOptions", "spec.applyNestedSelectors", "spec.preservedFields"], Note, "not needed"),
    Rule(&["spec.strategy"], Disabled, "write the steps as the `waves` of a RolloutPolicy, and name it in `rollout`"),
    Rule(&["spec.ignoreApplicationDifferences"], Untranslated, "the live Applications can differ; compare them"),
];

struct Generated {
    application: Object,
    row: Row,
    /// Why the Application is incomplete.
    failure: Option<Finding>,
}

pub(super) fn read(context: &Context<'_>, clusters: &Clusters, set: &Object) -> Result<Vec<Unit>, Finding> {
    let template = Template { is_go: set.get("spec.goTemplate").is_true(), programs: context.programs };
    let mut generators = Generators { context, clusters, template, lists_clusters: false, lists_folders: true };
    let generated = match expand(generators, set) {
        Err(finding) if has_cluster_generator(&set.json["spec"]["generators"]) => {
            generators.lists_clusters = true;
            let listed = expand(generators, set)?;
            if listed.is_empty() {
                let message = format!("{}; declare the Clusters with their labels, and import again", finding.message);
                return Err(Finding { message, ..finding }.because(Cause::Cluster));
            }
            let text = "the Applications differ by cluster, so only known clusters are targeted; declare others, and \
                        run `drover import --update`";
            context.report([set.finding(Note, text).because(Cause::Cluster)]);
            listed
        }
        other => other?,
    };
    if generated.is_empty() {
        let advice = "they generate nothing here; check their paths and selectors";
        return Err(set.get("spec.generators").skip(advice).because(Cause::Generator));
    }
    let glob = folder_glob(generators, set, &generated).map(Rc::new);
    if glob.is_none() && generated.iter().any(|one| !one.row.matches.is_empty()) {
        context.report([set.finding(Untranslated, folders::FROZEN).because(Cause::Generator)]);
    }
    let policy = set.get("spec.syncPolicy.applicationsSync").text().unwrap_or_default();
    let is_preserved = set.get("spec.syncPolicy.preserveResourcesOnDeletion").is_true();
    let mut all: Vec<_> = generated.iter().map(|one| (one, units(generators, set, one, generated.len()))).collect();
    all.retain(|(_, units)| !units.is_empty());
    // With one Application for each cluster, they are the same application.
    let targets: BTreeSet<_> = all.iter().map(|(_, units)| &units[0].variant).collect();
    let has_selectors = generated.iter().any(|one| one.row.selector.is_some());
    let is_one = all.len() > 1 && targets.len() == all.len() && glob.is_none() && !has_selectors;
    let joins_rows = has_selectors && glob.is_none() && !context.options.keeps_groups;
    let is_partition = joins_rows && is_partition(set, &all);
    let (blockers, mut found) = (context.unread(set, RULES), Vec::new());
    for (Generated { application, row, .. }, units) in all {
        for mut unit in units {
            let suffix = unit.name.strip_prefix(application.name()).unwrap_or_default();
            let shared = without_cluster(application.name(), if row.selector.is_some() { "" } else { &unit.variant });
            let general = if is_partition { set.name().to_owned() } else { without_labels(set, &shared, row) };
            let is_general = joins_rows && !general.is_empty() && !shared.is_empty() && general != shared;
            unit.general_name = is_general.then(|| format!("{general}{suffix}"));
            unit.name = format!("{}{suffix}", if is_one || shared.is_empty() { set.name() } else { &shared });
            unit.settings.orphans = is_preserved || matches!(&*policy, "create-only" | "create-update");
            if let Some(field) = application::protection(application).filter(|_| !unit.settings.orphans) {
                unit.settings.orphans = true;
                unit.correct(&field, "deletes the objects with their bundle; it needs `onRemoval: orphan`");
            }
            unit.settings.needs_approval |= matches!(&*policy, "create-only" | "create-delete");
            unit.blockers.extend_from_slice(&blockers);
            unit.glob = glob.clone().zip(folder_of(row));
            found.push(unit);
        }
    }
    if has_selectors && glob.is_none() {
        share_bundle(context, set, &mut found);
    }
    Ok(found)
}

/// A name without the words that the template filled in and that the row's selector has too.
fn without_labels(set: &Object, name: &str, row: &Row) -> String {
    let labels: Vec<String> = row.selector.iter().flat_map(requirements).flat_map(|rule| rule.values).collect();
    let has = |text: &str, word: &str| text.split('-').any(|own| own == word);
    let template = set.text("/spec/template/metadata/name");
    let words = name.split('-').filter(|word| has(template, word) || !labels.iter().any(|label| has(label, word)));
    words.collect::<Vec<_>>().join("-")
}

/// Whether the Applications are one although their names differ in more than labels: they have one namespace, and no
/// cluster can get two of them.
fn is_partition(set: &Object, all: &[(&Generated, Vec<Unit>)]) -> bool {
    let name = |one: &Generated| without_labels(set, &without_cluster(one.application.name(), ""), &one.row);
    let names: BTreeSet<String> = all.iter().map(|(one, _)| name(one)).collect();
    let is_alternative = |first: &Unit, second: &Unit| {
        first.settings.namespace == second.settings.namespace && !overlap(&first.selectors, &second.selectors)
    };
    let mut rows = all.iter().enumerate();
    (names.len() > 1 || names.contains(""))
        && rows.all(|(index, (_, own))| all[..index].iter().all(|(_, other)| is_alternative(&own[0], &other[0])))
}

/// Empty if the Application is skipped. `count` is the number of Applications in the set.
fn units(generators: Generators<'_>, set: &Object, generated: &Generated, count: usize) -> Vec<Unit> {
    let (Generators { context, clusters, .. }, Generated { application, row, failure }) = (generators, generated);
    let is_exact = row.selector.is_none() && failure.is_none();
    if is_exact && !application::define(context, clusters, application, "Application", set.namespace()) {
        return Vec::new();
    }
    let read = || application::read(context, clusters, application, row.selector.as_ref());
    let finding = match failure.clone().map_or_else(read, Err) {
        Ok(units) => return units,
        Err(finding) => finding,
    };
    let name = without_cluster(application.name(), "");
    match &row.selector {
        // A list of exceptions often serves several Argo CDs, and names clusters that this one does not have.
        Some(selector) if count > 1 && finding.cause == Cause::File && clusters.matching(selector).is_empty() => {
            let message = format!("{}. No known cluster would get it", finding.message);
            context.report([Finding { level: Note, message, ..finding }]);
        }
        Some(_) => context.skip_application(&name, row.selector.as_slice(), finding),
        None => context.skip_application(&name, &clusters.selectors_of(context, application), finding),
    }
    Vec::new()
}

/// A target can choose a kustomization but not a folder of manifests, so each such folder gets a kustomization.
fn share_bundle(context: &Context<'_>, set: &Object, units: &mut [Unit]) {
    let is_alike = |unit: &Unit| {
        matches!(unit.engine, Engine::Manifests { .. })
            && unit.name == units[0].name
            && unit.settings == units[0].settings
    };
    if units.iter().all(is_alike) && units.iter().any(|unit| unit.engine != units[0].engine) {
        for unit in units {
            let fields = Values::from_iter([("kind".to_owned(), "Kustomization".into())]);
            overlay::apply(context, unit, &set.get("spec.template.spec.source"), fields);
        }
    }
}

fn folder_of(row: &Row) -> Option<String> {
    if let [Match::Folder(folder)] = &row.matches[..] { Some(folder.clone()) } else { None }
}

/// Expands the set again, for a folder whose name is not known yet.
fn folder_glob(generators: Generators<'_>, set: &Object, listed: &[Generated]) -> Option<FolderGlob> {
    let folders = listed.iter().map(|one| folder_of(&one.row)).collect::<Option<_>>()?;
    let general = expand(Generators { lists_folders: false, ..generators }, set).ok()?;
    let glob = |Generated { application, row, failure }: &Generated| {
        let (clusters, text) = (generators.clusters, |key| application.text(&format!("/spec/destination/{key}")));
        let cluster = clusters.at(text("server")).unwrap_or_else(|| clusters.named(text("name")));
        glob::of(application, row, &without_cluster(application.name(), &cluster)).filter(|_| failure.is_none())
    };
    let mut all: BTreeSet<FolderGlob> = general.iter().map(glob).collect::<Option<_>>()?;
    let only = all.pop_first().filter(|_| all.is_empty())?;
    Some(FolderGlob { declaration: set.name().to_owned(), folders, units_per_folder: general.len(), ..only })
}

fn has_cluster_generator(generators: &Json) -> bool {
    generators.as_array().into_iter().flatten().any(|one| {
        one.get("clusters").is_some()
            || ["matrix", "merge"].iter().any(|kind| has_cluster_generator(&one[kind]["generators"]))
    })
}

/// An Application's name without the parts that come from its cluster.
fn without_cluster(name: &str, cluster: &str) -> String {
    let mut parts = name.split(PER_CLUSTER);
    let first = parts.next().unwrap_or_default();
    let name: String = [first].into_iter().chain(parts.filter_map(|part| Some(part.split_once('}')?.1))).collect();
    let strip = |cluster| name.strip_prefix(&format!("{cluster}-")).or(name.strip_suffix(&format!("-{cluster}")));
    let short = strip(cluster).or_else(|| strip(LOCAL));
    short.unwrap_or(&name).trim_matches(['-', '.']).to_owned()
}

/// Fails if a row for many clusters cannot be filled in.
fn expand(generators: Generators<'_>, set: &Object) -> Result<Vec<Generated>, Finding> {
    let (field, patch_field, mut expanded) = (set.get("spec.template"), set.get("spec.templatePatch"), Vec::new());
    for generator in set.get("spec.generators").items() {
        let mut template = field.map();
        for kind in KINDS {
            values::merge(&mut template, &without_empty(generator.key(kind).get("template").map()));
        }
        let rows = generators.rows(&generator, &Values::new())?;
        let parameters: Vec<&Values> = rows.iter().map(|row| &row.parameters).collect();
        let templates = generators.template.fill(&template.into(), &parameters);
        let patches = generators.template.fill(&patch_field.text().into(), &parameters);
        for ((row, (mut filled, failures)), patch) in rows.into_iter().zip(templates).zip(patches) {
            // An expression that Argo CD keeps suits a template within Helm values, and is a mistake elsewhere.
            let first = failures.iter().find(|failure| !(failure.is_kept && is_in_values(&failure.pointer)));
            let failure = (first.map(|failure| failure.at(&field)))
                .or_else(|| apply_patch(&patch_field, &mut filled, &patch.0, &patch.1).err())
                .or_else(|| check_per_cluster(generators, &field, &mut filled, &row).err());
            match failure {
                Some(finding) if row.selector.is_some() => return Err(finding),
                failure => expanded.push(Generated { application: field.generate(filled), row, failure }),
            }
        }
    }
    Ok(expanded)
}

fn apply_patch(field: &Field<'_>, application: &mut Json, text: &Json, failures: &[Failure]) -> Result<(), Finding> {
    if let Some(failure) = failures.iter().find(|failure| !failure.is_kept) {
        return Err(failure.at(field));
    }
    let text = text.as_str().unwrap_or_default();
    let refuse = |advice: &str| field.skip(advice).because(Cause::Template);
    if ["$patch", "$retainKeys", "$setElementOrder", "$deleteFromPrimitiveList"].iter().any(|word| text.contains(word))
    {
        return Err(refuse("its directives are not translated; import the generated Applications"));
    }
    if has_bare_label(text) {
        return Err(refuse("the type of a value depends on each cluster's labels"));
    }
    let mut patch = values::parse(text).ok_or_else(|| refuse("its result is not a YAML map; correct it"))?;
    if let Some(Json::Object(spec)) = patch.get_mut("spec") {
        spec.remove("project");
    }
    // No list in an Application's `spec` has a merge key, so a strategic merge replaces lists too.
    json_patch::merge(application, &patch.into());
    Ok(())
}

/// Whether YAML text has a label as a whole unquoted value, which can turn out to be a number or a boolean.
fn has_bare_label(text: &str) -> bool {
    let mut values = text.split(" ${cluster.labels.").skip(1).filter_map(|rest| rest.split_once('}'));
    values.any(|(_, after)| after.chars().next().is_none_or(|next| next.is_whitespace() || ",]}".contains(next)))
}

/// A generator's template must have all required fields, so its empty ones do not count.
fn without_empty(mut map: Values) -> Values {
    map.retain(|_, value| *value != "" && !value.is_null());
    for value in map.values_mut() {
        if let Json::Object(inner) = value {
            *inner = without_empty(std::mem::take(inner));
        }
    }
    map
}

fn is_in_values(pointer: &str) -> bool {
    pointer.ends_with("/helm/values")
        || ["/helm/valuesObject/", "/helm/parameters/"].iter().any(|part| pointer.contains(part))
}

/// Whether the references in a field end up in the strings of Helm values. Keys are never bound.
fn can_bind(pointer: &str, text: &str) -> bool {
    if pointer.ends_with("/helm/values") {
        let key = values::parse(text).and_then(|parsed| values::find_key(&parsed.into(), "", PER_CLUSTER));
        return key.is_none() && !has_bare_label(text);
    }
    is_in_values(pointer) && !(pointer.contains("/helm/parameters/") && pointer.ends_with("/name"))
}

/// Fails if a bundle cannot express how the Application depends on its cluster.
fn check_per_cluster(
    generators: Generators<'_>,
    field: &Field<'_>,
    filled: &mut Json,
    row: &Row,
) -> Result<(), Finding> {
    let (context, mut found) = (generators.context, values::find_key(&filled["spec"], "/spec", PER_CLUSTER));
    let matching = row.selector.as_ref().map(|selector| generators.clusters.matching(selector)).unwrap_or_default();
    let is_renamed = matching.iter().any(|(name, cluster)| **name != cluster.name);
    let name_varies = filled["metadata"]["name"].to_string().contains(PER_CLUSTER);
    visit_strings(filled, "", &mut |pointer, value| {
        let text = value.as_str().unwrap_or_default();
        let is_free = pointer.starts_with("/metadata/")
            || matches!(pointer, "/spec/project" | "/spec/destination/server" | "/spec/destination/name");
        let is_bindable = can_bind(pointer, text) && !(is_renamed && text.contains(ANY_NAME));
        if !is_free && (text.contains(BY_NAME) || text.contains(PER_CLUSTER) && !is_bindable) {
            found.get_or_insert(pointer.to_owned());
        }
    });
    let spec = &filled["spec"];
    if row.selector.is_some() && !spec["destination"].to_string().contains(PER_CLUSTER) {
        found.get_or_insert("/spec/destination".into());
    }
    let has_default_release = |source: &Json| {
        let folder = source["path"].as_str().and_then(|path| context.path(path));
        let is_chart = source["chart"].is_string()
            || source["helm"].is_object()
            || folder.is_some_and(|folder| context.repository.has_chart(&folder));
        is_chart && source["helm"]["releaseName"].is_null()
    };
    if name_varies && spec["sources"].as_array().into_iter().flatten().chain([&spec["source"]]).any(has_default_release)
    {
        return Err(field.get("metadata.name").skip("it is also the Helm release name, which then differs by cluster"));
    }
    found.map_or(Ok(()), |pointer| {
        Err(at(field, &pointer).skip("it needs each cluster's name, labels or address").because(Cause::Cluster))
    })
}
