//! Decides a commit's status from only the sources, bundles and clusters in a caller's scope.

use hub_core::access::{Coverage, Visible};
use hub_core::state::Fleet;
use hub_desired::source::catalog::Defect;
use proto_model::Digest;

use super::commit::{CommitQuery, CommitQueryError, CommitStatus, HeadDefects, Reach, commit_status_of_parts};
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
    let read_own = |body: &Digest| {
        let own = fleet.sources().iter().filter(|(name, _)| visible.has_source(name));
        let mut heads = own.filter(|(_, source)| source.head.as_ref().is_some_and(|head| head.defects == *body));
        let is_whole = heads.all(|(name, _)| visible.has_whole_source(name));
        let mut found = read_defects(body)?;
        let earlier = found.earlier.iter_mut().flat_map(|head| &mut head.errors);
        for defect in found.defects.iter_mut().chain(earlier).filter(|_| !is_whole) {
            *defect = restrict(fleet, visible, defect.clone());
        }
        Some(found)
    };
    let reach = Reach { has_source: &|name| visible.has_source(name), coverage: &|name| visible.coverage(fleet, name) };
    let status = commit_status_of_parts(fleet, replica, read_own, query, &reach)?;
    let failing = status.failing.map(|failing| failing.masked(fleet, visible));
    Ok(CommitStatus { message: status.message.masked(|text| visible.mask(fleet, text)), failing, ..status })
}

fn restrict(fleet: &Fleet, visible: &Visible, defect: Defect) -> Defect {
    if defect.bundle.as_ref().is_some_and(|bundle| visible.coverage(fleet, bundle) == Coverage::Full) {
        return defect;
    }
    Defect {
        bundle: defect.bundle,
        note: defect.note,
        reason: defect.reason,
        ..Defect::new("", 0, scoped::defect_message(defect.reason))
    }
}
