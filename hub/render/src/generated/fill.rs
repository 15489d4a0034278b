//! Fills a template with the generated values of one cluster.
//!
//! Each filled object records in an annotation where its values are, so the next release can read them back from the variant. That
//! annotation and the inputs of [`Hole::key`] are a stored format: changing them would give every cluster new values.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use hub_desired::desired::{RenderInput, VariantMeta};
use proto_model::generated::{self, Certificates, GENERATED, KEEP_DATA, Location};
use proto_model::{Digest, Object, json_pointer, object};
use serde_json::{Value as Json, json};

use super::{CERTIFICATE, CHECKSUM, NUMBER_DIGITS, Text, VALUE, renewal};
use crate::error::{RenderError, at_file, hold_bundle};
use crate::manifest::validate::CERTIFICATE_REVISION;
use crate::rendered::{GeneratedValues, Rendered};

/// A placeholder in a field.
struct Hole {
    number: usize,
    is_certificate: bool,
    range: Range<usize>,
    /// Identifies the placeholder across releases, by its object, its field and the word before it.
    key: String,
}

/// A string field with placeholders.
struct Field {
    pointer: String,
    text: Text,
    holes: Vec<Hole>,
}

/// Builds the variant of one cluster. `previous` holds the objects of its earlier variants, the most authoritative
/// first. `generate` runs Helm, and is called only if they lack a value, or if their certificates may be outdated.
pub fn instantiate(
    input: &RenderInput,
    template: &[Object],
    previous: &[Object],
    now_unix_secs: i64,
    generate: impl FnOnce() -> Result<GeneratedValues, RenderError>,
) -> Result<Rendered, RenderError> {
    let defect = |message: String| RenderError::from(hold_bundle(input, vec![at_file(&input.path, message)]));
    let manifests = template.iter().map(Object::manifest).enumerate();
    let marked = manifests.filter(|(_, manifest)| object::annotation(manifest, GENERATED).is_some());
    let mut marked: Vec<(usize, Vec<Field>, Json)> =
        marked.map(|(index, entry)| (index, fields(&entry), entry)).collect();

    let holes: Vec<&Hole> = marked.iter().flat_map(|(_, fields, _)| fields).flat_map(|field| &field.holes).collect();
    let annotations: BTreeSet<&str> =
        marked.iter().filter_map(|(.., manifest)| object::annotation(manifest, GENERATED)).collect();
    let mut values = kept_values(&holes, previous);
    let mut certificates = certificates_in(&values);
    let is_complete = holes.iter().all(|hole| values.contains_key(&hole.number));
    if !is_complete || !renewal::is_current(&certificates, &annotations, now_unix_secs) {
        let GeneratedValues { texts, certificate_attributes } = generate()?;
        let message = "the chart generates a different number of values each time; set them explicitly in its values";
        let fresh = holes.iter().map(|hole| Some((hole.number, texts.get(hole.number)?.clone())));
        let mut fresh: BTreeMap<usize, String> = fresh.collect::<Option<_>>().ok_or_else(|| defect(message.into()))?;
        let issued = certificates_in(&fresh);
        if renewal::replaces(&issued, &certificate_attributes, &certificates, now_unix_secs) {
            values.retain(|number, _| !issued.numbers.contains(number) && !certificates.numbers.contains(number));
            certificates = issued;
        }
        fresh.append(&mut values);
        values = fresh;
    }
    marked.iter_mut().for_each(|(_, fields, manifest)| fill(manifest, fields, &values, &certificates));

    let data = marked.iter().flat_map(|(.., manifest)| ["data", "stringData"].map(|key| manifest.get(key).cloned()));
    // Short enough for a label.
    let checksum = Digest::of_json(&data.flatten().collect()).to_string()[..40].to_owned();
    let mut objects = template.to_vec();
    for (index, fields, mut manifest) in marked {
        for field in fields.iter().filter(|field| field.text.is_checksum()) {
            set(&mut manifest, &field.pointer, field.text.plain.replacen(CHECKSUM, &checksum, 1));
        }
        objects[index] =
            Object::new(&manifest).map_err(|bad| defect(format!("an object with generated values {bad}")))?;
    }
    let meta = VariantMeta::of(&input.settings, &objects).map_err(|error| defect(error.to_string()))?;
    let variant = meta.variant(&input.settings, Vec::new());
    Ok(Rendered { variant, objects, meta, ..Rendered::default() })
}

/// Adds the attributes of a template's certificates to the objects that have any, so that a plan shows their change.
pub(crate) fn record_certificates(input: &RenderInput, template: &mut Rendered) -> Result<(), RenderError> {
    let GeneratedValues { texts, certificate_attributes } = &template.generated;
    if certificate_attributes.is_empty() {
        return Ok(());
    }
    let defect = |message: String| RenderError::from(hold_bundle(input, vec![at_file(&input.path, message)]));
    let numbers = Certificates::among(texts.iter().enumerate()).numbers;
    for (object, _) in template.objects.iter_mut().zip(&template.meta.objects).filter(|(_, meta)| meta.is_template) {
        let mut manifest = object.manifest();
        if fields(&manifest).iter().flat_map(|field| &field.holes).any(|hole| numbers.contains(&hole.number)) {
            manifest["metadata"]["annotations"][GENERATED] = renewal::annotation(certificate_attributes).into();
            *object = Object::new(&manifest).map_err(|bad| defect(format!("an object with generated values {bad}")))?;
        }
    }
    template.meta = VariantMeta::of(&input.settings, &template.objects).map_err(|error| defect(error.to_string()))?;
    template.variant = template.meta.variant(&input.settings, Vec::new());
    Ok(())
}

