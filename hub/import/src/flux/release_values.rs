//! Translates `values` and `valuesFrom` of a HelmRelease.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::bind::{CLUSTER, check_name};
use serde_json::{Value as Json, json};

use super::sources::{Pool, key_at};
use super::supplied::{self, Unresolved};
use super::{Applied, layers};
use crate::context::Context;
use crate::finding::{Cause, Level};
use crate::object::Field;
use crate::unit::{Unit, referenced_names};
use crate::values::{self, Values};

const SECRET: &str = "the hub renders charts and never sees a cluster's Secrets, so it cannot merge a whole file from \
                      one; give each value a `targetPath`, make the chart refer to the Secret, as with existingSecret, or \
                      list a SOPS-encrypted file in `valuesFiles`";

const SECRET_LIST: &str = "targetPath leads into a list in a Secret's file, which a bundle's values would replace as a \
                           whole; set the value in that file, and remove this entry";

const REPLACED: &str = "a later entry replaces the value at its targetPath, so it has no effect and was left out";

const CONTESTED: &str = "`values` or a later entry also sets its targetPath, and Flux does not always prefer this entry, \
                         as the bundle does; compare the bundle with `helm get values`";

struct Reader<'a> {
    context: &'a Context<'a>,
    unit: &'a mut Unit,
    unresolved: Unresolved,
    /// The content of the values files that have variables.
    files: Vec<Json>,
    /// The release's own `values`.
    inline: Json,
    /// The `targetPath` of each entry that has one, by its position in `valuesFrom`.
    targets: BTreeMap<usize, String>,
    /// The values of the other entries, likewise.
    contents: BTreeMap<usize, Json>,
    /// The names of the references that Flux leaves as text.
    literals: BTreeSet<String>,
}

/// Whether the value at a `targetPath` survives the merges that follow it.
enum Precedence {
    Wins,
    Replaced,
    Contested,
}

