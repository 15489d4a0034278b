//! Executes the agent's operations on objects: get, list, apply, patch and delete.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use http::Method;
use proto_model::{GroupKind, Identity, object};
use serde_json::{Value as Json, json};
use spoke_core::object::order::is_crd;
use spoke_core::port::{DryRunPatch, Failure, Kind, Live, OWNER_LABEL, Op, Outcome, PageQuery, PodPage, Reason};

use crate::api::{Api, Call, JSON, MERGE, METADATA_LIST, escaped, list, next_page};
use crate::apply::MANAGER;
use crate::cluster::Inner;
use crate::discovery::{ANY_KIND, Resource};
use crate::failure::{Error, Subject, new_failure};
use crate::limits;

impl Inner {
    pub(crate) async fn run(&self, op: Op) -> Outcome {
        let result = match op {
            Op::As(account, op) => match self.api.impersonating(&account) {
                Ok(api) => self.execute_with_timeout(&api, *op).await,
                Err(failure) => Err(failure),
            },
            op => self.execute_with_timeout(&self.api, op).await,
        };
        result.unwrap_or_else(Outcome::Failed)
    }

    /// Limits a mutating operation, including its discovery requests, to the timeout of one request. After that,
    /// another spoke may hold the Lease.
    async fn execute_with_timeout(&self, api: &Api, op: Op) -> Result<Outcome, Failure> {
        let is_mutation =
            matches!(op, Op::Apply { .. } | Op::Delete { .. } | Op::Patch { .. } | Op::EnsureNamespace(_));
        let work = self.execute(api, op);
        if !is_mutation {
            return work.await;
        }
        let secs = limits::API_REQUEST_SECS_MAX;
        let timed_out =
            |_| Err(new_failure(Reason::Unreachable, format!("no response from the API server within {secs} s")));
        tokio::time::timeout(Duration::from_secs(secs), work).await.unwrap_or_else(timed_out)
    }

    async fn execute(&self, api: &Api, op: Op) -> Result<Outcome, Failure> {
        match op {
            Op::Discover(kind) => self.discover(&kind).await,
            Op::Get { identity, version } => self.get(api, &identity, &version).await,
            Op::Apply { manifest, manager, dry_run } => self.apply(api, &manifest, &manager, dry_run).await,
            Op::DryRunCreate { manifest, manager } => self.dry_run_create(api, &manifest, &manager).await,
            Op::Delete { identity, version, uid, resource_version, orphan } => {
                let preconditions = json!({"uid": uid, "resourceVersion": resource_version});
                self.delete(api, &identity, &version, &preconditions, orphan).await
            }
            Op::Patch { identity, version, uid, resource_version, mut patch } => {
                patch["metadata"]["uid"] = uid.into();
                patch["metadata"]["resourceVersion"] = resource_version.into();
                self.patch(api, &identity, &version, &patch).await
            }
            Op::List { kind, namespace, name, labels } => self.list(api, &kind, &namespace, &name, &labels).await,
            Op::ListPods { namespace, labels, page } => self.list_pods(api, &namespace, &labels, page.as_deref()).await,
            Op::ListPage(query) => self.list_page(api, &query).await,
            Op::DeletedJobs { namespace, since } => crate::deleted_jobs::list(api, &namespace, since.as_deref()).await,
            Op::Connect(addresses) => self.pod_network.connect(&self.api, &addresses).await,
            Op::EnsureNamespace(name) => self.ensure_namespace(api, &name).await.map(|()| Outcome::NamespaceReady),
            Op::Contents { of, inventoried } => self.contents(api, &of, inventoried).await,
            Op::As(..) => Err(new_failure(Reason::Invalid, "nested impersonation is not supported")),
        }
    }

    async fn discover(&self, kind: &Kind) -> Result<Outcome, Failure> {
        let resource = self.discovery.find_fresh(&self.api, kind).await?;
        self.watches.retry_now(kind);
        Ok(Outcome::Discovered { namespaced: resource.namespaced, resource: resource.qualified_name() })
    }

