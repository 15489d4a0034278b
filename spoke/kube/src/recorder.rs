//! Writes Kubernetes Events and the status ConfigMap. Each write is best effort and is not retried.

use std::collections::BTreeMap;

use http::Method;
use parking_lot::Mutex;
use serde_json::{Value as Json, json};
use spoke_core::port::{EventSubject, Failure, KubeEvent, STATUS_NAME, SYSTEM_NAMESPACE};
use spoke_core::status::local::time;

use crate::api::{APPLY, Call, JSON, escaped};
use crate::cluster::Inner;
use crate::failure::Subject;

/// Field manager of the ConfigMap, and source of the Events.
const MANAGER: &str = "drover-spoke";
const CONFIG_MAPS: &str = "/api/v1/namespaces/drover-system/configmaps";

/// Caches the ConfigMap's uid: `kubectl describe` only shows Events that name it.
#[derive(Default)]
pub(crate) struct Recorder {
    status_uid: Mutex<String>,
}

impl Recorder {
    /// Applies the status ConfigMap with force.
    pub(crate) async fn publish(&self, inner: &Inner, data: &BTreeMap<String, String>) -> Result<(), Failure> {
        let manifest = manifest(data);
        let path = format!("{CONFIG_MAPS}/{STATUS_NAME}?fieldManager={MANAGER}&force=true");
        let subject = status("patch");
        let written = inner.in_system_namespace(&inner.api, &subject, Method::PATCH, &path, APPLY, &manifest).await;
        self.cache_uid(&written.map_err(|error| error.failure(&subject))?);
        Ok(())
    }

    pub(crate) async fn create_event(&self, inner: &Inner, note: &KubeEvent) -> Result<(), Failure> {
        let status_uid = match note.subject {
            EventSubject::Status => self.status_uid(inner).await,
            EventSubject::Object { .. } => String::new(),
        };
        let event = event(note, status_uid);
        let namespace = event["metadata"]["namespace"].as_str().unwrap_or_default();
        let subject =
            Subject { verb: "create", resource: "events".into(), namespace: namespace.to_owned(), name: String::new() };
        let path = format!("/api/v1/namespaces/{}/events", escaped(namespace));
        let created = inner.api.call(Call::with(Method::POST, path, JSON, &event)).await;
        created.map(drop).map_err(|error| error.failure(&subject))
    }

    /// Returns the ConfigMap's uid, creating the ConfigMap if necessary. Empty if that fails.
    async fn status_uid(&self, inner: &Inner) -> String {
        let cached = self.status_uid.lock().clone();
        if !cached.is_empty() {
            return cached;
        }
        let found = match inner.api.call(Call::get(format!("{CONFIG_MAPS}/{STATUS_NAME}"))).await {
            Err(error) if error.is_missing_object(&status("get")) => {
                let subject = status("create");
                // Create, not apply: an apply would wipe a status that was published in the meantime.
                let empty = manifest(&BTreeMap::new());
                inner.in_system_namespace(&inner.api, &subject, Method::POST, CONFIG_MAPS, JSON, &empty).await
            }
            found => found,
        };
        found.map(|found| self.cache_uid(&found)).unwrap_or(cached)
    }

    fn cache_uid(&self, found: &Json) -> String {
        let uid = found["metadata"]["uid"].as_str().unwrap_or_default().to_owned();
        self.status_uid.lock().clone_from(&uid);
        uid
    }
}

fn manifest(data: &BTreeMap<String, String>) -> Json {
    json!({
        "apiVersion": "v1", "kind": "ConfigMap",
        "metadata": {"name": STATUS_NAME, "namespace": SYSTEM_NAMESPACE}, "data": data,
    })
}

fn status(verb: &'static str) -> Subject {
    Subject { verb, resource: "configmaps".into(), namespace: SYSTEM_NAMESPACE.into(), name: STATUS_NAME.into() }
}

/// Builds the Event. The API server requires Events about cluster-scoped objects to be in `default`.
fn event(note: &KubeEvent, status_uid: String) -> Json {
    let involved = match &note.subject {
        EventSubject::Object { identity, version, uid } => {
            let group = &identity.kind.group;
            let api_version = if group.is_empty() { version.clone() } else { format!("{group}/{version}") };
            json!({
                "apiVersion": api_version, "kind": identity.kind.kind, "namespace": identity.namespace,
                "name": identity.name, "uid": uid,
            })
        }
        EventSubject::Status => json!({
            "apiVersion": "v1", "kind": "ConfigMap", "namespace": SYSTEM_NAMESPACE,
            "name": STATUS_NAME, "uid": status_uid,
        }),
    };
    let namespace = involved["namespace"].as_str().filter(|name| !name.is_empty()).unwrap_or("default").to_owned();
    json!({
        "apiVersion": "v1", "kind": "Event",
        "metadata": {"generateName": "drover.", "namespace": namespace},
        "involvedObject": involved,
        "type": if note.is_warning { "Warning" } else { "Normal" },
        "reason": note.reason, "message": note.message, "count": note.count,
        "firstTimestamp": time::utc(note.first_unix_millis), "lastTimestamp": time::utc(note.last_unix_millis),
        "source": {"component": MANAGER}, "reportingComponent": MANAGER,
    })
}

#[cfg(test)]
mod tests {
    use proto_model::{GroupKind, Identity};

    use super::*;

    fn note(about: EventSubject) -> KubeEvent {
        KubeEvent {
            subject: about,
            is_warning: true,
            reason: "Failed",
            message: "why".into(),
            count: 2,
            first_unix_millis: 0,
            last_unix_millis: 60_000,
        }
    }

    #[test]
    fn event_is_created_in_the_namespace_of_its_object() {
        let identity =
            |kind: GroupKind, namespace: &str| Identity { kind, namespace: namespace.into(), name: "x".into() };
        let about = |identity| EventSubject::Object { identity, version: "v1".into(), uid: "u".into() };
        let of = |about| event(&note(about), "status".into());
        let deployment = of(about(identity(GroupKind::of("apps/v1", "Deployment"), "shop")));
        assert_eq!(deployment["metadata"]["namespace"], "shop");
        assert_eq!(deployment["involvedObject"]["apiVersion"], "apps/v1");
        assert_eq!(deployment["involvedObject"]["uid"], "u");
        assert_eq!((&deployment["type"], &deployment["count"]), (&json!("Warning"), &json!(2)));
        assert_eq!(deployment["lastTimestamp"], "1970-01-01T00:01:00Z");
        let role = of(about(identity(GroupKind::of("rbac.authorization.k8s.io/v1", "ClusterRole"), "")));
        assert_eq!(role["metadata"]["namespace"], "default");
        let status = of(EventSubject::Status);
        assert_eq!(status["involvedObject"]["uid"], "status");
        assert_eq!(status["metadata"]["namespace"], SYSTEM_NAMESPACE);
    }
}
