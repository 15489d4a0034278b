//! Rules for cert-manager, Argo, Flux and Flagger.

use super::super::rule::{Phase, RequiredCondition, Rule, StatusSignal};
use super::super::{custom, progressive};
use super::{READY, Row, degraded_if, must_be_true, with_rule, without_status};

pub(super) const CERT_MANAGER: &[Row] = &[
    with_rule("cert-manager.io", &["Certificate"], &Rule { custom: Some(custom::certificate), ..Rule::NONE }),
    with_rule(
        "cert-manager.io",
        &["CertificateRequest"],
        &Rule {
            failures: &[degraded_if("Denied"), degraded_if("InvalidRequest")],
            required: &[must_be_true("Ready").unless(&["Pending"])],
            ..Rule::NONE
        },
    ),
    with_rule("cert-manager.io", &["Issuer", "ClusterIssuer"], &READY),
    with_rule(
        "acme.cert-manager.io",
        &["Order", "Challenge"],
        &Rule {
            phase: Some(Phase {
                pointer: "/status/state",
                healthy: &["valid"],
                degraded: &["invalid", "expired", "errored"],
                messages: &["/status/reason"],
            }),
            ..Rule::NONE
        },
    ),
    with_rule("trust.cert-manager.io", &["Bundle"], &Rule { required: &[must_be_true("Synced")], ..Rule::NONE }),
];

/// Argo Rollouts resources that run to completion.
const RUN: Rule = Rule {
    phase: Some(Phase {
        pointer: "/status/phase",
        healthy: &["Successful"],
        degraded: &["Failed", "Error", "Inconclusive"],
        messages: &["/status/message"],
    }),
    ..Rule::NONE
};

pub(super) const ARGO: &[Row] = &[
    with_rule(
        "argoproj.io",
        &["Rollout"],
        &Rule {
            custom: Some(progressive::rollout),
            routine: &[StatusSignal::Positive("/status/availableReplicas")],
            ..Rule::NONE
        },
    ),
    with_rule("argoproj.io", &["AnalysisRun", "Experiment"], &RUN),
    without_status("argoproj.io", &["AnalysisTemplate", "ClusterAnalysisTemplate"]),
    with_rule("argoproj.io", &["Application"], &Rule { custom: Some(custom::application), ..Rule::NONE }),
    with_rule(
        "argoproj.io",
        &["ApplicationSet"],
        &Rule {
            failures: &[degraded_if("ErrorOccurred")],
            progressing: &["RolloutProgressing"],
            required: &[must_be_true("ResourcesUpToDate")],
            ..Rule::NONE
        },
    ),
    without_status("argoproj.io", &["AppProject"]),
    with_rule(
        "argoproj.io",
        &["Workflow"],
        &Rule {
            paused: &[StatusSignal::Flag("/spec/suspend")],
            phase: Some(Phase {
                pointer: "/status/phase",
                healthy: &["Succeeded"],
                degraded: &["Failed", "Error"],
                messages: &["/status/message"],
            }),
            ..Rule::NONE
        },
    ),
    with_rule(
        "argoproj.io",
        &["CronWorkflow"],
        &Rule {
            paused: &[StatusSignal::Flag("/spec/suspend")],
            status_is_optional: true,
            failures: &[degraded_if("SpecError"), degraded_if("SubmissionError")],
            ..Rule::NONE
        },
    ),
    without_status("argoproj.io", &["WorkflowTemplate", "ClusterWorkflowTemplate"]),
];

const FLUX_READY: &[RequiredCondition] =
    &[must_be_true("Ready").unless(&["Progressing", "ProgressingWithRetry", "DependencyNotReady"])];

/// Flux shows this at every interval. After a failure, the reason is another.
const FLUX_INTERVAL: &[StatusSignal] = &[StatusSignal::Reason("Reconciling", "Progressing")];

const FLUX_RULE: Rule = Rule {
    paused: &[
        StatusSignal::Flag("/spec/suspend"),
        StatusSignal::Annotation("fluxcd.controlplane.io/reconcile", "disabled"),
    ],
    failures: &[degraded_if("Stalled")],
    required: FLUX_READY,
    finishing: &["Reconciling"],
    routine: FLUX_INTERVAL,
    ..Rule::NONE
};

pub(super) const FLUX: &[Row] = &[
    with_rule("kustomize.toolkit.fluxcd.io", &["Kustomization"], &FLUX_RULE),
    with_rule("helm.toolkit.fluxcd.io", &["HelmRelease"], &FLUX_RULE),
    // A HelmRepository of type `oci` is only a reference and never gets a status.
    with_rule(
        "source.toolkit.fluxcd.io",
        &["HelmRepository"],
        &Rule {
            paused: &[StatusSignal::Flag("/spec/suspend"), StatusSignal::Is("/spec/type", "oci")],
            failures: &[degraded_if("Stalled")],
            required: FLUX_READY,
            finishing: &["Reconciling"],
            routine: FLUX_INTERVAL,
            ..Rule::NONE
        },
    ),
    with_rule(
        "source.toolkit.fluxcd.io",
        &["GitRepository", "OCIRepository", "HelmChart", "Bucket", "ExternalArtifact"],
        &FLUX_RULE,
    ),
    // For these kinds DependencyNotReady indicates a dangling reference, so it counts as Degraded.
    with_rule(
        "image.toolkit.fluxcd.io",
        &["ImageRepository", "ImagePolicy", "ImageUpdateAutomation"],
        &Rule {
            paused: &[StatusSignal::Flag("/spec/suspend")],
            failures: &[degraded_if("Stalled")],
            required: &[must_be_true("Ready").unless(&["Progressing", "ProgressingWithRetry"])],
            finishing: &["Reconciling"],
            routine: FLUX_INTERVAL,
            ..Rule::NONE
        },
    ),
    with_rule("notification.toolkit.fluxcd.io", &["Receiver"], &FLUX_RULE),
    // Only old versions of these have a status.
    with_rule(
        "notification.toolkit.fluxcd.io",
        &["Alert", "Provider"],
        &Rule {
            paused: &[StatusSignal::Flag("/spec/suspend")],
            status_is_optional: true,
            failures: &[degraded_if("Stalled")],
            required: &[must_be_true("Ready").if_present()],
            ..Rule::NONE
        },
    ),
    with_rule("fluxcd.controlplane.io", &["FluxInstance", "ResourceSet", "ResourceSetInputProvider"], &FLUX_RULE),
];

pub(super) const FLAGGER: &[Row] =
    &[with_rule("flagger.app", &["Canary"], &Rule { custom: Some(progressive::canary), ..Rule::NONE })];
