//! A hub that comes back from a state older than the fleet: from a backup, or with what one replica had.
//!
//! It may have told clusters more than it knows now. So it goes on under a new epoch, asks each cluster what it holds
//! and takes that for what it assigned, and moves nothing until an operator says so. Then each bundle waits until its
//! source has said once more what it should be: an old goal would bring back what was left behind.

use std::collections::BTreeSet;
use std::sync::Arc;

use proto_model::Digest;
use serde::{Deserialize, Serialize};

use super::{Bundle, Cluster, Fleet, Refused, Source, Suspensions, stored_text};
use crate::state::command::{Counted, Pair, Recounted};

/// The epoch of a hub that was never recovered.
const FIRST_EPOCH: u64 = 1;

/// Why nothing moves.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Recovery {
    /// When the hub came back.
    pub at_unix_millis: u64,
    /// The time of the state that it came back with.
    pub state_unix_millis: u64,
}

impl Fleet {
    /// This state as that of a hub that comes back with it.
    #[must_use]
    pub fn recovered(mut self, now_unix_millis: u64) -> Self {
        // Whoever does it again has not seen more of the fleet meanwhile.
        let state_unix_millis = self.recovery.as_ref().map_or(self.at_unix_millis, |before| before.state_unix_millis);
        // Whoever recovers twice from one state must not have one epoch twice.
        self.epoch = (self.epoch + 1).max(now_unix_millis / 1_000);
        self.at_unix_millis = self.at_unix_millis.max(now_unix_millis);
        self.revision += 1;
        self.staged = None;
        let stale = |name: &str, bundle: &Bundle| Bundle { stale: self.source_of(name).is_some(), ..bundle.clone() };
        self.bundles =
            self.bundles.iter().map(|(name, bundle)| (name.clone(), Arc::new(stale(name, bundle)))).collect();
        self.recovery = Some(Recovery { at_unix_millis: now_unix_millis, state_unix_millis });
        self.note(stored_text::HUB, stored_text::hub_recovered(state_unix_millis), "");
        self
    }

    /// This state where these variants and tables of variables are lost. What was rendered to them is rendered anew.
    #[must_use]
    pub fn without(mut self, gone: &BTreeSet<Digest>) -> Self {
        if gone.is_empty() {
            return self;
        }
        let lost = self.pairs.iter().filter(|pair| gone.contains(&pair.variant) || gone.contains(&pair.variables));
        self.lost.extend(lost.map(|pair| (*pair, None)).collect::<Vec<_>>());
        self.renderings =
            self.renderings.iter().filter(|(_, variant)| !gone.contains(*variant)).map(|(a, b)| (*a, *b)).collect();
        let forget = |bundle: &Bundle| {
            let mut bundle = bundle.clone();
            bundle.releases.iter_mut().for_each(|release| release.variants.retain(|one| !gone.contains(one)));
            Arc::new(bundle)
        };
        self.bundles = self.bundles.iter().map(|(name, bundle)| (name.clone(), forget(bundle))).collect();
        self
    }

    /// The source that a bundle is from, while the hub follows it.
    fn source_of(&self, bundle: &str) -> Option<&Source> {
        self.sources.get(bundle.split('/').next().unwrap_or_default())
    }

    /// Whether the hub came back from an older state at any time.
    #[must_use]
    pub fn was_recovered(&self) -> bool {
        self.epoch != FIRST_EPOCH
    }

    /// Whether a source has said what it wants: the hub was never recovered, or it did so since.
    #[must_use]
    pub fn is_read(&self, source: &Source) -> bool {
        !self.was_recovered() || source.published_in == self.epoch
    }

    /// Whether the hub knows what a cluster holds: it was never recovered, or the cluster has said so since.
    #[must_use]
    pub fn is_counted(&self, cluster: &Cluster) -> bool {
        !self.was_recovered() || cluster.counted_in == self.epoch
    }

    /// Whether a cluster said that what it is assigned of a bundle is Applied and Healthy. What it said before a recovery
    /// may be long over.
    #[must_use]
    pub fn is_well(&self, bundle: &Bundle, cluster: &Cluster) -> bool {
        self.is_counted(cluster) && bundle.is_settled(cluster.number)
    }

    /// The clusters that have joined and have not said yet what they hold.
    pub fn uncounted(&self) -> impl Iterator<Item = &str> {
        let clusters = self.clusters.iter().filter(|(_, one)| one.key.is_some() && !self.is_counted(one));
        clusters.map(|(name, _)| &**name)
    }

