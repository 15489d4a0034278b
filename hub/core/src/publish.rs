//! Turns a source's goals into log commands, including only what differs from the Fleet.
//!
//! For a commit that adds the cluster `edge-7` and changes the image of `web`, but leaves `db` as it is:
//!
//! 1. [`declare`] returns a `Declare` command. Once that is applied, the cluster has a number, and [`cluster_facts`]
//!    describes it for the computation of the goals.
//! 2. [`publish`] returns `Goal` commands for the clusters whose goal differs, each small enough for one log entry. For
//!    `db`, that is at most `edge-7`.
//! 3. The last command, `Publish`, makes all of those goals take effect together.

mod amendment;
mod clusters;
mod earlier_heads;
mod force_push;
pub mod live_fields;
mod rerendering;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use amendment::Amendment;
pub use clusters::cluster_facts;
pub use earlier_heads::{EarlierHead, earlier_heads};
pub use force_push::add_removed_commits;
use hub_desired::desired::{DeployedBundles, GoalCache, Goals, OverrideDigest};
use hub_desired::goal::{Bits, Pair, SiteDependency, StageRole, UnrenderedGap, release_digest};
use hub_desired::sorted::aligned;
use hub_desired::source::catalog::spec::RolloutPolicySpec;
use hub_desired::source::catalog::{Catalog, Guard};
use proto_model::{Digest, limits};
pub use rerendering::is_unfinished;
use roaring::RoaringBitmap;

use crate::state::command::{BundleHead, Command, GoalPart, HeadsPart, Publish};
use crate::state::{Fleet, PairId};

type Labels = BTreeMap<String, String>;

/// A source's goal for one bundle.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DesiredBundle {
    pub path: String,
    pub guard: Guard,
    /// `None` updates all clusters at once.
    pub policy: Option<Arc<RolloutPolicySpec>>,
    /// Each pair with the numbers of the clusters that should run it.
    pub goal: Vec<(Pair, RoaringBitmap)>,
    /// If set, `goal` covers only these clusters, and the others keep their published goal. See [`verified`].
    pub scope: Option<RoaringBitmap>,
    pub site_dependencies: Vec<SiteDependency>,
    pub depends_on: Vec<String>,
    pub keeps_stuck_pods: bool,
    pub overrides: Vec<OverrideDigest>,
    pub stage: Option<StageRole>,
    /// The full names of the bundles that it takes over from.
    pub replaces: Vec<String>,
}

/// A [`DesiredBundle`] that has been compared with the Fleet. If it is unchanged, it takes almost no memory.
#[derive(Clone, Debug, PartialEq)]
pub struct BundleUpdate {
    /// Within the scope.
    clusters: RoaringBitmap,
    /// The parts get their publish id in [`publish_updates`].
    change: Option<(BundleHead, Vec<GoalPart>)>,
}

/// A source's desired state at one commit.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Head<B = DesiredBundle> {
    pub source: String,
    pub commit: String,
    /// The digest of the catalog's body.
    pub catalog: Digest,
    /// The digest of the body that lists the defects.
    pub defects: Digest,
    /// By full name.
    pub bundles: BTreeMap<String, B>,
    /// Bundles that keep their goal, because they have a defect or did not change.
    pub held: BTreeSet<String>,
    /// Those of `held` that did not change.
    pub unchanged: BTreeSet<String>,
    /// The clusters for which the goals may be incomplete.
    pub gap: Option<UnrenderedGap>,
}

impl DesiredBundle {
    /// Each cluster with its pair, including those outside the scope.
    pub fn pairs<'a>(&'a self, fleet: &'a Fleet, name: &str) -> impl Iterator<Item = (u32, Pair)> + use<'a> {
        let kept = self.kept(fleet, name).filter_map(|(cluster, pair)| Some((cluster, fleet.pair_of(Some(pair))?)));
        self.listed().chain(kept)
    }

