//! Builds the request for one run from a bundle's content and variables.

use proto_model::ansible::file::{self, Part};
use proto_model::ansible::{self, Playbooks};
use proto_model::bind::CLUSTER;
use proto_model::report::truncate_message;
use proto_model::{Value, Variables};
use proto_sops::{EncryptedFile, KeyRing};
use serde_json::{Map, Value as Json, json};

use super::mask::Mask;
use crate::ledger::hosts::{FailureCause, RunFailure};
use crate::ledger::pack::Content;
use crate::port::playbook::{OmittedHosts, PlaybookRun, Purpose};

pub(super) const WRONG_BACKEND: &str =
    "is a Kubernetes bundle, but this spoke runs with --ansible; exclude this cluster from the bundle's targets";

pub(super) fn plan(
    bundle: &str,
    purpose: Purpose,
    content: &Content,
    variables: &Variables,
    keys: &KeyRing,
) -> Result<(PlaybookRun, Mask), RunFailure> {
    let playbooks = content.variant().settings.ansible.as_deref().ok_or_else(|| invalid(WRONG_BACKEND))?;
    let expand = |field: &str, text: &Option<String>| {
        let expanded = text.as_ref().map(|text| ansible::expand(text, variables)).transpose();
        expanded.map_err(|name| invalid(&format!("{field} uses ${{{name}}}; list that variable in the bundle")))
    };
    let mut run = PlaybookRun {
        bundle: bundle.to_owned(),
        purpose,
        files: content.variant().objects.iter().filter_map(|digest| content.body(digest).cloned()).collect(),
        playbook: playbook(playbooks, purpose).clone(),
        inventory: expand("inventory", &playbooks.inventory)?,
        limit: expand("limit", &playbooks.limit)?,
        omitted: OmittedHosts::default(),
        extra_vars: String::new(),
        timeout_secs: playbooks.timeout_secs(),
    };
    for path in run.inventory.iter().chain([&run.playbook]) {
        file::check_path(path).map_err(|error| invalid(&format!("{path:?} {error}")))?;
    }
    // Ansible would take an empty limit for all hosts.
    if run.limit.as_ref().is_some_and(|limit| limit.trim().is_empty()) {
        return Err(invalid("limit is empty; give its variable a value for this cluster"));
    }
    let (mut vars, mut mask) = (plain_vars(variables), Mask::default());
    for path in &playbooks.encrypted_vars {
        let plaintext = read_encrypted(&run, path)?.decrypt(keys).map_err(|error| RunFailure {
            cause: FailureCause::Decryption,
            message: truncate_message(&format!("{path}: {error}")),
        })?;
        plaintext.secrets().iter().for_each(|secret| mask.add(secret));
        for document in plaintext.documents() {
            let Json::Object(entries) = document.to_json() else {
                return Err(invalid(&format!("{path} must be a map of variables")));
            };
            vars.extend(entries);
        }
    }
    run.extra_vars = as_data(Json::Object(vars)).to_string();
    Ok((run, mask))
}

fn playbook(playbooks: &Playbooks, purpose: Purpose) -> &String {
    match (purpose, &playbooks.health, &playbooks.removal) {
        (Purpose::Health, Some(path), _) | (Purpose::Remove, _, Some(path)) => path,
        _ => &playbooks.playbook,
    }
}

fn invalid(message: &str) -> RunFailure {
    RunFailure { cause: FailureCause::Playbook, message: truncate_message(message) }
}

fn read_encrypted(run: &PlaybookRun, path: &str) -> Result<EncryptedFile, RunFailure> {
    let parts = run.files.iter().filter_map(|body| Part::decode(body).ok()).filter(|part| part.path == path);
    let bytes: Vec<u8> = parts.flat_map(|part| part.bytes).collect();
    serde_json::from_slice(&bytes).map_err(|_| invalid(&format!("{path} is missing or is not encrypted with SOPS")))
}

fn plain_vars(variables: &Variables) -> Map<String, Json> {
    let (mut vars, mut cluster, mut labels) = (Map::new(), Map::new(), Map::new());
    for (name, value) in &variables.0 {
        let (map, key) = match name.strip_prefix(CLUSTER).and_then(|rest| rest.strip_prefix('.')) {
            None => (&mut vars, name.as_str()),
            Some(field) => field.strip_prefix("labels.").map_or((&mut cluster, field), |label| (&mut labels, label)),
        };
        map.insert(key.to_owned(), typed(value));
    }
    if !cluster.is_empty() || !labels.is_empty() {
        cluster.insert("labels".into(), labels.into());
        vars.insert(CLUSTER.into(), cluster.into());
    }
    vars
}

/// A number whose spelling JSON would change, such as the version 1.10, is passed as text.
fn typed(value: &Value) -> Json {
    match value {
        Value::Bool(flag) => Json::Bool(*flag),
        Value::Text(_) | Value::Secret => value.text().into(),
        Value::Number(text) => {
            let number = text.parse::<serde_json::Number>().ok().filter(|number| number.to_string() == *text);
            number.map_or_else(|| text.as_str().into(), Json::Number)
        }
    }
}

/// Marks every string as one that Ansible must never evaluate. The YAML tag `!unsafe` would also turn "123" into a number.
fn as_data(value: Json) -> Json {
    match value {
        Json::String(text) => json!({"__ansible_unsafe": text}),
        Json::Array(items) => items.into_iter().map(as_data).collect(),
        Json::Object(entries) => entries.into_iter().map(|(key, value)| (key, as_data(value))).collect(),
        other => other,
    }
}
