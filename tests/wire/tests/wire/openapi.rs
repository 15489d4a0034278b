//! The OpenAPI document describes what the JSON API serves.

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::{Value as Json, json};
use tests_tools::web_client::WebClient;
use tests_wire::web::{WebHub, session};

#[test]
#[ignore = "slow end-to-end test"]
fn responses_match_the_document() -> Result<()> {
    let (web, mut client) = (WebHub::start()?, WebClient::new(&[])?);
    let document: Json = serde_json::from_str(&client.get(&format!("{}/api/openapi.json", web.url))?.text)?;
    let paths = document["paths"].as_object().context("no paths")?;
    ensure!(paths.keys().all(|path| !path.contains(".peer.") && !path.contains(".sync.")));
    ensure!(paths["/api/drover.control.v1.Control/Execute"].get("get").is_none());
    let list = &paths["/api/drover.status.v1.StatusService/ListClusters"]["get"];
    ensure!(list["description"] != "", "{list}");
    ensure!(list["parameters"].as_array().context("no parameters")?.iter().any(|one| one["name"] == "filter.selector"));

    let mut answered = 0;
    for (path, operations) in paths {
        let schema = |status: &str| &operations["get"]["responses"][status]["content"]["application/json"]["schema"];
        if schema("200").is_null() {
            continue;
        }
        let (status, body) = web.call(session(&web.admin)?, &path["/api/drover.".len()..], &json!({}))?;
        ensure!(!body.to_string().contains("unknown method"), "{path} is not served");
        check(&document, schema(if status == 200 { "200" } else { "default" }), &body).context(path.clone())?;
        answered += usize::from(status == 200);
    }
    ensure!(answered >= 10, "only {answered} methods answered");
    Ok(())
}

/// Stricter than JSON Schema: a key that the schema does not name fails.
fn check(document: &Json, schema: &Json, value: &Json) -> Result<()> {
    if let Some(reference) = schema["$ref"].as_str().or(schema["allOf"][0]["$ref"].as_str()) {
        return check(document, document.pointer(&reference[1..]).context(reference.to_owned())?, value);
    }
    match (schema["type"].as_str(), value) {
        (Some("object"), Json::Object(fields)) => fields.iter().try_for_each(|(key, value)| {
            let schema = schema["properties"].get(key).unwrap_or(&schema["additionalProperties"]);
            check(document, schema, value).context(key.clone())
        }),
        (Some("array"), Json::Array(items)) => {
            items.iter().try_for_each(|item| check(document, &schema["items"], item))
        }
        (Some("string"), Json::String(_)) if schema["enum"].as_array().is_none_or(|all| all.contains(value)) => Ok(()),
        (Some("integer" | "number"), Json::Number(_)) | (Some("boolean"), Json::Bool(_)) => Ok(()),
        _ => bail!("{value} does not match {schema}"),
    }
}
