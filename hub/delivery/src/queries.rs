//! Reads the facts for spokes and people.

use std::collections::{BTreeMap, BTreeSet};

use hub_desired::goal::Pair;
use hub_desired::source::catalog::spec::RollbackHooks;
use hub_releases::facts::{Cause, Cluster, Clusters, Flag, Site, Union, places};
use hub_releases::{Moment, Waiting};
use imbl::ordmap::DiffItem;
use proto_model::assign::{Entry, RULES};
use proto_model::verdict::{Rollback, RolloutNotice, release_id};
use proto_model::{Assignment, Digest};

use crate::circumstances::Circumstances;
use crate::facts::{Bundle, BundleId, Delivery, Entries, NO_VARIABLES, Status, is_content};
use crate::library::Library;
use crate::moves::Scene;
use crate::plan::Answers;

impl Delivery {
    /// The entries that the cluster's spoke must have, by name. `None` while a variable table is missing.
    #[must_use]
    pub fn entries(&self, library: Library<'_>, cluster: Cluster) -> Option<BTreeMap<String, Entry>> {
        let all = self.bundles.values().flat_map(|bundle| &bundle.entries);
        let own = all.filter(|(_, entries)| entries.is_sent_to(cluster)).map(|(name, entries)| {
            let permit = entries.permit(cluster);
            let entry = match entries.pair(cluster) {
                Some(pair) => Entry::Run(Assignment {
                    variant: pair.variant,
                    variables: library.variables(&pair.variables)?,
                    permit,
                    rules: RULES,
                }),
                None => Entry::Remove(permit),
            };
            Some((name.clone(), entry))
        });
        own.collect()
    }

    /// Whether the cluster's spoke is told to run or remove any bundle.
    #[must_use]
    pub fn has_entries(&self, cluster: Cluster) -> bool {
        self.bundles.values().flat_map(|bundle| bundle.entries.values()).any(|entries| entries.is_sent_to(cluster))
    }

    /// Whether Git has given the cluster the variant that it is told to run. Otherwise only its spoke says so, and the
    /// variant must not be sent, because it may be another cluster's.
    #[must_use]
    pub fn is_own_content(&self, bundle: &Bundle, entries: &Entries, cluster: Cluster) -> bool {
        let Some(released) = entries.released.get(cluster) else { return true };
        let is_same = |pair: Option<Pair>| pair.is_some_and(|pair| pair.variant == released.variant);
        is_same(bundle.wanted.get(cluster))
            || bundle.brought.get(&cluster) == Some(&released.variant)
            || bundle.spec.home.map(|home| self.app(home.app)).is_some_and(|app| {
                let mut own = app.deployments.stage.iter().filter_map(|(_, all)| places::find(all, cluster));
                own.any(|place| app.releases.iter().rev().any(|release| is_same(bundle.goal(release.content, place))))
            })
    }

    /// The clusters whose entries differ from those in `before`. Each needs its next generation.
    #[must_use]
    pub fn changed_clusters(&self, before: &Self) -> Clusters {
        let (mut changed, none) = (Clusters::new(), Entries::default());
        for item in before.bundles.diff(&self.bundles) {
            let (old, new) = match item {
                DiffItem::Add(_, new) => (None, Some(new)),
                DiffItem::Update { old: (_, old), new: (_, new) } => (Some(old), Some(new)),
                DiffItem::Remove(_, old) => (Some(old), None),
            };
            for name in old.into_iter().chain(new).flat_map(|bundle| bundle.entries.keys()) {
                let [old, new] =
                    [old, new].map(|bundle| bundle.and_then(|bundle| bundle.entries.get(name)).unwrap_or(&none));
                for item in old.generations.diff(&new.generations) {
                    let (DiffItem::Add(key, _) | DiffItem::Remove(key, _) | DiffItem::Update { new: (key, _), .. }) =
                        item;
                    changed.extend((old.is_sent_to(*key) || new.is_sent_to(*key)).then_some(*key));
                }
            }
        }
        changed
    }

    /// The clusters whose notices may differ from those in `before`, although their entries do not.
    #[must_use]
    pub fn changed_notices(&self, before: &Self) -> Clusters {
        let apps = self.rules.applications.iter();
        let changed = apps.filter_map(|app| Some((before.rules.applications.find(app.id)?, app))).map(|(old, new)| {
            let stages = new.deployments.stage.iter();
            let finished = stages.filter(|(stage, _)| old.last_finished(**stage) != new.last_finished(**stage));
            let [then, now] = [old, new].map(|app| app.deployments.flags.get(&Flag::Passed));
            let passed = if std::ptr::eq(then, now) { Clusters::new() } else { then ^ now };
            // Until its release has finished the stage, a cluster that has passed is still watched.
            let late = new.deployments.stage.split(&passed).map(|(stage, own)| {
                own & new.deployments.runs.select(|version| version.release <= new.last_finished(*stage))
            });
            finished.map(|(_, own)| own).union() | late.union()
        });
        places::clusters_of(&changed.union())
    }

    /// The clusters that have been given an earlier version since `before`.
    #[must_use]
    pub fn rolled_back(&self, before: &Self) -> Clusters {
        let returned = self.rules.applications.iter().map(|app| {
            let now = app.deployments.flags.get(&Flag::Returned);
            match before.rules.applications.find(app.id) {
                Some(old) if !now.is_empty() => old.deployments.runs.difference(&app.deployments.runs).all() & now,
                _ => Clusters::new(),
            }
        });
        places::clusters_of(&returned.union())
    }

