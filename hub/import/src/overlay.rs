//! Writes a kustomization on top of a unit, for the settings that Argo CD and Flux add to the user's own kustomization
//! and that a bundle has no field for.

use serde_json::{Value as Json, json};

use crate::context::Context;
use crate::finding::Level;
use crate::object::Field;
use crate::paths::{OUTPUT_FOLDER, free_name, join, label, relative};
use crate::unit::{Engine, Unit};
use crate::values::Values;
use crate::{comments, inspect, yaml_text};

/// Applies `fields` of a kustomization, whose `components` are paths from the root. Patches alone need no new file.
pub(crate) fn apply(context: &Context<'_>, unit: &mut Unit, at: &Field<'_>, mut fields: Values) {
    fields.retain(|_, value| !(value.is_null() || *value == json!([]) || *value == json!({})));
    let repository = &context.repository;
    let (resources, own) = match &unit.engine {
        Engine::Kustomize { folder } => {
            (vec![folder.clone()], repository.json(&repository.kustomization(folder).unwrap_or_default()))
        }
        _ => (inspect::files(context, unit), Json::Null),
    };
    // A bundle's patches see only the final names, while those of a kustomization also match the original ones.
    let renames = ["namePrefix", "nameSuffix", "configMapGenerator", "secretGenerator"];
    let keeps_names = renames.iter().all(|key| own[key].is_null());
    if fields.keys().all(|key| key == "patches" && keeps_names) {
        unit.patches.extend(fields.get("patches").and_then(Json::as_array).into_iter().flatten().cloned());
        return;
    }
    for key in ["namePrefix", "nameSuffix"] {
        if fields.get(key) == Some(&own[key]) {
            fields.remove(key);
        } else if fields.contains_key(key) && !own[key].is_null() {
            unit.block(&at.get(key), "it replaces that of the kustomization; remove it there");
        }
    }
    if let Some(images) = fields.get_mut("images") {
        comments::move_to_images(context, unit, images);
    }
    for image in fields.get_mut("images").and_then(Json::as_array_mut).into_iter().flatten() {
        if let Some(tag) = dropped_tag(image, &own) {
            let advice =
                format!("it has no tag, and replaces an entry of the kustomization that sets {tag}; add the tag");
            unit.block(&at.get("images"), &advice);
        }
        follow_rename(image, &own);
    }
    if own.is_null() {
        let text = "these settings need a kustomization, which lists today's manifests; add new files to it";
        context.note(&at.get("path"), Level::Note, text);
    }
    // All overlays are at this depth.
    let from_overlay = |path: &str| Json::from(relative(&format!("{OUTPUT_FOLDER}/kustomize/*"), path));
    for component in fields.get_mut("components").and_then(Json::as_array_mut).into_iter().flatten() {
        *component = from_overlay(component.as_str().unwrap_or_default());
    }
    fields.insert("resources".into(), resources.iter().map(|path| from_overlay(path)).collect());
    store(context, unit, fields, None);
}

/// The tag or digest that is lost with the entry that `image` replaces. An overlay cannot restore the manifest's own.
fn dropped_tag<'a>(image: &Json, own: &'a Json) -> Option<&'a Json> {
    let replaced = own["images"].as_array()?.iter().find(|entry| entry["name"] == image["name"])?;
    let tag = replaced.get("newTag").or(replaced.get("digest"));
    tag.filter(|_| image["newTag"].is_null() && image["digest"].is_null())
}

/// The old tool replaces the kustomization's entry for an image. An overlay instead sees the result of that entry.
fn follow_rename(image: &mut Json, own: &Json) {
    let mut entries = own["images"].as_array().into_iter().flatten();
    let renamed = entries.find(|entry| entry["name"] == image["name"]).and_then(|entry| entry.get("newName"));
    if let (Some(renamed), Some(image)) = (renamed, image.as_object_mut())
        && let Some(original) = image.insert("name".into(), renamed.clone())
    {
        image.entry("newName").or_insert(original);
    }
}

/// Makes a new kustomization the unit's content. `objects` is the text of `objects.yaml` beside it.
pub(crate) fn store(context: &Context<'_>, unit: &mut Unit, mut fields: Values, objects: Option<String>) {
    fields.insert("apiVersion".into(), "kustomize.config.k8s.io/v1beta1".into());
    fields.insert("kind".into(), "Kustomization".into());
    let text = yaml_text::write(&fields.into());
    let (mut overlays, mut generated) = (context.overlays.borrow_mut(), context.generated.borrow_mut());
    let folder = |name: &str| format!("{OUTPUT_FOLDER}/kustomize/{name}");
    let is_free = |name: &str| {
        overlays
            .get(&folder(name))
            .is_none_or(|known| *known == text && generated.get(&folder(name)) == objects.as_ref())
    };
    let name = Some(label(&unit.name)).filter(|name| is_free(name));
    let folder =
        folder(&name.unwrap_or_else(|| free_name(&label(&format!("{}-{}", unit.name, unit.variant)), is_free)));
    overlays.insert(folder.clone(), text);
    generated.extend(objects.map(|text| (folder.clone(), text)));
    unit.engine = Engine::Kustomize { folder };
}

/// Converts the paths of components, which are relative to the unit's folder, to paths from the root.
pub(crate) fn components(context: &Context<'_>, unit: &mut Unit, list: &Field<'_>, may_be_missing: bool) -> Json {
    let mut found = Vec::new();
    for field in list.items() {
        let path = join(unit.engine.folder().unwrap_or_default(), &field.text().unwrap_or_default());
        match path.filter(|path| context.repository.folders.contains(path.as_str())) {
            Some(path) => found.push(path),
            None if may_be_missing => context.note(&field, Level::Note, "it does not exist; list it once it does"),
            None => unit.block(&field, "it is not a folder here; list it in the kustomization's `components`"),
        }
    }
    found.into()
}
