//! Records what the hub learns from spokes and from its own measurements, apart from ordinary reports.

use super::Turn;
use crate::state::command::{Command, RestoreFinding};
use crate::sync::strays::ready_cluster;

/// Ignores a command that is about something else, or is outdated.
pub fn decide(turn: &mut Turn<'_>, command: &Command) {
    let Turn { fleet, delivery, now, .. } = turn;
    match command {
        Command::Recount(reported) => {
            let Some(known) = fleet.clusters().get(&reported.cluster) else { return };
            // Every spoke that joins a recovered hub reports, also that of a new cluster.
            if reported.is_last
                && reported.gone.is_empty()
                && reported.held.is_empty()
                && !delivery.has_entries(known.number)
            {
                return delivery.replace_cluster(known.number);
            }
            delivery.resync(known.number, &reported.held, &reported.gone);
            if reported.is_last {
                delivery.finish_resync(known.number);
            }
        }
        Command::Restore(RestoreFinding::StrayObjects { cluster, generation, bundle, objects }) => {
            if let Some(known) = ready_cluster(fleet, cluster, *generation, bundle) {
                delivery.record_stray_objects(now, known.number, bundle, objects);
            }
        }
        Command::Restore(RestoreFinding::StrayBundle { cluster, generation, bundle, objects }) => {
            if let Some(known) = ready_cluster(fleet, cluster, *generation, bundle) {
                delivery.record_stray_bundle(known.number, bundle, *objects);
            }
        }

        Command::Prepull { updates, .. } => {
            updates.iter().for_each(|update| delivery.record_pull(&update.goal, &update.progress, update.pull));
        }
        Command::MetricGate(result) => delivery.report_metrics(&result.wave, &result.verdict),
        _ => {}
    }
}