    /// The clusters outside the scope, each with the number of its pair.
    fn kept<'a>(&'a self, fleet: &'a Fleet, name: &str) -> impl Iterator<Item = (u32, PairId)> + use<'a> {
        let published = self.scope.as_ref().zip(fleet.bundles().get(name).and_then(|bundle| bundle.published_goal()));
        let kept = published.into_iter().flat_map(|(scope, goal)| goal.iter().filter(|(at, _)| !scope.contains(**at)));
        kept.map(|(cluster, pair)| (*cluster, *pair))
    }

    fn listed(&self) -> impl Iterator<Item = (u32, Pair)> {
        self.goal.iter().flat_map(|(pair, clusters)| clusters.iter().map(|cluster| (cluster, *pair)))
    }

    /// The release digest, which depends only on the set of variants.
    fn release(&self, fleet: &Fleet, name: &str) -> Digest {
        let mut variants = fleet.pairs().variants(self.kept(fleet, name).map(|(_, pair)| pair));
        variants.extend(self.goal.iter().map(|(pair, _)| pair.variant));
        release_digest(&variants)
    }
}

/// The cache of an earlier computation, without what no longer describes the Fleet's goals.
#[must_use]
pub fn verified(fleet: &Fleet, cache: &GoalCache) -> GoalCache {
    let mut cache = cache.clone();
    cache.verify(|name, expected| {
        let goal = fleet.bundles().get(name)?.published_goal()?;
        // Between publishes, a goal can only lose clusters.
        let is_whole = goal.len() as u64 == expected.len();
        Some(if is_whole { RoaringBitmap::new() } else { goal.keys().copied().collect::<RoaringBitmap>() ^ expected })
    });
    cache
}

impl BundleUpdate {
    #[must_use]
    pub fn new(fleet: &Fleet, name: &str, desired: &DesiredBundle) -> Self {
        let clusters: RoaringBitmap = desired.goal.iter().flat_map(|(_, clusters)| clusters).collect();
        let (bundle, release) = (fleet.bundles().get(name), desired.release(fleet, name));
        let amendment = bundle.and_then(|bundle| Amendment::of(fleet, bundle, desired, &clusters));
        let is_unchanged =
            amendment.as_ref().is_some_and(Amendment::is_empty) && has_same_head(fleet, name, desired, release);
        // After a restore, listing a cluster again also shows that its content is back, and that it wants the bundle.
        let amendment = amendment.filter(|_| {
            (fleet.lost().is_empty() || desired.pairs(fleet, name).all(|(_, pair)| !fleet.lost().contains_key(&pair)))
                && bundle.is_some_and(|bundle| bundle.assignments.discovered().is_empty())
        });
        let change = (!is_unchanged).then(|| {
            let (pairs, amends_without, recovered_goal) = match amendment {
                Some(Amendment { changed, removed, recovered_goal }) => (changed, Some(removed.into()), recovered_goal),
                None => (desired.pairs(fleet, name).collect(), None, None),
            };
            let head = BundleHead {
                bundle: name.to_owned(),
                release,
                amends_without,
                recovered_goal,
                path: desired.path.clone(),
                guard: desired.guard.clone(),
                policy: policy(fleet, name, desired),
                site_dependencies: desired.site_dependencies.clone(),
                depends_on: desired.depends_on.clone(),
                keeps_stuck_pods: desired.keeps_stuck_pods,
                overrides: desired.overrides.clone(),
                chart: String::new(),
                other_charts: BTreeMap::new(),
                stage: desired.stage.clone(),
                is_held: false,
                is_settings_only: false,
                has_late_checks: false,
                image_policies: BTreeSet::new(),
                is_rerendering: false,
                relabelled: Bits::default(),
                replaces: desired.replaces.clone(),
            };
            (head, goal_parts(name, &pairs))
        });
        Self { clusters, change: change.or_else(|| Some((new_settings(fleet, name, desired)?, Vec::new()))) }
    }