    /// What a cluster holds, where it differs from what the hub knows.
    pub(super) fn recount(&mut self, told: &Recounted, moved: &mut BTreeSet<u32>) -> Result<(), Refused> {
        let name = &told.cluster;
        let known = self.clusters.get(name).ok_or_else(|| Refused::unknown("cluster", name))?.clone();
        if known.session != told.session {
            return Err(Refused::Because(format!("a later session of {name} says what it holds")));
        }
        let (number, held) = (known.number, known.generation.max(told.generation));
        let stays = known.leaving.as_ref().is_some_and(|leaving| !leaving.deletes_objects);
        for one in &told.held {
            // Git may want it, and nobody has looked yet.
            let is_unread = self.source_of(&one.bundle).is_some_and(|source| !self.is_read(source));
            let is_new = !self.bundles.contains_key(&one.bundle);
            let mut bundle = self.bundle_or_new(&one.bundle);
            bundle.stale |= is_new && is_unread;
            let run = one.run.map(|pair| self.pairs.intern(pair));
            if let (Some(pair), Some(_)) = (one.run, one.objects) {
                self.lost.insert(pair, one.objects);
            } else if let Some(pair) = one.run {
                self.lost.remove(&pair);
            }
            bundle.count(number, run, one);
            bundle.keep_instead(number);
            // It may have been the last one that was not known to be where it should.
            bundle.adopt_guard();
            // What was going over to another bundle when the hub was lost is known to nobody.
            if self.level >= 2 {
                bundle.handing.0.insert(number);
            }
            if let Some(pair) = one.run.filter(|_| self.level >= super::ROLLOUT_LEVEL) {
                bundle.note_took(pair.variant, number);
            }
            if stays {
                bundle.release(number, held + 1);
            }
            self.bundles.insert(one.bundle.clone(), Arc::new(bundle));
        }
        for name in &told.gone {
            let mut bundle = self.bundle_or_new(name);
            bundle.gone(number);
            bundle.keep_instead(number);
            if bundle.next.is_some() {
                // It may have been the last one that was to go back.
                self.follow_up(&mut bundle);
            }
            self.bundles.insert(name.clone(), Arc::new(bundle));
            self.tidy_bundle(name);
        }
        if let Some(known) = self.clusters.get_mut(name).filter(|_| told.is_last) {
            (known.counted_in, known.generation) = (self.epoch, held);
            moved.insert(number);
        }
        Ok(())
    }

    /// The hub decides again.
    pub(super) fn go_on(&mut self) -> Result<String, Refused> {
        if self.recovery.take().is_none() {
            return Err(Refused::Because("nothing is held: the hub goes on as it is".into()));
        }
        let anew = |bundle: &Arc<Bundle>| {
            let mut bundle = Arc::clone(bundle);
            if bundle.rollout.is_some() {
                let rollout = Arc::make_mut(&mut bundle).rollout.as_mut();
                rollout.into_iter().for_each(|one| Arc::make_mut(one).count_anew(self.clock_millis));
            }
            bundle
        };
        self.bundles = self.bundles.iter().map(|(name, bundle)| (name.clone(), anew(bundle))).collect();
        Ok(stored_text::hub_resumed(self.uncounted().count()))
    }

    /// Forgets lost content that nothing is assigned of any more, and nothing wants.
    pub(super) fn forget_lost(&mut self) {
        if self.lost.is_empty() {
            return;
        }
        let named = self.bundles.values().flat_map(|one| one.assigned.values().chain(one.goal.values()));
        let named: BTreeSet<u32> = named.copied().collect();
        let used: BTreeSet<Pair> = named.into_iter().filter_map(|number| self.pairs.pair(number)).collect();
        self.lost = self.lost.iter().filter(|(pair, _)| used.contains(pair)).map(|(a, b)| (*a, *b)).collect();
    }

    /// What a spoke is told of suspensions; `None` while nothing moves after a recovery: the hub may have forgotten some,
    /// and what they keep must stay.
    #[must_use]
    pub fn suspensions_told(&self, cluster: &str) -> Option<Suspensions> {
        self.recovery.is_none().then(|| self.suspensions_of(cluster))
    }
}

impl Bundle {
    /// A cluster has something else of the bundle than the hub thought, or nothing: another one may have taken its place. What
    /// had failed there and was to stay, since there was nothing to go back to, is not given to it: it keeps what it has.
    fn keep_instead(&mut self, cluster: u32) {
        let is_back = self.rollout.as_ref().is_some_and(|rollout| rollout.is_back) && self.pinned.is_none();
        if is_back && self.goal.get(&cluster).is_some_and(|pair| self.rejected_in.contains(&(cluster, *pair))) {
            self.goal.remove(&cluster);
            self.goal.extend(self.assigned.get(&cluster).map(|pair| (cluster, *pair)));
        }
    }

    /// What a cluster said that it has of the bundle. Its reports are about that, whenever they were made.
    fn count(&mut self, cluster: u32, run: Option<u32>, told: &Counted) {
        self.gone(cluster);
        match run {
            Some(pair) => {
                self.assigned.insert(cluster, pair);
            }
            None => {
                self.removing.0.insert(cluster);
            }
        }
        if told.permit != proto_model::Permit::default() {
            self.permits.insert(cluster, told.permit.clone());
        }
        self.found.0.insert(cluster);
    }

    /// Whether a cluster said after a recovery that it has the bundle, and no source wants it there: it goes when an
    /// operator says so.
    #[must_use]
    pub fn is_found(&self, cluster: u32) -> bool {
        self.found.contains(cluster) && !self.goal.contains_key(&cluster)
    }
}
