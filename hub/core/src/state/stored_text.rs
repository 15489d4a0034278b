//! The strings that [`Fleet::apply`] stores besides [`results`](super::results), and the functions that read them back.
//!
//! **Do not reword these.** They are replicated state. Replicas compare state digests and stop the minority, so a replica
//! that replays its log with other text would be stopped. New wording needs all replicas to restart at once, and the old
//! wording must still be read. The same holds for [`time::utc`], [`time::format_duration`], [`Digest::short`], [`waves::title`]
//! and `counted`. Refusals are not stored and may change freely.

use hub_delivery::Delivery;
use hub_desired::waves::{self, WaveGroup};
use hub_releases::facts::{Cause, Number};
use proto_model::plural::counted;
use proto_model::suspend::CLUSTER;
use proto_model::{Digest, time};

use super::holds::freezes::next_freeze_name;
use super::{Fleet, template};
use crate::state::command::{
    AccessAction, BulkSuspension, CaAction, FreezeAction, OperatorAction, ProvisionToken, RolloutAction, Subject,
    SubjectKind,
};

/// The author of audit lines that no operator caused.
pub const HUB: &str = "drover-hub";
pub(super) const BACKUP_STARTED: &str = "the backup follows";

pub(super) fn audit_line(fleet: &Fleet, action: &OperatorAction) -> String {
    let text = describe_action(action);
    if let OperatorAction::Freeze(FreezeAction::Start { .. }) = action {
        return format!("{text}, as freeze {}", next_freeze_name(fleet.revision()));
    }
    let OperatorAction::Rollout { bundle, goal, action } = action else { return text };
    let details = match action {
        RolloutAction::RollBack { to } => to.as_ref().and_then(|to| rollback_line(fleet.delivery(), bundle, to)),
        RolloutAction::Unpin | RolloutAction::Hotfix { .. } => None,
        _ => rollout_details(fleet.delivery(), bundle, *goal, action).map(|details| format!("{text}: {details}")),
    };
    details.unwrap_or(text)
}

fn rollback_line(delivery: &Delivery, bundle: &str, to: &str) -> Option<String> {
    let base = delivery.find_release(bundle, to).ok()?;
    let target = release_name(delivery, bundle, base);
    Some(match delivery.pin(bundle).is_some_and(|pin| pin.cause == Cause::Person { base }) {
        true => format!("changed nothing: {bundle} was already pinned to {target}"),
        false => format!("rolled {bundle} back to {target}"),
    })
}

/// The number, release and wave of the rollout that an action is about.
fn rollout_details(delivery: &Delivery, name: &str, goal: Option<Digest>, action: &RolloutAction) -> Option<String> {
    let bundle = delivery.named(name)?;
    let home = bundle.spec.home?;
    let number = match (goal, action) {
        (Some(goal), _) => delivery.release_at(name, &goal.to_string()).ok()?,
        (None, RolloutAction::Approve { commit: Some(commit), .. }) => delivery.release_at(name, commit).ok()?,
        (None, _) => delivery.arrived(name)?,
    };
    let (release, record) =
        (delivery.rules.applications.find(home.app)?.releases.find(number)?, delivery.records.get(&home.app)?);
    let (rollout, notes) = (record.rollout(home.stage, number)?, record.releases.get(&number)?);
    let title = match action {
        RolloutAction::Approve { wave: Some(wave), .. } => {
            Some(waves::title(&notes.of_stage(home.stage)?.policy, &WaveGroup { wave: *wave, group: String::new() }))
        }
        _ => rollout.waves.last().filter(|_| !release.has_finished(home.stage)).map(|wave| wave.title.clone()),
    };
    let at = title.map(|title| format!(", {title}")).unwrap_or_default();
    Some(format!("number {}, release {}{at}", rollout.number, bundle.release_digest(release.content).short()))
}

