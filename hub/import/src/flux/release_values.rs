//! Translates `values` and `valuesFrom` of a HelmRelease.

use proto_model::bind::check_name;
use serde_json::Value as Json;

use super::sources::{Pool, key_at};
use super::supplied::{self, Unresolved};
use super::{Applied, layers};
use crate::context::Context;
use crate::finding::{Cause, Level};
use crate::object::Field;
use crate::unit::{Unit, refers_to};
use crate::values::{self, Values};

const SECRET: &str = "the hub renders charts and never sees a cluster's Secrets, so it cannot merge a whole file from \
                      one; give each value a `targetPath`, make the chart refer to the Secret, as with existingSecret, or \
                      list a SOPS-encrypted file in `valuesFiles`";

struct Reader<'a> {
    context: &'a Context<'a>,
    unit: &'a mut Unit,
    unresolved: Unresolved,
    /// The content of the values files that have variables.
    files: Vec<Json>,
}

/// In Flux's order: references, then `values`, then references with a `targetPath`.
pub(super) fn read(context: &Context<'_>, pool: &Pool, applied: &Applied, unit: &mut Unit) {
    let release = &applied.object;
    let chart_files = unit.values_files.clone();
    let mut reader = Reader { context, unit, unresolved: applied.unresolved.clone(), files: Vec::new() };
    let (single, whole): (Vec<_>, Vec<_>) =
        release.get("spec.valuesFrom").items().into_iter().partition(|one| one.get("targetPath").text().is_some());
    let own = reader.with_variables(
        applied,
        &applied.unresolved.kept.json["spec"]["values"],
        release.get("spec.values").map(),
    );
    for (references, later) in [(whole, own), (single, Values::new())] {
        for reference in references {
            let key = key_at(&reference, "", release);
            if let Err(advice) = reader.add(&reference, &key, pool.get(&key)) {
                let finding = reference.finding(Level::Disabled, &format!("{key}: {advice}"));
                reader.unit.blockers.push(finding.because(Cause::Values));
            }
        }
        values::merge(&mut reader.unit.values, &later);
    }
    let files = Json::from(reader.files);
    let written = Json::from_iter([files.clone(), reader.unit.values.clone().into()]).to_string();
    reader.unit.variables.retain(|name, _| ['}', '|'].iter().any(|end| written.contains(&format!("${{{name}{end}"))));
    reader.unresolved.bind(context, release, &files, reader.unit);
    for file in chart_files {
        let text = context.repository.text(&file);
        let name = unit.variable_names().into_iter().find(|name| refers_to(&text, name));
        let advice = name.map(|name| {
            format!("Flux leaves ${{{name}}} in {file} as it is, and Drover would not; rename the variable")
        });
        unit.blockers.extend(advice.map(|advice| release.finding(Level::Disabled, &advice).because(Cause::Values)));
    }
}

