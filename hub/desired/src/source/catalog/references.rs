//! Checks references between declarations: paths, policies and dependencies must exist, and replaced bundles must not.

use std::collections::{BTreeMap, BTreeSet};

use super::cycles::{find_application_cycles, find_cycles};
use super::document::Kind;
use super::parse::directory;
use super::{Catalog, DEFAULT_POLICY, Declared, Defect, full_name};
use crate::source::catalog::spec::BundleSpec;
use crate::source::yaml::unknown;

/// Budget of name comparisons for "did you mean" suggestions, across all defects of a source. Each suggestion compares
/// against every bundle.
const SUGGESTION_COMPARISONS_MAX: usize = 1_000_000;

/// Holds the bundles with invalid references or `slips`, restoring their last valid version from `last`.
pub(super) fn check(
    catalog: &mut Catalog,
    last: &Catalog,
    source: &str,
    invalid_policies: &BTreeMap<String, Defect>,
    mut slips: BTreeMap<String, Vec<Defect>>,
    defects: &mut BTreeSet<Defect>,
) {
    let known: BTreeSet<&String> = catalog.bundles.keys().chain(catalog.held.keys()).collect();
    let cyclic = find_cycles(&catalog.bundles);
    let cyclic_applications = find_application_cycles(&catalog.bundles);
    let successors = successors(catalog, last);
    let mut held = Vec::new();
    for (qualified_name, item) in &catalog.bundles {
        if catalog.held.contains_key(qualified_name) {
            continue;
        }
        let mut found = Vec::new();
        check_path(item, &mut found);
        found.extend(slips.remove(qualified_name).unwrap_or_default());
        found.extend(catalog.may.iter().flat_map(|may| may.check(item)));
        found.extend(catalog.may.as_ref().zip(catalog.policy_of(item)).and_then(|(may, one)| may.check_policy(one)));
        check_policy(catalog, item, invalid_policies, &mut found);
        check_dependencies(item, source, &known, defects.len(), &mut found);
        check_dependency_spokes(catalog, item, &mut found);
        found.extend(super::stages::check(catalog, item));
        check_replaces(item, &known, &successors, &mut found);
        if let Some(cycle) = cyclic.get(qualified_name) {
            found.push(item.defect("spec.dependsOn", format!("dependency cycle: {cycle}")));
        } else if let Some(cycle) = cyclic_applications.get(qualified_name) {
            let message = format!(
                "dependency cycle: {cycle}; an application moves as a whole, so give all these bundles the same \
                 `application`, or split one"
            );
            found.push(item.defect("spec.dependsOn", message));
        }
        if let Some(first) = found.iter().find(|defect| !defect.note) {
            held.push((qualified_name.clone(), format!("{}:{}: {}", first.file, first.line, first.message)));
        }
        defects.extend(found.into_iter().map(|defect| match defect.note {
            true => defect,
            false => defect.with_held_bundle(qualified_name),
        }));
    }
    defects.extend(unknown_permitted_policies(catalog));
    defects.extend(super::permissions::check_sources(catalog));
    for (qualified_name, reason) in held {
        let dropped = match last.bundles.get(&qualified_name) {
            Some(good) => catalog.bundles.insert(qualified_name.clone(), good.clone()),
            None => catalog.bundles.remove(&qualified_name),
        };
        if let Some(dropped) = dropped
            && let Some(directory) = directory(&dropped.file, &dropped.spec.path)
        {
            catalog.boundaries.insert(directory);
        }
        catalog.held.insert(qualified_name, reason);
    }
}

fn check_path(item: &Declared<BundleSpec>, defects: &mut Vec<Defect>) {
    if directory(&item.file, &item.spec.path).is_none() {
        let message = format!("path {:?} is outside the source", item.spec.path);
        defects.push(item.defect("spec.path", message));
    }
}

fn check_policy(
    catalog: &Catalog,
    item: &Declared<BundleSpec>,
    invalid: &BTreeMap<String, Defect>,
    defects: &mut Vec<Defect>,
) {
    let Some(name) = &item.spec.rollout else {
        return;
    };
    // An additional source falls back on the root's default.
    let exists = catalog.policy_of(item).is_some() || catalog.may.is_some() && name == DEFAULT_POLICY;
    if (!exists || invalid.contains_key(name)) && !catalog.uses_root_policies() {
        let known: Vec<&str> = catalog.policies.values().map(|item| &*item.name).collect();
        let message = match invalid.get(name) {
            Some(Defect { file, line, message, .. }) => {
                format!("{message} (in the bundle's rollout policy, `{name}`, at {file}:{line})")
            }
            None if catalog.may.as_ref().is_some_and(|may| may.forbids(Kind::RolloutPolicy).is_some()) => format!(
                "this source may use only the root source's default rollout policy; remove `rollout`, or set \
                 `may: {{rollouts: [{DEFAULT_POLICY}, {name}]}}` in its Source"
            ),
            None => unknown("rollout policy", name, &known),
        };
        defects.push(item.defect("spec.rollout", message));
    }
}

