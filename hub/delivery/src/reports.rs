//! Records what spokes report, and gives the rules one verdict for all bundles of a place.

use std::borrow::Cow;

use hub_releases::facts::{AppId, Cluster, Clusters, Flag, Secs, Verdict, Version, places};
use hub_releases::policy::Stage;
use hub_releases::reports;
use proto_model::verdict::{ReleaseStatus, Verdict as Reported};
use proto_model::{Health, Identity, ProblemReason, Report, Sync};

use crate::circumstances::Circumstances;
use crate::facts::{BundleId, Delivery, Status};

/// A report's effect on the facts.
enum News {
    Removed,
    Status { statuses: Vec<Status>, has_worked: bool },
}

/// The places of one version, by what their bundles report. A place can be in several sets.
#[derive(Default)]
struct Findings {
    undone: Clusters,
    failing: Clusters,
    /// Something that worked is known to be broken.
    outage: Clusters,
    /// The API server has rejected an object, or a hook has failed.
    rejected: Clusters,
    own_fault: Clusters,
    /// Starting, and not for want of a dependency.
    trying: Clusters,
    starting: Clusters,
    no_evidence: Clusters,
    /// It has stopped working, but its spoke has not blamed it, as after the outage of a dependency.
    excused: Clusters,
    suspended: Clusters,
}

impl Delivery {
    /// Returns whether it has changed a fact. It ignores a report that is about an earlier entry.
    pub fn report(&mut self, cluster: Cluster, report: &Report) -> bool {
        self.news(cluster, report).map(|(id, news)| self.record(id, cluster, report, news)).is_some()
    }

    fn record(&mut self, id: BundleId, cluster: Cluster, report: &Report, news: News) {
        let bundle = self.bundle_mut(id);
        let News::Status { statuses, has_worked } = news else { return bundle.forget_entry(&report.bundle, cluster) };
        let entries = &mut bundle.entries[&report.bundle];
        let has_new_hook = report.release.has_unreverted_hook && entries.has(cluster, Status::Fresh);
        entries.set_reported(cluster, &statuses);
        if has_worked {
            entries.status.put(&Status::Fresh, cluster, false);
        }
        if has_new_hook && let Some(home) = bundle.spec.home {
            let app = &mut self.rules.applications[home.app];
            reports::hook(app, &places::within(app.deployments.stage.get(&home.stage), &[cluster].into()));
        }
    }

    /// Whether [`Self::report`] would change a fact.
    #[must_use]
    pub fn is_news(&self, cluster: Cluster, report: &Report) -> bool {
        self.news(cluster, report).is_some()
    }

    fn news(&self, cluster: Cluster, report: &Report) -> Option<(BundleId, News)> {
        let id = *self.names.get(&report.bundle)?;
        let entries = self.bundles[&id].entries.get(&report.bundle)?;
        let pair = entries.pair(cluster);
        let is_current = entries.generations.get(&cluster).is_some_and(|generation| report.generation >= *generation);
        if !is_current || pair.is_some_and(|pair| !report.is_about(pair.variant, pair.variables)) {
            return None;
        }
        if report.variant.is_none() && report.objects == 0 {
            return Some((id, News::Removed));
        }
        // Rule 9: the former owner does not wait. Its permit stays, because the spoke has not finished with those objects.
        let report = &match self.awaits_new_owners(id, report) {
            true => {
                let release = ReleaseStatus { verdict: None, has_postponed_deletions: true, ..report.release.clone() };
                Cow::Owned(Report { sync: Sync::Applied, release, ..report.clone() })
            }
            false => Cow::Borrowed(report),
        };
        let mut statuses = statuses(report);
        statuses.sort_unstable();
        let has_worked = report.is_passing() || report.release.verdict == Some(Reported::NoEvidence);
        let stored = entries.status.iter().filter(|(status, all)| **status > Status::Fresh && all.contains(cluster));
        let is_new =
            !stored.map(|(status, _)| status).eq(&statuses) || has_worked && entries.has(cluster, Status::Fresh);
        is_new.then_some((id, News::Status { statuses, has_worked }))
    }

    /// Returns when the next deadline ends.
    pub(crate) fn judge(&mut self, id: AppId, now: &Circumstances) -> Option<Secs> {
        let before = &self.app(id).deployments;
        let mut app = self.app(id).clone();
        let mut starting = self.records[&id].starting.clone();
        // The deadline starts anew once the dependencies work.
        let excused = self.rules.lacking_dependency(&app);
        starting.clear(&excused);
        let mut counting = Clusters::new();
        app.deployments.flags.retain(|flag| !matches!(flag, Flag::Patient | Flag::Final | Flag::OwnFault));
        let mut limits = Vec::new();
        for (version, all) in before.runs.iter() {
            for (stage, own) in before.stage.split(all) {
                let found = self.findings(id, *version, &own, now);
                // A trial that recovers keeps its count until it passes, so that one which keeps relapsing reaches its deadline.
                let has_worked = before.flags.get(&Flag::Broken) | before.verdict.get(&Verdict::Passing);
                starting.clear(&(&own - &found.starting - (has_worked - before.flags.get(&Flag::Passed))));
                counting |= places::within(&(&found.trying - &found.suspended), &now.online);
                let deadline = self.deadline(id, *version, *stage);
                limits.extend((!found.trying.is_empty()).then_some(deadline));
                // An excuse prevents a rollback, but it must not let the release of a suspect go on.
                if !found.excused.is_empty() {
                    let damaged = (&found.excused - &found.suspended) & self.rules.beside_soak(&app);
                    app.deployments.flags.add(Flag::Broken, &damaged);
                }
                let retried = &found.rejected & before.flags.get(&Flag::Retried);
                let ended = (found.rejected - &retried) | starting.reached(deadline, now.now_secs, found.trying);
                let slow = found.failing | retried;
                let failing = &slow | &found.outage | &ended;
                let flags = &mut app.deployments.flags;
                flags.add(Flag::Patient, &(slow - found.outage - &ended));
                flags.add(Flag::OwnFault, &(found.own_fault & &failing));
                flags.add(Flag::Final, &ended);
                let verdicts = [
                    (Verdict::Undone, found.undone),
                    (Verdict::Failing, failing),
                    (Verdict::Starting, &found.starting - found.suspended),
                    (Verdict::NoEvidence, found.starting | found.no_evidence),
                    (Verdict::Passing, own.clone()),
                ];
                let mut rest = own;
                for (verdict, clusters) in verdicts {
                    reports::verdict(&mut app, &((&clusters & &rest) - before.verdict.get(&verdict)), verdict);
                    rest -= clusters;
                }
            }
        }

        starting.run(&(counting - excused), now.now_secs, Secs::MAX);
        let next = limits.into_iter().filter_map(|secs| starting.next_at(secs, now.now_secs)).min();
        self.rules.applications[id] = app;
        self.records[&id].starting = starting;
        next
    }

