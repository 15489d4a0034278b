//! Tells for each profile where a new cluster differs from its first one, or copies it, without `drover lint` saying so.

use std::collections::{BTreeMap, BTreeSet};

use super::{Comparison, comparisons};
use crate::bundles::Bundle;
use crate::context::Context;
use crate::finding::{Cause, Finding, Level};
use crate::path_variables;
use crate::paths::{OUTPUT_FOLDER, STAGES, declaration_path};
use crate::profiles::Profiles;
use crate::unit::{Engine, Unit, refers_to};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Caveat {
    /// An earlier version of the import selected the particulars by profile.
    Inherited,
    LeftOut,
    /// The ConfigMaps and Secrets of a Flux root.
    SiteData,
    SameName,
    /// A release name or namespace that is particular without having the cluster's name.
    OwnName,
    /// The imported clusters do not read the variables that a new one sets.
    Literals,
    /// No other cluster shows which of its values are particular.
    Uncompared,
}

impl Caveat {
    fn finding(self, cluster: &str, bundles: &str) -> Finding {
        let text = match self {
            Self::Inherited => format!(
                "inherits the values and files of {cluster} in {bundles}; override them for it, or delete \
                 {OUTPUT_FOLDER}/ and import again, so that `drover lint` asks for them"
            ),
            Self::LeftOut => format!(
                "does not get {bundles}, whose content is for {cluster} alone; add it to their `targets` with its own content"
            ),
            Self::SameName => format!(
                "gets a release or namespace that is named after {cluster} in {bundles}; check that this suits it"
            ),
            Self::OwnName => format!(
                "gets the release name or namespace that only {cluster} has in {bundles}; check that this suits it, or \
                 override `helm.releaseName`"
            ),
            Self::SiteData => format!(
                "does not get the ConfigMaps and Secrets in the Flux root of {cluster} (bundle {bundles}); if it needs \
                 them, add a target with its own copies"
            ),
            Self::Literals => format!(
                "sets variables for {bundles} that have no effect on imported clusters such as {cluster}; edit their \
                 values in the bundle's `overrides` or `targets`"
            ),
            Self::Uncompared => format!(
                "gets {bundles}, which only {cluster} runs; check their files and values for addresses and names of its own"
            ),
        };
        let level = if self == Self::Inherited { Level::Untranslated } else { Level::Note };
        let text = format!("a new cluster with this profile {text}");
        Finding::at(level, &declaration_path("clusters", cluster), 0, text).because(Cause::Cluster)
    }
}

/// `bundles` are the enabled ones. `shared_values` are the variables that every profile gets.
pub(crate) fn findings(
    context: &Context<'_>,
    bundles: &[&Bundle<'_>],
    profiles: &Profiles,
    shared_values: &BTreeMap<String, String>,
) -> Vec<Finding> {
    let members = bundles.iter().flat_map(|bundle| bundle.units.iter().map(move |unit| (*bundle, *unit)));
    let (owners, units): (Vec<&Bundle<'_>>, Vec<&Unit>) = members.unzip();
    let mut found: BTreeMap<(&str, Caveat), BTreeSet<&str>> = BTreeMap::new();
    for (bundle, unit) in owners.iter().zip(&units).filter(|(_, unit)| profiles.is_first(unit)) {
        let Some(cluster) = unit.only_cluster() else { continue };
        if unit.is_site_data {
            found.entry((cluster, Caveat::SiteData)).or_default().insert(&bundle.name);
        } else if profiles.can_select(&bundle.units) && !added_variables(unit).is_empty() {
            found.entry((cluster, Caveat::Literals)).or_default().insert(&bundle.name);
        }
    }
    let mut findings = Vec::new();
    for (bundle, comparison) in owners.into_iter().zip(comparisons(context, &units)) {
        let Some(comparison) =
            comparison.filter(|one| profiles.is_first(one.unit) && profiles.can_select(&bundle.units))
        else {
            continue;
        };
        let caveats = comparison.caveats();
        if !caveats.contains(&Caveat::Inherited) {
            let reported = if caveats.contains(&Caveat::SameName) { names(comparison.unit) } else { Vec::new() };
            findings.extend(comparison.leftover_names(&bundle.name, shared_values, &reported));
        }
        for caveat in caveats {
            found.entry((comparison.cluster, caveat)).or_default().insert(&bundle.name);
        }
    }
    for ((cluster, caveat), names) in found {
        findings.push(caveat.finding(cluster, &Vec::from_iter(names).join(", ")));
    }
    findings
}

/// The variables of a bundle that only new clusters take from their Cluster.
pub(crate) fn variables<'a>(units: &[&'a Unit], profiles: &Profiles) -> BTreeSet<&'a str> {
    let firsts = units.iter().copied().filter(|unit| profiles.is_first(unit) && profiles.can_select(units));
    firsts.flat_map(added_variables).collect()
}

/// The variables that a unit's newcomer has in place of the unit's own values and paths.
fn added_variables(unit: &Unit) -> Vec<&str> {
    let Some(newcomer) = unit.newcomer.as_deref() else { return Vec::new() };
    // These are variables in the imported clusters too, and a Cluster's value wins over an override's.
    let is_variable = |name: &String| unit.unknown_variables.contains(name) || unit.variables.contains_key(name);
    let shared_path =
        path_variables::content_path(&newcomer.engine).filter(|_| !matches!(unit.engine, Engine::Kustomize { .. }));
    let is_new = |name: &&str| !name.starts_with("cluster.") && !shared_path.is_some_and(|path| refers_to(path, name));
    let in_values = newcomer.unknown_variables.iter().filter(|name| !is_variable(name));
    in_values.map(String::as_str).chain(path_variables::references(newcomer).filter(is_new)).collect()
}

impl Comparison<'_> {
    fn caveats(&self) -> Vec<Caveat> {
        let unit = self.unit;
        if self.context.options.keeps_groups {
            let is_same = |newcomer: Unit| crate::profiles::describe(&newcomer) == crate::profiles::describe(unit);
            return Vec::from_iter((!self.newcomer().is_some_and(is_same)).then_some(Caveat::Inherited));
        }
        let is_own = |name: &&String| self.others.iter().all(|other| !names(other).contains(name));
        if unit.newcomer.is_none() {
            return vec![Caveat::LeftOut];
        }
        let for_names = names(unit).into_iter().filter(is_own).filter_map(|name| self.name_caveat(name));
        for_names.min().into_iter().chain(self.others.is_empty().then_some(Caveat::Uncompared)).collect()
    }

    /// For a release name or namespace that no other cluster has.
    fn name_caveat(&self, name: &str) -> Option<Caveat> {
        if self.names_cluster(name) {
            return Some(Caveat::SameName);
        }
        let has_stage = name.split('-').any(|word| STAGES.contains(&word));
        (has_stage || !self.others.is_empty() && name != self.unit.application).then_some(Caveat::OwnName)
    }
}

/// Its release and namespace, which take no variables.
fn names(unit: &Unit) -> Vec<&String> {
    let release = if let Engine::Helm { release, .. } = &unit.engine { Some(release) } else { None };
    release.into_iter().chain(&unit.settings.namespace).collect()
}
