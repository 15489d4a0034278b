//! Follows a cluster that is replaced, or that has left the fleet.

use hub_releases::facts::{Cluster, Clusters, places};
use hub_releases::reports;

use crate::facts::Delivery;
use crate::library::Library;

impl Delivery {
    /// The cluster was reinstalled, so it is new in each of its stages.
    pub fn replace_cluster(&mut self, cluster: Cluster) {
        for id in Vec::from_iter(self.bundles.keys().copied()) {
            self.bundle_mut(id).forget_entries(cluster);
        }
        for app in self.rules.applications.iter_mut() {
            let own = places::within(&app.deployments.stage.all(), &[cluster].into());
            reports::emptied(app, &own);
            app.deployments.unconfirmed.clear(&own);
            self.records[&app.id].starting.clear(&own);
        }
    }

    /// Drops all that is known of the cluster.
    pub fn forget_cluster(&mut self, library: Library<'_>, cluster: Cluster) {
        let own = Clusters::from([cluster]);
        self.replace_cluster(cluster);
        for id in Vec::from_iter(self.bundles.keys().copied()) {
            self.bundle_mut(id).wanted.set(&own, None);
        }
        for app in self.rules.applications.ids() {
            let mut stages = self.app(app).deployments.stage.clone();
            stages.clear(&places::within(&stages.all(), &own));
            self.set_stages(library, app, stages);
        }
    }
}
