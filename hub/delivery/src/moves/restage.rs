//! Gives a cluster that has changed stages the bundles of its new stage, if those have the content that it runs.
//!
//! The rules move nobody to the same content, so the cluster would otherwise keep the bundles of its former stage.

use hub_releases::facts::{AppId, Union, places};

use crate::circumstances::Circumstances;
use crate::facts::{Delivery, Pairs};

impl Delivery {
    pub(crate) fn restage(&mut self, id: AppId, now: &Circumstances) {
        let own = &self.app(id).deployments;
        if own.stage.iter().count() < 2 || own.runs.iter().all(|(version, _)| version.release.is_some()) {
            return;
        }
        let before = self.clone();
        let app = before.app(id);
        let frozen = before.members(id).map(|(_, bundle)| now.frozen(&bundle.spec.name)).union();
        for (version, adopted) in app.deployments.runs.iter().filter(|(version, _)| version.release.is_none()) {
            let foreign = before.members(id).filter_map(|(_, bundle)| {
                let running = bundle.goals.get(&version.content)?.clusters() & adopted;
                Some(running - app.deployments.stage.get(&bundle.spec.stage()))
            });
            let foreign = foreign.union();
            let mut rest = &foreign - places::within(&foreign, &frozen);
            for release in app.live().iter().rev() {
                let same = &rest - app.differing(version.content, release.content, &rest);
                if same.is_empty() {
                    continue;
                }
                for (member, bundle) in before.members(id) {
                    let (none, next) = (Pairs::default(), self.bundle_mut(member));
                    let goal = bundle.goals.get(&release.content).unwrap_or(&none);
                    next.edit_goal(version.content, |own| own.copy(goal, &same));
                    next.unassigned.add((), &places::clusters_of(&same));
                }
                rest -= same;
            }
        }
    }
}
