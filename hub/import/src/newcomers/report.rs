//! Tells for each profile where a new cluster differs from its first one, or copies it, without `drover lint` saying so.

use std::collections::{BTreeMap, BTreeSet};

use super::{Comparison, comparisons};
use crate::bundles::Bundle;
use crate::context::Context;
use crate::finding::{Cause, Finding, Level};
use crate::paths::{OUTPUT_FOLDER, declaration_path};
use crate::profiles::Profiles;
use crate::unit::{Engine, Unit};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Caveat {
    /// An earlier version of the import selected the particulars by profile.
    Inherited,
    LeftOut,
    SameName,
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
            Self::Uncompared => format!(
                "gets {bundles}, which only {cluster} runs; check their files and values for addresses and names of its own"
            ),
        };
        let level = if self == Self::Inherited { Level::Untranslated } else { Level::Note };
        let text = format!("a new cluster with this profile {text}");
        Finding::at(level, &declaration_path("clusters", cluster), 0, text).because(Cause::Cluster)
    }
}

/// `bundles` are the enabled ones.
pub(crate) fn findings(context: &Context<'_>, bundles: &[&Bundle<'_>], profiles: &Profiles) -> Vec<Finding> {
    let members = bundles.iter().flat_map(|bundle| bundle.units.iter().map(move |unit| (*bundle, *unit)));
    let (owners, units): (Vec<&Bundle<'_>>, Vec<&Unit>) = members.unzip();
    let mut found: BTreeMap<(&str, Caveat), BTreeSet<&str>> = BTreeMap::new();
    for (bundle, comparison) in owners.into_iter().zip(comparisons(context, &units)) {
        let Some(comparison) =
            comparison.filter(|one| profiles.is_first(one.unit) && profiles.can_select(&bundle.units))
        else {
            continue;
        };
        if let Some(caveat) = comparison.caveat() {
            found.entry((comparison.cluster, caveat)).or_default().insert(&bundle.name);
        }
    }
    found
        .into_iter()
        .map(|((cluster, caveat), names)| caveat.finding(cluster, &Vec::from_iter(names).join(", ")))
        .collect()
}

impl Comparison<'_> {
    fn caveat(&self) -> Option<Caveat> {
        let unit = self.unit;
        if self.context.options.keeps_groups {
            let is_same = |newcomer: Unit| crate::profiles::describe(&newcomer) == crate::profiles::describe(unit);
            return (!self.newcomer().is_some_and(is_same)).then_some(Caveat::Inherited);
        }
        let is_own = |name: &&String| self.others.iter().all(|other| !names(other).contains(name));
        if unit.newcomer.is_none() {
            Some(Caveat::LeftOut)
        } else if names(unit).into_iter().filter(is_own).any(|name| self.names_cluster(name)) {
            Some(Caveat::SameName)
        } else {
            self.others.is_empty().then_some(Caveat::Uncompared)
        }
    }
}

/// Its release and namespace, which take no variables.
fn names(unit: &Unit) -> Vec<&String> {
    let release = if let Engine::Helm { release, .. } = &unit.engine { Some(release) } else { None };
    release.into_iter().chain(&unit.settings.namespace).collect()
}
