//! Decides a commit's status from only the sources, bundles and clusters in a caller's scope.

use std::collections::BTreeMap;

use hub_core::access::{Coverage, Visible};
use hub_core::state::Fleet;
use hub_desired::source::catalog::Defect;
use proto_model::Digest;

use super::commit::{CommitQuery, CommitQueryError, CommitStatus, HeadDefects, commit_status_of_parts};
use super::replica::StatusSource;
use super::scoped;

/// Like [`commit_status`](super::commit_status). A commit of another source is unknown.
pub fn commit_status_within(
    fleet: &Fleet,
    replica: &dyn StatusSource,
    read_defects: impl Fn(&Digest) -> Option<HeadDefects>,
    query: &CommitQuery,
    visible: &Visible,
) -> Result<CommitStatus, CommitQueryError> {
    let mut bundles = fleet.bundles().clone();
    let mut partial = BTreeMap::new();
    for name in fleet.bundles().keys() {
        match visible.coverage(fleet, name) {
            Coverage::None => drop(bundles.remove(name)),
            Coverage::Part(covered) => drop(partial.insert(name.clone(), covered)),
            Coverage::Full => {}
        }
    }
    let sources = fleet.sources().clone().into_iter().filter(|(name, _)| visible.has_source(name));
    let sources = sources.map(|(name, mut source)| {
        if let Some(head) = &mut source.head {
            head.gap.take_if(|gap| gap.only.as_ref().is_some_and(|bundle| !visible.has_bundle(fleet, bundle)));
        }
        (name, source)
    });
    let own = fleet.restricted_to(sources.collect(), bundles);
    let read_own = |body: &Digest| {
        let mut heads =
            own.sources().iter().filter(|(_, one)| one.head.as_ref().is_some_and(|head| head.defects == *body));
        let is_whole = heads.all(|(name, _)| visible.has_whole_source(name));
        let mut found = read_defects(body)?;
        let earlier = found.earlier.iter_mut().flat_map(|head| &mut head.errors);
        for defect in found.defects.iter_mut().chain(earlier).filter(|_| !is_whole) {
            *defect = restrict(fleet, visible, defect.clone());
        }
        Some(found)
    };
    let status = commit_status_of_parts(&own, replica, read_own, query, &partial)?;
    let failing = status.failing.map(|failing| failing.masked(fleet, visible));
    Ok(CommitStatus { message: status.message.masked(|text| visible.mask(fleet, text)), failing, ..status })
}

fn restrict(fleet: &Fleet, visible: &Visible, defect: Defect) -> Defect {
    let bundle = match defect.bundle.as_ref().map(|bundle| (bundle, visible.coverage(fleet, bundle))) {
        Some((_, Coverage::Full)) => return defect,
        // It must still count as a held bundle, under a name that no query selects.
        Some((bundle, Coverage::None)) => Some(Digest::of(bundle.as_bytes()).to_string()),
        Some((_, Coverage::Part(_))) | None => defect.bundle,
    };
    Defect {
        bundle,
        note: defect.note,
        reason: defect.reason,
        ..Defect::new("", 0, scoped::defect_message(defect.reason))
    }
}
