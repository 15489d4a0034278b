//! Finds the entries of declarations that name a kind and can match nothing, for `lint` and `plan`. They are notes,
//! because another source or a later commit may bring the kind. Also notes the limits of a guard that have no effect.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::{GroupKind, crd, kind_name, protected_kinds};
use serde_json::Value as Json;

use super::meta::VariantMeta;
use crate::source::catalog::spec::BundleSpec;
use crate::source::catalog::{Catalog, Declared, Defect};
use crate::source::kind_scope::built_in_kinds;
use crate::source::yaml::closest;

/// `metas` has the renderings of each bundle, by full name.
#[must_use]
pub fn unmatched_kinds(catalog: &Catalog, metas: &BTreeMap<&str, Vec<&VariantMeta>>) -> Vec<Defect> {
    let known = KnownKinds::of(metas);
    let mut notes = Vec::new();
    // A bundle that is not rendered might have any kind.
    if catalog.held.is_empty() && catalog.bundles.keys().all(|name| metas.contains_key(name.as_str())) {
        for item in catalog.policies.values() {
            for text in item.spec.guard.protected_kinds.iter().flatten().filter(|text| !known.has(None, text)) {
                let message = format!("{text:?} in protectedKinds protects nothing: {}", known.explain(text));
                notes.push(item.defect("spec.guard.protectedKinds", message));
            }
        }
    }
    for item in catalog.policies.values() {
        for (field, effect) in item.spec.guard.looser_fields() {
            let message = format!("{field}: {effect}, and a policy can only tighten the guard");
            notes.push(item.defect(&format!("spec.guard.{field}"), message));
        }
    }
    for item in catalog.sources.values() {
        for text in &item.spec.may.namespaced_kinds {
            let has_group = text.split_once('.').is_some_and(|(_, group)| group.contains('.')) && !text.contains('/');
            if !has_group && !built_in_kinds().any(|kind| kind_name::names(text, &kind)) {
                let message = format!(
                    "{text:?} in namespacedKinds permits nothing: it needs the whole API group, as in \
                     certificates.cert-manager.io"
                );
                notes.push(item.defect("spec.may.namespacedKinds", message));
            }
        }
    }
    for (_, item) in catalog.bundles.iter().filter(|(name, _)| metas.contains_key(name.as_str())) {
        notes.extend(ignore_notes(item, &known));
        notes.extend(patch_notes(item, &known));
    }
    notes.into_iter().map(|note| note.sanitized().as_note()).collect()
}

/// The kind as a manifest has it, if `text` is another spelling of one of `kinds`.
pub(super) fn exact_spelling<'a>(text: &str, kinds: impl Iterator<Item = &'a GroupKind>) -> Option<&'a str> {
    let named: BTreeSet<&str> = kinds.filter(|kind| kind_name::names(text, kind)).map(|kind| &*kind.kind).collect();
    if named.contains(text) { None } else { named.first().copied() }
}

fn ignore_notes(item: &Declared<BundleSpec>, known: &KnownKinds<'_>) -> Vec<Defect> {
    let mut notes = Vec::new();
    for (index, rule) in item.spec.ignore.iter().enumerate() {
        let group = rule.target.group.as_deref();
        let Some(text) = rule.target.kind.as_ref().filter(|text| !known.has(group, text)) else { continue };
        let cause = match known.kinds.iter().find(|kind| kind_name::names(text, kind)) {
            Some(kind) => format!("{} is in another group; write `group: {:?}`", kind.kind, kind.group),
            None => known.explain(text),
        };
        let message = format!("the rule for kind {text:?} ignores nothing: {cause}");
        notes.push(item.defect(&format!("spec.ignore.{index}"), message));
    }
    notes
}

/// Kustomize reads a target's kind, as a regular expression. A kind without objects proves nothing here, because the
/// patch may have deleted them.
fn patch_notes(item: &Declared<BundleSpec>, known: &KnownKinds<'_>) -> Vec<Defect> {
    let overrides = item.spec.overrides.iter().enumerate();
    let lists = overrides.map(|(index, extra)| (format!("spec.overrides.{index}.patches"), &extra.patches));
    let mut notes = Vec::new();
    for (field, patches) in lists.chain([("spec.patches".to_owned(), &item.spec.patches)]) {
        for (index, patch) in patches.iter().enumerate() {
            let Some(text) = patch.pointer("/target/kind").and_then(Json::as_str) else { continue };
            let is_plain = text.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '/'));
            if !is_plain || known.kinds.iter().any(|kind| kind.kind == text) {
                continue;
            }
            let is_near = |kind: &&str| kind.len().abs_diff(text.len()) <= 1;
            let kind = exact_spelling(text, known.kinds.iter()).or_else(|| known.closest(text).filter(is_near));
            let advice = match kind {
                Some(kind) => format!("write `kind: {kind}`"),
                None if text.starts_with(char::is_lowercase) => "write it as in the manifest".to_owned(),
                None => continue,
            };
            let message = format!("the patch changes nothing: Kustomize finds no object of kind {text:?}; {advice}");
            notes.push(item.defect(&format!("{field}.{index}"), message));
        }
    }
    notes
}

