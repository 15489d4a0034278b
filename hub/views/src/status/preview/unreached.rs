//! The clusters that a rollout or a rollback would not update now.

use hub_core::state::Fleet;
use hub_delivery::facts::journal::FAILED_NAMED_MAX;
use hub_delivery::facts::{Pairs, Status, unrendered};
use hub_releases::facts::{Clusters, Flag, Release, Union, places};

use crate::status::bundle_stage::BundleStage;
use crate::status::context::Context;
use crate::status::hold;
use crate::status::rollback_progress::{Obstacle, RollbackCheck, Unrestored, UnrestoredCluster};

/// `changing` are the places that the release changes.
pub(super) fn of_rollout(
    cx: &Context<'_>,
    stage: BundleStage<'_>,
    release: &Release,
    changing: &Clusters,
) -> Unrestored {
    let (now, own) = (&cx.now, &stage.app.deployments);
    let updated = own.runs.get(&release.version()) & changing;
    let waiting = places::clusters_of(&(changing - &updated));
    let mut rest = &waiting | places::clusters_of(&(updated - own.flags.get(&Flag::Passed)));
    let passes_freezes = release.marks.stages.get(stage.stage).is_some_and(|mark| mark.passes_freezes);
    let guarded = cx.held_deletions(stage.name);
    let guarded = guarded.iter().filter(|held| held.content == Some(release.content)).map(|held| held.cluster);
    let skipped = places::clusters_of(&own.skipped_through.select(|last| *last >= release.number));
    let (withheld, unable) = unfit(cx, stage.bundle.goals.get(&release.content).unwrap_or(&Pairs::default()), changing);
    let causes = [
        (Obstacle::Held, "", withheld),
        (Obstacle::NotJoined, "has not joined", &rest - &now.managed - &now.observing - &now.leaving),
        (Obstacle::Suspended, "suspended", now.suspended(stage.name) | stage.bundle.with_status(Status::Suspended)),
        (Obstacle::Offline, "offline", &rest - &now.connected),
        (Obstacle::Skipped, "skipped", skipped),
        (Obstacle::Unsupported, "its spoke is too old for the release, or of the wrong kind", unable),
        (Obstacle::Guarded, "held by the deletion guard", guarded.collect()),
        (Obstacle::Frozen, "frozen", if passes_freezes { Clusters::new() } else { now.frozen(stage.name) & waiting }),
    ];
    let mut all = Vec::new();
    for (obstacle, text, clusters) in causes {
        all.extend((&clusters & &rest).iter().map(|cluster| (obstacle, cluster, text)));
        rest -= clusters;
    }
    all.sort_unstable();
    let described = all.iter().filter_map(|&(obstacle, cluster, text)| {
        let message = match obstacle {
            Obstacle::Held => hold::view(cx, stage.name, cluster)
                .and_then(|view| view.deployment.hold)
                .map(|hold| hold.message.to_string()),
            _ => Some(text.to_owned()),
        };
        let message = message.unwrap_or_else(|| "the release has no content for it".into());
        Some(UnrestoredCluster { cluster: cx.cluster_name(cluster)?.into(), obstacle, message })
    });
    let clusters = Vec::from_iter(described.take(FAILED_NAMED_MAX));
    Unrestored { more: (all.len() - clusters.len()) as u64, clusters }
}

/// The clusters that lack a value, and those whose spoke cannot run their content.
fn unfit(cx: &Context<'_>, goal: &Pairs, among: &Clusters) -> (Clusters, Clusters) {
    let withheld = goal.without_content(among).into_iter().filter(|place| goal.get(*place) != Some(unrendered()));
    let unable = goal.variants(among).filter_map(|(variant, own)| {
        let loaded = cx.library().variant(&variant)?;
        Some(cx.now.unable(loaded.meta.backend(), loaded.meta.apply_rules, &places::clusters_of(&own)))
    });
    (withheld.map(places::cluster_of).collect(), unable.union())
}

/// `after` is the fleet in which the rollback is in force.
pub(super) fn of_rollback(cx: &Context<'_>, after: &Fleet, name: &str, covered: &Clusters) -> Unrestored {
    let Some(bundle) = after.bundle(name) else { return Unrestored::default() };
    let mut all = RollbackCheck { fleet: after, replica: cx.replica, name, bundle, covered: Some(covered) }.remaining();
    // The list is worst first, so no cluster after one that is only updating has an obstacle.
    if all.clusters.extract_if(.., |one| one.obstacle == Obstacle::Updating).count() > 0 {
        all.more = 0;
    }
    all
}
