//! Decides whether the objects that a spoke has found without an entry can enter the log.

use hub_desired::removals::Identities;
use proto_model::Digest;
use proto_model::delta::Strays;

use crate::state::command::RestoreFinding;
use crate::state::{Cluster, Fleet};

/// Converts a spoke's message for the log. Returns `None` if it is outdated, already recorded, or has to wait.
#[must_use]
pub fn finding_of(fleet: &Fleet, cluster: &str, strays: &Strays) -> Option<RestoreFinding> {
    let (generation, bundle) = (strays.generation, strays.bundle.clone());
    let number = ready_cluster(fleet, cluster, generation, &bundle)?.number;
    let cluster = cluster.to_owned();
    if fleet.delivery().may_be_stray(number, &bundle) {
        let objects = Digest::of(&object_list(strays));
        return (!strays.objects.is_empty()).then_some(RestoreFinding::StrayBundle {
            cluster,
            generation,
            bundle,
            objects,
        });
    }
    // A new permit is a change to the cluster. Showing a stray bundle is not, so that need not wait.
    let now = fleet.stored_circumstances();
    let is_held = (now.frozen(&bundle) | now.suspended(&bundle)).contains(number);
    let objects = fleet.delivery().new_stray_objects(number, &bundle, strays.objects.keys());
    (!is_held && !objects.is_empty()).then_some(RestoreFinding::StrayObjects { cluster, generation, bundle, objects })
}

/// The body that a [`RestoreFinding::StrayBundle`] names.
#[must_use]
pub fn object_list(strays: &Strays) -> Vec<u8> {
    Identities { objects: strays.objects.clone(), ..Identities::default() }.encode()
}

/// The cluster, if its spoke had the current entries, and the hub knows what Git wants of the bundle.
pub(crate) fn ready_cluster<'a>(fleet: &'a Fleet, cluster: &str, generation: u64, bundle: &str) -> Option<&'a Cluster> {
    let source = fleet.sources().get(bundle.split('/').next().unwrap_or_default());
    fleet.clusters().get(cluster).filter(|known| {
        known.generation == generation
            && known.leaving.is_none()
            && !known.observing
            && fleet.recovery().is_none()
            && fleet.is_resynced(known)
            && source.is_none_or(|source| fleet.is_published(source))
    })
}
