//! Rules for the Operator Lifecycle Manager, and OpenShift's Routes and DeploymentConfigs.

use super::super::custom;
use super::super::rule::{Parts, Phase, Rule, StatusSignal};
use super::{Row, degraded_if, must_be_true, with_rule};

const INSTALL: Phase = Phase {
    pointer: "/status/phase",
    healthy: &["Succeeded", "Complete"],
    degraded: &["Failed"],
    messages: &["/status/message"],
};

pub(super) const OLM: &[Row] = &[
    with_rule(
        "operators.coreos.com",
        &["Subscription"],
        &Rule {
            failures: &[
                degraded_if("ResolutionFailed"),
                degraded_if("InstallPlanFailed"),
                degraded_if("BundleUnpackFailed"),
            ],
            custom: Some(custom::olm_subscription),
            ..Rule::NONE
        },
    ),
    with_rule(
        "operators.coreos.com",
        &["ClusterServiceVersion", "InstallPlan"],
        &Rule { phase: Some(INSTALL), ..Rule::NONE },
    ),
    with_rule(
        "operators.coreos.com",
        &["CatalogSource"],
        &Rule {
            phase: Some(Phase {
                pointer: "/status/connectionState/lastObservedState",
                healthy: &["READY", "IDLE"],
                degraded: &["TRANSIENT_FAILURE"],
                messages: &["/status/message"],
            }),
            // A catalog is polled by replacing its Pod.
            routine: &[StatusSignal::Is("/status/connectionState/lastObservedState", "CONNECTING")],
            ..Rule::NONE
        },
    ),
];

pub(super) const DEPLOYMENT_CONFIGS: &[Row] = &[with_rule(
    "apps.openshift.io",
    &["DeploymentConfig"],
    &Rule {
        paused: &[StatusSignal::Flag("/spec/paused")],
        custom: Some(custom::deployment_config),
        routine: &[StatusSignal::Positive("/status/availableReplicas")],
        ..Rule::NONE
    },
)];

pub(super) const ROUTES: &[Row] = &[with_rule(
    "route.openshift.io",
    &["Route"],
    &Rule {
        parts: Some(Parts {
            list: "/status/ingress",
            noun: "router",
            name: &["/routerName"],
            failures: &[],
            required: &[must_be_true("Admitted")],
            must_exist: true,
        }),
        ..Rule::NONE
    },
)];
