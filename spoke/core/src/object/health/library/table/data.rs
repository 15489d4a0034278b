//! Rules for CloudNativePG and Strimzi.

use super::super::cloud_native_pg::FAILED_PHASES;
use super::super::custom;
use super::super::rule::{FailureCondition, Phase, Rule, StatusSignal};
use super::{ANY, Row, must_be_true, with_rule, without_status};

const APPLIED: Rule = Rule { custom: Some(custom::applied), ..Rule::NONE };

pub(super) const CLOUD_NATIVE_PG: &[Row] = &[
    with_rule(
        "postgresql.cnpg.io",
        &["Cluster"],
        &Rule {
            paused: &[
                StatusSignal::Annotation("cnpg.io/reconciliationLoop", "disabled"),
                StatusSignal::Condition("cnpg.io/hibernation"),
                StatusSignal::Fenced,
            ],
            phase: Some(Phase {
                pointer: "/status/phase",
                healthy: &["Cluster in healthy state"],
                degraded: FAILED_PHASES,
                messages: &["/status/phaseReason"],
            }),
            required: &[
                must_be_true("Ready").or_progressing().if_present(),
                must_be_true("cnpg.io/hibernation").or_progressing().if_present(),
            ],
            routine: &[StatusSignal::Is("/status/phase", "Creating a new replica")],
            ..Rule::NONE
        },
    ),
    with_rule(
        "postgresql.cnpg.io",
        &["Backup"],
        &Rule {
            phase: Some(Phase {
                pointer: "/status/phase",
                healthy: &["completed"],
                degraded: &["failed", "walArchivingFailing"],
                messages: &["/status/error"],
            }),
            routine: &[
                StatusSignal::Is("/status/phase", "pending"),
                StatusSignal::Is("/status/phase", "started"),
                StatusSignal::Is("/status/phase", "running"),
            ],
            ..Rule::NONE
        },
    ),
    without_status("postgresql.cnpg.io", &["ScheduledBackup", "ImageCatalog", "ClusterImageCatalog"]),
    with_rule("postgresql.cnpg.io", &["Pooler"], &Rule { custom: Some(custom::pooler), ..Rule::NONE }),
    with_rule("postgresql.cnpg.io", &["Database", "Publication", "Subscription"], &APPLIED),
    without_status("barmancloud.cnpg.io", &["ObjectStore"]),
];

const STRIMZI_PAUSED: &[StatusSignal] = &[
    StatusSignal::Annotation("strimzi.io/pause-reconciliation", "true"),
    StatusSignal::Condition("ReconciliationPaused"),
];
const STRIMZI_FAILURES: &[FailureCondition] = &[FailureCondition { name: "NotReady", unless: &["Creating"] }];

pub(super) const STRIMZI: &[Row] = &[
    with_rule(
        "kafka.strimzi.io",
        &["KafkaNodePool"],
        &Rule {
            paused: STRIMZI_PAUSED,
            failures: STRIMZI_FAILURES,
            progressing: &["NotReady"],
            required: &[must_be_true("Ready").if_present()],
            ..Rule::NONE
        },
    ),
    // A proposal waits for manual approval, and a stopped rebalance was stopped on purpose.
    with_rule(
        "kafka.strimzi.io",
        &["KafkaRebalance"],
        &Rule {
            paused: &[
                StatusSignal::Annotation("strimzi.io/pause-reconciliation", "true"),
                StatusSignal::Condition("ReconciliationPaused"),
                StatusSignal::Condition("ProposalReady"),
                StatusSignal::Condition("Stopped"),
            ],
            routine: &[StatusSignal::Condition("Rebalancing")],
            failures: STRIMZI_FAILURES,
            progressing: &["NotReady"],
            required: &[must_be_true("Ready")],
            ..Rule::NONE
        },
    ),
    with_rule(
        "kafka.strimzi.io",
        ANY,
        &Rule {
            paused: STRIMZI_PAUSED,
            failures: STRIMZI_FAILURES,
            progressing: &["NotReady"],
            required: &[must_be_true("Ready")],
            ..Rule::NONE
        },
    ),
    with_rule("core.strimzi.io", &["StrimziPodSet"], &Rule { custom: Some(custom::pod_set), ..Rule::NONE }),
];