/// A stored audit line in its wording for clients. The second column may change.
#[must_use]
pub fn audit_message(stored: &str) -> String {
    const WORDING: [(&str, &str); 8] = [
        ("{action}: number {number}, release {release}", "{action} (rollout {number}, release {release})"),
        (
            "approved wave {position} of the rollout of {bundle}: number {number}, release {release}, {wave}",
            "approved \"{wave}\" in rollout {number} of {bundle} (release {release})",
        ),
        ("{action} to release {release} of commit {commit}", "{action} to commit {commit} (release {release})"),
        ("made {kind} token {rest}", "created {kind} token {rest}"),
        ("let cluster {name} leave", "started removing cluster {name}"),
        ("let cluster {name} leave, and its objects be deleted", "started removing cluster {name} and its objects"),
        ("let {bundle} follow Git again", "unpinned {bundle}"),
        ("let the hub go on after its recovery", "resumed the hub after recovery"),
    ];
    let rows = WORDING.into_iter().map(|(stored, wording)| ((), stored, wording));
    template::translate(rows, stored).map_or_else(|| stored.into(), |((), message)| message)
}

pub(crate) fn describe_action(action: &OperatorAction) -> String {
    match action {
        OperatorAction::CreateToken(token) => {
            format!("made join token {} for {}", token.id, token.names.join(", "))
        }
        OperatorAction::RevokeToken(id) => format!("revoked join token {id}"),
        OperatorAction::RemoveCluster(cluster) => format!("removed cluster {cluster}"),
        OperatorAction::Leave { cluster, deletes_objects: false } => format!("let cluster {cluster} leave"),
        OperatorAction::CreateReplicaToken { id, .. } => format!("made replica token {id}"),
        OperatorAction::RemoveReplica(id) => format!("removed replica {id:016x} of the hub"),
        OperatorAction::Leave { cluster, deletes_objects: true } => {
            format!("let cluster {cluster} leave, and its objects be deleted")
        }
        OperatorAction::Suspend { cluster, bundle, duration_millis } => {
            format!(
                "suspended {} for {}",
                target(cluster, bundle.as_deref()),
                time::format_duration(duration_millis / 1_000)
            )
        }
        OperatorAction::BulkSuspension(bulk) => {
            let target = format!("{} matching {}", bulk_target(bulk), bulk.selector);
            match bulk.duration_millis {
                Some(millis) => format!("suspended {target} for {}", time::format_duration(millis / 1_000)),
                None => format!("resumed {target}"),
            }
        }
        OperatorAction::Access(action) => access_action(action),
        OperatorAction::Ca(action) => ca_action(action),
        OperatorAction::Freeze(action) => freeze_action(action),
        OperatorAction::Backup => "took a backup of the hub".into(),
        OperatorAction::ReadLog { cluster, bundle, pod, container } => match pod.as_str() {
            "" => format!("opened the log of {bundle} in cluster {cluster}: last {container} run"),
            _ => format!("opened the log of {bundle} in cluster {cluster}: Pod {pod}, container {container}"),
        },
        OperatorAction::ResumeHub => "let the hub go on after its recovery".into(),
        OperatorAction::Resume { cluster, bundle } => format!("resumed {}", target(cluster, bundle.as_deref())),
        OperatorAction::ReplaceCluster(cluster) => format!("replaced cluster {cluster}"),
        OperatorAction::RevokeCluster(cluster) => format!("revoked cluster {cluster}"),
        OperatorAction::ApproveRewind { source, commit } => {
            format!("approved the rewind of {source} to {commit}")
        }
        OperatorAction::Rollout { bundle, action: kind, .. } => rollout_action(kind, bundle),
        OperatorAction::ApproveDeletions { bundle, .. } => format!("approved deletions of {bundle}"),
    }
}

fn rollout_action(action: &RolloutAction, bundle: &str) -> String {
    let rollout = format!("the rollout of {bundle}");
    match action {
        RolloutAction::Pause => format!("paused {rollout}"),
        RolloutAction::Resume => format!("resumed {rollout}"),
        RolloutAction::Approve { wave: Some(wave), .. } => {
            format!("approved wave {} of {rollout}", u64::from(*wave) + 1)
        }
        RolloutAction::Approve { commit: Some(commit), .. } => format!("approved commit {commit} for {bundle}"),
        RolloutAction::Approve { .. } => format!("approved {rollout}"),
        RolloutAction::Retry { cluster: None } => format!("retried {rollout}"),
        RolloutAction::Retry { cluster: Some(cluster) } => format!("retried {cluster} in {rollout}"),
        RolloutAction::Skip { cluster } => format!("skipped {cluster} in {rollout}"),
        RolloutAction::Abort => format!("aborted {rollout}"),
        RolloutAction::Supersede => format!("superseded {rollout}"),
        RolloutAction::Expedite => format!("expedited {rollout}"),
        RolloutAction::RollBack { .. } => format!("rolled {bundle} back"),
        RolloutAction::Hotfix { commit } => format!("started commit {commit} in {bundle} as a hotfix"),
        RolloutAction::Unpin => format!("let {bundle} follow Git again"),
    }
}

