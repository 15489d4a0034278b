//! Answers the deprecated reads of `Control`, by translating the messages of `StatusService`.

use proto_wire::control::get_request::What;
use proto_wire::{control, millis, status};
use tonic::Status;

use crate::api::auth::Caller;
use crate::api::invalid::invalid_field;
use crate::api::status::details::{Views, convert};
use crate::api::status::names::lenient_bundles;

pub(super) fn status(views: &Views, caller: &Caller, request: &control::StatusRequest) -> control::StatusResponse {
    let (bundles, unknown_bundles) = lenient_bundles(caller, &request.bundles);
    let new = views.status(caller, (!request.clusters.is_empty()).then_some(&request.clusters[..]), &bundles);
    let is_listed = |name: &String| new.clusters.iter().any(|cluster| cluster.name == *name);
    control::StatusResponse {
        applied_index: new.applied_index,
        unknown_clusters: request.clusters.iter().filter(|name| !is_listed(name)).cloned().collect(),
        unknown_bundles,
        sources: each(new.sources, source),
        clusters: each(new.clusters, cluster),
        recovery: new.recovery.map(recovery),
    }
}

pub(super) fn explain(
    views: &Views,
    caller: &Caller,
    request: &control::ExplainRequest,
) -> Result<control::ExplainResponse, Status> {
    let (name, bundle) = (request.cluster.clone(), request.bundle.clone());
    let new = views.cluster(caller, &status::GetClusterRequest { cluster: name, bundle, include_variables: true })?;
    Ok(control::ExplainResponse {
        applied_index: new.applied_index,
        cluster: new.cluster.map(cluster),
        variables: each(new.variables, variable),
        notes: each(new.notes, defect),
    })
}

pub(super) fn get(
    views: &Views,
    caller: &Caller,
    request: &control::GetRequest,
) -> Result<control::GetResponse, Status> {
    let mut response = control::GetResponse { applied_index: caller.state.index, ..Default::default() };
    match &request.what {
        Some(What::Clusters(_)) => response.clusters = each(views.status(caller, None, &[]).clusters, cluster),
        Some(What::Bundles(_)) => {
            response.bundles = each(views.bundles(caller, <_>::default(), <_>::default()), bundle)
        }
        Some(What::Sources(_)) => response.sources = each(views.sources(caller), source),
        Some(What::Tokens(_)) => response.tokens = each(convert::join_tokens(caller.state.fleet()), token),
        Some(What::Audit(_)) => response.audit = each(convert::audit_log(caller.state.fleet()), audit),
        Some(What::Replicas(_)) => response.replicas = each(views.replicas(caller), replica),
        Some(What::Rollouts(only)) => response.rollouts = each(views.rollouts(caller, &only.bundles), rollout),
        None => {
            let kinds = "clusters, bundles, sources, tokens, audit or replicas";
            return Err(invalid_field("what", format!("a resource type is required: {kinds}")));
        }
    }
    Ok(response)
}

fn each<T, U>(items: Vec<T>, convert: fn(T) -> U) -> Vec<U> {
    items.into_iter().map(convert).collect()
}

fn recovery(new: status::Recovery) -> control::Recovery {
    control::Recovery {
        since_unix_millis: millis(new.start_time),
        state_unix_millis: millis(new.state_time),
        uncounted: new.unreported_clusters.into(),
    }
}

fn source(new: status::SourceDetails) -> control::Source {
    control::Source {
        source: new.name,
        commit: new.commit,
        defects: each(new.defects, defect),
        url: new.url,
        r#ref: new.r#ref,
        path: new.path,
        error: new.error,
        rewind_commit: new.rewind_commit,
        defects_more: new.defects_omitted.into(),
        fetched_unix_millis: millis(new.fetch_time),
    }
}

fn defect(new: status::Defect) -> control::Defect {
    control::Defect {
        file: new.file,
        line: new.line,
        message: new.message,
        bundle: new.bundle,
        note: new.note,
        reason: new.reason,
    }
}

fn cluster(new: status::ClusterDetails) -> control::Cluster {
    control::Cluster {
        backend: new.backend().name().into(),
        cluster: new.name,
        connected: new.connected,
        generation: new.generation,
        bundles: each(new.deployments, deployment),
        labels: new.labels,
        hold: new.hold.map(|hold| hold.message).unwrap_or_default(),
        seen_unix_millis: millis(new.last_seen_time),
        version: new.spoke_version,
        declared: new.declared,
        revoked: new.revoked,
        incarnation: new.incarnation,
        sent_delta_bytes: new.sent_delta_bytes,
        acked_generation: new.acked_generation,
        leaving: new.leaving,
    }
}

fn deployment(new: status::DeploymentDetails) -> control::Bundle {
    control::Bundle {
        sync: new.sync().name().into(),
        health: new.health().name().into(),
        bundle: new.bundle,
        commit: new.newest_commit,
        change_commit: new.change_commit,
        variant: new.variant,
        goal_variant: new.goal_variant,
        drifted: new.drifted,
        suspended: new.suspended,
        suspensions: each(new.suspensions, suspension),
        hold: new.hold.map(hold),
        objects: new.objects.into(),
        since_unix_millis: millis(new.change_time),
        problems: each(new.problems, problem),
        problems_more: new.problems_omitted.into(),
    }
}

fn suspension(new: status::Suspension) -> control::Suspension {
    control::Suspension {
        at_hub: new.at_hub,
        whole_cluster: new.whole_cluster,
        until_unix_millis: millis(new.end_time),
        by: new.actor,
        reason: new.reason,
        message: new.message,
    }
}

