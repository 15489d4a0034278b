//! The ledger record of a bundle's current release: what it changed, and how the cluster was before it.
//!
//! It decides no deletion, so an unreadable record counts as missing. Older spokes ignore it.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::stored::is_default;
use proto_model::verdict::Rollback;
use proto_model::{Digest, Identity, ProblemReason};
use serde::{Deserialize, Serialize};

const VERSION: u32 = 1;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Release {
    /// See [`release_id`](proto_model::verdict::release_id).
    pub id: Digest,
    pub rollback: Option<Rollback>,
    /// Nothing is applied until the state before the release has been recorded.
    pub needs_baseline: bool,
    /// Its verdict has been `Passing`.
    pub has_passed: bool,
    /// The hook Jobs and Pods that have run since the last proven release, oldest first. A rollback adds none.
    #[serde(default, skip_serializing_if = "is_default")]
    pub hooks_run: Vec<Identity>,
    /// The last proven release has a rollback hook.
    #[serde(default, skip_serializing_if = "is_default")]
    pub can_revert_hooks: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub foreign_services: Vec<ForeignService>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub open_ports: Vec<OpenPorts>,
    /// The CronJob or resource of another bundle whose Jobs the API server has refused since the last proven release.
    #[serde(default, skip_serializing_if = "is_default")]
    pub blocked: Option<Identity>,
    /// The namespaces in which the unproven releases have removed something that Pods need in order to be admitted.
    #[serde(default, skip_serializing_if = "is_default")]
    pub admission_removals: BTreeSet<String>,
    /// The workloads whose containers were exiting before the unproven releases that watch this bundle.
    #[serde(default, skip_serializing_if = "is_default")]
    pub were_restarting: BTreeSet<Identity>,
    /// Set if the bundle has Helm hooks.
    #[serde(default, skip_serializing_if = "is_default")]
    pub helm_release: Option<HelmRelease>,
    /// That has replaced another release of the bundle, and has not been Healthy yet.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_installing: bool,
}

/// The identity that Helm would give a chart's installation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HelmRelease {
    pub namespace: Option<String>,
    /// `None` if the objects do not show it.
    pub name: Option<String>,
}

/// Another bundle's Service that had ready endpoints, and that selected a workload which the release changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForeignService {
    pub identity: Identity,
    /// Digest of its selector and ports.
    pub routing: Digest,
    pub served_ports: BTreeSet<String>,
}

/// The ports of a Service that accepted a connection before the release.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenPorts {
    pub service: Identity,
    pub names: BTreeSet<String>,
}

/// One object before the release, and what the release did to it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Baseline {
    /// By this release, or by an unfinished one before it.
    #[serde(skip_serializing_if = "is_default")]
    pub is_changed: bool,
    /// The API server refused to roll it back.
    #[serde(skip_serializing_if = "is_default")]
    pub is_unreverted: bool,
    /// The fields that its last apply stored with other values, for a message.
    #[serde(skip_serializing_if = "is_default")]
    pub overridden: Option<Box<str>>,
    /// Set if it was broken.
    #[serde(skip_serializing_if = "is_default")]
    pub symptom: Option<Box<Symptom>>,
    #[serde(skip_serializing_if = "is_default")]
    pub workload: Option<Box<WorkloadBefore>>,
    /// For a Service that had ready endpoints, the names of their ports.
    #[serde(skip_serializing_if = "is_default")]
    pub served_ports: Option<BTreeSet<String>>,
    /// For such a Service, where those ports led.
    #[serde(skip_serializing_if = "is_default")]
    pub port_targets: Option<Box<PortTargets>>,
    /// It is new, and the release removes a workload that worked.
    #[serde(skip_serializing_if = "is_default")]
    pub is_successor: bool,
    /// A Rollout or Canary controlled a part of it at its last apply.
    #[serde(skip_serializing_if = "is_default")]
    pub is_delegated: bool,
    /// A rollback has found it paused by hand, and has yet to resume it.
    #[serde(skip_serializing_if = "is_default")]
    pub must_resume: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub job_failure: Option<Box<JobFailure>>,
    #[serde(skip_serializing_if = "is_default")]
    pub cron_job: Option<Box<CronJobRuns>>,
    /// The workloads behind a custom resource.
    #[serde(skip_serializing_if = "is_default")]
    pub owned: Vec<(Identity, Self)>,
    #[serde(skip_serializing_if = "is_default")]
    pub unchecked: Option<Box<Unchecked>>,
    /// The desired state that a dry-run has rejected. A transient error in a later one does not lift that.
    #[serde(skip_serializing_if = "is_default")]
    pub rejected: Option<Box<Digest>>,
}

/// Where one port of a Service leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortTarget {
    pub number: u16,
    /// A selected Pod template declares or probes that number.
    pub is_known: bool,
}

/// By the name of the Service's port.
pub type PortTargets = BTreeMap<String, PortTarget>;

/// Why the workloads behind a resource have not all tried its change. It outlasts the rollout, for a note.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Unchecked {
    /// These kinds may not be read.
    Forbidden(BTreeSet<String>),
    TooMany,
    /// It had workloads before the release, and has none.
    NoneLeft,
}

/// Why a Job or hook Pod has failed. It is decided once, because the failure outlasts its cause.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobFailure {
    Own,
    /// This bundle was down.
    Dependency(String),
}

/// The Jobs of a changed CronJob or custom resource.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CronJobRuns {
    /// Only Jobs that were created later count, in Unix seconds by the cluster's clock. `None` until they are read.
    pub counted_after: Option<u64>,
    /// The last Job before the release had failed.
    pub was_failing: bool,
    /// A Job that counts has finished.
    pub has_run: bool,
    /// The newest Job that a resource's operator has deleted.
    #[serde(default, skip_serializing_if = "is_default")]
    pub last_deleted: Option<FinishedJob>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinishedJob {
    pub name: String,
    /// In Unix seconds.
    pub created_at: u64,
    pub failure: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkloadBefore {
    /// Identifies the object and its Pod template.
    pub subject: Digest,
    pub placement: Digest,
    /// Those of the last template that had Pods.
    pub images: BTreeSet<String>,
    pub had_pods: bool,
    /// 0 if unknown.
    #[serde(default, skip_serializing_if = "is_default")]
    pub replicas: i64,
    /// Set if its containers exited with 0 by design: the shortest of those runs.
    #[serde(default, skip_serializing_if = "is_default")]
    pub planned_run_secs: Option<u64>,
}

/// The way in which an object is broken.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Symptom {
    pub reason: Option<ProblemReason>,
    /// Digest of the exit code and its container or, without a reason, of the message.
    pub detail: Option<Digest>,
    /// Some of its Pods work.
    pub is_partial: bool,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleaseRecord {
    version: u32,
    pub release: Release,
    pub objects: Vec<(Identity, Baseline)>,
}

impl ReleaseRecord {
    #[must_use]
    pub fn new(release: Release, objects: Vec<(Identity, Baseline)>) -> Self {
        Self { version: VERSION, release, objects }
    }

    #[must_use]
    pub fn key(bundle: &str) -> String {
        format!("release/{bundle}")
    }

    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        // Serializing plain structs to memory cannot fail.
        serde_json::to_vec(self).unwrap_or_default()
    }

    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        serde_json::from_slice(bytes).ok().filter(|record: &Self| record.version == VERSION)
    }
}
