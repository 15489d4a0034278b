//! Shows a [trial](crate::ledger::trial) in its bundle's report.

use proto_model::report::abridge_message;
use proto_model::time::format_duration;
use proto_model::{Health, ObjectProblem, ProblemReason, Report, Sync};

use super::report::cap;
use crate::ledger::Ledger;
use crate::ledger::trial::{Fallback, Trial};

/// Turns a report on what runs into one on the hub's assignment. That is never Applied while it may be undone, because the hub
/// would start the next wave and forget the deletions that lead to it.
pub(crate) fn amend(ledger: &Ledger, report: &mut Report) {
    let Some(trial) = ledger.trials.get(&report.bundle) else { return };
    let is_ready = report.is_passing();
    if report.sync == Sync::Applied {
        report.sync = Sync::Applying;
    }
    let problem = if let Some((reverted, message)) = trial.reverted.as_ref().zip(failure(trial)) {
        (report.variant, report.variables) = (Some(reverted.assigned.variant), reverted.assigned.variables.digest());
        // The health of the earlier content says nothing about the assigned one.
        (report.sync, report.health) = (Sync::Failed, Health::Unknown);
        report.release = Default::default();
        let message = message + &other_suspect(trial, &report.bundle).unwrap_or_default();
        ObjectProblem::new(None, true, abridge_message(&message)).with_reason(ProblemReason::CutOff)
    } else if is_ready {
        let message = "waiting to confirm the change with a new connection to the hub (revertIfCutOff)";
        ObjectProblem::new(None, false, message.into()).with_reason(ProblemReason::Unconfirmed)
    } else {
        return;
    };
    let (problems, more) = cap(std::iter::once(problem).chain(std::mem::take(&mut report.problems)).collect());
    (report.problems, report.problems_more) = (problems, report.problems_more + more);
}

/// A reader may lack access to other sources, so it does not name their bundles.
fn other_suspect(trial: &Trial, bundle: &str) -> Option<String> {
    let other = trial.concurrent.as_deref()?;
    let name = if other.split('/').next() == bundle.split('/').next() { other } else { "another bundle" };
    Some(format!("; a change of {name} was unconfirmed at the same time, and may be the cause instead"))
}

/// Describes a trial that has failed.
pub(crate) fn failure(trial: &Trial) -> Option<String> {
    let cause = &trial.reverted.as_ref().filter(|_| trial.has_failed())?.cause;
    let outcome = match trial.fallback {
        Fallback::Previous(_) => "reverted the change",
        Fallback::Uninstall => "gave up the installation",
        Fallback::Stop => "has no earlier release to revert to",
    };
    let time = format_duration(trial.terms.after_secs);
    Some(format!(
        "was cut off from the hub for {time} and {outcome} ({cause}); push a fix or run `drover rollout retry`"
    ))
}
