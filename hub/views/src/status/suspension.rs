//! Describes suspensions: those set at the hub, which are in `Fleet`, and those set in the cluster, which its spoke
//! reports.

use hub_core::state::{Fleet, Suspension};
use proto_model::suspend::CLUSTER;
use proto_model::{ProblemReason, Report, time};

use super::hold_kind::{Hold, HoldKind, hold_with};
use super::message::{Message, advice};

/// The scope, times, actor and reason are known only for suspensions set at the hub.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SuspensionView {
    /// Whether it was set at the hub, as opposed to in the cluster.
    pub at_hub: bool,
    pub whole_cluster: bool,
    pub since_unix_millis: Option<u64>,
    pub until_unix_millis: Option<u64>,
    pub by: String,
    pub reason: String,
    /// The full description for operators.
    pub message: Message,
}

/// All suspensions that cover a bundle in a cluster.
pub(super) fn of_bundle(
    fleet: &Fleet,
    (cluster, bundle): (&str, &str),
    reported_suspended: bool,
    report: Option<&Report>,
) -> Vec<SuspensionView> {
    let found = fleet.suspension(cluster, bundle);
    let mut all: Vec<SuspensionView> =
        found.map(|(scope, one)| at_hub(cluster, scope, one, reported_suspended)).into_iter().collect();
    let mut problems = report.into_iter().flat_map(|report| &report.problems);
    let local = problems.find(|problem| problem.reason == Some(ProblemReason::SuspendedLocally));
    let message = match local.and_then(|problem| Some(&problem.parts.as_ref()?.detail)) {
        Some(rest) => Message::new(format!("suspended in the cluster until {rest}")).advise(advice(
            "run ",
            "drover-spoke resume",
            " there to end it",
        )),
        None if reported_suspended && all.is_empty() => Message::new("suspended in the cluster").advise(advice(
            "run ",
            "drover-spoke status",
            " there to see until when",
        )),
        None => return all,
    };
    all.push(SuspensionView { message, ..SuspensionView::default() });
    all
}

/// The hold for a suspension of the whole cluster.
pub(super) fn of_cluster(fleet: &Fleet, cluster: &str) -> Option<Hold> {
    let one = fleet.suspensions().get(cluster)?.get(CLUSTER)?;
    Some(hold_of(&at_hub(cluster, CLUSTER, one, true)))
}

pub(super) fn hold_of(one: &SuspensionView) -> Hold {
    Hold {
        until_unix_millis: one.until_unix_millis,
        by: Some(one.by.clone()).filter(|by| !by.is_empty()),
        ..hold_with(HoldKind::Suspended, one.since_unix_millis, one.message.clone())
    }
}

/// `is_confirmed`: the spoke has reported the suspension, or there is no bundle to report it for.
fn at_hub(cluster: &str, scope: &str, one: &Suspension, is_confirmed: bool) -> SuspensionView {
    let whole_cluster = scope == CLUSTER;
    let bundle = if whole_cluster { String::new() } else { format!(" {scope}") };
    let scope_note = if whole_cluster { " (whole cluster)" } else { "" };
    let reason = if one.reason.is_empty() { String::new() } else { format!(": {}", one.reason) };
    let until = time::utc(one.until_unix_millis);
    let caveat = if is_confirmed { "" } else { " (not yet confirmed by the spoke, which corrects drift until then)" };
    SuspensionView {
        at_hub: true,
        whole_cluster,
        since_unix_millis: Some(one.at_unix_millis),
        until_unix_millis: Some(one.until_unix_millis),
        by: one.actor.clone(),
        reason: one.reason.clone(),
        message: Message::new(format!("suspended until {until} by {}{scope_note}{reason}", one.actor)).advise(advice(
            "run ",
            format!("drover resume {cluster}{bundle}"),
            format!(" to end it{caveat}"),
        )),
    }
}
