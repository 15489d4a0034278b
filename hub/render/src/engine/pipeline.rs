//! Runs one rendering: selects the engine, applies the patches and validates the result.

use std::sync::Arc;

use hub_desired::desired::{Engine, RenderInput};
use hub_desired::source::catalog::{Defect, DefectReason};

use crate::decryption::{Decryption, DecryptionKeys};
use crate::engine::input::Read;
use crate::engine::{ansible, encrypted, helm, kustomize, late, manifests, patches};
use crate::error::{RenderError, at_file, hold_bundle};
use crate::exec::{Failure, Programs, Runner, Tool};
use crate::manifest::document::Manifest;
use crate::rendered::{GeneratedValues, Rendered};

impl Programs {
    /// Renders one input. `read` returns the content of a file, or of a chart archive at `charts/<digest>.tgz`. Blocks
    /// while programs run, and kills them when `is_wanted` returns `false`. It has no key for encrypted files.
    pub fn render(
        &self,
        input: &RenderInput,
        read: impl Fn(&str) -> Option<Arc<[u8]>> + Sync,
        is_wanted: &(dyn Fn() -> bool + Sync),
    ) -> Result<Rendered, RenderError> {
        let keys = DecryptionKeys::default();
        encrypted::render(Runner::new(self, is_wanted, Decryption::Keys(&keys)), input, &read)
    }

    /// Fails if the bundle needs a program that is unavailable. Called before any input is written.
    pub(crate) fn require(&self, tool: Tool, file: &str) -> Result<(), RenderError> {
        let problem = self.problem(tool);
        problem.map_or(Ok(()), |problem| {
            let defect = at_file(file, format!("rendering needs {tool}: {problem}"));
            Err(RenderError::transient(defect.with_reason(DefectReason::ToolUnavailable)))
        })
    }
}

/// The objects of an engine, after the patches.
#[derive(Default)]
pub(super) struct Output {
    pub(super) objects: Vec<Manifest>,
    /// Of plain manifests, whose other files are still validated.
    pub(super) defects: Vec<Defect>,
    pub(super) notes: Vec<Defect>,
    pub(super) generated: GeneratedValues,
}

/// Runs the engine on the files as `read` returns them.
pub(super) fn run(runner: Runner<'_>, input: &RenderInput, read: Read<'_>) -> Result<Rendered, RenderError> {
    let result = match (&input.engine, &input.late) {
        (Engine::Ansible(files), _) => {
            return ansible::pack(input, files, read).map_err(|defects| hold_bundle(input, defects).into());
        }
        (Engine::Manifests, _) | (_, None) => output(runner, input, read),
        (_, Some(values)) => late::output(runner, input, values, read),
    };
    let Output { mut objects, mut defects, notes, generated } =
        result.map_err(|error| RenderError { defects: hold_bundle(input, error.defects), ..error })?;
    if input.is_late_check() {
        return Ok(Rendered::default());
    }
    super::encrypted_secrets::attach(input, read, &mut objects, &mut defects);
    let mut rendered = Rendered { generated, ..manifests::finish(input, objects, defects, notes)? };
    crate::generated::record_certificates(input, &mut rendered)?;
    Ok(rendered)
}

pub(super) fn output(runner: Runner<'_>, input: &RenderInput, read: Read<'_>) -> Result<Output, RenderError> {
    let (mut defects, mut notes) = (Vec::new(), Vec::new());
    let mut generated = GeneratedValues::default();
    let mut objects = match &input.engine {
        Engine::Ansible(_) => Vec::new(),
        Engine::Manifests => manifests::read_manifests(input, read, &mut defects),
        Engine::Kustomize { root } => kustomize::objects(runner, input, root, read, &mut notes, &mut generated)?,
        Engine::Helm(helm) => helm::objects(runner, input, helm, read, &mut notes, &mut generated)?,
    };
    // Do not patch an incomplete set of objects.
    if !input.patches.is_empty() && defects.is_empty() {
        objects = patches::apply(runner, input, objects)?;
    }
    Ok(Output { objects, defects, notes, generated })
}

/// The error for a run that failed without pointing to one of the bundle's files.
pub(crate) fn run_error(tool: Tool, file: &str, failure: &Failure) -> RenderError {
    let defect = at_file(file, format!("{tool} {failure}"));
    if failure.is_transient() { RenderError::transient(defect) } else { vec![defect].into() }
}

/// The number that directly follows `marker` in a program's error output.
pub(crate) fn number_after(text: &str, marker: &str) -> Option<u32> {
    text.split(marker).nth(1)?.split(|character: char| !character.is_ascii_digit()).next()?.parse().ok()
}

pub(crate) fn write_error(file: &str, tool: Tool, error: &std::io::Error) -> RenderError {
    RenderError::transient(at_file(file, format!("cannot write the input file for {tool}: {error}")))
}

/// Serializes manifests as a YAML stream.
pub(crate) fn to_yaml_stream(objects: &[Manifest]) -> String {
    objects.iter().map(|manifest| format!("---\n{}\n", manifest.node.to_json())).collect()
}
