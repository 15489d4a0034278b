//! Finds the Jobs that were deleted between two reads, by replaying the API server's watch history.

use serde_json::Value as Json;
use spoke_core::port::{Failure, Outcome};

use crate::api::{Api, Call, METADATA_LIST, escaped};
use crate::failure::Subject;

pub(crate) async fn list(api: &Api, namespace: &str, since: Option<&str>) -> Result<Outcome, Failure> {
    let path = format!("/apis/batch/v1/namespaces/{}/jobs", escaped(namespace));
    let subject =
        |verb| Subject { verb, resource: "jobs.batch".into(), namespace: namespace.into(), name: String::new() };
    // Read first, so that the next replay overlaps this one.
    let current = api.call(Call { accept: METADATA_LIST, ..Call::get(format!("{path}?limit=1")) }).await;
    let current = current.map_err(|error| error.failure(&subject("list")))?;
    let next = current["metadata"]["resourceVersion"].as_str().map(str::to_owned);
    let Some(since) = since else { return Ok(Outcome::Page { items: Vec::new(), next }) };
    let replay = Call::get(format!("{path}?watch=true&timeoutSeconds=1&resourceVersion={}", escaped(since)));
    let items = api.call_with(replay, deletions).await.map_err(|error| error.failure(&subject("watch")))?;
    Ok(Outcome::Page { items, next })
}

/// A history that no longer reaches back so far is one event of the type `ERROR`, and so has no deletions.
fn deletions(body: &[u8]) -> Result<Vec<Json>, serde_json::Error> {
    let mut jobs = Vec::new();
    for event in serde_json::Deserializer::from_slice(body).into_iter::<Json>() {
        let mut event = event?;
        if event["type"] == "DELETED" || event["object"]["metadata"]["deletionTimestamp"].is_string() {
            jobs.push(event["object"].take());
        }
    }
    Ok(jobs)
}
