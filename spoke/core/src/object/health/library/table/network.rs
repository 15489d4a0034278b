//! Rules for the Gateway API, Knative and Istio.

use super::super::custom;
use super::super::rule::{Parts, RequiredCondition, Rule};
use super::{ANY, READY, Row, degraded_if, must_be_true, with_rule, without_status};

const ACCEPTED: RequiredCondition = must_be_true("Accepted").unless(&["Pending", "Waiting"]);
const RESOLVED: RequiredCondition = must_be_true("ResolvedRefs").if_present();
const PROGRAMMED: RequiredCondition = must_be_true("Programmed").or_progressing().unless(&["Invalid"]).if_present();

const LISTENERS: Parts = Parts {
    list: "/status/listeners",
    noun: "listener",
    name: &["/name"],
    failures: &[degraded_if("Conflicted")],
    required: &[must_be_true("Accepted").unless(&["Pending"]).if_present(), RESOLVED, PROGRAMMED],
    must_exist: false,
};

pub(super) const GATEWAY: &[Row] = &[
    with_rule("gateway.networking.k8s.io", &["GatewayClass"], &Rule { required: &[ACCEPTED], ..Rule::NONE }),
    with_rule(
        "gateway.networking.k8s.io",
        &["Gateway", "ListenerSet"],
        &Rule { required: &[ACCEPTED, RESOLVED, PROGRAMMED], parts: Some(LISTENERS), ..Rule::NONE },
    ),
    with_rule(
        "gateway.networking.x-k8s.io",
        &["XListenerSet"],
        &Rule { required: &[ACCEPTED, RESOLVED, PROGRAMMED], parts: Some(LISTENERS), ..Rule::NONE },
    ),
    with_rule(
        "gateway.networking.k8s.io",
        &["HTTPRoute", "GRPCRoute", "TLSRoute", "TCPRoute", "UDPRoute"],
        &Rule {
            parts: Some(Parts {
                list: "/status/parents",
                noun: "parent",
                name: &["/parentRef/namespace", "/parentRef/name", "/parentRef/sectionName"],
                failures: &[],
                required: &[ACCEPTED, RESOLVED, PROGRAMMED, must_be_true("Reconciled").if_present()],
                must_exist: true,
            }),
            ..Rule::NONE
        },
    ),
    with_rule(
        "gateway.networking.k8s.io",
        &["BackendTLSPolicy", "BackendLBPolicy"],
        &Rule {
            parts: Some(Parts {
                list: "/status/ancestors",
                noun: "ancestor",
                name: &["/ancestorRef/namespace", "/ancestorRef/name", "/ancestorRef/sectionName"],
                failures: &[],
                required: &[ACCEPTED, RESOLVED],
                must_exist: true,
            }),
            ..Rule::NONE
        },
    ),
    without_status("gateway.networking.k8s.io", &["ReferenceGrant"]),
];

pub(super) const KNATIVE: &[Row] = &[
    with_rule("serving.knative.dev", ANY, &READY),
    with_rule("eventing.knative.dev", ANY, &READY),
    with_rule("messaging.knative.dev", ANY, &READY),
    with_rule("flows.knative.dev", ANY, &READY),
    with_rule("sources.knative.dev", ANY, &READY),
    with_rule("operator.knative.dev", ANY, &READY),
];

/// Istio writes a status only if configured to, so an object is Healthy unless its status reports a problem.
const ISTIO_RULE: Rule = Rule {
    status_is_optional: true,
    required: &[must_be_true("Accepted").if_present(), must_be_true("Reconciled").or_progressing().if_present()],
    custom: Some(custom::istio),
    ..Rule::NONE
};

pub(super) const ISTIO: &[Row] = &[
    with_rule("networking.istio.io", ANY, &ISTIO_RULE),
    with_rule("security.istio.io", ANY, &ISTIO_RULE),
    with_rule("telemetry.istio.io", ANY, &ISTIO_RULE),
    with_rule("extensions.istio.io", ANY, &ISTIO_RULE),
    with_rule("sailoperator.io", &["Istio", "IstioRevision", "IstioCNI", "ZTunnel"], &READY),
];
