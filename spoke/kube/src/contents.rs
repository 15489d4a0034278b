//! Lists the objects in a namespace, or the custom resources of a CRD, before it is deleted. Uses paged metadata-only
//! lists.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use proto_model::{GroupKind, Identity, limits};
use serde_json::Value as Json;
use spoke_core::object::contents::{Contents, ContentsScan, ListedObject};
use spoke_core::port::{Failure, Kind, Outcome, Reason};

use crate::api::{Api, Call, METADATA_LIST, escaped};
use crate::cluster::Inner;
use crate::discovery::Resource;
use crate::failure::{Subject, new_failure};

impl Inner {
    /// Checks what would be deleted together with the namespace or CRD `of`.
    pub(crate) async fn contents(
        &self,
        api: &Api,
        of: &Identity,
        inventoried: Arc<BTreeSet<String>>,
    ) -> Result<Outcome, Failure> {
        let timeout = Duration::from_secs(limits::CONTENTS_SECS_MAX);
        let survey = async {
            if of.kind.is("", "Namespace") {
                self.survey_namespace(api, &of.name, inventoried).await
            } else {
                self.survey_crd(api, of, inventoried).await
            }
        };
        match tokio::time::timeout(timeout, survey).await {
            Ok(contents) => contents.map(Outcome::Contents),
            Err(_) => Err(new_failure(
                Reason::Unreachable,
                format!("listing the contents of {of} took longer than {} s", timeout.as_secs()),
            )),
        }
    }

    async fn survey_namespace(
        &self,
        api: &Api,
        namespace: &str,
        inventoried: Arc<BTreeSet<String>>,
    ) -> Result<Contents, Failure> {
        let mut survey = ContentsScan::new(inventoried);
        let (kinds, unavailable) = self.discovery.namespaced_kinds(&self.api).await?;
        for any in unavailable {
            survey.cannot_list(any.kind, "its aggregated API server is unavailable; see `kubectl get apiservices`");
        }
        for listed in kinds {
            if listed.can_list {
                self.survey_kind(api, &mut survey, &listed.resource, namespace).await?;
            } else {
                survey.cannot_list(listed.resource.kind.kind, "it does not support the list verb");
            }
            if survey.is_decided() {
                break;
            }
        }
        Ok(survey.finish())
    }

    async fn survey_crd(
        &self,
        api: &Api,
        of: &Identity,
        inventoried: Arc<BTreeSet<String>>,
    ) -> Result<Contents, Failure> {
        let subject = Subject {
            verb: "get",
            resource: "customresourcedefinitions.apiextensions.k8s.io".into(),
            namespace: String::new(),
            name: of.name.clone(),
        };
        let path = format!("/apis/apiextensions.k8s.io/v1/customresourcedefinitions/{}", escaped(&of.name));
        let definition = match api.call(Call::get(path)).await {
            Ok(definition) => definition,
            Err(error) if error.is_missing_object(&subject) => return Ok(Contents::default()),
            Err(error) => return Err(error.failure(&subject)),
        };
        let mut survey = ContentsScan::new(inventoried);
        // A CRD that was never established has no objects.
        if !is_established(&definition) {
            return Ok(survey.finish());
        }
        match served_resource(&definition) {
            Some(resource) => self.survey_kind(api, &mut survey, &resource, "").await?,
            None => {
                let text = |pointer| definition.pointer(pointer).and_then(Json::as_str).unwrap_or_default().to_owned();
                let kind = GroupKind { group: text("/spec/group"), kind: text("/spec/names/kind") };
                survey.cannot_list(kind, "none of its versions is served");
            }
        }
        Ok(survey.finish())
    }

    /// Lists one kind until a foreign object is found. A rejected list marks the kind as unknown; an unreachable or
    /// throttling server fails the whole check.
    async fn survey_kind(
        &self,
        api: &Api,
        survey: &mut ContentsScan,
        resource: &Resource,
        namespace: &str,
    ) -> Result<(), Failure> {
        let subject = Subject {
            verb: "list",
            resource: resource.qualified_name(),
            namespace: namespace.into(),
            ..Subject::default()
        };
        let kind = &resource.kind.kind;
        let base = format!("{}?limit={}", resource.path(namespace, ""), limits::API_PAGE_OBJECTS);
        let mut path = base.clone();
        loop {
            let call = Call { accept: METADATA_LIST, ..Call::get(path.as_str()) };
            let page = match api.call(call).await {
                Ok(page) => page,
                // The kind was removed after discovery, together with its objects.
                Err(error) if error.is_code(404) => return Ok(()),
                Err(error) => {
                    let failure = self.failed(error, &subject, resource);
                    let is_transient = matches!(failure.reason, Reason::Unreachable | Reason::Throttled);
                    if is_transient {
                        return Err(failure);
                    }
                    survey.cannot_list(kind.clone(), failure.message);
                    return Ok(());
                }
            };
            let items = page["items"].as_array().into_iter().flatten();
            items.for_each(|item| survey.add(ListedObject::read(kind, &item["metadata"])));
            let token = page["metadata"]["continue"].as_str().filter(|token| !token.is_empty());
            match token.filter(|_| !survey.is_decided()) {
                Some(token) => path = format!("{base}&continue={}", escaped(token)),
                None => return Ok(()),
            }
        }
    }
}

fn is_established(definition: &Json) -> bool {
    let conditions = definition["status"]["conditions"].as_array().into_iter().flatten();
    conditions.into_iter().any(|one| one["type"] == "Established" && one["status"] == "True")
}

/// The resource that a CRD defines, at a served version.
fn served_resource(definition: &Json) -> Option<Resource> {
    let text = |pointer| definition.pointer(pointer).and_then(Json::as_str).map(str::to_owned);
    let versions = definition["spec"]["versions"].as_array().into_iter().flatten();
    let served = versions.into_iter().find(|version| version["served"] == true)?;
    Some(Resource {
        kind: Kind {
            kind: GroupKind { group: text("/spec/group")?, kind: text("/spec/names/kind")? },
            version: served["name"].as_str()?.to_owned(),
        },
        plural: text("/spec/names/plural")?,
        namespaced: text("/spec/scope")? == "Namespaced",
        status: false,
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn lists_crd_at_a_served_version() {
        let mut definition = json!({
            "spec": {"group": "example.com", "scope": "Namespaced", "names": {"kind": "Widget", "plural": "widgets"},
                "versions": [{"name": "v1", "served": false}, {"name": "v2", "served": true}]},
            "status": {"conditions": [{"type": "Established", "status": "True"}]}});
        let path = served_resource(&definition).map(|resource| resource.path("", ""));
        assert_eq!(path.as_deref(), Some("/apis/example.com/v2/widgets"));
        assert!(is_established(&definition));
        definition["spec"]["versions"][1]["served"] = false.into();
        assert_eq!(served_resource(&definition), None);
        definition["status"]["conditions"][0]["status"] = "False".into();
        assert!(!is_established(&definition));
    }
}