impl Reader<'_> {
    /// Values from `source` with their references. `kept` is the same part of the object before its variables were bound.
    fn with_variables(&mut self, source: &Applied, kept: &Json, values: Values) -> Values {
        if !self.context.options.is_shared() {
            return values;
        }
        let mut restored = Json::from(values.clone());
        let used = source.unresolved.kept.restore(kept, &mut restored);
        // A ConfigMap can come from a Kustomization with other values.
        if used.iter().any(|(name, value)| self.unit.variables.get(name).is_some_and(|known| known != value)) {
            return values;
        }
        self.unit.variables.extend(used);
        restored.as_object().cloned().unwrap_or(values)
    }

    fn add(&mut self, reference: &Field<'_>, key: &str, source: Option<&Applied>) -> Result<(), &'static str> {
        let entry = reference.get("valuesKey").text().unwrap_or_else(|| "values.yaml".into());
        let [is_optional, is_literal] = ["optional", "literal"].map(|flag| reference.get(flag).is_true());
        let (path, is_secret) = (reference.get("targetPath").text(), key.starts_with("Secret "));
        let report = |level, text: &str| self.context.report([reference.finding(level, text).because(Cause::Values)]);
        let text = match (source, &path) {
            (None, _) if is_optional && supplied::generators(self.context, key).is_empty() => {
                let advice = "is not in Git, and is taken to be absent; if the cluster has it, `drover compare` shows the \
                              values to add";
                report(Level::Untranslated, &format!("{key} {advice}"));
                return Ok(());
            }
            (_, None) if is_secret => {
                let file = source.and_then(|one| layers::generator_input(&one.documents, &entry));
                return file.and_then(|file| self.add_secret_file(file)).ok_or(SECRET);
            }
            (None, None) => return Err("it is not in Git; add its values to `render.helm.values`"),
            (Some(config_map), _) if !is_secret => {
                let Some(text) = config_map.object.json["data"][&entry].as_str() else {
                    return if is_optional { Ok(()) } else { Err("it lacks this key; correct `valuesKey`") };
                };
                self.unresolved.extend(&config_map.unresolved);
                if path.is_none() && self.add_config_map(config_map, &entry, text)? {
                    return Ok(());
                }
                self.unit.documents.splice(0..0, config_map.documents.iter().cloned());
                self.context.copied.borrow_mut().insert(config_map.object.root().place());
                let note = format!("the values of {key} were copied; import with --update when they change");
                self.context.report([reference.finding(Level::Note, &note).because(Cause::Values)]);
                text.to_owned()
            }
            _ => self.variable(key, source, &entry)?,
        };
        let Some(path) = path else { return Ok(()) };
        let unquoted = ['"', '\''].iter().find_map(|quote| text.strip_prefix(*quote)?.strip_suffix(*quote));
        let mut value = if is_literal {
            text.as_str().into()
        } else {
            values::typed(unquoted.unwrap_or(&text), unquoted.is_some())
        };
        let advice = values::quote_large_integers(&mut value);
        self.context.report(advice.map(|advice| reference.finding(Level::Untranslated, advice).because(Cause::Values)));
        values::set(&mut self.unit.values, &path, value)
            .ok_or("targetPath is not a valid path; set the value in `render.helm.values`")
    }

    /// A reference to a key of an object in the cluster. Secrets often have keys of the same name, so each gets a prefix.
    fn variable(&mut self, key: &str, source: Option<&Applied>, entry: &str) -> Result<String, &'static str> {
        let (mut supply, mut name) = (supplied::from(self.context, key, source), entry.to_owned());
        for secret in &mut supply.secrets {
            let prefix = format!("{}.", secret.replace('/', "."));
            name = format!("{prefix}{entry}");
            *secret = format!("{secret}:{prefix}");
            supply.origins = vec![secret.clone()];
        }
        check_name(&name).map_err(|_| "its namespace or key cannot start a variable's name; set the value by hand")?;
        if *self.unresolved.supplied.entry(name.clone()).or_insert_with(|| supply.clone()) != supply {
            return Err("another object supplies a key of the same name; rename one of them");
        }
        Ok(format!("${{{name}}}"))
    }

    /// Adds the values in a ConfigMap's entry. Returns whether the bundle reads them from the generator's file, and not a copy.
    fn add_config_map(&mut self, config_map: &Applied, entry: &str, text: &str) -> Result<bool, &'static str> {
        let parsed = values::parse(text).ok_or("its values are not a YAML map; add them to `render.helm.values`")?;
        let kept = config_map.unresolved.kept.json["data"][entry].as_str().and_then(values::parse);
        let parsed = self.with_variables(config_map, &kept.unwrap_or_default().into(), parsed);
        // A file cannot give a reference its type or its fallback.
        let (mut bound, mut scratch) = (Json::from(parsed.clone()), Unit::default());
        let as_values = config_map
            .object
            .with(serde_json::json!({"kind": "values of", "metadata": {"name": config_map.object.name()}}));
        self.unresolved.bind_copy(self.context, &as_values, &mut bound, &mut scratch);
        let is_same =
            |file: &String| values::parse(&self.context.repository.text(file)).map(Json::from).as_ref() == Some(&bound);
        let file = layers::generator_input(&config_map.documents, entry).filter(|_| self.context.options.is_shared());
        let Some(file) = file.filter(is_same).filter(|_| scratch.blockers.is_empty()) else {
            values::merge(&mut self.unit.values, &parsed);
            return Ok(false);
        };
        self.files.push(bound);
        self.add_file(file, &parsed);
        Ok(true)
    }

    /// Reads the input of a Secret's generator in place, so that no secret value is copied. SOPS leaves the keys readable.
    fn add_secret_file(&mut self, file: String) -> Option<()> {
        let text = Some(self.context.repository.text(&file)).filter(|text| !text.contains("${"))?;
        self.add_file(file, &values::parse(&text)?);
        Some(())
    }

    fn add_file(&mut self, file: String, content: &Values) {
        // The bundle's values would win over the file.
        values::remove(&mut self.unit.values, content);
        self.unit.values_files.push(file);
    }
}
