//! Applies `.argocd-source.yaml` and `.argocd-source-NAME.yaml`, to which Argo CD Image Updater commits.

use serde_json::Value as Json;

use crate::context::Context;
use crate::finding::{Cause, Finding, Level, Place};
use crate::object::{Field, Object};
use crate::paths::child;
use crate::unit::Unit;

const OPTIONS: [&str; 3] = ["directory", "helm", "kustomize"];

/// The options of a source after the files in its folder have overridden them; `None` if there is no such file.
pub(super) fn apply(context: &Context<'_>, source: &Field<'_>, folder: &str, unit: &mut Unit) -> Option<Object> {
    let names = [".argocd-source.yaml".to_owned(), format!(".argocd-source-{}.yaml", unit.name)];
    let files: Vec<String> =
        names.iter().map(|name| child(folder, name)).filter(|file| context.repository.has_file(file)).collect();
    files.first()?;
    let mut options: Json = OPTIONS.iter().map(|key| (*key, source.get(key).take().clone())).collect();
    for file in files {
        let finding = |level, text: &str| Finding::at(level, &file, 1, text).because(Cause::ImageUpdates);
        let mut patch = context.repository.json(&file);
        if !patch.is_object() {
            let advice = "it overrides the Application's source, and is not a YAML map; correct it and import again";
            unit.blockers.push(finding(Level::Disabled, advice));
            continue;
        }
        // Argo CD ignores the case of keys, and Image Updater writes this one in lower case.
        let parameters = patch.pointer_mut("/helm/parameters").and_then(Json::as_array_mut).into_iter().flatten();
        for parameter in parameters.filter_map(Json::as_object_mut) {
            let flag = parameter.remove("forcestring");
            parameter.extend(flag.map(|flag| ("forceString".to_owned(), flag)));
        }
        json_patch::merge(&mut options, &patch);
        let advice = "its settings were copied into the bundle; to keep the images updated, declare an ImagePolicy";
        context.report([finding(Level::Untranslated, advice)]);
        context.copied.borrow_mut().insert(Place { file, line: 0 });
    }
    Some(source.generate(options))
}