    async fn get(&self, api: &Api, identity: &Identity, version: &str) -> Result<Outcome, Failure> {
        let result = match self.discovery.find(&self.api, &kind_of(identity, version)).await {
            Ok(resource) => self.get_of(api, identity, &resource).await,
            Err(failure) => Err(failure),
        };
        match result {
            // The version may no longer be served while the object still exists at another version.
            Err(failure) if failure.reason == Reason::NoSuchKind => {
                match self.discovery.find_any(&self.api, &identity.kind).await {
                    Ok(resource) => self.get_of(api, identity, &resource).await,
                    // Prefer the first error, which names the version.
                    Err(other) if other.reason == Reason::NoSuchKind => Err(failure),
                    Err(other) => Err(other),
                }
            }
            result => result,
        }
    }

    async fn get_of(&self, api: &Api, identity: &Identity, resource: &Resource) -> Result<Outcome, Failure> {
        let subject = subject("get", resource, identity)?;
        match api.call(Call::get(resource.path(&subject.namespace, &subject.name))).await {
            Ok(found) => Ok(Outcome::Got(Some(full_object(resource, found)))),
            Err(error) if error.is_missing_object(&subject) => Ok(Outcome::Got(None)),
            Err(error) => Err(self.failed(error, &subject, resource)),
        }
    }

    async fn locate(&self, manifest: &Json) -> Result<(Identity, Resource), Failure> {
        let identity = object::identity(manifest)
            .map_err(|reason| new_failure(Reason::Invalid, format!("the manifest {reason}")))?;
        let api_version = manifest["apiVersion"].as_str().unwrap_or_default();
        let version = api_version.rsplit_once('/').map_or(api_version, |(_, version)| version);
        let resource = self.discovery.find(&self.api, &kind_of(&identity, version)).await?;
        Ok((identity, resource))
    }

    /// The API server notices that the name is taken only after validation and admission.
    async fn dry_run_create(&self, api: &Api, manifest: &Json, manager: &str) -> Result<Outcome, Failure> {
        let (identity, resource) = self.locate(manifest).await?;
        let subject = subject("create", &resource, &identity)?;
        let path = format!(
            "{}?dryRun=All&fieldValidation=Strict&fieldManager={}",
            resource.path(&subject.namespace, ""),
            escaped(manager)
        );
        match api.call(Call::with(Method::POST, path, JSON, manifest)).await {
            Err(error) if !error.is_name_taken() => Err(self.failed(error, &subject, &resource)),
            _ => Ok(Outcome::Creatable),
        }
    }

    async fn apply(&self, api: &Api, manifest: &Json, manager: &str, dry_run: bool) -> Result<Outcome, Failure> {
        let (identity, resource) = self.locate(manifest).await?;
        let subject = subject("patch", &resource, &identity)?;
        let path = resource.path(&subject.namespace, &subject.name);
        let body = crate::service_account::with_alias(&identity.kind, manifest);
        let applied = crate::apply::send(api, &subject, &path, manager, &body, dry_run).await;
        let applied = applied.map_err(|error| match dry_run && error.denies_dry_runs(&subject) {
            true => Failure { reason: Reason::Webhook, ..error.failure(&subject) },
            false => self.failed(error, &subject, &resource),
        })?;
        if is_crd(&identity.kind) {
            self.discovery.invalidate(manifest["spec"]["group"].as_str().unwrap_or_default());
        }
        Ok(Outcome::Applied(full_object(&resource, applied)))
    }

    async fn delete(
        &self,
        api: &Api,
        identity: &Identity,
        version: &str,
        preconditions: &Json,
        orphan: bool,
    ) -> Result<Outcome, Failure> {
        let resource = match self.discovery.find_served(&self.api, &kind_of(identity, version)).await {
            Ok(resource) => resource,
            // If the kind does not exist, neither does the object.
            Err(failure) if failure.reason == Reason::NoSuchKind => return Ok(Outcome::Deleted),
            Err(failure) => return Err(failure),
        };
        let subject = subject("delete", &resource, identity)?;
        let options = json!({
            "apiVersion": "v1", "kind": "DeleteOptions",
            "preconditions": preconditions, "propagationPolicy": if orphan { "Orphan" } else { "Background" },
        });
        let path = resource.path(&subject.namespace, &subject.name);
        match api.call(Call::with(Method::DELETE, path, JSON, &options)).await {
            Ok(_) => {}
            Err(error) if error.is_missing_object(&subject) => {}
            Err(error) => return Err(self.failed(error, &subject, &resource)),
        }
        if is_crd(&identity.kind) {
            self.discovery.invalidate(identity.name.split_once('.').map_or("", |(_, group)| group));
        }
        Ok(Outcome::Deleted)
    }

