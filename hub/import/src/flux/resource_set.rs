//! Expands a ResourceSet of the Flux Operator with the inputs that are in Git.

use std::collections::{BTreeMap, BTreeSet};

use hub_desired::source::selector::Selector;
use hub_desired::source::yaml;
use serde_json::{Value as Json, json};

use super::kustomization::common;
use super::sources::{Pool, key_at, key_of};
use super::{Applied, envsubst, is_data, is_own};
use crate::argocd::go_template;
use crate::bundles::compact;
use crate::context::{Context, Labels};
use crate::finding::Level::{Disabled, Note, Untranslated};
use crate::finding::{Cause, Finding};
use crate::object::{Object, Rule};
use crate::unit::Unit;
use crate::{overlay, yaml_text};

const RULES: &[Rule] =
    &[Rule(&["ready", "readyExpr"], Untranslated, "the bundle waits until its dependency is Healthy")];

const PROVIDER: &str = "ResourceSetInputProvider";

/// Returns the generated objects that Flux reads.
pub(super) fn read(context: &Context<'_>, pool: &Pool, applied: &Applied) -> Result<Vec<Applied>, Finding> {
    let (set, mut unit, mut unresolved) = (&applied.object, common(applied), applied.unresolved.clone());
    let (spec, advice) = (set.get("spec"), "it is not translated; write bundles for the objects that it generates");
    if spec.get("steps").exists() {
        return Err(spec.get("steps").skip(advice).because(Cause::Generator));
    }
    if spec.get("inputStrategy.name").text().is_some_and(|name| name != "Flatten") {
        return Err(spec.get("inputStrategy").skip(advice).because(Cause::Generator));
    }
    let mut inputs: Vec<Json> = spec.get("inputs").items().iter().map(|one| input(set, one.map().into())).collect();
    for provider in providers(pool, set)? {
        inputs.push(input(&provider.object, provider.object.get("spec.defaultValues").map().into()));
        unresolved.extend(&provider.unresolved);
        unit.documents.extend(provider.documents.iter().cloned());
    }
    // A template can compute with an input, so its value has to be known.
    if let Some(name) = unresolved.names_in(&json!(inputs).to_string()).first() {
        return Err(spec.get("inputs").skip(&super::supplied::misplaced(name)).because(Cause::Values));
    }
    let objects = generate(context, set, if inputs.is_empty() { vec![json!({})] } else { inputs })?;
    if annotation(set, "reconcile") == "disabled" {
        let advice = "it is suspended; enable the bundle when it should be deployed";
        unit.blockers.push(set.finding(Disabled, advice).because(Cause::Suspended));
    }
    // `readiness` translates it.
    spec.get("wait").flag();
    unit.blockers.extend(context.unread(set, RULES));
    let text = "it was expanded with today's inputs; after a change, run the import with --update";
    context.report([set.finding(Note, text).because(Cause::Generator)]);
    let parent = Unit { needs: unit.needs.clone(), blockers: unit.blockers.clone(), ..applied.parent.clone() };
    let documents = std::mem::take(&mut unit.documents);
    let plain: Vec<&Object> = objects.iter().filter(|one| !is_own(one)).collect();
    if !plain.is_empty() {
        add(context, applied, &plain, Unit { documents: documents.clone(), ..unit });
    }
    let child = |object| Applied {
        object,
        parent: parent.clone(),
        documents: documents.clone(),
        unresolved: unresolved.clone(),
    };
    Ok(objects.into_iter().filter(|one| is_own(one) || is_data(one) && !is_filled_in_cluster(one)).map(child).collect())
}

fn annotation<'a>(object: &'a Object, name: &str) -> &'a str {
    object.text(&format!("/metadata/annotations/fluxcd.controlplane.io~1{name}"))
}

fn is_filled_in_cluster(object: &Object) -> bool {
    ["copyFrom", "convertKubeConfigFrom"].iter().any(|name| !annotation(object, name).is_empty())
}

fn input(provider: &Object, mut fields: Json) -> Json {
    fields["provider"] = json!({"apiVersion": provider.json["apiVersion"], "kind": provider.kind(),
        "name": provider.name(), "namespace": provider.namespace()});
    fields
}

/// Sorted by name, as in the operator.
fn providers<'a>(pool: &'a Pool, set: &Object) -> Result<Vec<&'a Applied>, Finding> {
    let mut all = BTreeMap::new();
    for reference in set.get("spec.inputsFrom").items() {
        let key = key_at(&reference, PROVIDER, set);
        let selector: Option<Selector> = serde_json::from_value(reference.get("selector").take().clone()).ok();
        let is_selected = |one: &Object| {
            let labels: Labels = serde_json::from_value(one.json["metadata"]["labels"].clone()).unwrap_or_default();
            let is_matched = selector.as_ref().is_some_and(|selector| selector.matches(&labels));
            key_of(one) == key || is_matched && one.namespace() == set.namespace()
        };
        let found: Vec<&Applied> = pool.of_kind(PROVIDER).filter(|one| is_selected(&one.object)).collect();
        if found.is_empty() || found.iter().any(|one| one.object.text("/spec/type") != "Static") {
            let advice = "only Static providers in Git are read; list today's values in `inputs`, and import again";
            return Err(reference.skip(advice).because(Cause::Generator));
        }
        all.extend(found.into_iter().filter_map(|one| Some((one.object.name(), pool.get(&key_of(&one.object))?))));
    }
    Ok(all.into_values().collect())
}

