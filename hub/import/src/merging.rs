//! Decides which units share a bundle, and which settings that bundle gets.
//!
//! **Invariant:** where its clusters differ, a bundle does no more than the old tool did in any of them.

use std::collections::{BTreeMap, BTreeSet};

use hub_desired::limits;
use serde_json::json;

use crate::context::{Context, Layout, Options};
use crate::finding::{Finding, Level};
use crate::inspect;
use crate::path_variables::aligned;
use crate::paths::STAGES;
use crate::profiles::Profiles;
use crate::selectors::overlap;
use crate::unit::{Chart, Engine, Settings, Unit, referenced_names};

/// For each unit, the index of the first unit that it can share a bundle with.
pub(crate) fn merge(units: &[Unit], options: &Options, profiles: &Profiles) -> Vec<usize> {
    // The new clusters of a profile can need a target or override of their own.
    let entries = |unit: &Unit| unit.selectors.len() + usize::from(!options.keeps_groups && profiles.is_first(unit));
    let mut by_name: BTreeMap<String, Vec<Vec<usize>>> = BTreeMap::new();
    let mut firsts = Vec::new();
    for (index, unit) in units.iter().enumerate() {
        let fits = |members: &&mut Vec<usize>| {
            let targets: usize = members.iter().map(|member| entries(&units[*member])).sum();
            targets + entries(unit) <= limits::TARGETS_PER_BUNDLE_MAX
                && members.iter().all(|member| can_share(&units[*member], unit, options))
        };
        let name = if options.is_shared() { unit.application.clone() } else { unit.name.clone() };
        let groups = by_name.entry(name).or_default();
        if let Some(members) = groups.iter_mut().find(fits) {
            members.push(index);
            firsts.push(members[0]);
        } else {
            groups.push(vec![index]);
            firsts.push(index);
        }
    }
    firsts
}

/// Sets [`Unit::application`] and the literals, and removes the differences that would split an application for no reason.
pub(crate) fn prepare(context: &Context<'_>, units: &mut [Unit]) {
    let mut variants: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for unit in &*units {
        variants.entry(unit.name.clone()).or_default().push(unit.variant.clone());
    }
    let keeps_groups = context.options.keeps_groups;
    let listed: BTreeSet<String> = units.iter().flat_map(Unit::variable_names).map(str::to_owned).collect();
    let mut plain: BTreeMap<String, Vec<&mut Unit>> = BTreeMap::new();
    for unit in units {
        // Flux's syntax leaves the same references alone as Flux does, and a bundle has it for all units or none.
        if !(listed.is_empty() || unit.settings.has_flux_syntax) {
            find_literals(context, unit, &listed);
        }
        let variants = if keeps_groups { std::slice::from_ref(&unit.variant) } else { &variants[&unit.name] };
        unit.application = application(unit, variants);
        // The subfolders of a Flux root have their cluster in the middle, as in `cluster-east-monitoring`.
        if !keeps_groups && unit.glob.is_none() && variants.iter().all(|variant| *variant == unit.variant) {
            unit.application = unit.application.replacen(&format!("-{}-", unit.variant), "-", 1);
        }
        if !keeps_groups && unit.glob.is_none() && matches!(unit.engine, Engine::Manifests { .. }) {
            plain.entry(unit.application.clone()).or_default().push(unit);
        }
    }
    plain.into_values().for_each(|units| share_excludes(context, units));
}

/// Finds the references that a unit leaves as text, and whose names are `listed` by some unit.
fn find_literals(context: &Context<'_>, unit: &mut Unit, listed: &BTreeSet<String>) {
    let names = |files: &[String], inline: String| -> Vec<String> {
        let texts = files.iter().map(|file| context.repository.text(file)).chain([inline]);
        let found = texts.flat_map(|text| referenced_names(&text).collect::<BTreeSet<_>>());
        found.filter(|name| listed.contains(name)).collect()
    };
    let in_values = names(&unit.values_files, json!([unit.values, unit.patches]).to_string());
    unit.literals = in_values.into_iter().filter(|name| !unit.lists(name)).collect();
    let generated = unit.engine.folder().and_then(|folder| context.generated.borrow().get(folder).cloned());
    let in_output = names(&inspect::files(context, unit), generated.unwrap_or_default());
    unit.output_literals = in_output.into_iter().filter(|name| !binds_in_output(unit, name)).collect();
}

fn binds_in_output(unit: &Unit, name: &str) -> bool {
    unit.lists(name) && !unit.is_for_values_only(name)
}

/// Whether the variables of `unit` would replace a reference that `other` leaves as text. A bundle lists them for all clusters.
fn binds_literal(unit: &Unit, other: &Unit) -> bool {
    other.literals.iter().any(|name| unit.lists(name))
        || other.output_literals.iter().any(|name| binds_in_output(unit, name))
}

/// A word names a cluster only if all `variants` with this name have it: `shop-web` can run in `shop-1` and `depot-1`.
fn application(unit: &Unit, variants: &[String]) -> String {
    let is_site = |word: &&str| {
        STAGES.contains(word) || variants.iter().all(|variant| variant.split('-').any(|own| own == *word))
    };
    let name = unit.general_name.as_ref().unwrap_or(&unit.name);
    let mut words: Vec<&str> = name.split('-').skip_while(is_site).collect();
    while words.last().is_some_and(is_site) {
        words.pop();
    }
    if words.is_empty() || unit.glob.is_some() { unit.name.clone() } else { words.join("-") }
}