fn freeze_action(action: &FreezeAction) -> String {
    match action {
        FreezeAction::Start { spec, duration_millis } => {
            let (selector, duration) = (spec.selector.to_string(), time::format_duration(duration_millis / 1_000));
            let matching = if selector.is_empty() { selector } else { format!(" matching {selector}") };
            let except: String = spec.except_bundles.iter().flat_map(|name| [", except ", name.as_str()]).collect();
            format!("froze all clusters{matching} for {duration}{except}")
        }
        FreezeAction::End { names } => format!("ended freeze {}", names.join(", ")),
        FreezeAction::Expedite { bundle, .. } => format!("expedited {bundle} through a freeze"),
    }
}

pub(super) fn freeze_changed(name: &str, is_active: bool) -> String {
    format!("freeze {name} {}", if is_active { "started" } else { "ended" })
}

fn access_action(action: &AccessAction) -> String {
    match action {
        AccessAction::Issue { id, subject, role, ttl_secs } => {
            let role = role.map_or_else(|| "no role of its own".into(), |role| format!("role {role}"));
            format!("created {subject} ({id}) with {role}, valid for {}", time::format_duration(*ttl_secs))
        }
        AccessAction::Revoke { subject, id: Some(id) } => format!("revoked {subject} ({id})"),
        AccessAction::Revoke { subject, id: None } => format!("revoked {subject}"),
    }
}

fn ca_action(action: &CaAction) -> String {
    match action {
        CaAction::Start { overlap_secs, .. } => {
            format!("started a CA rotation with an overlap of {}", time::format_duration(*overlap_secs))
        }
        CaAction::Extend { overlap_secs } => {
            format!("extended the CA overlap to {} from now", time::format_duration(*overlap_secs))
        }
        CaAction::Finish { force: false } => "finished the CA rotation".into(),
        CaAction::Finish { force: true } => "finished the CA rotation with --force".into(),
        CaAction::MoveOperator(operator) => operator_moved(&operator.subject, &operator.id),
    }
}

/// A cluster as the author of an audit line. An operator's name has no colon.
pub(crate) fn cluster_actor(cluster: &str) -> String {
    format!("cluster:{cluster}")
}

pub(crate) fn provision_token_created(command: &ProvisionToken) -> String {
    let ProvisionToken { token, origin } = command;
    let labels: Vec<String> = token.labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
    let (id, names, labels) = (&token.id, token.names.join(", "), labels.join(","));
    format!("created join token {id} for {names} (Cluster API object {}) with labels {labels}", origin.object)
}

pub(super) fn ca_rotation_started(ends_unix_millis: u64) -> String {
    format!("created a new CA; the old one is trusted until {}", time::utc(ends_unix_millis))
}

pub(super) fn ca_overlap_extended(ends_unix_millis: u64) -> String {
    format!("the old CA is trusted until {}", time::utc(ends_unix_millis))
}

pub(super) fn ca_overlap_ended(cut_off: usize) -> String {
    match cut_off {
        0 => "ended the CA overlap".into(),
        1 => "ended the CA overlap; 1 cluster must join again".into(),
        _ => format!("ended the CA overlap; {cut_off} clusters must join again"),
    }
}

pub(super) fn operator_moved(subject: &Subject, id: &str) -> String {
    format!("moved {subject} ({id}) to the new CA")
}

pub(super) fn credential_issued(subject: &Subject, expires_unix_millis: u64) -> String {
    format!("created {subject}, valid until {}", time::utc(expires_unix_millis))
}