/// The Source stays valid, so that its other limits and policies apply. A bundle that needs the missing one is held.
fn unknown_permitted_policies(root: &Catalog) -> impl Iterator<Item = Defect> {
    root.sources.values().flat_map(|item| {
        let missing = item.spec.may.rollouts.iter().flatten().filter(|name| root.policy_named(name).is_none());
        missing.map(|name| {
            let known: Vec<&str> = root.policies.values().map(|policy| &*policy.name).collect();
            item.defect("spec.may.rollouts", unknown("rollout policy", name, &known))
        })
    })
}

/// Maps each replaced bundle to its successor, by full name. If several bundles claim one, the successor in `last`
/// wins.
fn successors(catalog: &Catalog, last: &Catalog) -> BTreeMap<String, String> {
    let replaced = |item: &Declared<BundleSpec>| -> Vec<String> {
        item.spec.replaces.iter().map(|old| full_name(&item.source, old)).collect()
    };
    let mut found: BTreeMap<String, (bool, &String)> = BTreeMap::new();
    for (qualified_name, item) in &catalog.bundles {
        let before = last.bundles.get(qualified_name).map(replaced).unwrap_or_default();
        for old in replaced(item) {
            let claim = (!before.contains(&old), qualified_name);
            found.entry(old).and_modify(|first| *first = claim.min(*first)).or_insert(claim);
        }
    }
    found.into_iter().map(|(old, (_, qualified_name))| (old, qualified_name.clone())).collect()
}

/// A bundle may only replace bundles of its own source that are no longer declared.
fn check_replaces(
    item: &Declared<BundleSpec>,
    known: &BTreeSet<&String>,
    successors: &BTreeMap<String, String>,
    defects: &mut Vec<Defect>,
) {
    let (own, source) = (item.full_name(), format!("{}/", item.source));
    for (index, old) in item.spec.replaces.iter().enumerate() {
        let old = full_name(&item.source, old);
        let field = format!("spec.replaces.{index}");
        let message = if !old.starts_with(&source) {
            format!("cannot replace {old}: it belongs to another source")
        } else if old == own {
            "a bundle cannot replace itself; list its former name in replaces".to_owned()
        } else if known.contains(&old) {
            format!("cannot replace bundle {old} while it is still declared; remove its declaration")
        } else if let Some(other) = successors.get(&old).filter(|other| **other != own) {
            format!("bundle {other} already replaces {old}; only one bundle can take over its objects")
        } else {
            continue;
        };
        defects.push(item.defect(&field, message));
    }
}

/// A spoke runs bundles of one kind, so it would wait forever for one of the other kind.
fn check_dependency_spokes(catalog: &Catalog, item: &Declared<BundleSpec>, defects: &mut Vec<Defect>) {
    for (index, dependency) in item.spec.depends_on.iter().enumerate() {
        let name = full_name(&item.source, &dependency.bundle);
        let other = catalog.bundles.get(&name).map(|other| &other.spec);
        let is_sibling =
            other.is_some_and(|other| other.application.is_some() && other.application == item.spec.application);
        let message = match (&dependency.same_label, other.map(BundleSpec::backend)) {
            // Only bundles of one commit are published together, so only they can be ordered.
            (Some(_), _) if !name.starts_with(&format!("{}/", item.source)) => {
                format!("a dependency with sameLabel must be in the same source, but {name} is not")
            }
            (Some(_), _) if is_sibling => format!(
                "a dependency with sameLabel must be in another application, because the clusters of one move by its \
                 waves alone; give {name} another `application`"
            ),
            (None, Some(other)) if other != item.spec.backend() => format!(
                "{name} runs on {other} spokes, and this bundle does not; add `sameLabel: KEY` with the label that \
                 the spokes of a site share"
            ),
            _ => continue,
        };
        defects.push(item.defect(&format!("spec.dependsOn.{index}"), message));
    }
}

fn check_dependencies(
    item: &Declared<BundleSpec>,
    source: &str,
    known: &BTreeSet<&String>,
    defects: usize,
    found: &mut Vec<Defect>,
) {
    for (index, dependency) in item.spec.depends_on.iter().enumerate() {
        let qualified_name = full_name(&item.source, &dependency.bundle);
        if known.contains(&qualified_name) {
            continue;
        }
        let field = format!("spec.dependsOn.{index}");
        found.push(if qualified_name.starts_with(&format!("{source}/")) {
            let own = known.iter().filter_map(|name| name.strip_prefix(source)?.strip_prefix('/'));
            let message = match defects.saturating_mul(known.len()) < SUGGESTION_COMPARISONS_MAX {
                true => unknown("bundle", &dependency.bundle, &own.filter(|name| *name != item.name).collect::<Vec<_>>()),
                false => format!("unknown bundle {:?}", dependency.bundle),
            };
            item.defect(&field, message)
        } else {
            // Another source may declare the bundle later.
            let message = format!(
                "dependency {qualified_name} is not declared in this source; clusters wait until its own source provides it"
            );
            item.defect(&field, message).as_note()
        });
    }
}