    async fn patch(&self, api: &Api, identity: &Identity, version: &str, patch: &Json) -> Result<Outcome, Failure> {
        let resource = self.discovery.find(&self.api, &kind_of(identity, version)).await?;
        let subject = subject("patch", &resource, identity)?;
        let path = format!("{}?fieldManager={MANAGER}", resource.path(&subject.namespace, &subject.name));
        let patched = api.call(Call::with(Method::PATCH, path, MERGE, patch)).await;
        let patched = patched.map_err(|error| match error.is_missing_object(&subject) {
            // Deleted since it was read. A conflict makes the agent read it again.
            true => new_failure(Reason::Conflict, format!("{identity} no longer exists")),
            false => self.failed(error, &subject, &resource),
        })?;
        Ok(Outcome::Patched(full_object(&resource, patched)))
    }

    pub(crate) async fn dry_run_patch(&self, request: DryRunPatch) -> Result<Json, Failure> {
        let DryRunPatch { account, identity, version, patch } = request;
        let impersonated = account.map(|account| self.api.impersonating(&account)).transpose()?;
        let resource = self.discovery.find(&self.api, &kind_of(&identity, &version)).await?;
        let subject = subject("patch", &resource, &identity)?;
        let path = format!("{}?fieldManager={MANAGER}&dryRun=All", resource.path(&subject.namespace, &subject.name));
        let patched = impersonated.as_ref().unwrap_or(&self.api).call(Call::with(Method::PATCH, path, MERGE, &patch));
        patched.await.map_err(|error| self.failed(error, &subject, &resource))
    }

    pub(crate) async fn list_metadata(
        &self,
        kind: &Kind,
        limit: usize,
        page: Option<String>,
    ) -> Result<Outcome, Failure> {
        let resource = self.discovery.find(&self.api, kind).await?;
        let page = page.map(|token| format!("&continue={}", escaped(&token))).unwrap_or_default();
        let path = format!("{}?limit={limit}{page}", resource.path("", ""));
        let listed = self.api.call(Call { accept: METADATA_LIST, ..Call::get(path) }).await;
        let listed = listed.map_err(|error| self.failed(error, &resource.collection("list", ""), &resource))?;
        Ok(into_page(&resource, listed))
    }

    async fn list(
        &self,
        api: &Api,
        kind: &Kind,
        namespace: &str,
        name: &str,
        labels: &BTreeMap<String, String>,
    ) -> Result<Outcome, Failure> {
        let resource = self.discovery.find(&self.api, kind).await?;
        let subject = resource.collection("list", namespace);
        let mut base = format!("{}?limit={}", resource.path(namespace, ""), limits::LIST_OBJECTS_MAX);
        if !name.is_empty() {
            base.push_str(&format!("&fieldSelector={}", escaped(&format!("metadata.name={name}"))));
        }
        base.push_str(&selector("labelSelector", labels));
        let mut all = Vec::new();
        let mut path = base.clone();
        for _ in 0..limits::LIST_PAGES_MAX {
            let page = api.call(Call::get(path.as_str())).await;
            let mut page = page.map_err(|error| self.failed(error, &subject, &resource))?;
            all.extend(take_items(&resource, &mut page).into_iter().map(Arc::new));
            let Some(next) = next_page(&base, &page) else { break };
            path = next;
        }
        Ok(Outcome::Listed(all))
    }

    async fn list_page(&self, api: &Api, query: &PageQuery) -> Result<Outcome, Failure> {
        let PageQuery { kind, namespace, labels, fields, page, needs_only_metadata } = query;
        let resource = self.discovery.find(&self.api, kind).await?;
        let page = page.as_ref().map(|token| format!("&continue={}", escaped(token))).unwrap_or_default();
        let (labels, fields) = (selector("labelSelector", labels), selector("fieldSelector", fields));
        let path = format!("{}?limit={}{labels}{fields}{page}", resource.path(namespace, ""), limits::POD_PAGE_OBJECTS);
        let call = Call::get(path);
        let listed = api.call(if *needs_only_metadata { Call { accept: METADATA_LIST, ..call } } else { call }).await;
        let listed = listed.map_err(|error| self.failed(error, &resource.collection("list", namespace), &resource))?;
        Ok(into_page(&resource, listed))
    }

