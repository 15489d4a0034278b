//! Renders charts with generated values per cluster, keeping the values that each cluster already has.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_core::state::Fleet;
use hub_desired::desired::{Instance, Purpose, RenderInput};
use hub_render::{RenderError, Rendered, instantiate};
use proto_model::{Digest, Object};
use tokio::sync::Semaphore;

use super::RenderService;
use crate::runtime::unix_millis;
use crate::storage::BodyCache;

const QUEUED_MIN: usize = 16;

/// The per-cluster jobs of one bundle.
pub(super) struct InstanceQueue {
    /// They run one at a time. That can take minutes, so they use none of the source's batches.
    pub(super) turn: Arc<Semaphore>,
    /// The results since the last job was queued.
    pub(super) finished: usize,
}

impl Default for InstanceQueue {
    fn default() -> Self {
        Self { turn: Arc::new(Semaphore::new(1)), finished: 0 }
    }
}

impl InstanceQueue {
    /// Enough inputs to last until the leader's next request. More would delay a cluster that becomes urgent, such as the
    /// replacement of an offline canary.
    pub(super) fn capacity(&self) -> usize {
        QUEUED_MIN.max(2 * self.finished)
    }
}

/// The last variant rendered for each bundle and cluster. It may not be in the log yet when the next commit arrives.
#[derive(Default)]
pub(super) struct LatestVariants(BTreeMap<(String, String), Digest>);

impl LatestVariants {
    pub(super) fn record(&mut self, input: &RenderInput, variant: Digest) {
        if let Some(instance) = input.instance.as_ref().filter(|_| !input.is_late_check()) {
            self.0.insert((input.bundle.clone(), instance.cluster.clone()), variant);
        }
    }

    /// Prepends to [`Instance::previous`]: the newest goal first, then the running variant, including those of the bundles
    /// that this one replaces.
    pub(super) fn set_previous(&self, input: &mut RenderInput, fleet: &Fleet, bodies: &BodyCache) {
        let Some(instance @ Instance { purpose: Purpose::GeneratedValues, .. }) = &mut input.instance else { return };
        let number = fleet.clusters().get(&instance.cluster).map(|cluster| cluster.number);
        let bundles =
            [&input.bundle].into_iter().chain(&input.settings.replaces).filter_map(|name| fleet.bundles().get(name));
        let pairs = bundles.flat_map(|bundle| {
            let columns = [bundle.goals.latest_goal(), bundle.goals.wanted().0, bundle.assigned()];
            let pairs = columns.into_iter().filter_map(move |column| fleet.pair_of(column.get(&number?).copied()));
            // A withheld goal has taken the place of one that may have values which the running variant lacks.
            let displaced = number.and_then(|number| fleet.delivery().goal_before_withheld(bundle, number));
            displaced.into_iter().chain(pairs.filter(|pair| !pair.is_withheld()))
        });
        let stored = pairs.filter(|pair| !fleet.lost().contains_key(pair)).map(|pair| pair.variant);
        let latest = self.0.get(&(input.bundle.clone(), instance.cluster.clone())).copied();
        // It may have been garbage collected if it never became a goal.
        let latest = latest.filter(|variant| bodies.store().has(variant).unwrap_or(false));
        instance.previous.splice(..0, latest.into_iter().chain(stored));
        instance.previous.dedup();
    }
}

/// Fills a template for one cluster. `generate` runs Helm, for the values that no bundle has in that cluster.
///
/// `None` while a body is missing on this replica. Rendering without it would change the cluster's passwords.
pub(super) fn fill(
    service: &RenderService,
    input: &RenderInput,
    instance: &Instance,
    generate: impl FnOnce() -> Result<Rendered, RenderError>,
) -> Option<Result<Rendered, RenderError>> {
    let bodies = &service.bodies;
    let digests = bodies.variant(&instance.template)?.objects;
    let template = load(&digests, bodies)?;
    let mut previous = Vec::new();
    for variant in &instance.previous {
        // An object that is identical in the template contains no generated value.
        previous.extend(bodies.variant(variant)?.objects.into_iter().filter(|digest| !digests.contains(digest)));
    }
    let mut previous = load(&previous, bodies)?;
    let now = now_unix_secs();
    // Most commits need no new value, and must not pay for a search of the other bundles.
    if let Ok(rendered) = instantiate(input, &template, &previous, now, || Err(Vec::new().into())) {
        return Some(Ok(rendered));
    }
    previous.extend(load(&transferred(input, instance, service.log.state().fleet(), bodies)?, bodies)?);
    Some(instantiate(input, &template, &previous, now, || Ok(generate()?.generated)))
}

pub(super) fn now_unix_secs() -> i64 {
    i64::try_from(unix_millis() / 1_000).unwrap_or(i64::MAX)
}

fn load(digests: &[Digest], bodies: &BodyCache) -> Option<Vec<Object>> {
    digests.iter().map(|digest| Some(Object { digest: *digest, body: bodies.get(digest)? })).collect()
}

/// The template's objects as other bundles have them in the cluster, those that run first. Only the same source counts,
/// because a chart can copy a value to any place.
fn transferred(input: &RenderInput, instance: &Instance, fleet: &Fleet, bodies: &BodyCache) -> Option<Vec<Digest>> {
    let Some(cluster) = fleet.clusters().get(&instance.cluster) else { return Some(Vec::new()) };
    let template = bodies.meta(&instance.template)?;
    let late = input.late.as_ref().and_then(|late| Some(late.table(late.clusters.get(&instance.cluster)?)));
    let late = late.unwrap_or_default();
    let generated = template.objects.iter().filter(|object| object.is_template);
    let wanted: BTreeSet<_> = generated.filter_map(|object| object.bound(&late, &template.binds).ok()).collect();

    let is_sibling = |name: &str| name != input.bundle && name.split('/').next() == input.bundle.split('/').next();
    let siblings = || fleet.bundles().iter().filter(|(name, _)| is_sibling(name)).map(|(_, bundle)| bundle);
    let columns = siblings().map(|bundle| bundle.assigned()).chain(siblings().map(|bundle| bundle.goals.latest_goal()));
    let pairs = columns.filter_map(|column| fleet.pair_of(column.get(&cluster.number).copied()));
    let mut found = Vec::new();
    for pair in pairs.filter(|pair| !pair.is_withheld() && !fleet.lost().contains_key(pair)) {
        let meta = bodies.meta(&pair.variant)?;
        let table = if meta.binds_identities() { bodies.variables(&pair.variables)? } else { Arc::default() };
        let identities = meta.identities(&table).unwrap_or_default();
        let same = meta.objects.iter().zip(identities).filter(|(_, identity)| wanted.contains(identity));
        found.extend(same.map(|(object, _)| object.digest));
    }
    Some(found)
}
