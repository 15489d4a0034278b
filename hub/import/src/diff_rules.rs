//! Translates the rules with which the old tools leave fields out of a comparison.
//!
//! **Invariant:** a rule that only hides a difference never keeps a commit from the cluster.

use serde_json::{Value as Json, json};

use crate::bundles::compact;
use crate::context::Context;
use crate::finding::Level::Untranslated;
use crate::object::Field;
use crate::unit::Unit;
use crate::values::Values;

const KEYS: [&str; 4] = ["group", "kind", "namespace", "name"];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    /// Edits in the cluster stay until Git changes the object.
    DriftOnly,
    /// The fields are set only when the object is created.
    CreateOnly,
}

pub(crate) enum Scope {
    Object,
    /// JSON pointers.
    Fields(Vec<String>),
}

pub(crate) struct DiffRule<'a> {
    pub(crate) field: &'a Field<'a>,
    /// `None` if `ignore` cannot select the same objects.
    pub(crate) targets: Option<Vec<Values>>,
    pub(crate) scope: Scope,
    pub(crate) effect: Effect,
}

impl DiffRule<'_> {
    pub(crate) fn add_to(self, context: &Context<'_>, unit: &mut Unit) {
        let fields = match self.scope {
            Scope::Fields(fields) if fields.is_empty() => return,
            Scope::Fields(fields) => fields,
            Scope::Object => Vec::new(),
        };
        let Some(targets) = self.targets else {
            let advice = "`ignore` cannot select by this pattern, so the bundle corrects no drift and applies every \
                          commit; list the objects in `ignore`, and remove `drift`";
            context.report([self.field.remark(Untranslated, advice)]);
            unit.settings.only_reports_drift = true;
            return unit.correct(self.field, "took its pattern for a name, so the rule has no effect");
        };
        let is_drift_only = self.effect == Effect::DriftOnly;
        if fields.is_empty() {
            unit.correct(self.field, "dropped this rule, so edits are reverted; it needs `ignore` with `driftOnly`");
        } else if is_drift_only {
            unit.correct(
                self.field,
                "made it an `ignore` that also keeps commits from the fields; it needs `driftOnly`",
            );
        }
        for target in targets {
            let mut rule = compact(json!({"fields": fields, "driftOnly": is_drift_only.then_some(true)}));
            rule.insert("target".into(), target.into());
            unit.settings.ignore.push(rule.into());
        }
    }
}

/// The JSON pointers in these fields. The old tools know no wildcard in them.
pub(crate) fn pointers(context: &Context<'_>, fields: &[Field<'_>]) -> Vec<String> {
    let has_wildcard = |field: &&Field<'_>| field.text().is_some_and(|text| text.split('/').any(|step| step == "*"));
    let advice =
        "`*` matches nothing in the old tool, and every item in Drover; remove it from `ignore` if it is not needed";
    context.report(fields.iter().filter(has_wildcard).map(|field| field.remark(Untranslated, advice)));
    fields.iter().filter_map(Field::text).collect()
}

/// The target of a rule with plain names, in which `*` stands for any.
pub(crate) fn by_names(rule: &Field<'_>, group: Option<String>) -> Option<Vec<Values>> {
    let named = KEYS[1..].iter().map(|key| (*key, rule.get(key).text())).chain([("group", group)]);
    let named = named.filter_map(|(key, text)| Some((key.to_owned(), Json::from(text.filter(|text| text != "*")?))));
    let target: Values = named.collect();
    is_expressible(&target).then(|| vec![target])
}

/// The targets for a selector of regular expressions: one for each combination of their alternatives.
pub(crate) fn by_patterns(selector: &Field<'_>) -> Option<Vec<Values>> {
    let mut targets = vec![Values::new()];
    for (key, pattern) in KEYS.map(|key| (key, selector.get(key).text())) {
        let Some(pattern) = pattern else { continue };
        let mut extended = Vec::new();
        for glob in globs(&pattern)? {
            for mut target in targets.iter().cloned() {
                target.extend((glob != "*").then(|| (key.to_owned(), glob.as_str().into())));
                extended.push(target);
            }
        }
        targets = extended;
    }
    targets.iter().all(is_expressible).then_some(targets)
}

/// Only names and namespaces can have wildcards.
fn is_expressible(target: &Values) -> bool {
    let mut exact = ["group", "kind"].into_iter().filter_map(|key| target.get(key)?.as_str());
    exact.all(|text| !text.contains(['*', '?', '[', '{']))
}

/// The globs for an anchored expression such as `(web|api-.*)`. A single dot is taken for itself.
fn globs(pattern: &str) -> Option<Vec<String>> {
    let pattern = pattern.trim_start_matches('^').trim_end_matches('$');
    let alternatives = pattern.strip_prefix('(').and_then(|rest| rest.strip_suffix(')')).unwrap_or(pattern);
    let is_plain = |text: &String| text.chars().all(|letter| letter.is_alphanumeric() || "-_.:".contains(letter));
    let glob = |alternative: &str| {
        let parts: Vec<String> = alternative.split(".*").map(|part| part.replace("\\.", ".")).collect();
        (!alternative.is_empty() && parts.iter().all(is_plain)).then(|| parts.join("*"))
    };
    alternatives.split('|').map(glob).collect()
}
