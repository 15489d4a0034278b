//! Loads the Kustomize patches of a bundle and its overrides, inlining the patch files that they name.

use std::sync::Arc;

use serde_json::Value as Json;

use super::collector::InputCollector;
use super::input::Patch;
use super::paths::join;
use super::recipe::{RecipeBuild, RecipeBuilder};
use crate::limits;

/// Enforces the limits on one bundle's patches. A file counts once per reference, because Kustomize receives that many
/// copies.
#[derive(Debug, Default)]
pub(super) struct PatchBudget {
    patches: usize,
    bytes: usize,
}

impl PatchBudget {
    fn is_full(&self) -> bool {
        self.patches > limits::PATCHES_PER_BUNDLE_MAX || self.bytes > limits::PATCH_BYTES_PER_BUNDLE_MAX
    }

    fn consume(&mut self, bytes: usize) -> Result<(), String> {
        let (patches_max, bytes_max) = (limits::PATCHES_PER_BUNDLE_MAX, limits::PATCH_BYTES_PER_BUNDLE_MAX);
        self.patches += 1;
        self.bytes = self.bytes.saturating_add(bytes);
        if self.is_full() {
            return Err(format!(
                "the bundle has more than {patches_max} patches or {bytes_max} bytes of patches, counting a \
                     file once per reference; use fewer patches, or a kustomization"
            ));
        }
        Ok(())
    }
}

impl RecipeBuilder<'_> {
    pub(super) fn patches(
        &self,
        field: &str,
        patches: &[Json],
        budget: &mut PatchBudget,
        build: &mut RecipeBuild,
    ) -> Vec<Arc<Patch>> {
        let mut inlined = Vec::new();
        let mut reader = InputCollector::new(self.snapshot);
        for (index, patch) in patches.iter().enumerate() {
            if budget.is_full() {
                break;
            }
            let field = format!("{field}.{index}");
            let Some(map) = patch.as_object() else {
                let message = "a patch must be a map with `patch` or `path`, and `target`, as in a kustomization";
                build.defects.push(self.item.defect(&field, message));
                continue;
            };
            let (mut map, mut name) = (map.clone(), field.clone());
            let mut bytes = None;
            if let Some(path) = map.remove("path") {
                let target = path.as_str().and_then(|path| join(&build.recipe.path, path));
                let Some(target) = target.clone().filter(|target| reader.expects_file(target)) else {
                    let problem = reader.why_missing(target.as_deref(), "does not exist");
                    build.defects.push(self.item.defect(&field, format!("patch file {path} {problem}")));
                    continue;
                };
                bytes = reader.content(&target);
                if bytes.is_none() {
                    continue;
                }
                name = format!("{field} ({target})");
            }
            let length = bytes.as_ref().map_or(0, |bytes| bytes.len());
            if let Err(message) = budget.consume(length) {
                build.defects.push(self.item.defect(&field, message));
                continue;
            }
            if let Some(bytes) = bytes {
                let Ok(text) = str::from_utf8(&bytes) else {
                    build
                        .defects
                        .push(self.item.defect(&field, format!("{name} is not valid UTF-8; convert the file")));
                    continue;
                };
                map.insert("patch".into(), text.into());
            }
            let (file, line) = (&self.item.file, self.item.line_of(&field));
            inlined.push(Arc::new(Patch::new(file, line, &name, Json::Object(map))));
        }
        build.absorb(&mut reader);
        inlined
    }
}
