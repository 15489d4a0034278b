//! Applies a bundle's patches to the output of any engine, by running Kustomize.

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_desired::desired::{Patch, RenderInput};
use hub_desired::source::catalog::Defect;
use proto_model::Identity;
use proto_model::object::identity;
use serde_json::{Value as Json, json};

use crate::engine::pipeline::{run_error, to_yaml_stream};
use crate::error::{RenderError, at_file};
use crate::exec::{Failure, Runner, Tool};
use crate::manifest::document::Manifest;
use crate::manifest::output;
use crate::redact::{one_line, redact};

const OBJECTS: &str = "objects.yaml";

/// Applies an input's patches. An error names the patch but never quotes it, because it may patch a Secret.
pub(crate) fn apply(
    runner: Runner<'_>,
    input: &RenderInput,
    manifests: Vec<Manifest>,
) -> Result<Vec<Manifest>, RenderError> {
    let file = &input.path;
    runner.programs.require(Tool::Kustomize, file)?;
    let objects = to_yaml_stream(&manifests);
    let out = match run_kustomize(runner, input, &input.patches, &objects) {
        Ok(out) => out,
        Err(Failure::Stderr(text)) => return Err(vec![locate_failure(runner, input, &objects, &text)].into()),
        Err(failure) => return Err(run_error(Tool::Kustomize, file, &failure)),
    };
    let mut files: BTreeMap<Identity, (String, u32)> = BTreeMap::new();
    for object in manifests {
        if let Ok(identity) = identity(&object.node.to_json()) {
            files.insert(identity, (object.file, object.line));
        }
    }
    let mut patched = output::read("kustomize", &out, |_| file.clone())?;
    for object in &mut patched {
        // An object that a patch renamed is attributed to the bundle's folder.
        if let Some((file, line)) = identity(&object.node.to_json()).ok().and_then(|identity| files.get(&identity)) {
            (object.file, object.line) = (file.clone(), *line);
        }
    }
    Ok(patched)
}

/// Runs Kustomize with some of an input's patches, and returns its output.
fn run_kustomize(
    runner: Runner<'_>,
    input: &RenderInput,
    patches: &[Arc<Patch>],
    objects: &str,
) -> Result<Vec<u8>, Failure> {
    let contents: Vec<&Json> = patches.iter().map(|patch| &patch.content).collect();
    let kustomization = json!({
        "apiVersion": "kustomize.config.k8s.io/v1beta1",
        "kind": "Kustomization",
        "resources": [OBJECTS],
        "sortOptions": {"order": "fifo"},
        "patches": contents,
    });
    let work_dir = runner.work_dir()?;
    for (path, text) in [("kustomization.yaml", &*kustomization.to_string()), (OBJECTS, objects)] {
        let written = work_dir.write_input(path, text.as_bytes());
        written.map_err(|error| Failure::Start(format!("cannot write the objects to be patched: {error}")))?;
    }
    let version = input.tools.kustomize.as_deref();
    let args = vec!["build".into(), ".".into()];
    runner.run(Tool::Kustomize, version, &work_dir, args).map_err(|failure| match failure {
        Failure::Stderr(text) => Failure::Stderr(work_dir.strip(&text)),
        other => other,
    })
}

/// Finds the first failing patch by bisection. Patches apply in sequence, so it is the last one in the shortest failing
/// prefix.
fn locate_failure(runner: Runner<'_>, input: &RenderInput, objects: &str, text: &str) -> Defect {
    let (mut good, mut bad, mut text) = (0, input.patches.len(), text.to_owned());
    while bad - good > 1 {
        let middle = good + (bad - good) / 2;
        match run_kustomize(runner, input, &input.patches[..middle], objects) {
            Ok(_) => good = middle,
            Err(Failure::Stderr(other)) => (bad, text) = (middle, other),
            // Kustomize could not run, so report the error for the patches as a whole.
            Err(_) => break,
        }
    }
    let cause = reason(&text);
    match input.patches.get(good).filter(|_| bad - good == 1) {
        Some(patch) => {
            let message = format!("{} cannot be applied: {cause}", patch.name);
            Defect::new(&patch.file, patch.line, message)
        }
        None => at_file(&input.path, format!("the bundle's patches cannot be applied: {cause}")),
    }
}

fn reason(text: &str) -> String {
    if text.contains("unable to parse SM or JSON patch") {
        return "it is neither a strategic merge patch nor a JSON patch; check its YAML syntax".into();
    }
    one_line(redact(text).trim_start_matches("Error: "))
}