pub(super) fn credentials_revoked(subject: &Subject, id: Option<&String>, recorded: usize) -> String {
    match (id, subject.kind) {
        (Some(id), _) => format!("revoked {subject} ({id}) and its sessions"),
        (None, SubjectKind::Token) => format!("revoked {subject} and its sessions"),
        (None, SubjectKind::User | SubjectKind::Workload) => {
            format!("ended the sessions of {subject}, who can sign in again")
        }
        (None, SubjectKind::Operator) => {
            format!("revoked all certificates and sessions issued to {subject} until now ({recorded} recorded)")
        }
    }
}

/// Follows [`credentials_revoked`].
pub(crate) fn approvals_discarded(bundles: &[String]) -> String {
    const NAMED_MAX: usize = 20;
    let (named, others) = bundles.split_at(bundles.len().min(NAMED_MAX));
    let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    if named.is_empty() { String::new() } else { format!("; discarded their approvals of {}{more}", named.join(", ")) }
}

fn target(cluster: &str, bundle: Option<&str>) -> String {
    bundle.map_or_else(|| format!("cluster {cluster}"), |bundle| format!("{bundle} in cluster {cluster}"))
}

pub(super) fn bulk_target(bulk: &BulkSuspension) -> String {
    scope_name(&counted(bulk.clusters.0.len(), "cluster"), bulk.bundle.as_deref().unwrap_or(CLUSTER))
}

pub(super) fn clock_set_back(from_unix_millis: u64) -> String {
    format!("set the log's time back from {}", time::utc(from_unix_millis))
}

pub(crate) fn cluster_left(name: &str) -> String {
    format!("cluster {name} has left the fleet")
}

pub(super) fn hub_recovered(state_unix_millis: u64) -> String {
    format!("recovered from the state of {}", time::utc(state_unix_millis))
}

pub(super) fn replica_joined(replica: u64, token: &str) -> String {
    format!("replica {replica:016x} joined the hub with token {token}")
}

pub(super) fn source_moved(source: &str, head: &str) -> String {
    format!("{source} is read from another place: its head {head} is forgotten")
}

pub(super) fn scope_name(cluster: &str, scope: &str) -> String {
    if scope == CLUSTER { cluster.to_owned() } else { format!("{scope} in {cluster}") }
}

pub(crate) fn suspension_expired(cluster: &str, scope: &str) -> String {
    format!("the suspension of {} is over", scope_name(cluster, scope))
}

pub(super) fn suspension(cluster: &str, scope: &str, until_unix_millis: u64) -> String {
    format!("{} until {}", scope_name(cluster, scope), time::utc(until_unix_millis))
}

/// `None` is the content that the clusters brought along.
pub(crate) fn release_name(delivery: &Delivery, name: &str, release: Option<Number>) -> String {
    let described = release.zip(delivery.named(name)).and_then(|(number, bundle)| {
        let app = bundle.spec.home?.app;
        let release = delivery.rules.applications.find(app)?.releases.find(number)?;
        let commit = &delivery.notes(app, release.version())?.commit;
        Some(format!("release {} of commit {commit}", bundle.release_digest(release.content).short()))
    });
    described.unwrap_or_else(|| "the content that the hub found in its clusters".into())
}

/// In the result of a metric gate, these precede what the metrics server said: its error, or the labels of a series.
pub(crate) const GATE_ERROR: &str = " has no data: ";
pub(crate) const GATE_SERIES: &str = " for ";

/// Whether the message continues after `prefix` with text from a metrics server, which can name any cluster.
pub(crate) fn precedes_metrics_quote(prefix: &str) -> bool {
    prefix.ends_with(GATE_ERROR) || prefix.strip_suffix('{').is_some_and(|before| before.ends_with(GATE_SERIES))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn audit_lines_explain_their_numbers() {
        for (stored, message) in [
            (
                "approved wave 2 of the rollout of main/pos: number 3, release 3f311d3f156f, canary",
                "approved \"canary\" in rollout 3 of main/pos (release 3f311d3f156f)",
            ),
            (
                "paused the rollout of main/pos: number 3, release 3f311d3f156f, rest, eu",
                "paused the rollout of main/pos (rollout 3, release 3f311d3f156f, rest, eu)",
            ),
            ("made join token ab for {kind}-{a,b}", "created join token ab for {kind}-{a,b}"),
            ("revoked cluster a", "revoked cluster a"),
        ] {
            assert_eq!(audit_message(stored), message);
        }
    }
}
