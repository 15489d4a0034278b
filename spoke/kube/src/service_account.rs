//! Lets a later apply remove a Pod template's service account.
//!
//! The API server copies `serviceAccountName` to the deprecated `serviceAccount`, and back when the first is missing. No
//! manager owns the copy, so it would outlive the field and restore it. Applying both removes both.

use std::borrow::Cow;

use proto_model::GroupKind;
use serde_json::Value as Json;

/// The manifest with `serviceAccount` beside `serviceAccountName`.
pub(crate) fn with_alias<'a>(kind: &GroupKind, manifest: &'a Json) -> Cow<'a, Json> {
    let pod = match (kind.group.as_str(), kind.kind.as_str()) {
        ("apps", "Deployment" | "StatefulSet" | "DaemonSet" | "ReplicaSet") | ("", "ReplicationController") => {
            "/spec/template/spec"
        }
        ("batch", "CronJob") => "/spec/jobTemplate/spec/template/spec",
        _ => return Cow::Borrowed(manifest),
    };
    let pod_spec = manifest.pointer(pod).filter(|spec| spec.get("serviceAccount").is_none());
    let Some(name) = pod_spec.and_then(|spec| spec["serviceAccountName"].as_str()).filter(|name| !name.is_empty())
    else {
        return Cow::Borrowed(manifest);
    };
    let mut copy = manifest.clone();
    if let Some(spec) = copy.pointer_mut(pod).and_then(Json::as_object_mut) {
        spec.insert("serviceAccount".into(), name.into());
    }
    Cow::Owned(copy)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn adds_the_alias_only_to_built_in_templates_that_name_an_account() {
        let template = |spec: Json| json!({"spec": {"template": {"spec": spec}}});
        let (named, plain) = (template(json!({"serviceAccountName": "web"})), template(json!({})));
        let both = template(json!({"serviceAccountName": "web", "serviceAccount": "web"}));
        let deployment = GroupKind::of("apps/v1", "Deployment");
        assert_eq!(*with_alias(&deployment, &named), both);
        assert_eq!(*with_alias(&deployment, &plain), plain);
        assert_eq!(*with_alias(&GroupKind::of("example.com/v1", "Deployment"), &named), named);
        let cron_job = |job: &Json| json!({"spec": {"jobTemplate": job}});
        assert_eq!(*with_alias(&GroupKind::of("batch/v1", "CronJob"), &cron_job(&named)), cron_job(&both));
    }
}
