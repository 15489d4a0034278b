//! Translates `values` and `valuesFrom` of a HelmRelease.

use super::sources::{Pool, key_at};
use super::supplied::{self, Unresolved};
use super::{Applied, layers};
use crate::context::Context;
use crate::finding::{Cause, Level};
use crate::object::Field;
use crate::unit::Unit;
use crate::values::{self, Values};

const SECRET: &str = "the hub renders charts and never sees a cluster's Secrets; make the chart refer to the Secret, as \
                      with existingSecret, set the rendered field with a patch and a `fromSecret` variable, or list a \
                      SOPS-encrypted file in `valuesFiles`";

struct Reader<'a> {
    context: &'a Context<'a>,
    unit: &'a mut Unit,
    unresolved: Unresolved,
}

/// In Flux's order: references, then `values`, then references with a `targetPath`.
pub(super) fn read(context: &Context<'_>, pool: &Pool, applied: &Applied, unit: &mut Unit) {
    let (release, mut reader) = (&applied.object, Reader { context, unit, unresolved: applied.unresolved.clone() });
    let (single, whole): (Vec<_>, Vec<_>) =
        release.get("spec.valuesFrom").items().into_iter().partition(|one| one.get("targetPath").text().is_some());
    for (references, later) in [(whole, release.get("spec.values").map()), (single, Values::new())] {
        for reference in references {
            let key = key_at(&reference, "", release);
            if let Err(advice) = reader.add(&reference, &key, pool.get(&key)) {
                let finding = reference.finding(Level::Disabled, &format!("{key}: {advice}"));
                reader.unit.blockers.push(finding.because(Cause::Values));
            }
        }
        values::merge(&mut reader.unit.values, &later);
    }
    reader.unresolved.bind(context, release, reader.unit);
}

impl Reader<'_> {
    fn add(&mut self, reference: &Field<'_>, key: &str, source: Option<&Applied>) -> Result<(), &'static str> {
        let entry = reference.get("valuesKey").text().unwrap_or_else(|| "values.yaml".into());
        let [is_optional, is_literal] = ["optional", "literal"].map(|flag| reference.get(flag).is_true());
        let path = reference.get("targetPath").text();
        if key.starts_with("Secret ") {
            let file =
                source.filter(|_| path.is_none()).and_then(|one| layers::generator_input(&one.documents, &entry));
            return file.and_then(|file| self.add_file(file)).ok_or(SECRET);
        }
        let text = match source {
            Some(config_map) => {
                let Some(text) = config_map.object.json["data"][&entry].as_str() else {
                    return if is_optional { Ok(()) } else { Err("it lacks this key; correct `valuesKey`") };
                };
                let note = format!("the values of {key} were copied; import with --update when they change");
                self.context.report([reference.finding(Level::Note, &note).because(Cause::Values)]);
                self.unresolved.extend(&config_map.unresolved);
                self.unit.documents.splice(0..0, config_map.documents.iter().cloned());
                text.to_owned()
            }
            None if is_optional => {
                return Err("it is not in Git; if the cluster has it, add its values to `render.helm.values`");
            }
            None if path.is_none() => return Err("it is not in Git; add its values to `render.helm.values`"),
            None => {
                let supply = supplied::from(key, None);
                if *self.unresolved.supplied.entry(entry.clone()).or_insert_with(|| supply.clone()) != supply {
                    return Err("another object supplies a key of the same name; rename one of them");
                }
                format!("${{{entry}}}")
            }
        };
        let Some(path) = path else {
            let parsed =
                values::parse(&text).ok_or("its values are not a YAML map; add them to `render.helm.values`")?;
            values::merge(&mut self.unit.values, &parsed);
            return Ok(());
        };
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

    /// Reads the input of a Secret's generator in place, so that no secret value is copied.
    fn add_file(&mut self, file: String) -> Option<()> {
        let text = Some(self.context.repository.text(&file)).filter(|text| !text.contains("${"))?;
        // The bundle's values would win over the file. SOPS leaves the keys readable.
        values::remove(&mut self.unit.values, &values::parse(&text)?);
        self.unit.values_files.push(file);
        Some(())
    }
}
