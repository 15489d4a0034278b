//! The facts at one moment, and the objects that each bundle has in a cluster.

use std::sync::Arc;

use hub_desired::removals::Identities;
use hub_releases::facts::{Application, Cluster, Clusters, Union, places};
use proto_model::Identity;

use crate::circumstances::Circumstances;
use crate::facts::{Bundle, Delivery, Entries, Status};
use crate::library::Library;

/// Its `delivery.rules` can be older than the application that a function is given.
#[derive(Clone, Copy)]
pub(crate) struct Scene<'a> {
    pub(crate) delivery: &'a Delivery,
    pub(crate) now: &'a Circumstances,
    pub(crate) library: Library<'a>,
}

impl Scene<'_> {
    /// Those of the places in which any bundle of their stage is in the set.
    pub(crate) fn places_with(
        self,
        app: &Application,
        among: &Clusters,
        set: impl Fn(&Bundle) -> Clusters,
    ) -> Clusters {
        let members = self.delivery.members(app.id).map(|(_, bundle)| (bundle, set(bundle)));
        let found = members.filter(|(_, clusters)| !clusters.is_empty()).map(|(bundle, clusters)| {
            places::within(&(among & app.deployments.stage.get(&bundle.spec.stage())), &clusters)
        });
        found.union()
    }

    /// At the hub, or in the cluster.
    pub(crate) fn suspended(self, bundle: &Bundle) -> Clusters {
        self.now.suspended(&bundle.spec.name) | bundle.with_status(Status::Suspended)
    }

    /// The objects of a cluster's entry; `None` while a body is missing.
    pub(crate) fn objects(self, entries: &Entries, cluster: Cluster) -> Option<Arc<Identities>> {
        let listed = || Identities::decode(&self.library.body(entries.listed.get(&cluster)?)?).map(Arc::new);
        self.library.identities(entries.pair(cluster)?).or_else(listed)
    }

    pub(crate) fn assigned(self, bundle: &Bundle, cluster: Cluster) -> Option<Arc<Identities>> {
        self.objects(bundle.running(cluster)?.1, cluster)
    }

    /// Whether the bundle had one of the objects before its last update in the cluster, and has it no longer.
    pub(crate) fn has_given_up(self, bundle: &Bundle, cluster: Cluster, objects: &[Identity]) -> bool {
        let earlier = bundle.spec.home.and_then(|home| {
            let own = &self.delivery.app(home.app).deployments;
            let place = places::find(own.stage.get(&home.stage), cluster)?;
            self.library.identities(bundle.goal(own.previous.key_of(place)?.content, place)?)
        });
        let (earlier, now) = (earlier.unwrap_or_default(), self.assigned(bundle, cluster).unwrap_or_default());
        objects.iter().any(|object| earlier.objects.contains_key(object) && !now.objects.contains_key(object))
    }

    /// The objects that Git's head gives the cluster.
    pub(crate) fn wanted(self, bundle: &Bundle, cluster: Cluster) -> Option<Arc<Identities>> {
        self.library.identities(bundle.wanted.get(cluster)?)
    }
}
