//! Selects the health checks to include in a bundle's variant.
//!
//! Only checks that can apply to one of its objects are included, so that editing a check updates only the affected
//! bundles. They are added after rendering, so that editing a check renders nothing.

use proto_model::{GroupKind, HealthCheck};

use super::kind_entries::exact_spelling;
use super::meta::VariantMeta;
use crate::limits;
use crate::source::catalog::spec::{BundleSpec, HealthCheckSpec};
use crate::source::catalog::{Declared, Defect};

/// A bundle's checks in order of precedence: its own as listed, then the fleet's from last to first. Their titles are
/// part of the variant's digest.
pub(super) fn checks(
    item: &Declared<BundleSpec>,
    fleet: &[&Declared<HealthCheckSpec>],
    meta: &VariantMeta,
) -> Result<Vec<HealthCheck>, Defect> {
    let own = item.spec.health.iter().flat_map(|health| &health.checks);
    let own =
        (1..).zip(own).map(|(number, check)| to_model(check, meta, format!("health check {number} of the bundle")));
    let fleet =
        fleet.iter().rev().map(|check| to_model(&check.spec, meta, format!("HealthCheck {}", check.full_name())));
    let checks: Vec<HealthCheck> = own.chain(fleet).filter(|check| applies_to_any(check, meta)).collect();
    let max = limits::HEALTH_CHECKS_PER_BUNDLE_MAX;
    if checks.len() > max {
        let message = format!("{} health checks can apply to the bundle's objects; the limit is {max}", checks.len());
        return Err(item.defect("spec.health", message));
    }
    Ok(checks)
}

/// Whether a check can apply to an object of a rendering.
#[must_use]
pub fn is_used(check: &HealthCheckSpec, meta: &VariantMeta) -> bool {
    applies_to_any(&to_model(check, meta, String::new()), meta)
}

fn applies_to_any(check: &HealthCheck, meta: &VariantMeta) -> bool {
    let of_kind = meta.objects.iter().filter(|object| check.applies_to_kind(&object.identity.kind));
    of_kind.into_iter().any(|object| check.may_select(&object.selector_fields()))
}

/// Converts a check to the form that spokes receive, in which the kind is spelled as in the manifests.
fn to_model(check: &HealthCheckSpec, meta: &VariantMeta, title: String) -> HealthCheck {
    let group = GroupKind::of(&check.api_version, &check.kind).group;
    let kinds = meta.objects.iter().map(|object| &object.identity.kind).filter(|kind| kind.group == group);
    HealthCheck {
        title,
        api_version: check.api_version.clone(),
        kind: exact_spelling(&check.kind, kinds).unwrap_or(&check.kind).to_owned(),
        names: check.names.clone(),
        labels: check.selector.rules(),
        healthy: check.healthy.clone(),
        degraded: check.degraded.clone(),
    }
}
