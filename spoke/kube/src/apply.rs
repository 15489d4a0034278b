//! Sends a server-side apply, and repeats it if a custom resource is rejected for its nulls.

use std::borrow::Cow;

use http::Method;
use serde_json::Value as Json;
use spoke_core::object::null_fields::{self, EmptiedMaps};
use spoke_core::port::MUST_NOT_EXIST;

use crate::api::{APPLY, Api, Call, escaped};
use crate::failure::{Error, Subject};

/// Field manager for patches and for namespaces that the spoke creates.
pub(crate) const MANAGER: &str = "drover-spoke";
const JSON_PATCH: &str = "application/json-patch+json";

pub(crate) async fn send(
    api: &Api,
    subject: &Subject,
    path: &str,
    manager: &str,
    manifest: &Json,
    dry_run: bool,
) -> Result<Json, Error> {
    let mode = if dry_run { "&dryRun=All" } else { "" };
    let url = format!("{path}?fieldManager={}&force=true{mode}", escaped(manager));
    let mut body = Cow::Borrowed(manifest);
    // Each retry has fewer fields, so the loop ends.
    let error = loop {
        let error = match api.call(Call::with(Method::PATCH, url.clone(), APPLY, &body)).await {
            Ok(applied) => return Ok(applied),
            Err(error) => error,
        };
        // An aggregated API server may refuse any creation that has a resourceVersion.
        if body["metadata"]["resourceVersion"] == MUST_NOT_EXIST
            && error.is_about_resource_version()
            && api.call(Call::get(path.to_owned())).await.is_err_and(|error| error.is_code(404))
        {
            body.to_mut()["metadata"].as_object_mut().and_then(|metadata| metadata.remove("resourceVersion"));
            continue;
        }
        let Some(rest) = null_fields::without_rejected(&body, error.null_fields()) else { break error };
        body = Cow::Owned(rest);
    };
    let Some(maps) = EmptiedMaps::find(&body, error.null_fields()) else { return Err(error) };
    // The patch and the apply are two writes, so a rejection must show before the first.
    if !dry_run {
        let checked = maps.omitted_from(&body);
        if let Err(error) = api.call(Call::with(Method::PATCH, format!("{url}&dryRun=All"), APPLY, &checked)).await
            && !error.denies_dry_runs(subject)
            && error.clone().failure(subject).reason.is_final()
        {
            return Err(error);
        }
    }
    let patch_url = format!("{path}?fieldManager={MANAGER}{mode}");
    api.call(Call::with(Method::PATCH, patch_url, JSON_PATCH, &maps.json_patch())).await?;
    if dry_run {
        body = Cow::Owned(maps.omitted_from(&body));
    }
    api.call(Call::with(Method::PATCH, url, APPLY, &body)).await
}
