//! Watches one ConfigMap or Secret by name, which need not exist.

use http_body_util::BodyExt as _;
use proto_model::Identity;

use crate::api::{Api, Call, escaped};

pub(crate) async fn run(api: &Api, object: &Identity, changed: &(dyn Fn() + Sync)) {
    let resource = if object.kind.is("", "Secret") { "secrets" } else { "configmaps" };
    let (namespace, selector) = (escaped(&object.namespace), escaped(&format!("metadata.name={}", object.name)));
    let path =
        format!("/api/v1/namespaces/{namespace}/{resource}?watch=true&resourceVersion=0&fieldSelector={selector}");
    let Ok(mut events) = api.stream(Call::get(path)).await else { return };
    changed();
    while let Some(Ok(_)) = events.frame().await {
        changed();
    }
}
