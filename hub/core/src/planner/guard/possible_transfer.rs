//! Deletions that may be no deletions at all, but an object on its way between two bundles.
//!
//! Where the hub knows who takes an object, the giver simply waits. Here it does not know, or waiting would have no end: so the
//! guard holds the move however little would go, until the doubt is over or somebody agrees.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto_model::Identity;
use roaring::RoaringBitmap;

use super::{Facts, Loss, identities, is_approved};
use crate::state::command::{Gap, Pair};
use crate::state::{Bundle, Fleet};

/// Why something that would go may still be wanted.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Doubt<'a> {
    /// Some of the source's head is not rendered, and may name it.
    Unrendered(&'a Gap),
    /// The bundle's own newer goal names this: its move was reverted, say, and the taker wants it no more.
    WantedAgain(&'a Identity),
    /// The bundle goes back to before it took this over, and Git still names it.
    TakenOver(&'a Identity),
    /// The bundle goes back, and Git wants this of another one, whose goal has not set out.
    WantedOf(&'a Identity, &'a str),
}

/// Clusters in which the move of a bundle, by its full name, is in doubt and was not approved.
pub(crate) fn doubted(
    fleet: &Fleet,
    facts: &impl Facts,
    (name, bundle): (&str, &Bundle),
    losses: &BTreeMap<u32, Arc<Loss>>,
) -> RoaringBitmap {
    let open = losses.iter().filter(|(cluster, _)| !is_approved(bundle, **cluster));
    let found = open.filter(|(cluster, loss)| doubt(fleet, facts, (name, bundle), **cluster, loss).is_some());
    found.map(|(cluster, _)| *cluster).collect()
}

/// What speaks against one loss of a bundle, by its full name.
pub(crate) fn doubt<'a>(
    fleet: &'a Fleet,
    facts: &impl Facts,
    (name, bundle): (&str, &Bundle),
    cluster: u32,
    loss: &'a Loss,
) -> Option<Doubt<'a>> {
    if loss.counted == 0 {
        return None;
    }
    // What can't be read may name anything.
    let named_by = |pair: Option<Pair>| {
        let all = pair.map_or_else(|| Some(Arc::default()), |pair| identities(fleet, facts, &pair));
        move |one: &&Identity| all.as_ref().is_none_or(|all| all.objects.contains_key(one))
    };
    let waiting = |of: &Bundle| fleet.pair_of(of.next.as_ref()?.goal.get(&cluster).copied());
    let (wanted, dropped): (Vec<&Identity>, Vec<_>) = loss.objects.iter().partition(named_by(waiting(bundle)));
    if let Some(gap) = gap_of(fleet, name).filter(|gap| gap.clusters.contains(cluster) && !dropped.is_empty()) {
        return Some(Doubt::Unrendered(gap));
    }
    if !bundle.goes_back() {
        return wanted.into_iter().next().map(Doubt::WantedAgain);
    }
    let variables = fleet.assigned(bundle, cluster)?.variables;
    let taken = |variant| wanted.iter().copied().find(named_by(Some(Pair { variant, variables })));
    bundle.took_over_with(cluster).find_map(taken).map(Doubt::TakenOver).or_else(|| {
        let mut others = fleet.bundles.iter().filter(|(other, one)| one.next.is_some() && *other != name);
        others.find_map(|(other, one)| Some(Doubt::WantedOf(loss.objects.iter().find(named_by(waiting(one)))?, other)))
    })
}

/// That of a bundle's own source: no commit spans two, and one team's defect must not hold another's bundles.
fn gap_of<'a>(fleet: &'a Fleet, bundle: &str) -> Option<&'a Gap> {
    fleet.sources.get(bundle.split('/').next()?)?.head.as_ref()?.gap.as_ref()
}