    /// Names the chart that the goal was rendered from. That alone is no change.
    #[must_use]
    pub fn with_chart(mut self, chart: Option<&str>) -> Self {
        if let Some((head, _)) = &mut self.change {
            head.chart = chart.unwrap_or_default().to_owned();
        }
        self
    }

    /// Names the charts that overrides have chosen, by variant.
    #[must_use]
    pub fn with_other_charts(mut self, charts: BTreeMap<Digest, String>) -> Self {
        if let Some((head, _)) = &mut self.change {
            head.other_charts = charts;
        }
        self
    }

    /// Says whether the goal's late values are all checked. That alone is no change.
    #[must_use]
    pub fn with_late_checks(mut self, has_late_checks: bool) -> Self {
        if let Some((head, _)) = &mut self.change {
            head.has_late_checks = has_late_checks;
        }
        self
    }

    /// Says whether the bundle's inputs were edited since its goal was published. If not, a stopped release stays stopped.
    #[must_use]
    pub fn with_edit(mut self, fleet: &Fleet, is_edited: bool) -> Self {
        let Some((head, parts)) = self.change.as_mut().filter(|_| !is_edited) else { return self };
        let Some(bundle) = fleet.bundles().get(&head.bundle) else { return self };
        let replaces_pair = |part: &GoalPart| {
            part.clusters.iter().any(|(cluster, index)| {
                let published = fleet.pair_of(bundle.goals.latest_goal().get(cluster).copied());
                published.is_some_and(|old| !old.is_withheld() && part.pairs.get(*index as usize) != Some(&old))
            })
        };
        head.is_rerendering |= parts.iter().any(replaces_pair);
        self
    }

    /// The clusters that should run the bundle, among those in the scope.
    #[must_use]
    pub fn clusters(&self) -> RoaringBitmap {
        self.clusters.clone()
    }
}

/// The command that updates the Fleet's declared clusters; `None` if nothing differs. It includes only as much as fits
/// in one log entry, so call this again after it is applied.
#[must_use]
pub fn declare(fleet: &Fleet, source: &str, clusters: &BTreeMap<String, Labels>) -> Option<Command> {
    declare_with(fleet, source, clusters, |labels| labels)
}

/// Like [`declare`], for the clusters of a catalog.
#[must_use]
pub fn declare_catalog(fleet: &Fleet, source: &str, catalog: &Catalog) -> Option<Command> {
    declare_with(fleet, source, &catalog.clusters, |cluster| &cluster.labels)
}

fn declare_with<C>(
    fleet: &Fleet,
    source: &str,
    clusters: &BTreeMap<String, C>,
    labels_of: fn(&C) -> &Labels,
) -> Option<Command> {
    let mut budget = EntryBudget::default();
    let declared: BTreeMap<_, _> = aligned(clusters, fleet.clusters())
        .filter_map(|(name, declared, known)| {
            let labels = labels_of(declared?);
            let is_new = known.is_none_or(|known| known.declared.as_ref() != Some(labels) || known.declaration_removed);
            is_new.then_some((name, labels))
        })
        .take_while(|(name, labels)| {
            let labels: usize = labels.iter().map(|(key, value)| key.len() + value.len() + 8).sum();
            budget.consume(name.len() + labels + 16)
        })
        .map(|(name, labels)| (name.clone(), labels.clone()))
        .collect();
    let undeclared: BTreeSet<String> = aligned(clusters, fleet.clusters())
        .filter_map(|(name, declared, known)| Some((name, known.filter(|_| declared.is_none())?)))
        .filter(|(_, known)| known.declared_by.as_deref() == Some(source) && !known.declaration_removed)
        .take_while(|(name, _)| budget.consume(name.len() + 8))
        .map(|(name, _)| name.clone())
        .collect();
    let changes = !declared.is_empty() || !undeclared.is_empty();
    changes.then(|| Command::Declare { source: source.into(), declared, undeclared })
}

