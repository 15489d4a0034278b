//! Writes a bundle's `dependsOn`. An entry has a selector if only some of the bundle's clusters have that dependency.

use hub_desired::source::selector::Selector;
use serde_json::{Value as Json, json};

use crate::finding::Finding;
use crate::profiles::Profiles;
use crate::selectors::subtract;
use crate::unit::Unit;

/// One unit's dependency on a unit of another bundle.
pub(crate) struct Link<'a> {
    pub(crate) dependent: &'a Unit,
    pub(crate) provider: &'a Unit,
    /// The providers in other bundles, for the dependent's other clusters.
    pub(crate) alternatives: Vec<&'a Unit>,
    /// Reported if the provider is disabled.
    pub(crate) if_missing: &'a Finding,
}

/// An entry for all clusters.
pub(crate) fn entry(bundle: &str) -> Json {
    json!({"bundle": bundle, "until": "current"})
}

/// The entries for the links from `units` to one bundle.
pub(crate) fn entries(bundle: &str, units: &[&Unit], links: &[Link<'_>], profiles: &Profiles) -> Vec<Json> {
    let selectors =
        if profiles.can_select(units) { by_profile(units, links, profiles) } else { by_labels(units, links) };
    let selective = |selector: Selector| {
        let mut entry = entry(bundle);
        entry["selector"] = json!(selector);
        entry
    };
    selectors.map_or_else(|| vec![entry(bundle)], |selectors| selectors.into_iter().map(selective).collect())
}

/// `None` for all clusters. A new cluster would wait forever for a bundle that it does not get.
fn by_profile(units: &[&Unit], links: &[Link<'_>], profiles: &Profiles) -> Option<Vec<Selector>> {
    let has_link = |unit: &Unit| {
        links.iter().any(|link| {
            let is_newcomer = link.dependent.newcomer.as_deref().is_some_and(|newcomer| std::ptr::eq(newcomer, unit));
            std::ptr::eq(link.dependent, unit) || is_newcomer && link.provider.newcomer.is_some()
        })
    };
    let (linked, others): (Vec<_>, Vec<_>) = profiles.select(units, has_link).into_iter().partition(|group| group.key);
    (!others.is_empty()).then(|| linked.into_iter().flat_map(|group| group.selectors).collect())
}

/// `None` for all clusters. One that no provider targets waits, as in the old tool.
fn by_labels(units: &[&Unit], links: &[Link<'_>]) -> Option<Vec<Selector>> {
    let mut linked: Vec<Selector> = Vec::new();
    for Link { dependent, alternatives, .. } in links {
        let elsewhere = alternatives.iter().flat_map(|other| &other.selectors);
        linked.extend(elsewhere.fold(dependent.selectors.clone(), |rest, selector| subtract(&rest, selector)));
    }
    linked.sort();
    linked.dedup();
    let all: Vec<Selector> = units.iter().flat_map(|unit| unit.selectors.clone()).collect();
    let others = linked.iter().fold(all, |rest, selector| subtract(&rest, selector));
    (!others.is_empty()).then_some(linked)
}
