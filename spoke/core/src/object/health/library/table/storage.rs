//! Rules for Rook, Elastic Cloud on Kubernetes and CSI volume snapshots.

use super::super::custom;
use super::super::rule::{Phase, Rest, Rule};
use super::{Row, by, silent};

const CEPH: Rule = Rule {
    phase: Some(Phase {
        at: "/status/phase",
        healthy: &["Ready", "Connected"],
        degraded: &["Failure", "Failed", "ReconcileFailed"],
        why: &["/status/message"],
    }),
    ..Rule::NONE
};

pub(super) const ROOK: &[Row] = &[
    by("ceph.rook.io", &["CephCluster"], &Rule { by_hand: Some(custom::ceph_cluster), ..CEPH }),
    by("ceph.rook.io", &["CephBlockPool", "CephFilesystem", "CephObjectStore", "CephObjectStoreUser"], &CEPH),
];

const COLOUR: Phase = Phase { at: "/status/health", healthy: &["green"], degraded: &["red"], why: &[] };
const STACK: Rule =
    Rule { rest: &[Rest::Annotation("eck.k8s.elastic.co/managed", "false")], phase: Some(COLOUR), ..Rule::NONE };

pub(super) const ELASTIC: &[Row] = &[
    by(
        "elasticsearch.k8s.elastic.co",
        &["Elasticsearch"],
        &Rule {
            // A single-node cluster stays yellow: its replica shards have no second node.
            phase: Some(Phase { healthy: &["green", "yellow"], ..COLOUR }),
            by_hand: Some(custom::elasticsearch),
            ..STACK
        },
    ),
    by("kibana.k8s.elastic.co", &["Kibana"], &STACK),
    by("apm.k8s.elastic.co", &["ApmServer"], &STACK),
    by("beat.k8s.elastic.co", &["Beat"], &STACK),
    by("agent.k8s.elastic.co", &["Agent"], &STACK),
];

pub(super) const SNAPSHOTS: &[Row] = &[
    by(
        "snapshot.storage.k8s.io",
        &["VolumeSnapshot", "VolumeSnapshotContent"],
        &Rule { by_hand: Some(custom::volume_snapshot), ..Rule::NONE },
    ),
    silent("snapshot.storage.k8s.io", &["VolumeSnapshotClass"]),
];