/// The commands that publish `head`, in order; empty if the Fleet is up to date. The bodies that they refer to must be
/// durable before the first is proposed.
#[must_use]
pub fn publish(fleet: &Fleet, head: &Head) -> Vec<Command> {
    let Head { source, commit, catalog, defects, bundles, held, unchanged, gap } = head.clone();
    let bundles = bundles.iter().map(|(name, one)| (name.clone(), BundleUpdate::new(fleet, name, one))).collect();
    publish_updates(fleet, Head { source, commit, catalog, defects, bundles, held, unchanged, gap })
}

/// Like [`publish`], for bundles that were compared with the same `fleet`.
#[must_use]
pub fn publish_updates(fleet: &Fleet, mut head: Head<BundleUpdate>) -> Vec<Command> {
    let mut bundles = Vec::new();
    let mut parts = Vec::new();
    let id = publish_id(fleet, &head);
    let updates = head.bundles.iter_mut().filter(|(name, _)| !head.held.contains(*name));
    for (bundle, goal) in updates.filter_map(|(_, update)| update.change.take()) {
        bundles.push(bundle);
        parts.extend(goal.into_iter().map(|part| Command::Goal(GoalPart { publish: id, ..part })));
    }
    confirm_relabels(fleet, &head, &mut bundles);
    // The goal that such a stage keeps must not pass for that of this commit.
    for name in head.held.difference(&head.unchanged) {
        if fleet
            .bundles()
            .get(name)
            .and_then(|bundle| bundle.goals.stage().as_ref())
            .is_some_and(|stage| !stage.is_held)
        {
            bundles.push(BundleHead { bundle: name.clone(), is_held: true, ..BundleHead::default() });
        }
    }
    let prefix = format!("{}/", head.source);
    let mut held = head.held.iter().peekable();
    let removed: Vec<String> = fleet
        .bundles()
        .iter()
        .filter(|(name, bundle)| {
            while held.next_if(|other| *other < *name).is_some() {}
            held.next_if_eq(name).is_none()
                && name.starts_with(&prefix)
                && (bundle.declaration.declared() || bundle.goals.stale())
                && !head.bundles.contains_key(*name)
        })
        .map(|(name, _)| name.clone())
        .collect();
    let source = fleet.sources().get(&head.source).filter(|source| fleet.is_published(source));
    let known = source.and_then(|source| source.head.as_ref());
    let gap = head.gap.clone();
    let same_head = known.is_some_and(|known| {
        known.commit == head.commit
            && known.catalog == head.catalog
            && known.defects == head.defects
            && known.gap == gap
    });
    if same_head && bundles.is_empty() && removed.is_empty() {
        return Vec::new();
    }
    let (bundles, removed, heads) = split_heads(id, bundles, removed);
    parts.extend(heads.into_iter().map(Command::Heads));
    parts.push(Command::Publish(Publish {
        publish: id,
        source: head.source,
        commit: head.commit,
        catalog: head.catalog,
        defects: head.defects,
        bundles,
        gone: removed,
        parts: u32::try_from(parts.len()).unwrap_or(u32::MAX),
        gap,
        push: Default::default(),
    }));
    parts
}

