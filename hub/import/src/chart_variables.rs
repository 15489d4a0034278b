//! Reports the variables that Drover has to bind in a chart's output, where no old tool substitutes.

use crate::context::Context;
use crate::finding::{Cause, Finding, Level};
use crate::inspect;
use crate::unit::{Unit, refers_to};

pub(crate) fn check(context: &Context<'_>) {
    for unit in context.units.borrow_mut().iter_mut().filter(|unit| unit.is_chart()) {
        let names = unit.variable_names().into_iter().filter(|name| !unit.is_for_values_only(name));
        // A name with a dot has the prefix of its Secret, which no chart uses.
        let findings = names.filter(|name| !name.contains('.')).map(|name| finding(context, unit, name));
        let (blockers, others): (Vec<_>, Vec<_>) = findings.partition(|finding| finding.level == Level::Disabled);
        context.report(others);
        unit.blockers.extend(blockers);
    }
}

fn finding(context: &Context<'_>, unit: &Unit, name: &str) -> Finding {
    let repository = &context.repository;
    let has_reference =
        |file: &String| repository.chart_of_template(file).is_some() && refers_to(&repository.text(file), name);
    let (level, advice) = match inspect::files(context, unit).into_iter().find(has_reference) {
        Some(file) => (Level::Disabled, format!("rename the variable, because {file} has its own ${{{name}}}")),
        None => (Level::Untranslated, format!("rename the variable if the chart has its own ${{{name}}}")),
    };
    let text = format!(
        "{}: {name} comes from a Secret or is used in a patch, so it is also replaced in the chart's output; {advice}",
        unit.name
    );
    Finding::at(level, &unit.origin.file, unit.origin.line, text).because(Cause::Values)
}
