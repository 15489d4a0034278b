//! Rules for Cluster API, the Prometheus operator, KEDA, External Secrets and Sealed Secrets.

use super::super::rule::{Phase, Rule, StatusSignal};
use super::super::{custom, upgrades};
use super::{ANY, READY, Row, degraded_if, must_be_true, with_rule, without_status};

/// Cluster API objects are paused by a field or an annotation, and report it in a condition.
const PAUSED: &[StatusSignal] = &[
    StatusSignal::Flag("/spec/paused"),
    StatusSignal::Annotation("cluster.x-k8s.io/paused", ""),
    StatusSignal::Condition("Paused"),
];

const AVAILABLE: &[StatusSignal] = &[StatusSignal::Condition("Available")];
const HAS_MACHINES: &[StatusSignal] = &[StatusSignal::Positive("/status/readyReplicas")];

pub(super) const CLUSTER_API: &[Row] = &[
    with_rule(
        "cluster.x-k8s.io",
        &["Cluster"],
        &Rule {
            paused: PAUSED,
            // Ready up to v1beta1, Available since v1beta2.
            required: &[
                must_be_true("Ready").by_severity().if_present(),
                must_be_true("Available").or_progressing().if_present(),
                must_be_true("TopologyReconciled").or_progressing().if_present(),
            ],
            phase: Some(Phase {
                pointer: "/status/phase",
                healthy: &["Provisioned"],
                degraded: &["Failed", "Unknown"],
                messages: &["/status/failureMessage", "/status/failureReason"],
            }),
            finishing: &["RollingOut", "Updating"],
            routine: AVAILABLE,
            ..Rule::NONE
        },
    ),
    with_rule(
        "cluster.x-k8s.io",
        &["Machine"],
        &Rule {
            paused: PAUSED,
            phase: Some(Phase {
                pointer: "/status/phase",
                healthy: &["Running"],
                degraded: &["Failed"],
                messages: &["/status/failureMessage", "/status/failureReason"],
            }),
            required: &[
                must_be_true("Ready").by_severity().if_present(),
                must_be_true("Available").or_progressing().if_present(),
            ],
            ..Rule::NONE
        },
    ),
    with_rule(
        "cluster.x-k8s.io",
        &["MachineDeployment"],
        &Rule {
            paused: PAUSED,
            phase: Some(Phase {
                pointer: "/status/phase",
                healthy: &["Running"],
                degraded: &["Failed"],
                messages: &["/status/failureMessage", "/status/failureReason"],
            }),
            custom: Some(custom::machines),
            routine: HAS_MACHINES,
            finishing: &["RollingOut"],
            ..Rule::NONE
        },
    ),
    with_rule(
        "cluster.x-k8s.io",
        &["MachineSet"],
        &Rule { paused: PAUSED, custom: Some(custom::machines), routine: HAS_MACHINES, ..Rule::NONE },
    ),
    with_rule(
        "cluster.x-k8s.io",
        &["MachinePool"],
        &Rule {
            custom: Some(upgrades::machine_pool),
            routine: HAS_MACHINES,
            paused: PAUSED,
            phase: Some(Phase {
                pointer: "/status/phase",
                healthy: &["Running", "Scaling"],
                degraded: &["Failed", "Unknown"],
                messages: &["/status/failureMessage", "/status/failureReason"],
            }),
            ..Rule::NONE
        },
    ),
    with_rule(
        "cluster.x-k8s.io",
        &["MachineHealthCheck"],
        &Rule { paused: PAUSED, custom: Some(custom::machine_health_check), ..Rule::NONE },
    ),
    with_rule(
        "cluster.x-k8s.io",
        &["ClusterClass"],
        &Rule {
            required: &[must_be_true("VariablesReady").if_present(), must_be_true("VariablesReconciled").if_present()],
            ..Rule::NONE
        },
    ),
    with_rule(
        "controlplane.cluster.x-k8s.io",
        &["KubeadmControlPlane"],
        &Rule {
            paused: PAUSED,
            required: &[
                must_be_true("Ready").by_severity().if_present(),
                must_be_true("Available").or_progressing().if_present(),
                // It stays Available while a minority of its members is down.
                must_be_true("EtcdClusterHealthy").or_progressing().if_present(),
                must_be_true("ControlPlaneComponentsHealthy").or_progressing().if_present(),
            ],
            custom: Some(upgrades::kubeadm_control_plane),
            routine: AVAILABLE,
            finishing: &["RollingOut"],
            ..Rule::NONE
        },
    ),
    with_rule(
        "bootstrap.cluster.x-k8s.io",
        &["KubeadmConfig"],
        &Rule { paused: PAUSED, required: &[must_be_true("Ready").by_severity()], ..Rule::NONE },
    ),
    with_rule(
        "addons.cluster.x-k8s.io",
        &["ClusterResourceSet"],
        &Rule { paused: PAUSED, required: &[must_be_true("ResourcesApplied").if_present()], ..Rule::NONE },
    ),
    without_status("controlplane.cluster.x-k8s.io", &["KubeadmControlPlaneTemplate"]),
    without_status("bootstrap.cluster.x-k8s.io", &["KubeadmConfigTemplate"]),
];

pub(super) const PROMETHEUS: &[Row] = &[
    with_rule(
        "monitoring.coreos.com",
        &["Prometheus", "PrometheusAgent", "Alertmanager", "ThanosRuler"],
        &Rule {
            paused: &[StatusSignal::Flag("/spec/paused")],
            required: &[
                must_be_true("Reconciled").if_present(),
                must_be_true("Available").unless(&["SomePodsNotReady"]),
            ],
            routine: &[StatusSignal::Reason("Available", "SomePodsNotReady")],
            ..Rule::NONE
        },
    ),
    without_status(
        "monitoring.coreos.com",
        &["ServiceMonitor", "PodMonitor", "PrometheusRule", "Probe", "ScrapeConfig", "AlertmanagerConfig"],
    ),
];

const SCALER_PAUSED: &[StatusSignal] = &[
    StatusSignal::Annotation("autoscaling.keda.sh/paused", "true"),
    StatusSignal::Annotation("autoscaling.keda.sh/paused-replicas", ""),
    StatusSignal::Condition("Paused"),
];

pub(super) const KEDA: &[Row] = &[
    with_rule(
        "keda.sh",
        &["ScaledObject", "ScaledJob"],
        &Rule {
            paused: SCALER_PAUSED,
            failures: &[degraded_if("Fallback")],
            required: &[must_be_true("Ready").unless(&["HPAMetricsUnavailable"])],
            routine: &[StatusSignal::Reason("Ready", "HPAMetricsUnavailable")],
            ..Rule::NONE
        },
    ),
    without_status("keda.sh", &["TriggerAuthentication", "ClusterTriggerAuthentication"]),
    with_rule("http.keda.sh", &["HTTPScaledObject"], &READY),
];

pub(super) const EXTERNAL_SECRETS: &[Row] = &[
    with_rule("external-secrets.io", &["ExternalSecret", "SecretStore", "ClusterSecretStore", "PushSecret"], &READY),
    with_rule(
        "external-secrets.io",
        &["ClusterExternalSecret", "ClusterPushSecret"],
        &Rule { custom: Some(custom::cluster_secret), ..Rule::NONE },
    ),
    without_status("generators.external-secrets.io", ANY),
];

pub(super) const SEALED_SECRETS: &[Row] =
    &[with_rule("bitnami.com", &["SealedSecret"], &Rule { required: &[must_be_true("Synced")], ..Rule::NONE })];
