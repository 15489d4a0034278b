//! Makes content wait for an approval if the hub, and not Git, has changed it, as after an upgrade of Drover or Helm.
//!
//! While a bundle [is re-rendered](crate::facts::Spec::is_rerendered), the first wave of its stage needs an approval.

use hub_desired::goal::Pair;
use hub_releases::facts::places;

use super::desired::{Desired, Origin};
use crate::content::at_places;
use crate::facts::{Bundle, Delivery};

/// `bundle` is as it was before the publish.
pub(super) fn is_rerendered(bundle: &Bundle, desired: &Desired) -> bool {
    match desired.inputs.origin {
        Origin::Commit => false,
        Origin::Untouched => bundle.spec.is_rerendered,
        Origin::Inherited => bundle.spec.is_rerendered || replaces_content(bundle, desired),
    }
}

fn replaces_content(bundle: &Bundle, desired: &Desired) -> bool {
    let is_content = |pair: &Pair| !pair.is_withheld() || pair.is_pending();
    desired.wanted.differences(&bundle.wanted).iter().any(|cluster| {
        desired.wanted.get(cluster).filter(is_content).is_some_and(|pair| {
            bundle.released(cluster).is_some_and(|released| released != pair)
                && bundle.wanted.get(cluster).is_some_and(|before| !before.is_withheld())
        })
    })
}

impl Delivery {
    /// Later releases need no such approval once the new rendering has finished its stage.
    pub(super) fn end_rerenderings(&mut self) {
        let marked = self.bundles.iter().filter(|(_, bundle)| bundle.spec.is_rerendered);
        for id in Vec::from_iter(marked.filter(|(_, bundle)| self.has_finished_head(bundle)).map(|(id, _)| *id)) {
            self.bundle_mut(id).edit_spec(|spec| spec.is_rerendered = false);
        }
    }

    fn has_finished_head(&self, bundle: &Bundle) -> bool {
        let Some(home) = bundle.spec.home else { return false };
        let app = self.app(home.app);
        let finished = app.last_finished(home.stage).map(|number| app.releases[number].content);
        let Some(goal) = finished.and_then(|content| bundle.goals.get(&content)) else { return false };
        let own = places::within(app.deployments.stage.get(&home.stage), &bundle.wanted.clusters());
        (at_places(&bundle.wanted, &own).differences(goal) & &own).is_subset(&goal.without_content(&own))
    }
}
