//! Reports the settings that 0.3.0 translated with another meaning, in an update of its import.
//!
//! `driftOnly`, `valuesOnly` and `postHooks` concern many repositories and would start rollouts, so they are left out until
//! the user asks for them. Any other correction changes a rendering, which the caller makes a conflict.

use std::collections::{BTreeMap, BTreeSet};

use crate::context::Context;
use crate::declarations::NewFile;
use crate::finding::{Cause, Finding, Level};
use crate::unit::Unit;

/// The units that keep the earlier meaning.
#[derive(Default)]
pub(crate) struct Withheld {
    ids: BTreeSet<String>,
    earlier_files: BTreeSet<String>,
}

impl Withheld {
    /// The paths for `Options::outdated` in the next import.
    pub(crate) fn paths(&self, files: &[NewFile]) -> BTreeSet<String> {
        let has_unit =
            |file: &&NewFile| self.earlier_files.contains(&file.path) || !file.applications.is_disjoint(&self.ids);
        files.iter().filter(has_unit).map(|file| file.path.clone()).collect()
    }
}

pub(crate) fn withhold(context: &Context<'_>) -> Withheld {
    let options = context.options;
    let mut units = context.units.borrow_mut();
    // A new cluster joins the bundle of its namesakes.
    let by_name: BTreeMap<(String, bool), &String> = units
        .iter()
        .filter_map(|unit| Some(((unit.name.clone(), unit.is_chart()), options.enabled_file(unit)?)))
        .collect();
    let mut withheld = Withheld::default();
    for unit in units.iter_mut() {
        let file = options.enabled_file(unit).or_else(|| by_name.get(&(unit.name.clone(), unit.is_chart())).copied());
        let Some(file) = file.filter(|file| options.outdated.contains(*file)) else { continue };
        let has_rules = remove_drift_only(unit);
        let has_variables = remove_values_only(unit);
        let has_early_hooks = std::mem::take(&mut unit.settings.runs_post_hooks_after_apply);
        if has_rules || has_variables || has_early_hooks {
            withheld.ids.insert(unit.id());
            withheld.earlier_files.insert(file.clone());
        }
        context.report(unit.corrections.drain(..).map(|finding| {
            let message = format!(
                "{}. Correct the bundle by hand, or regenerate it with --update --overwrite {file}",
                finding.message
            );
            Finding { message, ..finding }
        }));
    }
    withheld
}

/// Returns whether the unit has changed.
fn remove_drift_only(unit: &mut Unit) -> bool {
    let rules = &mut unit.settings.ignore;
    let removed = rules.iter_mut().filter_map(|rule| rule.as_object_mut()?.remove("driftOnly")).count();
    rules.retain(|rule| rule.get("fields").is_some());
    removed > 0
}

/// Returns whether the unit has changed.
fn remove_values_only(unit: &mut Unit) -> bool {
    let names: Vec<&str> = unit.variable_names().into_iter().filter(|name| unit.is_for_values_only(name)).collect();
    if names.is_empty() {
        return false;
    }
    let text = format!(
        "{}: the earlier import also replaces {} in the chart's own scripts and files; it needs `valuesOnly`",
        unit.name,
        names.join(", ")
    );
    let finding = Finding::at(Level::Untranslated, &unit.origin.file, unit.origin.line, text);
    unit.corrections.push(finding.because(Cause::Mistranslated));
    unit.binds_chart_output = true;
    true
}
