//! Writes what a stream sends and receives to the debug log, in a span with the bundle and its commit.

use proto_model::assign::Entry;
use proto_model::delta::Delta;
use proto_model::{Digest, Report};
use tracing::field::display;
use tracing::level_filters::LevelFilter;
use tracing::{Span, debug, debug_span};

use super::SpokeServer;

pub(super) fn delta(server: &SpokeServer, cluster: &str, delta: &Delta) {
    if LevelFilter::current() < LevelFilter::DEBUG {
        return;
    }
    let generation = delta.fence.generation;
    for (bundle, entry) in &delta.set {
        let variant = entry.assignment().map(|assignment| assignment.variant);
        let _bundle = span(server, cluster, bundle, variant).entered();
        match entry {
            Entry::Run(_) => debug!(generation, "sending an assignment"),
            Entry::Remove(_) => debug!(generation, "sending a removal"),
        }
    }
}

pub(super) fn report(server: &SpokeServer, cluster: &str, report: &Report) {
    if LevelFilter::current() < LevelFilter::DEBUG {
        return;
    }
    let _bundle = span(server, cluster, &report.bundle, report.variant).entered();
    let (verdict, problem) = (report.release.verdict.map(display), report.problems.first());
    let reason = problem.and_then(|problem| problem.reason).map(display);
    debug!(generation = report.generation, sync = %report.sync, health = %report.health, verdict, reason, "received a report");
}

/// Without a commit if the variant is no longer the assigned one.
fn span(server: &SpokeServer, cluster: &str, bundle: &str, variant: Option<Digest>) -> Span {
    let state = server.log.state();
    let fleet = state.fleet();
    let commit = fleet.bundle(bundle).zip(fleet.clusters().get(cluster)).and_then(|(known, cluster)| {
        let pair = known.entries.get(bundle)?.pair(cluster.number);
        let is_assigned = pair.is_some_and(|pair| Some(pair.variant) == variant);
        if is_assigned { fleet.delivery().assigned_commit(known, cluster.number) } else { None }
    });
    let variant = variant.map(|variant| display(variant.short()));
    debug_span!("bundle", %bundle, commit = commit.map(display), variant)
}
