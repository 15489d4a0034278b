//! Converts between the status index's types and protobuf messages.

use std::collections::{BTreeMap, BTreeSet};

use hub_core::access::Scope;
use hub_views::status::index::{
    Attribute, BundleAssessment, ClusterRow, ConnectionState, Counts, Deployment, ErrorCount, FieldGroup, Filter, Hint,
    Kind, Order, ScopedIndex, StatusIndex,
};
use hub_views::status::{ClusterAssessment, Hold, HoldKind, Message, Severity};
use proto_model::ansible::Backend;
use proto_model::printable::truncate;
use proto_model::{Health, Sync};
use proto_wire::{status as wire, timestamp};
use tonic::Status;

use super::{live_fields, names};
use crate::api::invalid::invalid_field;
use crate::limits;
use crate::status::SourceSummary;

/// Defines the conversions between an enum and its protobuf form, whose variants have the same names.
macro_rules! convert_enum {
    ($to:ident, $own:ident, $wire:ident: $($variant:ident)+) => {
        pub(super) fn $to(value: $own) -> wire::$wire {
            match value { $($own::$variant => wire::$wire::$variant),+ }
        }
    };
    ($to:ident, $from:ident, $own:ident, $wire:ident: $($variant:ident)+ $(; $($retired:ident)+)?) => {
        convert_enum!($to, $own, $wire: $($variant)+);

        fn $from(value: wire::$wire) -> Option<$own> {
            match value { $(wire::$wire::$variant => Some($own::$variant),)+ wire::$wire::Unspecified $($(| wire::$wire::$retired)+)? => None }
        }
    };
}
pub(super) use convert_enum;

convert_enum!(health, health_from, Health, Health: Healthy Progressing Degraded Unknown);
convert_enum!(sync, sync_from, Sync, SyncState: Pending Applying Applied Waiting Failed Removing);
convert_enum!(connection, connection_from, ConnectionState, Connection: Connected Offline NotJoined Unknown);
convert_enum!(severity, Severity, Severity: Degraded Unknown Progressing Behind Settled);
convert_enum!(hold_kind, hold_kind_from, HoldKind, HoldKind:
    Guard Dependency Offline DeclarationRemoved DuplicateIdentity SpokeTooOld Refused Revoked Owner Suspended Leaving
    Defect Recovery Wave Slot Approval Window Skipped Failed Paused Aborted Pinned WrongBackend ClusterValue
    Promotion Images Rendering NoEvidence ForbiddenPolicy Neighbour
    Frozen Observing; Impaired ProofLapsed);

pub(super) fn kind(kind: Kind) -> wire::ResourceKind {
    match kind {
        Kind::Cluster => wire::ResourceKind::Cluster,
        Kind::Deployment => wire::ResourceKind::BundleDeployment,
        Kind::Rollout => wire::ResourceKind::Rollout,
        Kind::Source => wire::ResourceKind::Source,
        Kind::Stage => wire::ResourceKind::Stage,
    }
}

pub(super) fn kinds(values: &[i32]) -> Result<BTreeSet<Kind>, Status> {
    let all = [Kind::Cluster, Kind::Deployment, Kind::Rollout, Kind::Source, Kind::Stage];
    enum_values("kinds", values, |value: wire::ResourceKind| all.into_iter().find(|one| kind(*one) == value))
}

fn enum_values<W: TryFrom<i32>, T: Ord>(
    field: &str,
    values: &[i32],
    convert: impl Fn(W) -> Option<T>,
) -> Result<BTreeSet<T>, Status> {
    let invalid = |value: i32| {
        invalid_field(
            field,
            format!("{field} has the unspecified or unknown value {value}; leave the list empty to select all"),
        )
    };
    values.iter().map(|value| W::try_from(*value).ok().and_then(&convert).ok_or_else(|| invalid(*value))).collect()
}

