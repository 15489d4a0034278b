//! Rules for the Operator Lifecycle Manager and OpenShift Routes.

use super::super::custom;
use super::super::rule::{Parts, Phase, Rule};
use super::{Row, bad, by, good};

const INSTALL: Phase = Phase {
    at: "/status/phase",
    healthy: &["Succeeded", "Complete"],
    degraded: &["Failed"],
    why: &["/status/message"],
};

pub(super) const OLM: &[Row] = &[
    by(
        "operators.coreos.com",
        &["Subscription"],
        &Rule {
            bad: &[bad("ResolutionFailed"), bad("InstallPlanFailed"), bad("BundleUnpackFailed")],
            by_hand: Some(custom::olm_subscription),
            ..Rule::NONE
        },
    ),
    by("operators.coreos.com", &["ClusterServiceVersion", "InstallPlan"], &Rule { phase: Some(INSTALL), ..Rule::NONE }),
    by(
        "operators.coreos.com",
        &["CatalogSource"],
        &Rule {
            phase: Some(Phase {
                at: "/status/connectionState/lastObservedState",
                healthy: &["READY", "IDLE"],
                degraded: &["TRANSIENT_FAILURE"],
                why: &["/status/message"],
            }),
            ..Rule::NONE
        },
    ),
];

pub(super) const ROUTES: &[Row] = &[by(
    "route.openshift.io",
    &["Route"],
    &Rule {
        parts: Some(Parts {
            list: "/status/ingress",
            called: "router",
            name: &["/routerName"],
            bad: &[],
            good: &[good("Admitted")],
            is_needed: true,
        }),
        ..Rule::NONE
    },
)];