/// Splits bundle heads and removed bundles by size. Returns those for the final `Publish` command, and the parts that
/// precede it.
fn split_heads(
    publish: Digest,
    bundles: Vec<BundleHead>,
    removed: Vec<String>,
) -> (Vec<BundleHead>, Vec<String>, Vec<HeadsPart>) {
    let (mut budget, mut full_parts) = (EntryBudget::default(), Vec::new());
    let mut part = HeadsPart { publish, bundles: Vec::new(), gone: Vec::new() };
    let mut reserve = |part: &mut HeadsPart, bytes| {
        if !budget.consume(bytes) {
            let next = HeadsPart { publish, bundles: Vec::new(), gone: Vec::new() };
            full_parts.push(std::mem::replace(part, next));
            budget = EntryBudget::default();
            budget.consume(bytes);
        }
    };
    for head in bundles {
        let kinds: usize = head.guard.protected_kinds.iter().map(|kind| kind.len() + 4).sum();
        let sites: usize = head.site_dependencies.iter().map(|on| on.bundle.len() + on.label.len() + 48).sum();
        let stage = head.stage.as_ref().and_then(StageRole::upstream).map_or(0, str::len);
        let names = head.bundle.len()
            + stage
            + head.replaces.iter().chain(&head.depends_on).map(|other| other.len() + 4).sum::<usize>();
        let charts = head.chart.len() + head.other_charts.values().map(|chart| chart.len() + 80).sum::<usize>();
        let removed = head.amends_without.as_ref().map_or(0, |clusters| clusters.0.serialized_size() + 80);
        let overrides: usize = head.overrides.iter().map(OverrideDigest::bytes).sum();
        reserve(&mut part, names + head.path.len() + charts + overrides + kinds + sites + removed + 256);
        part.bundles.push(head);
    }
    for name in removed {
        reserve(&mut part, name.len() + 8);
        part.gone.push(name);
    }
    (part.bundles, part.gone, full_parts)
}

/// Limits a command to half a log entry, because sizes are estimates and the rest of the command needs space too.
#[derive(Default)]
struct EntryBudget {
    bytes: usize,
}

impl EntryBudget {
    /// Counts `bytes` and returns whether they fit. The first item always fits.
    fn consume(&mut self, bytes: usize) -> bool {
        let fits = self.bytes == 0 || self.bytes + bytes <= limits::ENTRY_BYTES_MAX / 2;
        self.bytes += bytes;
        fits
    }
}

/// The bundles that would exceed some cluster's limit on bundles, given those that the Fleet has.
#[must_use]
pub fn over_bundle_limit<B>(fleet: &Fleet, goals: &Goals<B>, clusters_of: impl Fn(&B) -> RoaringBitmap) -> Vec<String> {
    if fleet.bundles().len() + goals.bundles.len() <= limits::BUNDLES_PER_CLUSTER_MAX {
        return Vec::new();
    }
    let source = |name: &str| name.split('/').next().map(str::to_owned);
    let own = goals.bundles.keys().next().and_then(|name| source(name));
    let mut deployed = DeployedBundles::default();
    for (name, bundle) in fleet.bundles().iter().filter(|(_, bundle)| !bundle.goal().is_empty()) {
        deployed.names.insert(name);
        if source(name) != own {
            bundle.goal().keys().for_each(|cluster| *deployed.from_other_sources.entry(*cluster).or_default() += 1);
        }
    }
    deployed.over_limit(goals, clusters_of)
}

fn publish_id(fleet: &Fleet, head: &Head<BundleUpdate>) -> Digest {
    Digest::of_parts([head.source.as_bytes(), head.commit.as_bytes(), &head.catalog.0, &fleet.revision().to_be_bytes()])
}

/// The rollout policy to publish; `None` if it updates all clusters at once. A bundle's first deployment cannot
/// break anything, so it skips the soak times of the built-in waves.
fn policy(fleet: &Fleet, name: &str, desired: &DesiredBundle) -> Option<Arc<RolloutPolicySpec>> {
    let single_wave = || Arc::new(RolloutPolicySpec::single_wave());
    // A stage always has a rollout, because only that can prove a commit or be stopped.
    let policy = match (&desired.stage, desired.policy.clone()) {
        // Its first deployment is known only at the promotion.
        (Some(StageRole::After(_)), policy) => return Some(policy.unwrap_or_else(single_wave)),
        (Some(StageRole::First), policy) => policy.unwrap_or_else(single_wave),
        (None, policy) => policy.filter(|policy| !policy.is_all_at_once())?,
    };
    let is_deployed = fleet.bundles().get(name).is_some_and(|bundle| !bundle.assigned().is_empty());
    if is_deployed || !policy.has_built_in_waves() {
        return Some(policy);
    }
    Some(Arc::new(Arc::unwrap_or_clone(policy).without_soak()))
}

