//! Finds the commit behind a cluster's entry.

use hub_releases::facts::{Cluster, places};

use crate::Delivery;
use crate::facts::Bundle;

impl Delivery {
    /// The commit that introduced what the cluster is told to run. A later release that gives it the same does not count.
    #[must_use]
    pub fn assigned_commit(&self, bundle: &Bundle, cluster: Cluster) -> Option<&str> {
        let (home, pair) = bundle.spec.home.zip(bundle.released(cluster))?;
        let app = self.app(home.app);
        let place = places::find(app.deployments.stage.get(&home.stage), cluster)?;
        let running = app.deployments.runs.key_of(place).and_then(|version| version.release);
        let earlier = app.releases.iter().rev().filter(|release| running.is_none_or(|own| release.number <= own));
        // A rename rewrites the newest release in place, so its goal can differ from the entry that it has brought.
        let followed = if bundle.unassigned.get(&()).contains(cluster) { None } else { running };
        let mut compared = earlier.map(|release| {
            (release.number, followed == Some(release.number) || bundle.goal(release.content, place) == Some(pair))
        });
        let (newest, _) = compared.find(|(_, is_same)| *is_same)?;
        let oldest = compared.take_while(|(_, is_same)| *is_same).last().map_or(newest, |(number, _)| number);
        Some(&self.records[&home.app].releases.get(&oldest)?.commit)
    }
}
