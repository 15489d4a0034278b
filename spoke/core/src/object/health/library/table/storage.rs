//! Rules for Rook, Elastic Cloud on Kubernetes and CSI volume snapshots.

use super::super::custom;
use super::super::rule::{Phase, Rule, StatusSignal};
use super::{Row, with_rule, without_status};

const CEPH: Rule = Rule {
    phase: Some(Phase {
        pointer: "/status/phase",
        healthy: &["Ready", "Connected"],
        degraded: &["Failure", "Failed", "ReconcileFailed"],
        messages: &["/status/message"],
    }),
    ..Rule::NONE
};

pub(super) const ROOK: &[Row] = &[
    with_rule(
        "ceph.rook.io",
        &["CephCluster"],
        &Rule {
            custom: Some(custom::ceph_cluster),
            routine: &[
                StatusSignal::Is("/status/ceph/health", "HEALTH_OK"),
                StatusSignal::Is("/status/ceph/health", "HEALTH_WARN"),
            ],
            ..CEPH
        },
    ),
    with_rule("ceph.rook.io", &["CephBlockPool", "CephFilesystem", "CephObjectStore", "CephObjectStoreUser"], &CEPH),
];

const COLOUR: Phase = Phase { pointer: "/status/health", healthy: &["green"], degraded: &["red"], messages: &[] };
const STACK: Rule = Rule {
    paused: &[StatusSignal::Annotation("eck.k8s.elastic.co/managed", "false")],
    phase: Some(COLOUR),
    ..Rule::NONE
};

pub(super) const ELASTIC: &[Row] = &[
    with_rule(
        "elasticsearch.k8s.elastic.co",
        &["Elasticsearch"],
        &Rule {
            // A single-node cluster stays yellow: its replica shards have no second node.
            phase: Some(Phase { healthy: &["green", "yellow"], ..COLOUR }),
            custom: Some(custom::elasticsearch),
            routine: &[StatusSignal::Is("/status/health", "green"), StatusSignal::Is("/status/health", "yellow")],
            ..STACK
        },
    ),
    with_rule("kibana.k8s.elastic.co", &["Kibana"], &STACK),
    with_rule("apm.k8s.elastic.co", &["ApmServer"], &STACK),
    with_rule("beat.k8s.elastic.co", &["Beat"], &STACK),
    with_rule("agent.k8s.elastic.co", &["Agent"], &STACK),
];

pub(super) const SNAPSHOTS: &[Row] = &[
    with_rule(
        "snapshot.storage.k8s.io",
        &["VolumeSnapshot", "VolumeSnapshotContent"],
        &Rule { custom: Some(custom::volume_snapshot), ..Rule::NONE },
    ),
    without_status("snapshot.storage.k8s.io", &["VolumeSnapshotClass"]),
];
