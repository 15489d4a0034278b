//! Rules for KubeVirt and its Containerized Data Importer.

use super::super::rule::{Phase, Rule, StatusSignal};
use super::super::virtual_machine;
use super::{Row, degraded_if, with_rule};

pub(super) const KUBEVIRT: &[Row] = &[
    with_rule(
        "kubevirt.io",
        &["VirtualMachine"],
        &Rule { failures: &[degraded_if("Failure")], custom: Some(virtual_machine::assess), ..Rule::NONE },
    ),
    with_rule(
        "cdi.kubevirt.io",
        &["DataVolume"],
        &Rule {
            // A multi-stage import pauses until its spec has the next checkpoint.
            paused: &[StatusSignal::Is("/status/phase", "Paused")],
            phase: Some(Phase {
                pointer: "/status/phase",
                healthy: &["Succeeded", "WaitForFirstConsumer", "PendingPopulation"],
                degraded: &["Failed"],
                messages: &[],
            }),
            ..Rule::NONE
        },
    ),
];
