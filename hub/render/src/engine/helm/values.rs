//! Prepares the files for Helm's `--values`. One without a reference is passed on byte for byte, and the others keep
//! their documents, so that Helm merges them by its own rules.

use hub_desired::desired::{ASSUMED_PREFIX, Helm, RenderInput, Values};
use hub_desired::source::catalog::Defect;
use hub_desired::source::yaml;
use proto_model::{Value, json_pointer};
use serde_json::Value as Json;

use super::chart::Chart;
use super::value_types::{ValueType, ValueTypes};
use crate::engine::early_binding::EarlyVariables;
use crate::engine::input::Files;
use crate::error::at_file;

/// From here on, a template prints a number with an exponent.
const PLAIN_NUMBER_LIMIT: u32 = 1_000_000;

/// A template takes each of them as true.
const FALSE_WORDS: [&str; 5] = ["false", "no", "off", "disabled", "0"];

/// In the order of their precedence, lowest first.
pub(super) fn prepare(
    input: &RenderInput,
    helm: &Helm,
    chart: &Chart,
    files: &Files,
    notes: &mut Vec<Defect>,
) -> Result<Vec<Vec<u8>>, Defect> {
    let mut binder =
        Binder { input, files, early: EarlyVariables::for_values(input), types: ValueTypes::of(chart), notes };
    let mut layers = helm.values_files.iter().map(|path| binder.file(path)).collect::<Result<Vec<_>, _>>()?;
    for layer in &helm.values {
        let locate = |_: &[String], message: String| at_file(&input.path, format!("in the bundle's values: {message}"));
        layers.push(match layer {
            Values::File(path) => binder.file(path)?,
            Values::Plain(values) => to_yaml(&binder.document(&values.clone().into(), &locate)?).into_bytes(),
        });
    }
    Ok(layers)
}

/// Makes a defect at a value, which is given by its keys and list indexes.
type Locate<'a> = &'a dyn Fn(&[String], String) -> Defect;

struct Binder<'a> {
    input: &'a RenderInput,
    files: &'a Files,
    early: EarlyVariables<'a>,
    types: ValueTypes<'a>,
    notes: &'a mut Vec<Defect>,
}

