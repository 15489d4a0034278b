//! Converts the views of `hub_views::status` and the fleet's records to the messages of `details.proto`.

use hub_core::access::Visible;
use hub_core::state::Fleet;
use hub_desired::source::catalog::Defect;
use hub_views::status::{self, BundleView, ClusterView};
use proto_model::Digest;
use proto_wire::{status as wire, timestamp};

use crate::api::status::fleet_wire::{
    backend, cluster_assessment, count, deployment_assessment, headline, health, hold, sync,
};
use crate::api::status::rollouts::failing_to_wire;

pub(super) fn recovery(fleet: &Fleet, visible: Option<&Visible>) -> Option<wire::Recovery> {
    fleet.recovery().map(|recovery| wire::Recovery {
        start_time: timestamp(recovery.at_unix_millis),
        state_time: timestamp(recovery.state_unix_millis),
        unreported_clusters: count(
            fleet.unsynced().filter(|name| visible.is_none_or(|one| one.has_cluster(fleet, name))).count() as u64,
        ),
    })
}

pub(super) fn cluster(view: ClusterView, now_millis: u64) -> wire::ClusterDetails {
    let assessment = Some(cluster_assessment(&view.assessment(), view.connection_state));
    let connection = view.connection.unwrap_or_default();
    wire::ClusterDetails {
        name: view.cluster,
        assessment,
        connected: view.connected,
        generation: view.generation,
        deployments: view.bundles.into_iter().map(|bundle| deployment(bundle, now_millis)).collect(),
        facts: view.facts,
        labels: view.labels.into_iter().collect(),
        hold: view.hold.as_ref().map(hold),
        last_seen_time: timestamp(connection.seen_unix_millis),
        spoke_version: connection.version,
        clock_skew_secs: connection.clock_skew_secs,
        declared: view.declared,
        revoked: view.revoked,
        incarnation: view.incarnation,
        sent_delta_bytes: connection.sent_delta_bytes,
        acked_generation: connection.acked_generation,
        leaving: view.leaving,
        backend: backend(view.backend).into(),
    }
}

fn deployment(view: BundleView, now_millis: u64) -> wire::DeploymentDetails {
    let text = |digest: Option<Digest>| digest.map(|one| one.to_string()).unwrap_or_default();
    let assessment = Some(deployment_assessment(&view, view.headline_at(now_millis).as_deref()));
    let row = view.deployment;
    let report = view.report.as_deref();
    let problems = report.into_iter().flat_map(|report| &report.problems);
    wire::DeploymentDetails {
        bundle: view.bundle,
        assessment,
        newest_commit: view.newest_commit.unwrap_or_default(),
        change_commit: row.commit.as_deref().unwrap_or_default().to_owned(),
        variant: text(view.variant),
        sync: sync(row.sync).into(),
        health: health(row.health).into(),
        up_to_date: row.is_up_to_date,
        may_be_rolled_back: view.may_be_rolled_back,
        verdict: report
            .and_then(|report| report.release.verdict)
            .map(|verdict| verdict.to_string())
            .unwrap_or_default(),
        notes: report.iter().flat_map(|report| &report.release.notes).map(ToString::to_string).collect(),
        kept_objects: view.kept_objects,
        failing: view.failing.map(|failing| failing_to_wire(failing, now_millis)),
        drifted: row.drifted,
        suspended: row.suspended,
        hold: row.hold.as_deref().map(hold),
        objects: row.objects.into(),
        change_time: timestamp(row.changed_unix_millis),
        problems: problems
            .map(|problem| wire::Problem {
                object: problem.object.as_ref().map(ToString::to_string).unwrap_or_default(),
                r#final: problem.is_final,
                message: problem.message.clone(),
                headline: Some(headline(&status::problem_headline(problem))),
                reason: problem.reason.map(|reason| reason.to_string()).unwrap_or_default(),
            })
            .collect(),
        problems_omitted: report.map_or(0, |report| count(report.problems_more)),
        goal_variant: text(view.goal_variant),
        suspensions: view.suspensions.into_iter().map(suspension).collect(),
    }
}

fn suspension(view: status::SuspensionView) -> wire::Suspension {
    wire::Suspension {
        at_hub: view.at_hub,
        whole_cluster: view.whole_cluster,
        end_time: view.until_unix_millis.and_then(timestamp),
        actor: view.by,
        reason: view.reason,
        message: view.message.into(),
    }
}

pub(super) fn bundle(view: status::BundleSummary) -> wire::BundleDetails {
    wire::BundleDetails {
        name: view.bundle,
        newest_commit: view.commit,
        change_commit: view.change_commit,
        clusters: count(view.clusters),
        up_to_date: count(view.current),
        applied: count(view.applied),
        healthy: count(view.healthy),
        held: count(view.held),
        failed: count(view.failed),
        deletions_digest: view.held_digest.map(|digest| digest.0.to_vec().into()).unwrap_or_default(),
        path: view.path,
        assessment: None,
    }
}

pub(in crate::api) fn join_tokens(fleet: &Fleet) -> Vec<wire::JoinToken> {
    let tokens = fleet.tokens().values().map(|state| {
        let used = u32::try_from(state.used.len()).unwrap_or(u32::MAX);
        wire::JoinToken {
            id: state.token.id.clone(),
            names: state.token.names.clone(),
            labels: state.token.labels.clone().into_iter().collect(),
            uses_left: if state.revoked { 0 } else { state.token.uses.saturating_sub(used) },
            revoked: state.revoked,
            expire_time: timestamp(state.token.expires_unix_millis),
            used,
        }
    });
    tokens.collect()
}

pub(super) fn defect(defect: Defect) -> wire::Defect {
    let Defect { file, line, message, bundle, note, reason } = defect;
    let reason = reason.map(|reason| reason.to_string()).unwrap_or_default();
    wire::Defect { file, line, message, bundle: bundle.unwrap_or_default(), note, reason }
}

pub(in crate::api) fn audit_log(fleet: &Fleet) -> Vec<wire::AuditRecord> {
    let records = fleet.audit().iter().map(|line| wire::AuditRecord {
        time: timestamp(line.at_unix_millis),
        actor: line.actor.clone(),
        action: line.action.clone(),
        message: hub_core::state::audit_message(&line.action),
        reason: line.reason.clone(),
    });
    records.collect()
}
