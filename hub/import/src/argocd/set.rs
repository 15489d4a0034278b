//! Expands an ApplicationSet. A cluster generator becomes a selector, unless the template needs each cluster's name or
//! labels in a place where a bundle has no variables.

use std::collections::BTreeSet;

use serde_json::Value as Json;

use super::application;
use super::clusters::{BY_NAME, Clusters};
use super::generators::{Generators, Row};
use super::template::{PER_CLUSTER, Template};
use crate::context::Context;
use crate::finding::Finding;
use crate::finding::Level::{Disabled, Note, Untranslated};
use crate::object::{Field, Object, Rule};
use crate::unit::Unit;
use crate::values::{self, Values, visit_strings};

const RULES: &[Rule] = &[
    Rule(&["spec.goTemplateOptions", "spec.applyNestedSelectors", "spec.preservedFields"], Note, "not needed"),
    Rule(&["spec.strategy"], Disabled, "write the steps as the `waves` of a RolloutPolicy, and name it in `rollout`"),
    Rule(&["spec.templatePatch"], Disabled, "the patch was not applied; make its changes in the bundle"),
    Rule(&["spec.ignoreApplicationDifferences"], Untranslated, "the live Applications can differ; compare them"),
];

/// The generated Applications, each with its row.
type Expanded = Vec<(Object, Row)>;

pub(super) fn read(context: &Context<'_>, clusters: &Clusters, set: &Object) -> Result<Vec<Unit>, Finding> {
    let is_go = set.get("spec.goTemplate").is_true();
    let generators = Generators { context, clusters, is_go, lists_clusters: false };
    let applications = match expand(generators, set) {
        Err(finding) if has_cluster_generator(&set.json["spec"]["generators"]) => {
            let listed = expand(Generators { lists_clusters: true, ..generators }, set)?;
            if listed.is_empty() {
                let message = format!("{}; declare the Clusters with their labels, and import again", finding.message);
                return Err(Finding { message, ..finding });
            }
            let text = "the Applications differ by cluster, so only today's clusters are targeted; add new ones";
            context.report([set.finding(Note, text)]);
            listed
        }
        other => other?,
    };
    if applications.is_empty() {
        return Err(set.get("spec.generators").skip("they generate nothing here; check their paths and selectors"));
    }
    let policy = set.get("spec.syncPolicy.applicationsSync").text().unwrap_or_default();
    let is_preserved = set.get("spec.syncPolicy.preserveResourcesOnDeletion").is_true();
    let mut all = Vec::new();
    for (application, row) in &applications {
        match application::read(context, clusters, application, row.selector.as_ref()) {
            Ok(units) => all.push((application.name(), units)),
            Err(finding) => context.report([finding]),
        }
    }
    // With one Application for each cluster, they are the same application.
    let targets: BTreeSet<_> = all.iter().filter_map(|(_, units)| Some(&units.first()?.variant)).collect();
    let is_one = all.len() > 1 && targets.len() == all.len();
    let (blockers, mut found) = (context.unread(set, RULES), Vec::new());
    for (name, units) in all {
        for mut unit in units {
            let suffix = unit.name.strip_prefix(name).unwrap_or_default();
            let shared = without_cluster(name, &unit.variant);
            unit.name = format!("{}{suffix}", if is_one || shared.is_empty() { set.name() } else { &shared });
            unit.settings.orphans = is_preserved || matches!(&*policy, "create-only" | "create-update");
            unit.settings.needs_approval |= matches!(&*policy, "create-only" | "create-delete");
            unit.blockers.extend_from_slice(&blockers);
            found.push(unit);
        }
    }
    Ok(found)
}

fn has_cluster_generator(generators: &Json) -> bool {
    let mut all = generators.as_array().into_iter().flatten();
    all.any(|one| one.get("clusters").is_some() || has_cluster_generator(&one["matrix"]["generators"]))
}

/// An Application's name without the parts that come from its cluster.
fn without_cluster(name: &str, cluster: &str) -> String {
    let mut parts = name.split(PER_CLUSTER);
    let first = parts.next().unwrap_or_default();
    let name: String = [first].into_iter().chain(parts.filter_map(|part| Some(part.split_once('}')?.1))).collect();
    let short = name.strip_prefix(&format!("{cluster}-")).or(name.strip_suffix(&format!("-{cluster}")));
    short.unwrap_or(&name).trim_matches(['-', '.']).to_owned()
}

fn expand(generators: Generators<'_>, set: &Object) -> Result<Expanded, Finding> {
    let (field, mut expanded) = (set.get("spec.template"), Vec::new());
    for generator in set.get("spec.generators").items() {
        let mut template = field.map();
        for kind in ["list", "clusters", "git", "matrix"] {
            values::merge(&mut template, &without_empty(generator.key(kind).get("template").map()));
        }
        let template = Json::from(template);
        for row in generators.rows(&generator, &Values::new())? {
            let parameters = row.parameters.clone().into();
            let (mut filled, error) = Template { is_go: generators.is_go, parameters: &parameters }.fill(&template);
            // The original syntax keeps unknown parameters, which suits templates within Helm values.
            let is_kept = |pointer: &str| !generators.is_go && is_in_values(pointer) && row.selector.is_none();
            if let Some((pointer, cause)) = error.filter(|(pointer, _)| !is_kept(pointer)) {
                return Err(
                    at(&field, &pointer).skip(&format!("{cause}; correct it, or import the generated Applications"))
                );
            }
            check_per_cluster(generators.context, &field, &mut filled, &row)?;
            expanded.push((field.generate(filled), row));
        }
    }
    Ok(expanded)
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

fn at<'a>(field: &Field<'a>, pointer: &str) -> Field<'a> {
    pointer.split('/').skip(1).fold(field.clone(), |field, key| field.key(key))
}

fn is_in_values(pointer: &str) -> bool {
    pointer.ends_with("/helm/values")
        || ["/helm/valuesObject/", "/helm/parameters/"].iter().any(|part| pointer.contains(part))
}

/// Fails if a bundle cannot express how the Application depends on its cluster.
fn check_per_cluster(context: &Context<'_>, field: &Field<'_>, filled: &mut Json, row: &Row) -> Result<(), Finding> {
    let mut found = None;
    let name_varies = filled["metadata"]["name"].to_string().contains(PER_CLUSTER);
    visit_strings(filled, "", &mut |pointer, value| {
        let text = value.as_str().unwrap_or_default();
        let is_free = pointer.starts_with("/metadata/")
            || matches!(pointer, "/spec/project" | "/spec/destination/server" | "/spec/destination/name");
        let is_bindable = is_in_values(pointer) && !text.contains(BY_NAME);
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
        let is_chart =
            source["chart"].is_string() || folder.is_some_and(|folder| context.repository.has_chart(&folder));
        is_chart && source["helm"]["releaseName"].is_null()
    };
    if name_varies && spec["sources"].as_array().into_iter().flatten().chain([&spec["source"]]).any(has_default_release)
    {
        return Err(field.get("metadata.name").skip("it is also the Helm release name, which then differs by cluster"));
    }
    found.map_or(Ok(()), |pointer| Err(at(field, &pointer).skip("it needs each cluster's name, labels or address")))
}