/// Says for which new labels the goals were computed, also if those have changed nothing.
fn confirm_relabels(fleet: &Fleet, head: &Head<BundleUpdate>, heads: &mut Vec<BundleHead>) {
    for (name, bundle) in fleet.bundles().iter().filter(|(_, bundle)| !bundle.goals.relabels().uncomputed().is_empty())
    {
        if !head.unchanged.contains(name) && (head.held.contains(name) || !head.bundles.contains_key(name)) {
            continue;
        }
        let relabelled = bundle.goals.relabels().uncomputed().clone();
        match heads.iter_mut().find(|head| head.bundle == *name) {
            Some(head) => head.relabelled = relabelled,
            None => heads.push(BundleHead {
                bundle: name.clone(),
                relabelled,
                is_settings_only: true,
                overrides: bundle.declaration.overrides().head.clone(),
                depends_on: bundle.declaration.depends_on().to_vec(),
                keeps_stuck_pods: bundle.declaration.keeps_stuck_pods(),
                ..BundleHead::default()
            }),
        }
    }
}

/// The head for a change to only those settings that need no rollout.
fn new_settings(fleet: &Fleet, name: &str, desired: &DesiredBundle) -> Option<BundleHead> {
    let bundle = fleet.bundles().get(name)?;
    (bundle.declaration.depends_on() != desired.depends_on
        || bundle.declaration.keeps_stuck_pods() != desired.keeps_stuck_pods
        || bundle.declaration.overrides().head != desired.overrides)
        .then(|| BundleHead {
            overrides: desired.overrides.clone(),
            bundle: name.to_owned(),
            depends_on: desired.depends_on.clone(),
            keeps_stuck_pods: desired.keeps_stuck_pods,
            is_settings_only: true,
            ..BundleHead::default()
        })
}

/// Whether the bundle has all of `desired` besides its goal and [`new_settings`].
fn has_same_head(fleet: &Fleet, name: &str, desired: &DesiredBundle, release: Digest) -> bool {
    let Some(bundle) = fleet.bundles().get(name) else {
        return false;
    };
    let stage = bundle.goals.stage().as_deref();
    let (guard, known_policy) = match stage.filter(|stage| stage.from.is_some()) {
        Some(stage) => (stage.latest().map(|latest| &latest.guard), stage.policy.as_ref()),
        None if bundle.past.release() != release => return false,
        None => (Some(bundle.goals.wanted().1), bundle.goals.wanted().2),
    };
    stage.is_none_or(|stage| !stage.is_held)
        && stage.is_some() == desired.stage.is_some()
        && bundle.declaration.path() == desired.path
        && bundle.declaration.site_dependencies() == desired.site_dependencies
        && guard == Some(&desired.guard)
        && known_policy == policy(fleet, name, desired).as_ref()
}

/// Clusters per goal part. Even if each has a distinct pair, the part fits in one log entry.
const PART_CLUSTERS: usize = 400;

fn goal_parts(bundle: &str, all: &[(u32, Pair)]) -> Vec<GoalPart> {
    all.chunks(PART_CLUSTERS)
        .map(|chunk| {
            let mut pairs: Vec<Pair> = chunk.iter().map(|(_, pair)| *pair).collect();
            pairs.dedup();
            pairs.shrink_to_fit();
            let mut index = 0;
            let clusters = chunk
                .iter()
                .map(|(cluster, pair)| {
                    // `pairs` has them in the same order, so the index only moves forward.
                    while pairs.get(index).is_some_and(|candidate| candidate != pair) {
                        index += 1;
                    }
                    (*cluster, u32::try_from(index).unwrap_or(u32::MAX))
                })
                .collect();
            GoalPart { publish: Digest::default(), bundle: bundle.to_owned(), pairs, clusters }
        })
        .collect()
}

const _: () = assert!(PART_CLUSTERS * 128 < limits::ENTRY_BYTES_MAX);
