//! Renders charts with generated values per cluster, keeping the values that each cluster already has.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_core::state::Fleet;
use hub_delivery::facts::{Bundle, unrendered};
use hub_desired::desired::{Instance, Purpose, RenderInput};
use hub_desired::goal::Pair;
use hub_releases::facts::places;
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
        let names = [&input.bundle].into_iter().chain(&input.settings.replaces);
        let pairs = names.filter_map(|name| Some(own_pairs(fleet, fleet.bundle(name)?, number?))).flatten();
        let stored = pairs.filter(|pair| is_readable(fleet, pair)).map(|pair| pair.variant);
        let latest = self.0.get(&(input.bundle.clone(), instance.cluster.clone())).copied();
        // It may have been garbage collected if it never became a goal.
        let latest = latest.filter(|variant| bodies.store().has(variant).unwrap_or(false));
        instance.previous.splice(..0, latest.into_iter().chain(stored));
        instance.previous.dedup();
    }
}

/// What Git's head gives the cluster, then the newest release that has content for it, then what it runs. That release
/// may have values which the other two lack.
fn own_pairs(fleet: &Fleet, bundle: &Bundle, cluster: u32) -> impl Iterator<Item = Pair> + use<> {
    let in_release = bundle.spec.home.and_then(|home| {
        let app = fleet.delivery().rules.applications.find(home.app)?;
        let place = places::find(app.deployments.stage.get(&home.stage), cluster)?;
        let mut goals = app.releases.iter().rev().filter_map(|release| bundle.goal(release.content, place));
        goals.find(|pair| is_readable(fleet, pair))
    });
    [bundle.wanted.get(cluster), in_release, bundle.released(cluster)].into_iter().flatten()
}

fn is_readable(fleet: &Fleet, pair: &Pair) -> bool {
    !pair.is_withheld() && *pair != unrendered() && !fleet.lost().contains(&pair.variant)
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
    let siblings = || fleet.bundles().filter(|(name, _)| is_sibling(name)).map(|(_, bundle)| bundle);
    let running = siblings().filter_map(|bundle| bundle.released(cluster.number));
    let pairs = running.chain(siblings().filter_map(|bundle| bundle.wanted.get(cluster.number)));
    let mut found = Vec::new();
    for pair in pairs.filter(|pair| is_readable(fleet, pair)) {
        let meta = bodies.meta(&pair.variant)?;
        let table = if meta.binds_identities() { bodies.variables(&pair.variables)? } else { Arc::default() };
        let identities = meta.identities(&table).unwrap_or_default();
        let same = meta.objects.iter().zip(identities).filter(|(_, identity)| wanted.contains(identity));
        found.extend(same.map(|(object, _)| object.digest));
    }
    Some(found)
}
