//! `--variable`: the entries of the cluster's ConfigMap with variables.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, anyhow, ensure};
use proto_model::bind::{CLUSTER, check_name};
use proto_model::join::NAMESPACE;
use proto_model::profile::check_variables;
use proto_model::supplied::OBJECT_NAME;
use serde_json::{Value as Json, json};

use super::api::Api;

pub(super) fn parse(text: &str) -> Result<(String, String)> {
    let (name, value) = text.split_once('=').context("expected NAME=VALUE")?;
    check_name(name).map_err(|rule| anyhow!("the name {rule}"))?;
    ensure!(name != CLUSTER, "the variable `cluster` is built in; choose another name");
    Ok((name.to_owned(), value.to_owned()))
}

/// `None` without variables. The entries of `existing` are repeated, because an apply drops those of an earlier run.
pub(super) fn config_map(existing: &Json, variables: &[(String, String)]) -> Result<Option<Json>> {
    if variables.is_empty() {
        return Ok(None);
    }
    let mut data: BTreeMap<String, String> = serde_json::from_value(existing["data"].clone()).unwrap_or_default();
    data.extend(variables.iter().cloned());
    check_variables(&data).map_err(|problem| anyhow!("--variable: {problem}"))?;
    let metadata = json!({"name": OBJECT_NAME, "namespace": NAMESPACE});
    Ok(Some(json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data})))
}

pub(super) async fn merged(api: &Api, variables: &[(String, String)]) -> Result<Option<Json>> {
    if variables.is_empty() {
        return Ok(None);
    }
    config_map(&api.get("/api/v1", "configmaps", OBJECT_NAME).await?, variables)
}