/// Gives the folders of an application one `exclude`, if each of them keeps its files with it.
fn share_excludes(context: &Context<'_>, units: Vec<&mut Unit>) {
    let lists = units.iter().filter_map(|unit| match &unit.engine {
        Engine::Manifests { exclude, .. } => Some(exclude.clone()),
        _ => None,
    });
    let lists: BTreeSet<Vec<String>> = lists.collect();
    let all: BTreeSet<&String> = lists.iter().flatten().collect();
    let widened = |unit: &Unit| {
        let mut unit = unit.clone();
        if let Engine::Manifests { exclude, .. } = &mut unit.engine {
            *exclude = all.iter().copied().cloned().collect();
        }
        unit
    };
    if lists.len() > 1
        && units.iter().all(|unit| inspect::files(context, unit) == inspect::files(context, &widened(unit)))
    {
        for unit in units {
            *unit = widened(unit);
        }
    }
}

fn can_share(first: &Unit, second: &Unit, options: &Options) -> bool {
    let is_shared = options.is_shared();
    let has_fixed_paths = options.keeps_groups || first.glob.is_some() || second.glob.is_some();
    let engine = if has_fixed_paths { second.engine.clone() } else { aligned(&second.engine, &first.engine) };
    let is_same_engine = match (&first.engine, &engine) {
        (Engine::Kustomize { .. }, Engine::Kustomize { .. }) => true,
        (Engine::Helm { chart, .. }, Engine::Helm { chart: other, .. }) if is_shared => is_same_chart(chart, other),
        (engine, other) => engine == other,
    };
    // A wave can tell only named clusters apart.
    let has_waves = first.only_cluster().is_some() && second.only_cluster().is_some();
    let essential = |settings: &Settings| match options.layout {
        Layout::PerCluster => settings.clone(),
        Layout::Shared => Settings {
            ignore: Vec::new(),
            needs_approval: settings.needs_approval && !has_waves,
            never_prunes: false,
            orphans: false,
            only_reports_drift: false,
            tool_namespace: None,
            ..settings.clone()
        },
    };
    is_same_engine
        && !(first.stands_alone || second.stands_alone)
        && (options.keeps_groups || first.is_site_data == second.is_site_data)
        && essential(&first.settings) == essential(&second.settings)
        && first.blockers.is_empty() == second.blockers.is_empty()
        && first.fallbacks.iter().all(|(name, value)| second.fallbacks.get(name).is_none_or(|other| other == value))
        && !(binds_literal(first, second) || binds_literal(second, first))
        && !overlap(&first.selectors, &second.selectors)
}

/// Whether an override can turn one into the other.
fn is_same_chart(first: &Chart, second: &Chart) -> bool {
    match (first, second) {
        (Chart::Folder(_), Chart::Folder(_)) => true,
        (Chart::Published { url, name, credentials, .. }, Chart::Published { url: a, name: b, credentials: c, .. }) => {
            (url, name, credentials) == (a, b, c)
        }
        (Chart::Exact(fields), Chart::Exact(other)) => {
            ["url", "oci", "chart", "credentials"].iter().all(|key| fields[key] == other[key])
        }
        _ => first == second,
    }
}

/// The most careful of the units' settings.
pub(crate) fn settings(units: &[&Unit]) -> Settings {
    let mut all = units[0].settings.clone();
    for Unit { settings, .. } in &units[1..] {
        let new: Vec<_> = settings.ignore.iter().filter(|rule| !all.ignore.contains(rule)).cloned().collect();
        all.ignore.extend(new);
        all.needs_approval |= settings.needs_approval;
        all.never_prunes |= settings.never_prunes;
        all.orphans |= settings.orphans;
        all.only_reports_drift |= settings.only_reports_drift;
        all.tool_namespace = all.tool_namespace.or(settings.tool_namespace);
    }
    all
}

/// Reports the settings that a unit gets from the other clusters of its bundle.
pub(crate) fn findings(name: &str, units: &[&Unit]) -> Vec<Finding> {
    let all = settings(units);
    let finding = |unit: &&Unit| {
        let own = &unit.settings;
        let changes = [
            (own.ignore.len() < all.ignore.len(), "the fields in `ignore` are left alone"),
            (own.never_prunes != all.never_prunes, "deletions wait for approval"),
            (own.orphans != all.orphans, "objects stay when the bundle is removed"),
            (own.only_reports_drift != all.only_reports_drift, "drift is only reported"),
        ];
        let changes: Vec<&str> = changes.iter().filter(|(differs, _)| *differs).map(|(_, text)| *text).collect();
        let place = if unit.variant.is_empty() { &unit.name } else { &unit.variant };
        let text = format!("bundle {name}: as in its other clusters, {} in {place} too", changes.join(", and "));
        (!changes.is_empty()).then(|| Finding::at(Level::Untranslated, &unit.origin.file, unit.origin.line, text))
    };
    units.iter().filter_map(finding).collect()
}