    async fn list_pods(
        &self,
        api: &Api,
        namespace: &str,
        labels: &BTreeMap<String, String>,
        page: Option<&str>,
    ) -> Result<Outcome, Failure> {
        let kind = Kind { kind: GroupKind::of("v1", "Pod"), version: "v1".into() };
        let resource = self.discovery.find(&self.api, &kind).await?;
        let page = page.map(|token| format!("&continue={}", escaped(token))).unwrap_or_default();
        let (limit, selector) = (limits::POD_PAGE_OBJECTS, selector("labelSelector", labels));
        let path = format!("{}?limit={limit}{selector}{page}", resource.path(namespace, ""));
        let listed = api.call_with(Call::get(path), PodPage::decode).await;
        listed
            .map(Outcome::Pods)
            .map_err(|error| self.failed(error, &resource.collection("list", namespace), &resource))
    }

    /// Creates a namespace if it is missing. The check uses the spoke's own identity, because an impersonated account
    /// that is limited to the namespace may not be allowed to get it.
    pub(crate) async fn ensure_namespace(&self, api: &Api, name: &str) -> Result<(), Failure> {
        let subject =
            |verb| Subject { verb, resource: "namespaces".into(), namespace: String::new(), name: name.into() };
        let path = format!("/api/v1/namespaces/{}", escaped(name));
        // Two attempts, because another client may create it between the GET and the POST.
        for _ in 0..2 {
            match self.api.call(Call::get(path.as_str())).await {
                Ok(found) if found["metadata"]["deletionTimestamp"].is_null() => return Ok(()),
                Ok(_) => {
                    let message = format!(
                        "namespace {name:?} is being terminated; it can be recreated once its deletion completes"
                    );
                    return Err(new_failure(Reason::Terminating, message));
                }
                Err(error) if error.is_missing_object(&subject("get")) => {}
                Err(error) => return Err(error.failure(&subject("get"))),
            }
            let manifest = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}});
            let create = format!("/api/v1/namespaces?fieldManager={MANAGER}");
            match api.call(Call::with(Method::POST, create, JSON, &manifest)).await {
                Ok(_) => return Ok(()),
                Err(error) if error.is_code(409) => {}
                Err(error) => return Err(error.failure(&subject("create"))),
            }
        }
        let message = format!("namespace {name:?} is being created and deleted concurrently by another client");
        Err(new_failure(Reason::Conflict, message))
    }

    /// Lists the metadata of all objects with the owner label, for one kind or for an [`ANY_KIND`] placeholder.
    pub(crate) async fn owned(&self, kind: &Kind) -> Result<Vec<Live>, Failure> {
        if kind.kind.kind != ANY_KIND {
            return self.owned_of(kind).await;
        }
        let mut all = Vec::new();
        for kind in self.discovery.expand_placeholder(&self.api, kind).await? {
            all.extend(self.owned_of(&kind).await?);
        }
        Ok(all)
    }

    async fn owned_of(&self, kind: &Kind) -> Result<Vec<Live>, Failure> {
        let resource = self.discovery.find(&self.api, kind).await?;
        let subject = resource.collection("list", "");
        let (label, limit) = (escaped(OWNER_LABEL), limits::API_PAGE_OBJECTS);
        let base = format!("{}?labelSelector={label}&limit={limit}", resource.path("", ""));
        let mut all = Vec::new();
        let mut path = base.clone();
        loop {
            let call = Call { accept: METADATA_LIST, ..Call::get(path.as_str()) };
            let page = self.api.call(call).await.map_err(|error| self.failed(error, &subject, &resource))?;
            all.extend(list(&page["items"]).map(|item| Live::read(kind, &item["metadata"], None)));
            let Some(next) = next_page(&base, &page) else { return Ok(all) };
            path = next;
        }
    }

    /// Converts an error, and invalidates the discovery cache if the kind no longer exists.
    pub(crate) fn failed(&self, error: Error, subject: &Subject, resource: &Resource) -> Failure {
        let failure = error.failure(subject);
        if failure.reason == Reason::NoSuchKind {
            self.discovery.invalidate(&resource.kind.kind.group);
        }
        failure
    }
}

