//! Guarantee 4: no further cluster gets a change that was reverted, aborted or rolled back.

use super::Verdict;
use super::command::Verb;
use super::git::{Revision, Tag};
use super::past::{Condition, Delivery, Past, Push};

/// An application remembers at least this many releases.
const REMEMBERED: usize = 20;

pub(super) fn stopped_change_stays_out(past: &Past, delivery: &Delivery) -> Verdict {
    let Some(origin) = past.commits_of(delivery).next().filter(|_| delivery.is_update()) else { return Ok(()) };
    // A restore loses commands. It and a new rendering also give a commit a second release, which can be the stopped one.
    if past.was(Condition::HubPaused, origin.at) || past.was(Condition::RenderingChanged, origin.at) {
        return Ok(());
    }
    let lifts =
        |verb| matches!(verb, Verb::Approve { .. } | Verb::Unpin | Verb::Retry(_) | Verb::Resume | Verb::Hotfix(_));
    let stop = past.orders_for(delivery.bundle).find(|order| {
        matches!(order.verb, Verb::Abort | Verb::RollBack(_))
            && order.commit == Some(origin.number)
            && order.at < delivery.sent_after
            && !past.orders_for(delivery.bundle).any(|later| later.at >= order.at && lifts(later.verb))
    });
    // Only a manifest is certain to be a change of the stopped release for every cluster.
    match stop.filter(|_| delivery.revision.manifest.commit == origin.number) {
        Some(stop) => Err(format!("{delivery} after {:?} of c{:03}", stop.verb, origin.number)),
        None => Ok(()),
    }
}

/// The image, without its variable, is one field of the Deployment.
fn fields(revision: Revision) -> [(Tag, bool); 2] {
    [(revision.manifest, revision.has_config_map), (revision.variable, false)]
}

pub(super) fn reverted_change_stays_out(past: &Past, delivery: &Delivery) -> Verdict {
    let head = past.pushes.iter().rfind(|push| push.at < delivery.sent_after);
    let Some(head) = head.filter(|_| delivery.is_update()) else { return Ok(()) };
    let values = |push: &Push| fields(push.tree.revision(delivery.bundle.app, delivery.cluster));
    past.for_some_commit(delivery, |push| {
        let is_known = |earlier: &&Push| {
            !earlier.tree.is_folder_renamed
                && earlier.number + REMEMBERED > past.head.number
                && past.is_established(delivery.cluster, earlier.at)
                && !past.was(Condition::HubPaused, earlier.at)
        };
        let earlier = || past.pushes[..push.number].iter().filter(is_known);
        let is_set_back = |index: usize| {
            let wanted = values(head)[index];
            wanted != fields(delivery.revision)[index] && earlier().any(|earlier| values(earlier)[index] == wanted)
        };
        if push.number < head.number && head.number == past.head.number && (0..2).any(is_set_back) {
            return Err(format!("although c{:03} had reverted c{:03}", head.number, push.number));
        }
        Ok(())
    })
}

pub(super) fn removed_commit_stays_out(past: &Past, delivery: &Delivery) -> Verdict {
    if !delivery.is_update() {
        return Ok(());
    }
    past.for_some_commit(delivery, |push| {
        let mut later = past.pushes.iter().skip(push.number);
        if later.any(|later| later.at < delivery.sent_after && !later.includes(push.number)) {
            return Err(format!("although a force-push removed c{:03}", push.number));
        }
        Ok(())
    })
}
