//! Renders a kustomization with `kustomize build`, with Kustomize's load restrictions enabled.

mod diagnostics;
mod empty_documents;
mod generators;
mod graph;
mod localize;
mod plugins;

use hub_desired::desired::RenderInput;
use hub_desired::source::catalog::Defect;
use proto_model::bind::is_flux;

use crate::engine::early_binding::EarlyVariables;
use crate::engine::input::{self, Read};
use crate::engine::pipeline::{run_error, write_error};
use crate::error::{RenderError, at_file};
use crate::exec::{Failure, Runner, Tool};
use crate::manifest::document::Manifest;
use crate::manifest::output;
use crate::rendered::GeneratedValues;
pub(crate) use generators::inputs as generator_inputs;

/// Renders the kustomization in `root` into objects.
pub(crate) fn objects(
    runner: Runner<'_>,
    input: &RenderInput,
    root: &str,
    read: Read<'_>,
    notes: &mut Vec<Defect>,
    generated: &mut GeneratedValues,
) -> Result<Vec<Manifest>, RenderError> {
    let mut files = input::collect(input, read, |_| true)?;
    let Some(file) = graph::file_of(&files, root) else {
        let message = "the folder has no kustomization.yaml; add one, or choose another folder";
        return Err(vec![at_file(root, message)].into());
    };
    runner.programs.require(Tool::Kustomize, &file)?;
    localize::verify_bases(input, &files)?;
    plugins::replace(&mut files, root)?;
    let all = graph::kustomizations(&files, root);
    graph::reject_fully_encrypted(&all, &files)?;
    generators::reject_ciphertext(&all, &files)?;
    empty_documents::clear(&mut files);
    if !input.early.0.is_empty() && !is_flux(&input.settings.binds) {
        generators::bind(&all, &mut files, &EarlyVariables::for_generators(input))?;
    }
    let charts = localize::render_charts(runner, input, read, notes, generated)?;
    localize::rewrite(input, root, charts, &mut files)?;
    let work_dir = runner.work_dir().map_err(|failure| run_error(Tool::Kustomize, &file, &failure))?;
    for (path, bytes) in &files {
        work_dir.write_input(path, bytes).map_err(|error| write_error(path, Tool::Kustomize, &error))?;
    }
    let folder = if root.is_empty() { "." } else { root };
    let args = vec!["build".into(), "--".into(), folder.into()];
    let stdout = runner.run(Tool::Kustomize, input.tools.kustomize.as_deref(), &work_dir, args);
    let stdout = stdout.map_err(|failure| {
        let Failure::Stderr(text) = &failure else { return run_error(Tool::Kustomize, &file, &failure) };
        let text = localize::original_paths(&work_dir.strip(text));
        let location = diagnostics::names(&text).into_iter().rev().find_map(|name| graph::find(&all, &files, name));
        let (file, line) = location.unwrap_or_else(|| (file.clone(), diagnostics::yaml_line(&text)));
        vec![Defect::new(&file, line, diagnostics::message(&text))].into()
    })?;
    Ok(output::read("kustomize", &stdout, |_| file.clone())?)
}
