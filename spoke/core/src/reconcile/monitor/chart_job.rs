//! Reads the Job that installs a k3s HelmChart. The chart's own status is the same while that Job runs and after it has
//! succeeded. The Job is polled until it is complete, and again when the chart changes.

use proto_model::report::truncate_message;
use proto_model::time::parse_unix_secs;
use proto_model::{GroupKind, Health, Identity};
use serde_json::Value as Json;

use super::Monitor;
use crate::limits;
use crate::object::health::signal::{ChartRevision, Signal};
use crate::object::health::{self, Assessment, Checks};
use crate::port::{Live, Op, Outcome, Reason};
use crate::reconcile::object_state::Judgement;
use crate::reconcile::request::{Request, into_failure};

const UNREAD: &str = "is waiting for the result of its install Job";

#[derive(Debug)]
pub(in crate::reconcile) struct ChartJob {
    revision: ChartRevision,
    result: Assessment,
    /// When to read the Job. `None` while a read is in flight or once it is complete.
    due_at: Option<u64>,
}

impl<'a> Judgement<'a> {
    /// `None` for any other kind, and for a chart whose own status shows a problem.
    fn chart_revision(self) -> Option<ChartRevision> {
        let live = self.object.live().filter(|live| live.assessment.health == Health::Healthy)?;
        if let Signal::HelmChart(revision) = live.signal.as_deref()? { Some(*revision) } else { None }
    }

    /// The health of a HelmChart, by its Job.
    pub(in crate::reconcile) fn chart_health(self) -> Option<(Health, &'a str)> {
        let revision = self.chart_revision()?;
        let job = self.object.readiness.chart_job.as_ref().filter(|job| job.revision == revision);
        Some(job.map_or((Health::Progressing, UNREAD), |job| (job.result.health, job.result.message.as_str())))
    }
}

impl Monitor<'_> {
    pub(in crate::reconcile) fn check_chart_jobs(&mut self) {
        let bundle = &mut *self.bundle;
        let mut due = Vec::new();
        for (identity, object) in bundle.objects.iter_mut().filter(|(_, object)| object.target.is_some()) {
            let revision = object.judged().chart_revision();
            object.readiness.chart_job.take_if(|job| Some(job.revision) != revision);
            let Some(revision) = revision else { continue };
            let unread = || Box::new(ChartJob { revision, result: Assessment::progressing(UNREAD), due_at: Some(0) });
            match object.readiness.chart_job.get_or_insert_with(unread).due_at {
                Some(at) if at > self.now => bundle.timer.wake_at(at),
                Some(_) => due.push((identity.clone(), revision)),
                None => {}
            }
        }
        for (identity, revision) in due {
            if !self.admit() {
                return;
            }
            if let Some(job) = self.chart_job(&identity, revision) {
                job.due_at = None;
            }
            let op = Op::Get { identity: job_of(&identity), version: "v1".into() };
            let request = Request::ChartJob { bundle: self.name.to_owned(), identity, revision };
            self.send(request, op);
        }
    }

    pub(in crate::reconcile) fn on_chart_job(
        &mut self,
        identity: &Identity,
        revision: ChartRevision,
        outcome: Outcome,
    ) {
        let name = job_of(identity);
        let found = match outcome {
            Outcome::Got(Some(Live { object: Some(body), deleting: false, .. })) => {
                assess(&name.kind, &body, revision, self.env.cx.time().unix_millis / 1_000)
            }
            Outcome::Got(_) => Assessment::progressing("has not been created yet"),
            // An account that may only manage charts has nothing but their status to go by.
            Outcome::Failed(failure) if failure.reason == Reason::Forbidden => Assessment::healthy(),
            other => Assessment::progressing(format!("cannot be read: {}", into_failure(other).message)),
        };
        let next_read = self.now + limits::UNWATCHED_MILLIS_MIN;
        let Some(job) = self.chart_job(identity, revision) else { return };
        if found.health == Health::Healthy {
            job.result = found;
        } else {
            job.result =
                Assessment { message: truncate_message(&format!("{name}: {}", found.message)).into(), ..found };
            job.due_at = Some(next_read);
        }
    }

    fn chart_job(&mut self, identity: &Identity, revision: ChartRevision) -> Option<&mut ChartJob> {
        self.object_mut(identity)?.readiness.chart_job.as_deref_mut().filter(|job| job.revision == revision)
    }
}

fn job_of(chart: &Identity) -> Identity {
    let name = format!("helm-install-{}", chart.name);
    Identity { kind: GroupKind::of("batch/v1", "Job"), namespace: chart.namespace.clone(), name }
}

fn assess(kind: &GroupKind, job: &Json, revision: ChartRevision, now_unix_secs: u64) -> Assessment {
    let created = job["metadata"]["creationTimestamp"].as_str().and_then(parse_unix_secs);
    let may_be_replaced = revision.applied_unix_secs.is_some_and(|applied| {
        created < Some(applied) && now_unix_secs.abs_diff(applied) < limits::CHART_JOB_WAIT_SECS
    });
    if may_be_replaced {
        return Assessment::progressing("is older than the last change of the chart");
    }
    let found = health::assess(kind, job, &Checks::default());
    // The controller creates its Jobs suspended.
    if found.health == Health::Healthy && found.finished.is_none() {
        Assessment::progressing("has not started yet")
    } else {
        found
    }
}
