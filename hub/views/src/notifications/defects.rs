//! Finds the commits whose errors have not been reported.

use std::collections::{BTreeMap, BTreeSet};

use hub_core::state::Head;
use hub_core::state::notifications::{Change, ReportedSource, Subject};
use hub_desired::source::catalog::spec::{EventType, NotificationSpec};
use hub_desired::source::catalog::{Defect, DefectReason};

use super::{Scan, queue};

/// One group of changes for each source.
pub(super) fn changes<'a>(scan: &'a Scan<'a>) -> impl Iterator<Item = Vec<Change>> {
    let Scan { fleet, subscriptions, .. } = *scan;
    let reported = &fleet.notifications().sources;
    let gone = reported.keys().filter(|name| !fleet.sources().contains_key(*name));
    fleet.sources().keys().chain(gone).filter(|name| !subscriptions.is_unread(name)).filter_map(move |name| {
        let last = reported.get(name);
        match fleet.sources().get(name).filter(|_| subscriptions.has_events(name)) {
            Some(source) => of_head(scan, name, source.head.as_ref().filter(|_| fleet.is_published(source))?, last),
            None => last.map(|_| vec![Change::Source(name.clone(), None)]),
        }
    })
}

fn of_head(scan: &Scan<'_>, source: &str, head: &Head, last: Option<&ReportedSource>) -> Option<Vec<Change>> {
    let last = last.filter(|last| last.commit == head.commit);
    let at_unix_millis = head.at_unix_millis;
    if let Some(last) = last.filter(|last| last.defects == head.defects) {
        let republished = || Change::Source(source.into(), Some(ReportedSource { at_unix_millis, ..last.clone() }));
        return (last.at_unix_millis != at_unix_millis).then(|| vec![republished()]);
    }
    let mut errors = (scan.read_defects)(&head.defects)?.defects;
    errors.retain(|defect| !defect.note && defect.reason != Some(DefectReason::Rendering));
    // A slow rendering can fail after the commit was reported. An error that merely changes is not reported again.
    let defective = errors.iter().map(|defect| &defect.bundle).collect::<BTreeSet<_>>().len() as u64;
    let before = last.map_or(0, |last| last.defective);
    let mut changes = if defective > before { messages(scan, source, &head.commit, &errors) } else { Vec::new() };
    let (commit, defective) = (head.commit.clone(), defective.max(before));
    let reported = ReportedSource { commit, at_unix_millis, defects: head.defects, defective };
    changes.push(Change::Source(source.into(), Some(reported)));
    Some(changes)
}

/// One message for each receiver, about the errors that its notifications select.
fn messages(scan: &Scan<'_>, source: &str, commit: &str, errors: &[Defect]) -> Vec<Change> {
    let mut by_receiver: BTreeMap<&String, Vec<&NotificationSpec>> = BTreeMap::new();
    for spec in scan.subscriptions.selecting(source, EventType::Defects) {
        by_receiver.entry(&spec.receiver).or_default().push(spec);
    }
    let message = |(receiver, specs): (&String, Vec<&NotificationSpec>)| {
        let is_selected = |bundle: &str| specs.iter().any(|spec| spec.selects_bundle(bundle));
        let mut selected = errors.iter().filter(|defect| defect.bundle.as_deref().is_none_or(is_selected));
        let first = selected.next()?;
        let text = match selected.count() {
            0 => first.to_string(),
            more => format!("{first} (and {more} more; see `drover get sources`)"),
        };
        queue(source, commit, Subject::Defects, &text, [receiver.clone()].into())
    };
    by_receiver.into_iter().filter_map(message).collect()
}