impl Binder<'_> {
    fn file(&mut self, path: &str) -> Result<Vec<u8>, Defect> {
        let missing = || at_file(path, "the values file is not in the source; commit it, or correct its path");
        let bytes = self.files.get(path).ok_or_else(missing)?;
        if !self.early.may_be_in(bytes) {
            return Ok(bytes.to_vec());
        }
        let (documents, _) = yaml::read_lenient(bytes).map_err(|error| Defect::new(path, error.line, error.message))?;
        let mut texts = Vec::new();
        let mut is_changed = false;
        for yaml::Document { root, .. } in documents {
            let locate =
                |steps: &[String], message| Defect::new(path, root.line_at(steps.iter().map(String::as_str)), message);
            let written = root.to_json();
            let bound = self.document(&written, &locate)?;
            is_changed |= bound != written;
            texts.push(to_yaml(&bound));
        }
        Ok(if is_changed { texts.join("---\n").into_bytes() } else { bytes.to_vec() })
    }

    fn document(&mut self, written: &Json, locate: Locate<'_>) -> Result<Json, Defect> {
        let mut bound = self.early.json(written).map_err(|reason| {
            let pointer = reason.split(": ").next().unwrap_or_default();
            let steps = json_pointer::keys(pointer);
            locate(&Vec::from_iter(steps), reason)
        })?;
        self.keep_types(written, &mut bound, &mut Vec::new(), locate)?;
        Ok(bound)
    }

    fn keep_types(
        &mut self,
        written: &Json,
        bound: &mut Json,
        path: &mut Vec<String>,
        locate: Locate<'_>,
    ) -> Result<(), Defect> {
        let members: Vec<(String, &Json, &mut Json)> = match (written, bound) {
            (Json::String(text), bound) if *bound != *written => return self.keep_type(text, bound, path, locate),
            (_, Json::Object(map)) => map.iter_mut().map(|(key, item)| (key.clone(), &written[key], item)).collect(),
            (_, Json::Array(items)) => {
                items.iter_mut().enumerate().map(|(index, item)| (index.to_string(), &written[index], item)).collect()
            }
            _ => return Ok(()),
        };
        for (step, written, bound) in members {
            path.push(step);
            self.keep_types(written, bound, path, locate)?;
            path.pop();
        }
        Ok(())
    }

    /// Gives the text of a reference the type that the chart has there, because a template takes any text as true.
    fn keep_type(
        &mut self,
        written: &str,
        bound: &mut Json,
        path: &[String],
        locate: Locate<'_>,
    ) -> Result<(), Defect> {
        let Some(text) = bound.as_str().map(str::to_owned) else { return Ok(()) };
        let (place, name) = (path.join("."), whole_reference(written));
        let is_boolean = matches!(name.and_then(|name| self.input.early.0.get(name)), Some(Value::Bool(_)));
        let late = self.input.late.as_ref().filter(|late| name.is_some_and(|name| late.names.contains_key(name)));
        let is_assumed =
            text.starts_with(ASSUMED_PREFIX) && name.is_some_and(|name| self.input.supplied.contains(name));
        let number = text.parse::<i32>().ok().filter(|number| number.to_string() == text);
        // A late value stays text like its placeholder, unless a template could take it as false.
        let number =
            number.filter(|number| number.unsigned_abs() < PLAIN_NUMBER_LIMIT && (late.is_none() || *number == 0));
        let means_off = FALSE_WORDS.iter().any(|word| text.eq_ignore_ascii_case(word)) && text != "false";
        let expected =
            self.types.at(path).or_else(|| (means_off && self.types.is_switch(path)).then_some(ValueType::Boolean));
        let (outcome, form) = match (expected, text.parse::<bool>(), number) {
            (Some(ValueType::Boolean | ValueType::BooleanOrText), Ok(flag), _) => {
                *bound = flag.into();
                if is_boolean || late.is_some() {
                    return Ok(());
                }
                ("gets a boolean, because the chart has one there", "bool")
            }
            (Some(ValueType::Boolean), ..) if is_assumed => {
                *bound = true.into();
                ("gets a boolean, because the chart has one there", "bool")
            }
            // The placeholder. Each real value is compared with its output.
            (Some(ValueType::Boolean), ..)
                if late.is_some_and(|late| late.clusters.values().flatten().all(|real| *real != text)) =>
            {
                return Ok(());
            }
            (Some(ValueType::Boolean), ..) => {
                let message = format!(
                    "{place} gets text other than true or false, but the chart has a boolean there; correct the variable, \
                     or write the value itself in an override"
                );
                return Err(locate(path, message));
            }
            (None, Ok(flag), _) if self.types.takes_boolean(path, is_boolean) => {
                *bound = flag.into();
                ("gets a boolean, although the chart has no default for it", "bool")
            }
            (Some(ValueType::Number), _, Some(number)) => {
                *bound = number.into();
                ("gets a number, because the chart has one there", "int")
            }
            (Some(ValueType::Number), ..) if late.is_some() || is_assumed || text.parse::<i64>().is_ok() => {
                ("gets text, but the chart has a number there", "int")
            }
            (Some(ValueType::Number), ..) if text.parse::<serde_json::Number>().is_ok() => {
                ("gets text, but the chart has a number there", "json")
            }
            _ => return Ok(()),
        };
        let change =
            if bound.is_string() { "" } else { " to say so. Up to 0.5.0 it got text, so the output can differ" };
        let note =
            name.map(|name| locate(path, format!("{place} {outcome}; write ${{{name}|{form}}}{change}")).as_note());
        self.notes.extend(note);
        Ok(())
    }
}

/// The name in a text that is one reference, with or without a default.
fn whole_reference(text: &str) -> Option<&str> {
    text.strip_prefix("${")?.strip_suffix('}').filter(|inside| !inside.contains('}'))?.split([':', '=']).next()
}

/// JSON, with escapes for the characters that YAML refuses or takes as line breaks.
fn to_yaml(values: &Json) -> String {
    let mut text = String::new();
    for character in values.to_string().chars() {
        match character {
            '\u{7f}'..='\u{9f}' | '\u{2028}' | '\u{2029}' | '\u{fffe}' | '\u{ffff}' => {
                text += &format!("\\u{:04x}", u32::from(character))
            }
            _ => text.push(character),
        }
    }
    text + "\n"
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    fn bound(file: &str, value: &str) -> Result<String, Defect> {
        let early = [("n".to_owned(), Value::Text(value.into()))].into_iter().collect();
        let helm = Helm { values_files: vec!["v.yaml".into()], ..Helm::default() };
        let files = Files::from([("v.yaml".to_owned(), file.as_bytes().into())]);
        let layers = prepare(
            &RenderInput { early, ..RenderInput::default() },
            &helm,
            &Chart::default(),
            &files,
            &mut Vec::new(),
        )?;
        Ok(String::from_utf8(layers.concat()).unwrap())
    }

    #[test]
    fn values_cannot_inject_yaml() {
        assert_eq!(bound("a: ${n}\n", "x\nadmin: true\u{85}").unwrap(), "{\"a\":\"x\\nadmin: true\\u0085\"}\n");
    }

    #[test]
    fn reports_line_of_invalid_value() {
        let defect = bound("z: 1\n---\na:\n  b: 1\n  c: ${n|int}\n", "x").unwrap_err();
        assert!(defect.line == 5 && defect.message.contains("/a/c"), "{defect}");
    }

    #[test]
    fn file_without_a_listed_reference_keeps_its_bytes() {
        assert_eq!(bound("a: ${other} # ${n}", "x").unwrap(), "a: ${other} # ${n}");
    }
}