/// Checks a filter and resolves its names.
pub(super) fn filter(
    index: &StatusIndex,
    scope: Option<Scope>,
    filter: Option<wire::Filter>,
) -> Result<Filter, Status> {
    let scoped = scope.as_ref().map(|scope| index.within(scope));
    let visible = scoped.as_ref().map(ScopedIndex::visible);
    let filter = filter.unwrap_or_default();
    let selector = names::selector(&filter.selector)?;
    filter.clusters.iter().try_for_each(|name| names::check_cluster(index.fleet(), visible, name))?;
    filter.bundles.iter().try_for_each(|name| names::require("bundle", name))?;
    let bundles: BTreeSet<&String> = filter.bundles.iter().collect();
    let bundles = bundles.into_iter().map(|name| {
        scoped.as_ref().map_or_else(|| index.resolve_bundle(name), |one| one.resolve_bundle(name)).map(str::to_owned)
    });
    let retired = [wire::HoldKind::Impaired, wire::HoldKind::ProofLapsed].map(i32::from);
    let holds = Vec::from_iter(filter.holds.iter().copied().filter(|kind| !retired.contains(kind)));
    let checked = Filter {
        selector,
        bundles: bundles.collect::<Result<_, _>>().map_err(names::to_status)?,
        health: enum_values("filter.health", &filter.health, health_from)?,
        sync: enum_values("filter.sync", &filter.sync, sync_from)?,
        connection: enum_values("filter.connection", &filter.connection, connection_from)?,
        holds: enum_values("filter.holds", &holds, hold_kind_from)?,
        has_only_retired_holds: holds.is_empty() && !filter.holds.is_empty(),
        unhealthy: filter.unhealthy,
        behind: filter.behind,
        suspended: filter.suspended,
        scope,
        clusters: filter.clusters.into_iter().collect(),
        fields: Vec::new(),
        has_fields: filter.has_fields,
    };
    live_fields::add_conditions(index, checked, &filter.fields)
}

pub(super) fn count(number: u64) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

pub(super) fn counts(counts: &Counts) -> wire::Counts {
    fn of<K: Ord>(counts: &BTreeMap<K, u64>, key: K) -> u32 {
        counts.get(&key).copied().map_or(0, count)
    }
    let holds =
        counts.holds.iter().map(|(kind, n)| wire::HoldCount { kind: hold_kind(*kind).into(), deployments: count(*n) });
    let commits = counts
        .commits
        .iter()
        .map(|(commit, n)| wire::CommitCount { commit: commit.to_string(), deployments: count(*n) });
    wire::Counts {
        clusters: count(counts.clusters),
        unhealthy_clusters: count(counts.unhealthy_clusters),
        connection: Some(wire::ConnectionCounts {
            connected: of(&counts.connection, ConnectionState::Connected),
            offline: of(&counts.connection, ConnectionState::Offline),
            not_joined: of(&counts.connection, ConnectionState::NotJoined),
            unknown: of(&counts.connection, ConnectionState::Unknown),
        }),
        deployments: count(counts.deployments),
        health: Some(wire::HealthCounts {
            healthy: of(&counts.health, Health::Healthy),
            progressing: of(&counts.health, Health::Progressing),
            degraded: of(&counts.health, Health::Degraded),
            unknown: of(&counts.health, Health::Unknown),
        }),
        sync: Some(wire::SyncCounts {
            pending: of(&counts.sync, Sync::Pending),
            applying: of(&counts.sync, Sync::Applying),
            applied: of(&counts.sync, Sync::Applied),
            waiting: of(&counts.sync, Sync::Waiting),
            failed: of(&counts.sync, Sync::Failed),
            removing: of(&counts.sync, Sync::Removing),
        }),
        drifted: count(counts.drifted),
        up_to_date: count(counts.up_to_date),
        holds: holds.collect(),
        commits: commits.collect(),
    }
}

pub(super) fn field_group(group: &FieldGroup<'_>) -> wire::Group {
    wire::Group {
        name: group.value.unwrap_or_default().to_owned(),
        counts: Some(counts(&group.counts)),
        no_value: group.value.is_none(),
        stale_deployments: count(group.stale_deployments),
    }
}

pub(super) fn error(error: &ErrorCount<'_>, hint: Option<Hint<'_>>) -> wire::ErrorCount {
    wire::ErrorCount {
        bundle: error.bundle.to_owned(),
        message: error.message.clone().into(),
        cause: error.message.cause().into(),
        clusters: count(error.clusters),
        example_clusters: error.example_clusters.iter().copied().map(str::to_owned).collect(),
        reason: error.reason.map(|reason| reason.to_string()).unwrap_or_default(),
        hint: hint.map(error_hint),
    }
}

fn error_hint(hint: Hint<'_>) -> wire::ErrorHint {
    let counts = wire::ErrorHint {
        message: hint.to_string(),
        failing: count(hint.matching.failing),
        clusters: count(hint.matching.clusters),
        other_failing: count(hint.others.failing),
        other_clusters: count(hint.others.clusters),
        waiting: count(hint.waiting),
        ..Default::default()
    };
    match hint.attribute {
        Attribute::Label { key, value } => wire::ErrorHint { label: key.into(), value: value.into(), ..counts },
        Attribute::Release { bundle, commit } => {
            wire::ErrorHint { bundle: bundle.into(), commit: commit.into(), ..counts }
        }
    }
}