    fn deadline(&self, id: AppId, version: Version, stage: Stage) -> Secs {
        let member = self.members(id).find(|(_, bundle)| bundle.spec.stage() == stage);
        member.map_or(Secs::MAX, |(member, _)| self.spec_in(id, version, member).policy.deadline.secs)
    }

    /// Whether the spoke waits only for other applications to apply the objects that they have adopted from the bundle.
    fn awaits_new_owners(&self, id: BundleId, report: &Report) -> bool {
        let is_adopted =
            |object: &Identity| self.bundles.values().any(|other| other.taken_over.get(object) == Some(&id));
        let mut problems = report.problems.iter();
        report.sync == Sync::Waiting
            && report.problems_more == 0
            && problems.len() > 0
            && problems.all(|problem| problem.object.as_ref().is_some_and(is_adopted))
    }

    fn findings(&self, id: AppId, version: Version, own: &Clusters, now: &Circumstances) -> Findings {
        let mut found = Findings::default();
        for (_, bundle) in self.members(id) {
            let expected = bundle.goals.get(&version.content).map(|goal| goal.clusters() & own).unwrap_or_default();
            let in_stage = own & self.app(id).deployments.stage.get(&bundle.spec.stage());
            // A removal that has not begun waits for other applications, so it keeps nothing from passing.
            let unassigned = places::within(&expected, &bundle.unassigned.all());
            found.starting |= &unassigned;
            found.suspended |= places::within(&(&expected | &in_stage), &now.suspended(&bundle.spec.name));
            let assigned = expected - unassigned;
            for entries in bundle.entries.values() {
                let removing = places::within(&in_stage, entries.status.get(&Status::Removing));
                let running = places::within(&assigned, &entries.released.clusters());
                let all = &running | &removing;
                let with = |status: Status| places::within(&all, entries.status.get(&status));
                let passing = with(Status::Sync(Sync::Applied)) & with(Status::Verdict(Reported::Passing));
                let no_evidence = with(Status::Verdict(Reported::NoEvidence)) - with(Status::Sync(Sync::Failed));
                let starting = &all - (passing & &running) - &no_evidence;
                found.undone |= with(Status::CutOff);
                found.rejected |= with(Status::Sync(Sync::Failed)) | with(Status::FailedHook);
                found.outage |= with(Status::Outage);
                found.own_fault |= with(Status::OwnFault);
                found.failing |= with(Status::Verdict(Reported::Failing)) & running;
                let degraded = (&starting | &no_evidence) & with(Status::Health(Health::Degraded));
                let unready = (&starting & with(Status::Health(Health::Progressing))) - with(Status::Fresh);
                found.excused |= (degraded | unready) & &assigned;
                found.trying |= &starting - with(Status::Dependency);
                found.starting |= starting;
                found.no_evidence |= no_evidence;
                found.suspended |= with(Status::Suspended);
            }
        }
        found
    }
}

/// A spoke that may not read Pods gives no verdict, so its health stands in.
fn statuses(report: &Report) -> Vec<Status> {
    let verdict = report.release.verdict.unwrap_or(match report.health {
        Health::Healthy => Reported::Passing,
        Health::Degraded => Reported::Failing,
        Health::Progressing | Health::Unknown => Reported::Pending,
    });
    let flags = [
        (Status::Installed, report.installed),
        (Status::Drifted, report.drifted),
        (Status::Suspended, report.suspended),
        (Status::Outage, report.has_crashing_update()),
        (Status::FailedHook, report.release.has_failed_hook),
        (Status::OwnFault, report.release.is_own_fault),
        (Status::Dependency, report.has_reason(ProblemReason::Dependency)),
        (Status::CutOff, report.has_reason(ProblemReason::CutOff)),
        (Status::KeptObjects, report.release.has_kept_objects),
        (Status::PostponedDeletions, report.release.has_postponed_deletions),
        (Status::UnrevertedHook, report.release.has_unreverted_hook),
        (Status::Noted, !report.release.notes.is_empty()),
        (Status::IdleImages, !report.release.idle_images.is_empty()),
    ];
    let flags = flags.into_iter().filter(|(_, is_set)| *is_set).map(|(status, _)| status);
    flags.chain([Status::Sync(report.sync), Status::Health(report.health), Status::Verdict(verdict)]).collect()
}