/// Of several objects with one name, the operator keeps the first.
fn generate(context: &Context<'_>, set: &Object, inputs: Vec<Json>) -> Result<Vec<Object>, Finding> {
    let spec = set.get("spec");
    let listed = spec.get("resources").list().into_iter().map(|json| unquote(yaml_text::write(&json), &json));
    let templates: Vec<String> =
        listed.chain(spec.get("resourcesTemplate").text()).map(|text| with_braces(&text)).collect();
    let failed = |cause: &str| {
        set.root().skip(&format!("cannot fill in its templates: {cause}; write their bundles")).because(Cause::Template)
    };
    let (mut objects, mut seen) = (Vec::new(), BTreeSet::new());
    for text in fill(context, &templates, &inputs).map_err(|error| failed(&error))? {
        // The parser's error can quote a value.
        let documents = yaml::read(text.as_bytes()).map_err(|_| failed("the result is not YAML"))?;
        for mut json in documents.iter().map(|one| one.root.to_json()).filter(|json| json["metadata"].is_object()) {
            let common = ["labels", "annotations"].map(|key| spec.get("commonMetadata").key(key).map());
            if let Some(metadata) = json["metadata"].as_object_mut() {
                crate::values::merge(metadata, &compact(json!({"labels": common[0], "annotations": common[1]})));
            }
            let object = set.with(json);
            if annotation(&object, "reconcile") != "disabled"
                && seen.insert((object.group().to_owned(), key_of(&object)))
            {
                objects.push(object);
            }
        }
    }
    Ok(objects)
}

/// Each template with each input.
fn fill(context: &Context<'_>, templates: &[String], inputs: &[Json]) -> Result<Vec<String>, String> {
    let uses = |word: &str| {
        templates.iter().flat_map(|text| text.split([' ', '(', ')', '|', '{', '}'])).any(|one| one == word)
    };
    if uses("$.id") && inputs.iter().any(|input| input["id"].is_null()) {
        return Err("the operator computes inputs.id".into());
    }
    let is_special = |letter: char| !letter.is_ascii() || "_&@'".contains(letter);
    if uses("slugify") && json!(inputs).to_string().contains(is_special) {
        return Err("slugify is translated only for ASCII inputs without _, &, @ and '".into());
    }
    let jobs =
        templates.iter().flat_map(|text| inputs.iter().filter_map(move |input| Some((&**text, input.as_object()?))));
    go_template::evaluate(context.programs, &jobs.collect::<Vec<_>>())
}

/// The operator writes a resource with quotes only where YAML needs them, so an action can produce any type.
fn unquote(written: String, json: &Json) -> String {
    match json {
        Json::String(text) if text.contains("<<") && !text.contains('\n') => {
            let is_plain = envsubst::unquoted(text).as_ref() == Some(json);
            written.replace(
                &json.to_string(),
                &if is_plain { text.clone() } else { format!("'{}'", text.replace('\'', "''")) },
            )
        }
        Json::Array(items) => items.iter().fold(written, unquote),
        Json::Object(map) => {
            map.iter().fold(written, |written, (key, item)| unquote(unquote(written, &json!(key)), item))
        }
        _ => written,
    }
}

/// Rewrites a template with `<<`, `>>` and the function `inputs` as one with the usual braces and its inputs as data.
fn with_braces(mut rest: &str) -> String {
    let (mut template, literal) = (String::new(), |text: &str| text.replace('{', "{{ \"{\" }}"));
    while let Some((before, after)) = rest.split_once("<<")
        && let Some((action, after)) = after.split_once(">>")
    {
        template += &(literal(before) + "{{");
        let mut is_quoted = false;
        for word in action.split_inclusive([' ', '\n', '(', ')', '|', '"']) {
            let tail =
                word.strip_prefix("inputs").filter(|tail| !(is_quoted || tail.starts_with(char::is_alphanumeric)));
            template += &tail.map_or_else(|| word.to_owned(), |tail| format!("${tail}"));
            is_quoted ^= word.ends_with('"') && !word.ends_with("\\\"");
        }
        template += "}}";
        rest = after;
    }
    template + &literal(rest)
}

/// Adds a unit with copies of the generated objects that are not Flux's.
fn add(context: &Context<'_>, applied: &Applied, objects: &[&Object], mut unit: Unit) {
    let (set, mut texts) = (&applied.object, Vec::new());
    for object in objects {
        if object.kind() == "Secret" || is_filled_in_cluster(object) {
            let advice = format!("{} is secret or filled in by the operator, and was left out; add it", object.subject);
            unit.blockers.push(set.finding(Disabled, &advice).because(Cause::Values));
        } else {
            let mut json = object.json.clone();
            applied.unresolved.bind_copy(context, object, &mut json, &mut unit);
            texts.push(yaml_text::write(&json));
        }
    }
    overlay::store(context, &mut unit, compact(json!({"resources": ["objects.yaml"]})), Some(texts.join("---\n")));
    context.add([unit], &[]);
}
