//! Records a rollout's failed clusters with their causes, before a rollback replaces the reports.

use std::sync::Arc;

use hub_releases::facts::{Cluster, Clusters, Metrics, Progress, Release, Site, Verdict, places};
use hub_releases::policy::Offline;
use proto_model::failure::Failure;
use proto_model::verdict::Verdict as Reported;
use proto_model::{Health, Sync};

use super::scene::Scene;
use crate::facts::journal::{Ending, FAILED_NAMED_MAX, FailedCluster, Rollout};
use crate::facts::{Bundle, BundleId, Status};

impl Scene<'_> {
    /// The first wave with a failed cluster.
    pub(super) fn failed_wave(self, release: &Release) -> Option<usize> {
        let failed = self.app.deployments.failed.get(&release.content) & self.places();
        let waves = hub_releases::waves_of(&self.delivery.rules, self.app, release.number, failed);
        let is_beyond_budget = |(index, _): &&(usize, Clusters)| {
            release.marks.waves[*index].progress != Progress::Passed
                || release.declaration.waves[*index].budget == Default::default()
        };
        waves.iter().find(is_beyond_budget).map(|(index, _)| *index)
    }

    pub(super) fn note_failures(self, release: &Release, rollout: &mut Rollout, ending: Option<&Ending>) {
        let failed = places::clusters_of(&(self.app.deployments.failed.get(&release.content) & self.places()));
        let (slow, missing) = match ending {
            Some(Ending::Failed { wave }) if failed.is_empty() => self.without_failed_trial(release, *wave),
            _ => Default::default(),
        };
        let all = &failed | &slow | &missing;
        if rollout.is_under_way() {
            rollout.failed.retain(|known| all.contains(known.cluster));
        }
        let known = Clusters::from_iter(rollout.failed.iter().map(|known| known.cluster));
        for cluster in (&all - &known).iter().take(FAILED_NAMED_MAX.saturating_sub(rollout.failed.len())) {
            let Some(bundle) = self.culprit(cluster) else { continue };
            let cause = if slow.contains(cluster) {
                let reason = rollout.gate.as_ref().map_or("a metric gate has failed", |gate| &gate.reason);
                Failure::MetricGate { reason: reason.into() }
            } else if missing.contains(cluster) {
                Failure::Offline
            } else {
                self.cause_in(bundle, cluster)
            };
            rollout.failed.push(FailedCluster { cluster, bundle: bundle.spec.name.clone(), cause: Arc::new(cause) });
        }
        rollout.failed_more = (all | known).len() - rollout.failed.len() as u64;
    }

    /// Records the places that have gone back, and fail with the earlier release too.
    pub(super) fn note_unrestored(self, rollback: &mut Rollout, failing: &Clusters) {
        for cluster in places::clusters_of(failing).iter().take(FAILED_NAMED_MAX) {
            let Some(bundle) = self.culprit(cluster) else { continue };
            let cause = Arc::new(self.report(bundle, cluster));
            rollback.failed.push(FailedCluster { cluster, bundle: bundle.spec.name.clone(), cause });
        }
        rollback.failed_more = failing.len().saturating_sub(FAILED_NAMED_MAX as u64);
    }

    /// The wave's clusters that have bad metrics, and those that `offline: fail` counts against it.
    fn without_failed_trial(self, release: &Release, index: usize) -> (Clusters, Clusters) {
        let rules = &self.delivery.rules;
        let waves = hub_releases::waves_of(rules, self.app, release.number, self.places().clone());
        let members = waves.into_iter().find(|(own, _)| *own == index).map(|(_, own)| own).unwrap_or_default();
        let (mut updated, mut slow) = (Clusters::new(), Clusters::new());
        for app in self.earlier.into_iter().chain([self.app]) {
            updated |= app.deployments.runs.get(&release.version());
            slow |= app.deployments.metrics.get(&Metrics::Bad);
        }
        let missing = &members - &updated - rules.sites.get(&Site::Online);
        if release.declaration.waves[index].offline == Offline::Fail && slow.is_empty() && !missing.is_empty() {
            (Clusters::new(), places::clusters_of(&missing))
        } else {
            // A rollback in the same entry has cleared the metrics, which are the same for the whole wave.
            (places::clusters_of(&(members & updated)), Clusters::new())
        }
    }

    /// The stage's bundle that does worst in the cluster.
    fn culprit(&self, cluster: Cluster) -> Option<&Bundle> {
        let members = self.delivery.members(self.app.id).filter(|(_, bundle)| bundle.spec.stage() == self.stage);
        let ranked = members.map(|(id, bundle)| {
            let has = |status| self.reported(id, bundle, cluster, status);
            let is_failing = has(Status::Verdict(Reported::Failing))
                || has(Status::Sync(Sync::Failed))
                || matches!(self.report(bundle, cluster), Failure::Reported { sync: Sync::Failed, .. });
            let is_absent = bundle.running(cluster).is_none();
            ((!is_failing, is_absent, has(Status::Verdict(Reported::Passing)), has(Status::Dependency)), bundle)
        });
        ranked.min_by_key(|(rank, _)| *rank).map(|(_, bundle)| bundle)
    }

    /// A rollback in the same entry clears the cluster's status, so the earlier one counts then.
    fn reported(self, id: BundleId, bundle: &Bundle, cluster: Cluster, status: Status) -> bool {
        let earlier =
            self.before.bundles.get(&id).filter(|earlier| earlier.released(cluster) != bundle.released(cluster));
        earlier.map_or(bundle, Arc::as_ref).running(cluster).is_some_and(|(_, entries)| entries.has(cluster, status))
    }

    fn cause_in(self, bundle: &Bundle, cluster: Cluster) -> Failure {
        let own = self.report(bundle, cluster);
        let is_well = matches!(own, Failure::Reported { sync: Sync::Applied, health: Health::Healthy, problem: None });
        let dependents = self.delivery.rules.applications.iter().filter(|other| {
            let failing = other.deployments.verdict.get(&Verdict::Failing);
            other.header.needs.contains(&self.app.id) && places::find(failing, cluster).is_some()
        });
        let mut bundles = dependents.flat_map(|other| self.delivery.members(other.id)).map(|(_, bundle)| bundle);
        let broken = bundles.find(|other| {
            other.running(cluster).is_some_and(|(_, own)| !own.has(cluster, Status::Verdict(Reported::Passing)))
        });
        match broken.filter(|_| is_well) {
            Some(other) => {
                Failure::InDependent { bundle: other.spec.name.clone(), cause: Box::new(self.report(other, cluster)) }
            }
            None => own,
        }
    }

    fn report(self, bundle: &Bundle, cluster: Cluster) -> Failure {
        let earlier = self.before.named(&bundle.spec.name).unwrap_or(bundle);
        let name = earlier.running(cluster).map_or(&bundle.spec.name, |(name, _)| name);
        (self.cause)(name, cluster).unwrap_or_else(|| {
            let is_moved = earlier.released(cluster) != bundle.released(cluster);
            let running = if is_moved { earlier } else { bundle }.running(cluster);
            let (mut sync, mut health) = (Sync::Pending, Health::Unknown);
            for (status, _) in
                running.iter().flat_map(|(_, own)| own.status.iter()).filter(|(_, all)| all.contains(cluster))
            {
                match status {
                    Status::Sync(own) => sync = *own,
                    Status::Health(own) => health = *own,
                    _ => {}
                }
            }
            Failure::Reported { sync, health, problem: None }
        })
    }
}
