//! Finds misspelt kinds in the entries of a bundle and of its policy. Such an entry protects, ignores, checks or patches
//! nothing. A kind that is not close to a known one may come later, and gets only a note from `kind_entries`.

use std::collections::BTreeSet;

use proto_model::{GroupKind, kind_name, protected_kinds};
use serde_json::Value as Json;

use super::inputs::Inputs;
use super::meta::VariantMeta;
use crate::source::catalog::spec::BundleSpec;
use crate::source::catalog::{Declared, Defect};
use crate::source::kind_scope::built_in_kinds;
use crate::source::typo::is_typo;

/// `protected` has the `protectedKinds` of the bundle's policy.
pub(super) fn defects(
    inputs: Inputs<'_>,
    item: &Declared<BundleSpec>,
    protected: &BTreeSet<String>,
    meta: &VariantMeta,
) -> Vec<Defect> {
    let mut defects = Vec::new();
    if meta.ansible.is_some() {
        return defects;
    }
    let own: BTreeSet<&GroupKind> = meta.objects.iter().map(|object| &object.identity.kind).collect();
    if !protected.is_empty() {
        let always = Vec::from_iter(built_in_kinds().chain(protected_kinds::listed()));
        let known = own.iter().copied().chain(&always).collect();
        for (text, kind) in protected.iter().filter_map(|text| Some((text, meant(text, &known)?))) {
            let message =
                format!("{text:?} in protectedKinds protects nothing; write \"{kind}\", or its whole API group");
            let policy = inputs.catalog.policy_of(item).filter(|_| !inputs.catalog.uses_root_policies());
            defects.push(match policy {
                Some(policy) => policy.defect("spec.guard.protectedKinds", message),
                None => item.defect("spec.rollout", format!("in the root source's rollout policy, {message}")),
            });
        }
    }
    let rules = item.spec.ignore.iter().enumerate();
    let rules = rules.filter_map(|(index, rule)| Some(("ignore", index, rule.target.kind.as_ref()?)));
    let checks = item.spec.health.iter().flat_map(|health| &health.checks).enumerate();
    for (list, index, text) in rules.chain(checks.map(|(index, check)| ("health.checks", index, &check.kind))) {
        if let Some(GroupKind { kind, .. }) = meant(text, &own) {
            let message = format!("kind {text:?} in {list} matches no object; write `kind: {kind}`");
            defects.push(item.defect(&format!("spec.{list}.{index}"), message));
        }
    }
    defects.extend(in_patches(item, &own));
    defects
}

/// Kustomize takes only the spelling of the manifest.
fn in_patches(item: &Declared<BundleSpec>, own: &BTreeSet<&GroupKind>) -> Vec<Defect> {
    let overrides = item.spec.overrides.iter().enumerate().map(|(index, extra)| (Some(index), &extra.patches));
    let mut defects = Vec::new();
    for (of_override, patches) in overrides.chain([(None, &item.spec.patches)]) {
        for (index, patch) in patches.iter().enumerate() {
            let Some(text) = patch.pointer("/target/kind").and_then(Json::as_str) else { continue };
            if own.iter().any(|kind| kind.kind == text) || !text.chars().all(|c| c.is_ascii_alphanumeric()) {
                continue;
            }
            let named = own.iter().copied().find(|kind| kind_name::names(text, kind));
            let Some(GroupKind { kind, .. }) = named.or_else(|| meant(text, own)) else { continue };
            let parent = of_override.map_or_else(|| "spec".to_owned(), |index| format!("spec.overrides.{index}"));
            let message =
                format!("the patch changes nothing: Kustomize finds no object of kind {text:?}; write `kind: {kind}`");
            defects.push(item.defect(&format!("{parent}.patches.{index}"), message));
        }
    }
    defects
}

/// The kind that `text` is a typo of, unless it names one.
fn meant<'a>(text: &str, known: &BTreeSet<&'a GroupKind>) -> Option<&'a GroupKind> {
    if known.iter().any(|kind| kind_name::names(text, kind)) {
        return None;
    }
    if let Some((_, last)) = text.rsplit_once('/') {
        return known.iter().copied().find(|kind| kind_name::names(last, kind));
    }
    let (resource, group) = text.split_once('.').unwrap_or((text, ""));
    known.iter().copied().find(|kind| {
        if kind_name::names(resource, kind) {
            return strsim::osa_distance(group, &kind.group) == 1;
        }
        let is_near = ["", "s", "es"].iter().any(|ending| is_typo(resource, &format!("{}{ending}", kind.kind)));
        is_near && kind.group.starts_with(group)
    })
}