/// In Flux's order of precedence: references, then `values`, then references with a `targetPath`.
pub(super) fn read(context: &Context<'_>, pool: &Pool, applied: &Applied, unit: &mut Unit) {
    let release = &applied.object;
    let chart_files = unit.values_files.clone();
    let references = release.get("spec.valuesFrom").items();
    let inline = release.get("spec.values").map();
    let paths = references.iter().map(|reference| reference.get("targetPath").text());
    let mut reader = Reader {
        context,
        unit,
        unresolved: applied.unresolved.clone(),
        files: Vec::new(),
        inline: inline.clone().into(),
        targets: paths.enumerate().filter_map(|(position, path)| Some((position, path?))).collect(),
        contents: BTreeMap::new(),
        literals: literals(pool, applied, &references),
    };
    let (single, whole): (Vec<_>, Vec<_>) =
        references.iter().enumerate().partition(|(position, _)| reader.targets.contains_key(position));
    let own = reader.with_variables(applied, &applied.unresolved.kept.json["spec"]["values"], inline);
    for (references, later) in [(whole, own), (single, Values::new())] {
        for (position, reference) in references {
            let key = key_at(reference, "", release);
            if let Err(advice) = reader.add(position, reference, &key, pool.get(&key)) {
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
    let mut literals = vec![("its values or patches".to_owned(), reader.literals)];
    for file in chart_files {
        let names = referenced_names(&context.repository.text(&file)).collect();
        literals.push((file, names));
    }
    for (place, names) in literals {
        let name = unit.variable_names().into_iter().find(|name| names.contains(*name));
        let advice = name.map(|name| {
            format!("Flux leaves ${{{name}}} in {place} as it is, and Drover would not; rename the variable")
        });
        unit.blockers.extend(advice.map(|advice| release.finding(Level::Disabled, &advice).because(Cause::Values)));
    }
}

/// The references that are left after substitution, apart from those for a cluster's values. They were escaped, or are in
/// an object whose Kustomization does not substitute.
fn literals(pool: &Pool, applied: &Applied, references: &[Field<'_>]) -> BTreeSet<String> {
    let spec = &applied.object.json["spec"];
    let mut sources = vec![(applied, json!([spec["values"], spec["postRenderers"]]))];
    for reference in references {
        let source = pool.get(&key_at(reference, "", &applied.object)).filter(|one| one.object.kind() == "ConfigMap");
        sources.extend(source.map(|source| (source, source.object.json["data"][values_key(reference)].clone())));
    }
    let mut names = BTreeSet::new();
    for (source, content) in sources {
        let text = content.to_string();
        names.extend(referenced_names(&text).filter(|name| !source.unresolved.supplied.contains_key(name)));
    }
    names.remove(CLUSTER);
    names
}

fn values_key(reference: &Field<'_>) -> String {
    reference.get("valuesKey").text().unwrap_or_else(|| "values.yaml".into())
}

impl Reader<'_> {
    /// Values from `source` with their references. `kept` is the same part of the object before its variables were bound.
    fn with_variables(&mut self, source: &Applied, kept: &Json, values: Values) -> Values {
        if !self.context.options.is_shared() {
            return values;
        }
        let mut restored = Json::from(values.clone());
        let used = source.unresolved.kept.restore(kept, &mut restored);
        // A ConfigMap can come from a Kustomization with other values, or with none.
        let has_other_meaning = |(name, value): (&String, &String)| {
            self.literals.contains(name) || self.unit.variables.get(name).is_some_and(|known| known != value)
        };
        if used.iter().any(has_other_meaning) {
            return values;
        }
        self.unit.variables.extend(used);
        restored.as_object().cloned().unwrap_or(values)
    }

    fn add(
        &mut self,
        position: usize,
        reference: &Field<'_>,
        key: &str,
        source: Option<&Applied>,
    ) -> Result<(), &'static str> {
        let entry = values_key(reference);
        let [is_optional, is_literal] = ["optional", "literal"].map(|flag| reference.get(flag).is_true());
        let (path, is_secret) = (reference.get("targetPath").text(), key.starts_with("Secret "));
        let report = |level, text: &str| self.context.report([reference.finding(level, text).because(Cause::Values)]);
        let precedence = path.as_ref().map_or(Precedence::Wins, |path| self.precedence(position, path));
        let text = match (source, &path) {
            _ if matches!(precedence, Precedence::Replaced) => {
                report(Level::Note, &format!("{key}: {REPLACED}"));
                return Ok(());
            }
            (None, _) if is_optional && supplied::generators(self.context, key).is_empty() => {
                let advice = "is not in Git, and is taken to be absent; if the cluster has it, `drover compare` shows the \
                              values to add";
                report(Level::Untranslated, &format!("{key} {advice}"));
                return Ok(());
            }
            (_, None) if is_secret => {
                let file = source.and_then(|one| layers::generator_input(&one.documents, &entry));
                return file.and_then(|file| self.add_secret_file(position, file)).ok_or(SECRET);
            }
            (None, None) => return Err("it is not in Git; add its values to `render.helm.values`"),
            (Some(config_map), _) if !is_secret => {
                let Some(text) = config_map.object.json["data"][&entry].as_str() else {
                    return if is_optional { Ok(()) } else { Err("it lacks this key; correct `valuesKey`") };
                };
                self.unresolved.extend(&config_map.unresolved);
                if path.is_none() && self.add_config_map(position, config_map, &entry, text)? {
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
        if self.has_list_only_in_file(&path) {
            return Err(SECRET_LIST);
        }
        if matches!(precedence, Precedence::Contested) {
            report(Level::Untranslated, &format!("{key}: {CONTESTED}"));
        }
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

    /// Flux merges the entries in their order, and `values` before each `targetPath` and again at the end. A `targetPath`
    /// survives that only where it changes `values` too: in an item of its lists, or in a map that no merge has copied yet.
    fn precedence(&self, position: usize, path: &str) -> Precedence {
        let (pointer, index) = values::until_list(path);
        let top = pointer[1..].find('/').map_or(&*pointer, |end| &pointer[..=end]);
        let inline = self.inline.pointer(&pointer);
        let has_top = self.inline.pointer(top).is_some();
        let is_in_item = index.zip(inline).is_some_and(|(index, list)| list.get(index).is_some());
        let is_copied = self.targets.range(..position).next().is_some()
            || self.contents.range(..position).any(|(_, content)| content.pointer(top).is_some());
        if is_in_item || has_top && top != pointer && !is_copied {
            return Precedence::Wins;
        }
        let is_set_later = self.contents.range(position..).any(|(_, content)| content.pointer(&pointer).is_some());
        if is_set_later && !has_top {
            Precedence::Replaced
        } else if is_set_later || inline.is_some() {
            Precedence::Contested
        } else {
            Precedence::Wins
        }
    }

    /// Whether a `targetPath` changes an item of one of these lists. A bundle's values can only replace a file's list.
    fn has_targeted_list(&self, content: &Json) -> bool {
        self.targets.values().map(|path| values::until_list(path)).any(|(pointer, index)| {
            let has_list = content.pointer(&pointer).is_some_and(Json::is_array);
            index.is_some() && has_list && self.inline.pointer(&pointer).is_none()
        })
    }

    /// A ConfigMap with such a list is copied, so the file is a Secret's.
    fn has_list_only_in_file(&self, path: &str) -> bool {
        let (pointer, index) = values::until_list(path);
        let is_in_values = Json::from(self.unit.values.clone()).pointer(&pointer).is_some();
        let last = self.contents.values().rev().find_map(|content| content.pointer(&pointer));
        index.is_some() && !is_in_values && last.is_some_and(Json::is_array)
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
    fn add_config_map(
        &mut self,
        position: usize,
        config_map: &Applied,
        entry: &str,
        text: &str,
    ) -> Result<bool, &'static str> {
        let parsed = values::parse_unterminated(text);
        let parsed = parsed.ok_or("its values are not a YAML map; add them to `render.helm.values`")?;
        self.contents.insert(position, parsed.clone().into());
        let kept = config_map.unresolved.kept.json["data"][entry].as_str().and_then(values::parse_unterminated);
        let parsed = self.with_variables(config_map, &kept.unwrap_or_default().into(), parsed);
        // A file cannot give a reference its type or its fallback.
        let (mut bound, mut scratch) = (Json::from(parsed.clone()), Unit::default());
        let as_values =
            config_map.object.with(json!({"kind": "values of", "metadata": {"name": config_map.object.name()}}));
        self.unresolved.bind_copy(self.context, &as_values, &mut bound, &mut scratch);
        let is_same =
            |file: &String| values::parse(&self.context.repository.text(file)).map(Json::from).as_ref() == Some(&bound);
        let file = layers::generator_input(&config_map.documents, entry).filter(|_| self.context.options.is_shared());
        let needs_copy = !scratch.blockers.is_empty() || self.has_targeted_list(&bound);
        let Some(file) = file.filter(|file| !needs_copy && is_same(file)) else {
            values::merge(&mut self.unit.values, &parsed);
            return Ok(false);
        };
        self.files.push(bound);
        self.add_file(file, &parsed);
        Ok(true)
    }

    /// Reads the input of a Secret's generator in place, so that no secret value is copied. SOPS leaves the keys readable.
    fn add_secret_file(&mut self, position: usize, file: String) -> Option<()> {
        let text = Some(self.context.repository.text(&file)).filter(|text| !text.contains("${"))?;
        let content = values::parse(&text)?;
        self.add_file(file, &content);
        self.contents.insert(position, content.into());
        Some(())
    }

    fn add_file(&mut self, file: String, content: &Values) {
        // The bundle's values would win over the file.
        values::remove(&mut self.unit.values, content);
        self.unit.values_files.push(file);
    }
}
