//! Binds the values of the cluster's Secret, for which an assignment has only [`Value::Secret`].
//!
//! **Invariant:** a field with such a value is marked like a decrypted one before anything else sees the object. Diffs,
//! live manifests, errors, Events and reported fields all mask by those marks.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::bind::{self, Form, Use};
use proto_model::decrypted;
use proto_model::digest::canonical;
use proto_model::supplied::{OBJECT_NAME, may_hold_secret};
use proto_model::variant::Binds;
use proto_model::{Value, Variables};
use serde_json::{Value as Json, json};

use crate::age_keys::AgeKeys;

/// An assignment's variables, ready to bind.
pub(crate) struct Binder<'a> {
    assigned: &'a Variables,
    binds: &'a BTreeMap<String, Binds>,
    values: Variables,
}

impl<'a> Binder<'a> {
    pub(crate) fn new(
        assigned: &'a Variables,
        binds: &'a BTreeMap<String, Binds>,
        keys: &AgeKeys,
    ) -> Result<Self, String> {
        let mut values = assigned.clone();
        for name in assigned.secret_names() {
            let missing = || format!("variable {name} has no value; add it to the Secret drover-system/{OBJECT_NAME}");
            values.0.insert(name.clone(), Value::Text(keys.variable(name).ok_or_else(missing)?.into()));
        }
        Ok(Self { assigned, binds, values })
    }

    /// Also returns whether the object got a secret value. An error never quotes one.
    pub(crate) fn bind(&self, manifest: &Json) -> Result<(Json, bool), String> {
        let uses = secret_uses(manifest, self.assigned, self.binds);
        if let Some(Use { name, pointer, .. }) =
            uses.iter().find(|used| used.form != Form::Text || !may_hold_secret(&used.pointer))
        {
            return Err(format!("{pointer}: secret variable {name} cannot be used here; `drover lint` explains why"));
        }
        let mut bound = bind::bind(manifest, &self.values, self.binds).map_err(|error| error.to_string())?;
        if !uses.is_empty() {
            let annotations = &mut bound["metadata"]["annotations"];
            if !annotations.is_null() && !annotations.is_object() {
                return Err("metadata.annotations is not a map".into());
            }
            annotations[decrypted::ANNOTATION] = json!(marks(manifest, &uses)).to_string().into();
        }
        Ok((bound, !uses.is_empty()))
    }
}

fn secret_uses(manifest: &Json, assigned: &Variables, binds: &BTreeMap<String, Binds>) -> Vec<Use> {
    // Binding reports the same error.
    let uses = assigned.secret_names().next().and_then(|_| bind::uses(manifest, binds).ok());
    uses.into_iter().flatten().filter(|used| assigned.0.get(&used.name) == Some(&Value::Secret)).collect()
}

/// All marks that an unbound manifest will have.
fn marks(manifest: &Json, uses: &[Use]) -> BTreeSet<String> {
    let mut marks = decrypted::marked_paths(&[manifest]);
    for used in uses {
        // A Secret's `stringData` is applied as `data`.
        marks.extend(used.pointer.strip_prefix("/stringData/").map(|key| format!("/data/{key}")));
        marks.insert(decrypted::path_of(manifest, &used.pointer));
    }
    marks
}

/// The stamp of a pod template is public, so a ConfigMap or Secret enters it only as a keyed digest. Returns the original.
pub(crate) fn swap_for_fingerprint(manifest: &mut Json, keys: &AgeKeys) -> Option<Json> {
    if manifest["kind"] != "ConfigMap" && manifest["kind"] != "Secret" {
        return None;
    }
    let original = manifest.clone();
    let content = json!(["data", "binaryData", "stringData"].map(|field| manifest[field].take()));
    manifest["data"] = keys.fingerprint(&canonical(&content)).to_string().into();
    Some(original)
}