/// The built-in kinds, the protected ones, and those of the source.
struct KnownKinds<'a> {
    kinds: BTreeSet<GroupKind>,
    /// Only those of the source's objects.
    deployed: BTreeSet<&'a GroupKind>,
    /// The names of the source's CRDs, which are `plural.group`.
    definitions: BTreeSet<&'a str>,
}

impl<'a> KnownKinds<'a> {
    fn of(metas: &BTreeMap<&str, Vec<&'a VariantMeta>>) -> Self {
        let kubernetes = metas.values().flatten().filter(|meta| meta.ansible.is_none());
        let (mut own, mut definitions) = (BTreeSet::new(), BTreeSet::new());
        for identity in kubernetes.flat_map(|meta| &meta.objects).map(|object| &object.identity) {
            own.insert(&identity.kind);
            definitions.extend((identity.kind.kind == crd::KIND).then_some(&*identity.name));
        }
        let playbook = GroupKind { group: proto_model::ansible::GROUP.into(), kind: "Playbook".into() };
        let always = built_in_kinds().chain(protected_kinds::listed()).chain([playbook]);
        Self { kinds: own.iter().copied().cloned().chain(always).collect(), deployed: own, definitions }
    }

    fn has(&self, group: Option<&str>, text: &str) -> bool {
        let is_in_group = |kind: &&GroupKind| group.is_none_or(|group| group == kind.group);
        let (kind, own_group) = text.split_once('.').unwrap_or((text, group.unwrap_or_default()));
        let written = GroupKind { group: own_group.into(), kind: kind.into() };
        let defines = |name: &&str| {
            let (plural, group) = name.split_once('.').unwrap_or((name, ""));
            let resource = GroupKind { group: group.into(), kind: plural.into() };
            let is_named = kind_name::names(if own_group.is_empty() { plural } else { name }, &written);
            (is_named || kind_name::names(text, &resource)) && self.irregular_kind(plural, group).is_none()
        };
        self.kinds.iter().filter(is_in_group).any(|kind| kind_name::names(text, kind))
            || self.definitions.iter().any(defines)
    }

    /// The likely kind of a CRD whose plural follows no known rule, and so matches nothing.
    fn irregular_kind(&self, plural: &str, group: &str) -> Option<&GroupKind> {
        let starts_alike = |kind: &str| kind.get(..2).is_some_and(|start| plural.starts_with(&start.to_lowercase()));
        let mut kinds = self.deployed.iter().filter(|kind| kind.group == group && starts_alike(&kind.kind));
        kinds.find(|kind| !self.definitions.iter().any(|name| kind_name::names(name, kind))).copied()
    }

    fn closest(&self, text: &str) -> Option<&str> {
        closest(text, &Vec::from_iter(self.kinds.iter().map(|kind| &*kind.kind)))
    }

    fn explain(&self, text: &str) -> String {
        let resource = text.rsplit('/').next().and_then(|last| last.split('.').next()).unwrap_or(text);
        let named = self.kinds.iter().find(|kind| kind_name::names(resource, kind)).map(ToString::to_string);
        let definition =
            self.definitions.iter().filter_map(|name| name.split_once('.')).find(|(plural, _)| *plural == resource);
        let irregular =
            definition.and_then(|(plural, group)| self.irregular_kind(plural, group)).map(ToString::to_string);
        // A short name is close to many kinds.
        let closest = || self.closest(resource).filter(|_| resource.len() > 3).map(str::to_owned);
        let advice = match named.or(irregular).or_else(closest) {
            Some(kind) => format!("did you mean {kind:?}?"),
            None => "write Kind or plural.group, unless another source has the kind".to_owned(),
        };
        format!("it names no built-in kind, and none that this source deploys; {advice}")
    }
}
