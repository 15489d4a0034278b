//! Copies each bundle's declaration, entries and counted deletions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_delivery::Delivery;
use hub_delivery::facts::{self, BundleId, Entries, Pairs, Spec, Status};
use hub_desired::goal::Pair;
use hub_desired::source::catalog::spec::{DependsOn, RolloutPolicySpec};
use hub_releases::facts::{Cluster, Clusters};
use proto_model::Health;
use proto_model::variant::Until;
use proto_model::verdict::Verdict;

use crate::state::{Bundle, Column, Fleet, PairId};

/// The old bundles that become one.
pub(super) struct OldBundle<'a> {
    pub(super) fleet: &'a Fleet,
    pub(super) name: &'a str,
    pub(super) own: &'a Bundle,
    /// The names that it `replaces`, while clusters still run them.
    former: Vec<(&'a str, &'a Bundle)>,
}

impl<'a> OldBundle<'a> {
    /// Its current name comes first.
    pub(super) fn names(&self) -> impl Iterator<Item = (&'a str, &'a Bundle)> {
        std::iter::once((self.name, self.own)).chain(self.former.iter().copied())
    }

    /// The bundle that the cluster is told to run, or else the current one.
    pub(super) fn running(&self, cluster: Cluster) -> &'a Bundle {
        self.names().map(|(_, bundle)| bundle).find(|one| one.assigned().contains_key(&cluster)).unwrap_or(self.own)
    }

    pub(super) fn pair(&self, id: Option<&PairId>) -> Option<Pair> {
        self.fleet.pairs().pair(*id?)
    }

    /// What the cluster was on its way to, under any name.
    pub(super) fn in_force(&self, cluster: Cluster) -> Option<Pair> {
        self.pair(self.names().find_map(|(_, bundle)| bundle.goal().get(&cluster)))
    }

    /// `like` is a similar goal, with which the result shares its memory.
    pub(super) fn pairs(&self, like: &Pairs, goal: &Column<PairId>) -> Pairs {
        self.pairs_by(like, |cluster| self.pair(goal.get(&cluster)))
    }

    pub(super) fn pairs_by(&self, like: &Pairs, pair_of: impl Fn(Cluster) -> Option<Pair>) -> Pairs {
        let mut groups = BTreeMap::<Option<Pair>, Clusters>::new();
        for cluster in Clusters::from_iter(self.fleet.names().keys()) | self.own.assigned().key_set() {
            let pair = pair_of(cluster);
            if pair != like.get(cluster) {
                groups.entry(pair).or_default().insert(cluster);
            }
        }
        let mut pairs = like.clone();
        groups.into_iter().for_each(|(pair, clusters)| pairs.set(&clusters, pair));
        pairs
    }
}

/// A bundle without a policy has updated all clusters at once.
pub(super) fn policy_or_single_wave(policy: Option<&Arc<RolloutPolicySpec>>) -> Arc<RolloutPolicySpec> {
    policy.cloned().unwrap_or_else(|| Arc::new(RolloutPolicySpec::single_wave()))
}

/// Adds the bundles, without applications.
pub(super) fn add_all<'a>(delivery: &mut Delivery, fleet: &'a Fleet) -> BTreeMap<BundleId, OldBundle<'a>> {
    let all = join_renamed(fleet);
    let all = BTreeMap::from_iter(all.into_iter().map(|old| (delivery.add_bundle(old.name), old)));
    for (id, old) in &all {
        delivery.names.extend(old.names().map(|(name, _)| (name.to_owned(), *id)));
    }
    for (id, old) in &all {
        let upstream = old.own.goals.promoted_from();
        let promoted_from =
            upstream.map(|name| delivery.names.get(name).copied().unwrap_or_else(|| delivery.add_bundle(name)));
        let bundle = delivery.bundle_mut(*id);
        bundle.spec = Arc::new(Spec { promoted_from, ..spec(old) });
        bundle.wanted = old.pairs(&Pairs::default(), old.own.goals.latest_goal());
        for (name, own) in old.names() {
            let entries = entries(old, own, &bundle.wanted);
            if !entries.generations.is_empty() {
                bundle.entries.insert(name.to_owned(), entries);
            }
            count_deletions(bundle, own);
        }
    }
    all
}

/// A cluster can run a bundle under only one name, so two that overlap stay apart.
fn join_renamed(fleet: &Fleet) -> Vec<OldBundle<'_>> {
    let mut all = Vec::new();
    let mut joined = BTreeSet::new();
    for (name, own) in fleet.bundles() {
        let mut assigned = own.assigned().key_set();
        let mut former = Vec::new();
        for (former_name, bundle) in fleet.delivery().renamed_from(own) {
            let theirs = bundle.assigned().key_set();
            if theirs.is_disjoint(&assigned) && joined.insert(former_name.as_str()) {
                assigned |= theirs;
                former.push((former_name.as_str(), &**bundle));
            }
        }
        all.push(OldBundle { fleet, name, own, former });
    }
    all.retain(|old| !joined.contains(old.name));
    all
}

