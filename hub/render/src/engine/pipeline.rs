//! Runs one rendering: selects the engine, applies the patches and validates the result.

use std::sync::Arc;

use hub_core::desired::{How, RenderInput};

use crate::engine::{helm, kustomize, manifests, patches};
use crate::error::{Unrendered, at_file, held};
use crate::exec::{Failure, Programs, Runs, Tool};
use crate::manifest::document::Placed;
use crate::rendered::{GeneratedValues, Rendered};

impl Programs {
    /// Renders one input. `read` returns the content of a file, or of a chart archive at `charts/<digest>.tgz`. Blocks
    /// while programs run, and kills them when `is_wanted` returns `false`.
    pub fn render(
        &self,
        input: &RenderInput,
        read: impl Fn(&str) -> Option<Arc<[u8]>>,
        is_wanted: &dyn Fn() -> bool,
    ) -> Result<Rendered, Unrendered> {
        let runner = Runs { programs: self, is_wanted };
        let (mut defects, mut notes) = (Vec::new(), Vec::new());
        let mut generated = GeneratedValues::default();
        let rendered = match &input.how {
            How::Manifests => Ok(manifests::placed(input, &read, &mut defects)),
            How::Kustomize { root } => kustomize::objects(runner, input, root, &read, &mut notes, &mut generated),
            How::Helm(helm) => helm::objects(runner, input, helm, &read, &mut notes, &mut generated),
        };
        let objects = rendered.and_then(|objects| {
            // Do not patch an incomplete set of objects.
            if input.patches.is_empty() || !defects.is_empty() {
                return Ok(objects);
            }
            patches::apply(runner, input, objects)
        });
        match objects {
            Ok(objects) => Ok(Rendered { generated, ..manifests::finish(input, objects, defects, notes)? }),
            Err(error) => {
                // One permanent defect makes the whole failure permanent.
                let is_transient = error.passes && defects.is_empty();
                defects.extend(error.defects);
                Err(Unrendered { defects: held(input, defects), passes: is_transient })
            }
        }
    }

    /// Fails if the bundle needs a program that is unavailable. Called before any input is written.
    pub(crate) fn require(&self, tool: Tool, file: &str) -> Result<(), Unrendered> {
        let problem = self.problem(tool);
        problem.map_or(Ok(()), |problem| {
            Err(Unrendered::passing(at_file(file, format!("rendering needs {tool}: {problem}"))))
        })
    }
}

/// The error for a run that failed without pointing to one of the bundle's files.
pub(crate) fn failed(tool: Tool, file: &str, failure: &Failure) -> Unrendered {
    let defect = at_file(file, format!("{tool} {failure}"));
    if failure.passes() { Unrendered::passing(defect) } else { vec![defect].into() }
}

pub(crate) fn not_laid_out(file: &str, tool: Tool, error: &std::io::Error) -> Unrendered {
    Unrendered::passing(at_file(file, format!("cannot write the input file for {tool}: {error}")))
}

/// Serializes manifests as a YAML stream.
pub(crate) fn printed(objects: &[Placed]) -> String {
    objects.iter().map(|manifest| format!("---\n{}\n", manifest.node.to_json())).collect()
}
