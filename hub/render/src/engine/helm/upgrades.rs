//! Handles a chart that tells an install from an upgrade. All clusters get the rendering of an install, plus the hooks
//! that only an upgrade has, such as a migration. The spoke runs those for upgrades alone.
//!
//! Many charts refuse to render an upgrade without their existing Secrets, which only a cluster has. They get no further hooks.

use std::collections::{BTreeMap, BTreeSet};

use hub_desired::desired::RenderInput;
use hub_desired::source::catalog::Defect;
use hub_desired::source::yaml::Node;
use proto_model::hook::HELM_HOOK;

use super::chart::Chart;
use super::{outputs, parse, write_chart};
use crate::exec::{Failure, WorkDir};
use crate::manifest::document::Manifest;
use crate::manifest::hooks;

const FIELDS: [&str; 2] = [".IsUpgrade", ".IsInstall"];

/// `None` if no template reads either field.
pub(super) fn note(chart: &Chart) -> Option<Defect> {
    chart.templates().find_map(|(path, bytes)| {
        let text = str::from_utf8(bytes).ok()?;
        let (field, start) = FIELDS.into_iter().find_map(|field| Some((field, text.find(field)?)))?;
        let line = u32::try_from(text[..start].matches('\n').count() + 1).ok()?;
        let message = format!(
            "the chart reads .Release{field}, and is always rendered as an install, plus the hooks of an upgrade; if it \
             leaves a field to a controller after the install, list that field in the bundle's `ignore`"
        );
        Some(chart.defect(path, line, message).as_note())
    })
}

/// The upgrade hooks that `installed` lacks. `run` renders an upgrade.
pub(super) fn further_hooks(
    input: &RenderInput,
    chart: &Chart,
    work_dir: &WorkDir,
    installed: &[Manifest],
    run: impl Fn() -> Result<Vec<u8>, Failure>,
) -> Result<Vec<Manifest>, Failure> {
    let known: BTreeSet<String> = installed.iter().map(Manifest::display_name).collect();
    let hooks_in = |output: &[u8]| {
        let objects = parse(output, chart, &mut Vec::new()).unwrap_or_default().into_iter();
        Vec::from_iter(objects.filter(|object| !known.contains(&object.display_name())).filter_map(only_for_upgrades))
    };
    write_chart(work_dir, chart, &BTreeMap::new())?;
    match run() {
        Ok(output) if !hooks_in(&output).is_empty() => {}
        Ok(_) | Err(Failure::Stderr(_)) => return Ok(Vec::new()),
        Err(failure) => return Err(failure),
    }
    let (first, second) = outputs(input, chart, work_dir, run)?;
    let mut found = hooks_in(&first);
    // A hook with a random name may be one of the install, and generated values would not match those of the install.
    if let Some(second) = second {
        let repeated = Vec::from_iter(hooks_in(&second).iter().map(|hook| hook.node.to_json()));
        found.retain(|hook| repeated.contains(&hook.node.to_json()));
    }
    Ok(found)
}

/// The object without its other events; `None` if it is no upgrade hook.
fn only_for_upgrades(mut object: Manifest) -> Option<Manifest> {
    let events = object.node.at(["metadata", "annotations", HELM_HOOK]).and_then(Node::text)?;
    let events = Vec::from_iter(events.split(',').map(str::trim).filter(|event| event.ends_with("-upgrade"))).join(",");
    hooks::set(&mut object.node, &["metadata", "annotations"], HELM_HOOK, &events);
    (!events.is_empty()).then_some(object)
}