fn problem(new: status::Problem) -> control::Problem {
    control::Problem { object: new.object, r#final: new.r#final, message: new.message, reason: new.reason }
}

fn hold(new: status::Hold) -> control::Hold {
    control::Hold {
        kind: new.kind().name(),
        message: new.message,
        since_unix_millis: millis(new.start_time),
        until_unix_millis: millis(new.end_time),
        objects: new.objects,
        objects_total: new.objects_total.into(),
        by: new.actor,
        wave: new.wave,
        behind: new.blocking_wave,
        slots: new.max_concurrent.into(),
        bundle: new.bundle,
    }
}

fn variable(new: status::VariableOrigin) -> control::VariableOrigin {
    control::VariableOrigin {
        bundle: new.bundle,
        name: new.name,
        value: new.value,
        origin: new.origin,
        file: new.file,
        line: new.line,
        missing: new.missing,
        overridden: each(new.overridden, overridden),
        assigned_value: new.assigned_value,
    }
}

fn overridden(new: status::VariableValue) -> control::VariableValue {
    control::VariableValue { value: new.value, origin: new.origin, file: new.file, line: new.line }
}

fn bundle(new: status::BundleDetails) -> control::BundleSummary {
    control::BundleSummary {
        bundle: new.name,
        commit: new.newest_commit,
        change_commit: new.change_commit,
        clusters: new.clusters,
        current: new.up_to_date,
        applied: new.applied,
        healthy: new.healthy,
        held: new.held,
        failed: new.failed,
        path: new.path,
        held_digest: new.deletions_digest,
    }
}

fn token(new: status::JoinToken) -> control::Token {
    control::Token {
        id: new.id,
        names: new.names,
        labels: new.labels,
        uses_left: new.uses_left,
        expires_unix_millis: millis(new.expire_time),
        used: new.used,
    }
}

fn audit(new: status::AuditRecord) -> control::Audit {
    control::Audit {
        unix_millis: millis(new.time),
        who: new.actor,
        what: new.action,
        message: new.message,
        why: new.reason,
    }
}

fn replica(new: status::Replica) -> control::Replica {
    control::Replica {
        replica: new.id,
        address: new.address,
        peer_address: new.peer_address,
        votes: new.voter,
        leads: new.leader,
        answers: new.reachable,
        applied_index: new.applied_index,
        clusters: new.clusters.into(),
    }
}

fn rollout(new: status::RolloutDetails) -> control::Rollout {
    control::Rollout {
        state: new.phase().name().into(),
        bundle: new.bundle,
        number: new.number,
        release: new.release,
        commit: new.commit,
        goal: new.goal,
        said: new.stopped_by.map(said),
        failed_wave: new.failed_wave,
        back: new.is_rollback,
        next: new.has_queued,
        pinned: new.pinned,
        pinned_by: new.pinned_by.map(said),
        expedited: new.expedited_by.map(said),
        impaired: new.impaired,
        clusters: new.clusters.into(),
        well: new.healthy_clusters.into(),
        waves: each(new.waves, wave),
        past: each(new.history, past_rollout),
        record: new.record.map(past_rollout),
        moved: new.updated_clusters.into(),
        continues: new.continues_on_failure,
        ended_unix_millis: millis(new.end_time),
        not_rolled_back: each(new.not_rolled_back, not_rolled_back),
        not_rolled_back_more: new.not_rolled_back_omitted.into(),
    }
}

fn wave(new: status::Wave) -> control::Wave {
    control::Wave {
        state: new.state().deprecated_name().into(),
        title: new.title,
        wave: new.index,
        soaks_millis: new.soak_remaining_millis,
        slots: new.max_concurrent.into(),
        clusters: new.clusters.into(),
        well: new.healthy.into(),
        under_way: new.updating.into(),
        failed: new.failed.into(),
        silent: new.offline.into(),
        shut: new.awaiting_window.into(),
        held: new.held.into(),
        began_unix_millis: millis(new.start_time),
        approved: new.approved_by.map(said),
        troubles: each(new.issues, trouble),
        troubles_more: new.issues_omitted.into(),
        metric_gate: new.metric_gate,
    }
}

fn past_rollout(new: status::PastRollout) -> control::PastRollout {
    control::PastRollout {
        state: new.phase().name().into(),
        number: new.number,
        release: new.release,
        commit: new.commit,
        revision: new.revision,
        back: new.is_rollback,
        said: new.stopped_by.or(new.requested_by).map(said),
        ended_unix_millis: millis(new.end_time),
        waves: each(new.waves, past_wave),
        moved: new.updated_clusters.into(),
        failed: each(new.failed, trouble),
        failed_more: new.failed_omitted.into(),
        not_rolled_back: new.not_rolled_back.into(),
    }
}

fn past_wave(new: status::PastWave) -> control::PastWave {
    control::PastWave {
        title: new.title,
        began_unix_millis: millis(new.start_time),
        ended_unix_millis: millis(new.end_time),
        approved: new.approved_by.map(said),
    }
}

fn not_rolled_back(new: status::NotRolledBack) -> control::NotRolledBack {
    control::NotRolledBack { cluster: new.cluster, reason: new.reason, message: new.message }
}

fn trouble(new: status::ClusterIssue) -> control::Trouble {
    control::Trouble { cluster: new.cluster, failed: new.failed, message: new.message, awaited: new.awaited }
}

fn said(new: status::Attribution) -> control::Said {
    control::Said { who: new.actor, why: new.reason }
}