    /// Whether a wave counts on what the cluster reports, because it has a trial that has not passed.
    #[must_use]
    pub fn is_on_trial(&self, cluster: Cluster) -> bool {
        self.rules.applications.iter().map(|app| &app.deployments).any(|own| {
            own.stage.iter().filter_map(|(_, all)| places::find(all, cluster)).any(|place| {
                own.runs.key_of(place).is_some_and(|version| version.release.is_some())
                    && !own.flags.get(&Flag::Passed).contains(place)
                    && own.trouble.key_of(place) != own.runs.key_of(place).and_then(|version| version.release.as_ref())
            })
        })
    }

    /// Tells the cluster's spoke which entries belong to a running rollout or rollback. Send them before the entries.
    #[must_use]
    pub fn notices(&self, cluster: Cluster) -> Vec<RolloutNotice> {
        self.bundles.keys().filter_map(|id| self.notice(*id, cluster)).collect()
    }

    fn notice(&self, id: BundleId, cluster: Cluster) -> Option<RolloutNotice> {
        let bundle = &self.bundles[&id];
        let ((name, entries), home) = bundle.running(cluster).zip(bundle.spec.home)?;
        let (app, own) = (self.app(home.app), &self.app(home.app).deployments);
        let place = places::find(own.stage.get(&home.stage), cluster)?;
        let version = *own.runs.key_of(place)?;
        let is_back = own.flags.get(&Flag::Returned).contains(place);
        let is_open = version.release > app.last_finished(home.stage) || !own.flags.get(&Flag::Passed).contains(place);
        let is_soaking = version.release.is_some() && is_open && !is_back;
        if !is_soaking && !entries.has(cluster, Status::Fresh) {
            return None;
        }
        let identify = |pair: Pair| release_id(pair.variant, pair.variables);
        let mut worked = own.worked.iter().rev().filter(|((_, other), all)| all.contains(place) && *other != version);
        let spec = self.spec_in(app.id, version, id);
        let last_stop = app.header.stops.iter().rfind(|stop| stop.stage == home.stage);
        Some(RolloutNotice {
            bundle: name.clone(),
            release: identify(entries.pair(cluster)?),
            compared_with: worked
                .next()
                .and_then(|((_, earlier), _)| bundle.goal(earlier.content, place))
                .map(identify),
            is_soaking,
            watches_all: app.header.declaration.watches_all,
            rollback: is_back.then(|| Rollback {
                runs_upgrade_hooks: bundle.spec.policy.rollback_hooks == Some(RollbackHooks::Upgrade),
                is_automatic: last_stop.is_none_or(|stop| matches!(stop.cause, Cause::Failure(_))),
                keeps_stuck_pods: bundle.spec.keeps_stuck_pods || spec.keeps_stuck_pods,
            }),
            commit: self.notes(app.id, version).map(|notes| notes.commit.clone()).unwrap_or_default(),
        })
    }

    /// Sorts the clusters of the bundle's stage that do not run its newest release by their holds. A hold names places.
    #[must_use]
    pub fn explain(&self, library: Library<'_>, now: &Circumstances, bundle: &str) -> Vec<Waiting> {
        let Some(home) = self.named(bundle).and_then(|bundle| bundle.spec.home) else { return Vec::new() };
        let app = self.app(home.app);
        let answers = Answers::new(Scene { delivery: self, now, library });
        let own = app.deployments.stage.get(&home.stage) & self.rules.sites.get(&Site::Managed);
        let mut all = hub_releases::explain(&self.rules, app, Moment { now: now.now_secs, obstacles: &answers }, own);
        all.iter_mut().for_each(|waiting| waiting.clusters = places::clusters_of(&waiting.clusters));
        all
    }

    /// The bodies that garbage collection must keep, apart from the objects of the variants.
    #[must_use]
    pub fn referenced(&self) -> BTreeSet<Digest> {
        let mut all = BTreeSet::new();
        for bundle in self.bundles.values() {
            let released = bundle.entries.values().map(|entries| &entries.released);
            all.extend(bundle.goals.values().chain([&bundle.wanted]).chain(released).flat_map(|pairs| pairs.bodies()));
            all.extend(
                bundle.entries.values().flat_map(|entries| entries.fitted.values().chain(entries.listed.values())),
            );
            let shelved = bundle.entries.values().flat_map(|entries| entries.shelved.values());
            all.extend(shelved.flat_map(|pair| [pair.variant, pair.variables]));
        }
        all.retain(|digest| is_content(digest) && *digest != *NO_VARIABLES);
        all
    }

    /// Those of [`Self::referenced`] that are variants.
    #[must_use]
    pub fn variants(&self) -> BTreeSet<Digest> {
        let mut all = BTreeSet::new();
        for bundle in self.bundles.values() {
            let released = bundle.entries.values().map(|entries| &entries.released);
            for pairs in bundle.goals.values().chain([&bundle.wanted]).chain(released) {
                all.extend(pairs.variants(&pairs.clusters()).map(|(variant, _)| variant));
            }
            for entries in bundle.entries.values() {
                all.extend(entries.fitted.values().chain(entries.shelved.values().map(|pair| &pair.variant)));
            }
        }
        all.retain(is_content);
        all
    }

    /// The bodies without which the hub cannot tell what a cluster has, or send it its entries.
    #[must_use]
    pub fn assigned_bodies(&self) -> BTreeSet<Digest> {
        let mut all = BTreeSet::new();
        for entries in self.bundles.values().flat_map(|bundle| bundle.entries.values()) {
            for cluster in entries.released.clusters() {
                let Some(pair) = entries.pair(cluster) else { continue };
                all.extend([pair.variables, *entries.listed.get(&cluster).unwrap_or(&pair.variant)]);
            }
        }
        all
    }
}