/// The name of the policy, and a dependency's `until` and `selector`, come with the next publish.
fn spec(old: &OldBundle<'_>) -> Spec {
    let declaration = &old.own.declaration;
    let stage = old.own.goals.stage.as_deref();
    let (_, guard, policy) = old.own.goals.wanted();
    let local = declaration.depends_on.iter().map(|bundle| (bundle, None));
    let at_sites = declaration.site_dependencies().iter().map(|site| (&site.bundle, Some(site.label.clone())));
    let depends_on = local.chain(at_sites).map(|(bundle, same_label)| DependsOn {
        bundle: bundle.clone(),
        until: Until::default(),
        same_label,
        selector: None,
    });
    Spec {
        name: old.name.to_owned(),
        is_declared: declaration.declared(),
        policy: policy_or_single_wave(stage.and_then(|stage| stage.policy.as_ref()).or(policy)),
        guard: stage.and_then(|stage| stage.latest()).map_or(guard, |content| &content.guard).clone(),
        depends_on: depends_on.collect(),
        overrides: declaration.overrides.head.clone(),
        keeps_stuck_pods: declaration.keeps_stuck_pods,
        path: declaration.path().to_owned(),
        other_charts: old.own.past.charts.clone().into_iter().collect(),
        has_late_checks: declaration.has_late_checks,
        ..Spec::default()
    }
}

fn entries(old: &OldBundle<'_>, bundle: &Bundle, like: &Pairs) -> Entries {
    let delivery = old.fleet.delivery();
    // A stray stands for objects that a spoke has found. It was never sent as an entry.
    let sent = |cluster| delivery.assigned(bundle, cluster).filter(|_| !delivery.is_stray(bundle, cluster));
    let mut entries = Entries { released: old.pairs_by(like, sent), ..Entries::default() };
    let removing = &bundle.assignments.removing().0 - bundle.assigned().key_set();
    for cluster in entries.released.clusters() | &removing {
        entries.generations.insert(cluster, bundle.reports.generation(cluster).unwrap_or(0));
        entries.permits.extend(bundle.assignments.permits.get(&cluster).map(|permit| (cluster, permit.clone())));
        let listed = sent(cluster).and_then(|pair| *delivery.lost().get(&pair)?);
        entries.listed.extend(listed.map(|objects| (cluster, objects)));
        let own = Clusters::from([cluster]);
        reported(bundle, cluster).into_iter().for_each(|status| entries.status.add(status, &own));
    }
    let unconfirmed = bundle.reports.unconfirmed().key_set();
    let unhealthy = bundle.rollout.as_ref().map(|rollout| rollout.unhealthy.key_set()).unwrap_or_default();
    let fresh = (unconfirmed | (unhealthy - bundle.reports.passing_alone())) & entries.released.clusters();
    entries.status.set(Status::Fresh, fresh);
    entries.status.set(Status::Removing, removing);
    entries
}

/// Empty until the spoke has reported on its current entry.
fn reported(bundle: &Bundle, cluster: Cluster) -> Vec<Status> {
    let reports = &bundle.reports;
    if reports.unconfirmed().contains_key(&cluster) {
        return Vec::new();
    }
    let verdicts = reports.verdicts();
    let verdict = verdicts.of(cluster).unwrap_or(match reports.health(cluster) {
        Health::Healthy => Verdict::Passing,
        Health::Degraded => Verdict::Failing,
        Health::Progressing | Health::Unknown => Verdict::Pending,
    });
    let flags = [
        (Status::Installed, reports.installed()),
        (Status::Drifted, &reports.drifted),
        (Status::Suspended, reports.suspended()),
        (Status::CutOff, reports.reverted()),
        (Status::KeptObjects, &verdicts.with_kept_objects),
        (Status::PostponedDeletions, &verdicts.with_postponed_deletions),
        (Status::UnrevertedHook, &verdicts.with_unreverted_hook),
    ];
    let blocked = bundle.rollout.as_ref().map(|rollout| (Status::Dependency, &rollout.blocked));
    let flags = flags.into_iter().chain(blocked).filter(|(_, clusters)| clusters.contains(cluster));
    let values =
        [Status::Sync(reports.sync(cluster)), Status::Health(reports.health(cluster)), Status::Verdict(verdict)];
    flags.map(|(status, _)| status).chain(values).collect()
}

fn count_deletions(bundle: &mut facts::Bundle, old: &Bundle) {
    for (cluster, counts) in &old.deletions.deleted {
        let mut by_hour = BTreeMap::<u64, u64>::new();
        counts.iter().for_each(|(hour, count)| *by_hour.entry(*hour).or_default() += count);
        by_hour.into_iter().for_each(|key| bundle.deleted.add(key, &[*cluster].into()));
    }
    for (cluster, hour) in &old.deletions.emptied {
        bundle.emptied.assign(*hour, &[*cluster].into());
    }
}
