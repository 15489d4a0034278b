//! Rules for system-upgrade-controller and OpenShift's updates.

use super::super::rule::{Rule, StatusSignal};
use super::super::upgrades;
use super::{Row, degraded_if, must_be_true, with_rule};

pub(super) const UPGRADES: &[Row] = &[
    with_rule(
        "upgrade.cattle.io",
        &["Plan"],
        &Rule {
            required: &[must_be_true("Validated").if_present(), must_be_true("LatestResolved").if_present()],
            custom: Some(upgrades::plan),
            ..Rule::NONE
        },
    ),
    with_rule(
        "config.openshift.io",
        &["ClusterVersion"],
        &Rule {
            custom: Some(upgrades::cluster_version),
            routine: &[StatusSignal::Condition("Available")],
            ..Rule::NONE
        },
    ),
    with_rule(
        "machineconfiguration.openshift.io",
        &["MachineConfigPool"],
        &Rule {
            paused: &[StatusSignal::Flag("/spec/paused")],
            failures: &[degraded_if("NodeDegraded"), degraded_if("RenderDegraded"), degraded_if("Degraded")],
            custom: Some(upgrades::machine_config_pool),
            finishing: &["Updating"],
            routine: &[StatusSignal::Condition("Updating")],
            ..Rule::NONE
        },
    ),
];