fn into_page(resource: &Resource, mut listed: Json) -> Outcome {
    let next = listed["metadata"]["continue"].as_str().filter(|token| !token.is_empty()).map(str::to_owned);
    Outcome::Page { items: take_items(resource, &mut listed), next }
}

/// The items of a list, with the apiVersion and kind that the server leaves out.
fn take_items(resource: &Resource, page: &mut Json) -> Vec<Json> {
    let mut items = page["items"].as_array_mut().map(std::mem::take).unwrap_or_default();
    for item in &mut items {
        item["apiVersion"] = resource.api_version().into();
        item["kind"] = resource.kind.kind.kind.as_str().into();
    }
    items
}

/// A query parameter with its leading `&`; empty without terms.
fn selector(parameter: &str, terms: &BTreeMap<String, String>) -> String {
    let all: Vec<String> = terms.iter().map(|(key, value)| format!("{key}={value}")).collect();
    if all.is_empty() { String::new() } else { format!("&{parameter}={}", escaped(&all.join(","))) }
}

fn full_object(resource: &Resource, object: Json) -> Live {
    let object = Arc::new(object);
    Live::read(&resource.kind, &object["metadata"], Some(object.clone())).with_status(resource.status)
}

fn kind_of(identity: &Identity, version: &str) -> Kind {
    Kind { kind: identity.kind.clone(), version: version.into() }
}

fn subject(verb: &'static str, resource: &Resource, identity: &Identity) -> Result<Subject, Failure> {
    if resource.namespaced && identity.namespace.is_empty() {
        let message = format!("{identity}: metadata.namespace: Required value: the kind is namespaced");
        return Err(new_failure(Reason::Invalid, message));
    }
    let namespace = if resource.namespaced { &identity.namespace } else { "" };
    Ok(Subject { name: identity.name.clone(), ..resource.collection(verb, namespace) })
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::path::PathBuf;

    use http::{Request, Response};
    use kube::Client;
    use kube::client::Body;
    use tokio::time::{Instant, sleep};

    use super::*;

    /// A slow server with three pages of one autoscaler each.
    fn slow() -> Inner {
        let handler = async |request: Request<Body>| {
            sleep(Duration::from_secs(20)).await;
            let query = request.uri().query().unwrap_or_default().to_owned();
            let page = |name: &str, next: &str| json!({"metadata": {"continue": next}, "items": [{"metadata": {"name": name}}]});
            let found = match query.as_str() {
                "" => {
                    let kind = json!({"name": "horizontalpodautoscalers", "kind": "HorizontalPodAutoscaler", "namespaced": true});
                    json!({"kind": "APIResourceList", "groupVersion": "autoscaling/v2", "resources": [kind]})
                }
                query if query.ends_with("continue=b") => page("b", "c"),
                query if query.ends_with("continue=c") => page("c", ""),
                _ => page("a", "b"),
            };
            Ok::<_, Infallible>(Response::new(Body::from(found.to_string().into_bytes())))
        };
        Inner::new(Client::new(tower::service_fn(handler), "default"), PathBuf::new())
    }

    fn autoscalers() -> Kind {
        Kind { kind: GroupKind::of("autoscaling/v2", "HorizontalPodAutoscaler"), version: "v2".into() }
    }

    #[tokio::test(start_paused = true)]
    async fn list_follows_all_pages() {
        let (namespace, name) = ("shop".to_owned(), String::new());
        let listed = slow().run(Op::List { kind: autoscalers(), namespace, name, labels: BTreeMap::new() }).await;
        let found = if let Outcome::Listed(found) = listed { found } else { Vec::new() };
        let names: Vec<&Json> = found.iter().map(|one| &one["metadata"]["name"]).collect();
        assert_eq!(names, ["a", "b", "c"]);
    }

    #[tokio::test(start_paused = true)]
    async fn mutation_timeout_includes_discovery() {
        let start = Instant::now();
        let manifest = json!({"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler",
            "metadata": {"name": "a", "namespace": "shop"}});
        let applied = slow().run(Op::Apply { manifest, manager: "drover/a/b".into(), dry_run: false }).await;
        assert!(matches!(applied, Outcome::Failed(failure) if failure.reason == Reason::Unreachable));
        assert_eq!(start.elapsed().as_secs(), limits::API_REQUEST_SECS_MAX);
    }
}