fn certificates_in(values: &BTreeMap<usize, String>) -> Certificates {
    Certificates::among(values.iter().map(|(number, text)| (*number, text)))
}

/// The values that earlier variants have, by number.
fn kept_values(holes: &[&Hole], previous: &[Object]) -> BTreeMap<usize, String> {
    let mut stored = BTreeMap::new();
    for manifest in previous.iter().map(Object::manifest) {
        for (key, value) in generated::values(&manifest) {
            stored.entry(key).or_insert(value);
        }
    }
    holes.iter().rev().filter_map(|hole| Some((hole.number, stored.get(&hole.key)?.clone()))).collect()
}

fn fill(manifest: &mut Json, fields: &[Field], values: &BTreeMap<usize, String>, certificates: &Certificates) {
    let (mut locations, mut keep): (Vec<Location>, Vec<&str>) = Default::default();
    for Field { pointer, text, holes } in fields {
        let (mut filled, mut copied) = (String::new(), 0);
        for hole in holes {
            let value = values.get(&hole.number).map_or("", String::as_str);
            filled.push_str(&text.plain[copied..hole.range.start]);
            locations.push((hole.key.clone(), pointer.clone(), filled.len(), filled.len() + value.len()));
            filled.push_str(value);
            copied = hole.range.end;
            // A spoke would keep the live key of a renewed certificate.
            let is_renewed = hole.is_certificate || certificates.numbers.contains(&hole.number);
            if kind(manifest) == "Secret" && !is_renewed && hole.range.len() == text.plain.trim().len() {
                keep.extend(pointer.strip_prefix("/data/").or_else(|| pointer.strip_prefix("/stringData/")));
            }
        }
        filled.push_str(&text.plain[copied..]);
        set(manifest, pointer, text.encode(filled));
    }
    let annotations = &mut manifest["metadata"]["annotations"];
    annotations[GENERATED] = json!(locations).to_string().into();
    if !keep.is_empty() {
        annotations[KEEP_DATA] = keep.join(",").into();
    }
}

fn fields(manifest: &Json) -> Vec<Field> {
    let metadata = &manifest["metadata"];
    let object = json!([manifest["kind"], metadata["namespace"], metadata["name"]]).to_string();
    let revision = object::annotation(manifest, CERTIFICATE_REVISION).unwrap_or_default();
    let mut found = Vec::new();
    let mut pending = vec![(String::new(), object, manifest)];
    // `place` is like `pointer`, but names list items where it can, so that it survives an insertion.
    while let Some((pointer, place, value)) = pending.pop() {
        match value {
            Json::Object(map) => pending.extend(map.iter().map(|(key, value)| {
                let name = if key == "stringData" { "data" } else { key };
                (json_pointer::child(&pointer, key), json_pointer::child(&place, name), value)
            })),
            Json::Array(items) => pending.extend(items.iter().enumerate().map(|(index, item)| {
                let name = item["name"].as_str().filter(|name| !name.contains(VALUE));
                (format!("{pointer}/{index}"), json_pointer::child(&place, name.unwrap_or(&index.to_string())), item)
            })),
            Json::String(stored) => {
                let text = Text::read(kind(manifest), &pointer, stored);
                let holes = holes(&text.plain, &place, revision);
                if !holes.is_empty() || text.is_checksum() {
                    found.push(Field { pointer, text, holes });
                }
            }
            _ => {}
        }
    }
    found.sort_by(|entry, other| entry.pointer.cmp(&other.pointer));
    found
}

fn holes(text: &str, place: &str, certificate_revision: &str) -> Vec<Hole> {
    let mut starts: Vec<(usize, &str)> = text.match_indices(VALUE).chain(text.match_indices(CERTIFICATE)).collect();
    starts.sort_unstable();
    let (mut holes, mut seen, mut after) = (Vec::new(), BTreeMap::<&str, u32>::new(), 0);
    for (start, prefix) in starts {
        let end = start + prefix.len() + NUMBER_DIGITS;
        let Some(number) = text.get(start + prefix.len()..end).and_then(|digits| digits.parse().ok()) else { continue };
        let words =
            text[after..start].rsplit(|character: char| !character.is_alphanumeric() && !"_-.".contains(character));
        let label = words.into_iter().find(|word| !word.is_empty()).unwrap_or_default();
        let occurrence = *seen.entry(label).and_modify(|count| *count += 1).or_default();
        let is_certificate = prefix == CERTIFICATE;
        let revision = if is_certificate { certificate_revision } else { "" };
        let key = Digest::of_json(&json!([place, label, occurrence, revision])).short();
        holes.push(Hole { number, is_certificate, range: start..end, key });
        after = end;
    }
    holes
}

fn kind(manifest: &Json) -> &str {
    manifest["kind"].as_str().unwrap_or_default()
}

fn set(manifest: &mut Json, pointer: &str, text: String) {
    if let Some(field) = manifest.pointer_mut(pointer) {
        *field = text.into();
    }
}