pub(super) fn source(source: SourceSummary) -> wire::Source {
    let error = truncate(source.error.unwrap_or_default(), limits::DEFECT_BYTES_MAX);
    wire::Source { name: source.name, commit: source.commit, defects: count(source.defects), error }
}

pub(super) fn backend(backend: Backend) -> wire::Backend {
    match backend {
        Backend::Kubernetes => wire::Backend::Kubernetes,
        Backend::Ansible => wire::Backend::Ansible,
    }
}

pub(super) fn hold(hold: &Hold) -> wire::Hold {
    wire::Hold {
        kind: hold_kind(hold.kind).into(),
        message: String::from(&*hold.message),
        start_time: hold.since_unix_millis.and_then(timestamp),
        end_time: hold.until_unix_millis.and_then(timestamp),
        actor: hold.by.clone().unwrap_or_default(),
        wave: hold.wave.clone().unwrap_or_default(),
        blocking_wave: hold.blocking_wave.clone().unwrap_or_default(),
        max_concurrent: hold.slots.map_or(0, count),
        bundle: hold.bundle.clone().unwrap_or_default(),
        objects_total: count(hold.objects_total),
        objects: hold.objects.clone(),
    }
}

pub(super) fn cluster(row: &ClusterRow) -> wire::Cluster {
    wire::Cluster {
        name: row.name.to_string(),
        labels: row.labels.clone(),
        facts: row.facts().clone(),
        connection: connection(row.connection).into(),
        health: health(row.assessment.severity.health()).into(),
        hold: row.hold.as_deref().map(hold),
        deployments: row.assessment.deployments,
        unhealthy_deployments: row.assessment.unhealthy_deployments,
        message: row.assessment.problem.clone(),
        assessment: Some(cluster_assessment(&row.assessment, row.connection)),
        spoke_version: row.spoke_version.clone(),
        last_seen_time: timestamp(row.last_seen_unix_millis),
        backend: backend(row.backend).into(),
    }
}

pub(super) fn deployment(cluster: &str, bundle: &str, row: &Deployment) -> wire::BundleDeployment {
    wire::BundleDeployment {
        cluster: cluster.to_owned(),
        bundle: bundle.to_owned(),
        sync: sync(row.sync).into(),
        health: health(row.health).into(),
        commit: row.commit.as_deref().unwrap_or_default().to_owned(),
        up_to_date: row.is_up_to_date,
        drifted: row.drifted,
        suspended: row.suspended,
        hold: row.hold.as_deref().map(hold),
        problem: row.problem.as_ref().map(|problem| problem.message.clone()).unwrap_or_default(),
        problem_reason: row.problem.as_ref().and_then(|problem| Some(problem.reason?.to_string())).unwrap_or_default(),
        objects: row.objects.into(),
        assessment: Some(deployment_assessment(row, row.headline().as_deref())),
        change_time: timestamp(row.changed_unix_millis),
        fields: row.fields().iter().map(live_fields::to_wire).collect(),
    }
}

pub(super) fn deployment_assessment(deployment: &Deployment, message: Option<&Message>) -> wire::DeploymentAssessment {
    wire::DeploymentAssessment { severity: severity(deployment.severity()).into(), headline: message.map(headline) }
}

pub(super) fn cluster_assessment(assessment: &ClusterAssessment, state: ConnectionState) -> wire::ClusterAssessment {
    wire::ClusterAssessment {
        severity: severity(assessment.severity).into(),
        headline: assessment.headline.as_deref().map(headline),
        bundle: assessment.bundle.clone(),
        connection: connection(state).into(),
        health: health(assessment.severity.health()).into(),
    }
}

pub(super) fn bundle_assessment(assessment: BundleAssessment) -> wire::BundleAssessment {
    wire::BundleAssessment {
        severity: severity(assessment.severity).into(),
        headline: assessment.headline.as_ref().map(headline),
        cluster: assessment.cluster,
        health: health(assessment.severity.health()).into(),
    }
}

pub(super) fn headline(message: &Message) -> wire::Headline {
    wire::Headline {
        text: String::from(&**message),
        cause: message.cause().into(),
        place: message.place().into(),
        details: message.details().into(),
        command: message.command().into(),
    }
}

pub(super) fn order(value: i32) -> Result<Order, Status> {
    match wire::Order::try_from(value) {
        Ok(wire::Order::Unspecified) => Ok(Order::WorstFirst),
        Ok(wire::Order::Name) => Ok(Order::Name),
        Err(_) => Err(invalid_field(
            "order_by",
            format!("order_by has the unknown value {value}; use ORDER_NAME, or omit it"),
        )),
    }
}
