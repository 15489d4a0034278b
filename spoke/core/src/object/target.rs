//! Computes a bundle's desired objects in this cluster: binds each object of its variant and records its identity,
//! stage and digest. The bound manifests themselves are not retained.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::report::{ObjectProblem, truncate_message};
use proto_model::variant::{Drift, Settings};
use proto_model::{Digest, GroupKind, Identity, Object, ObjectPolicy, Variables, bind, object};
use serde_json::Value as Json;

use crate::age_keys::AgeKeys;
use crate::ledger::pack::Content;
use crate::object::encrypted::{self, Decryptor};
use crate::object::hook_run::{HookTask, Role};
use crate::object::live::Kind;
use crate::object::order::{self, Stage};
use crate::object::progressive::{self, Delegation, Subject};
use crate::object::secret_variables::{self, Binder};
use crate::object::service::Service;
use crate::object::{field_rules, scaler, secret};

const WRONG_BACKEND: &str =
    "is an Ansible bundle, but this spoke manages a Kubernetes cluster; exclude this cluster from the bundle's targets";

/// The known scopes of kinds: `true` if namespaced.
pub type Scopes = BTreeMap<Kind, bool>;

/// One desired object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// Its index in the list of bound manifests.
    pub index: usize,
    /// API version.
    pub version: String,
    pub stage: Stage,
    /// The value of its order annotation.
    pub order: i32,
    /// Digest of the bound manifest, without owner marks.
    pub content: Digest,
    pub policy: ObjectPolicy,
    /// For a webhook configuration, the namespace and name of each Service that must have endpoints before it is
    /// created.
    pub calls: Vec<(String, String)>,
    /// Whether it is a Job with `ttlSecondsAfterFinished`.
    pub expires: bool,
    /// How long it waits for `calls`.
    pub endpoint_wait_millis: u64,
    /// Its role in the current hook run.
    pub role: Role,
    pub hook_task: Option<HookTask>,
    /// An idle hook that is meant to stay in the cluster, and is recreated if it disappears.
    pub is_lasting_hook: bool,
    /// It runs after the other objects, in this or a later phase of the current run.
    pub is_post_hook: bool,
    /// It lets an account change CRDs.
    pub grants_crds: bool,
    /// The resources that it lets a hook delete.
    pub deletable_by_hook: Vec<String>,
    /// JSON pointers of the fields that its bundle ignores.
    pub ignored: Vec<String>,
    /// Whether manually added fields are removed (`drift: strict`).
    pub is_strict: bool,
    /// Whether a `driftOnly` rule covers the whole object.
    pub tolerates_drift: bool,
    /// Whether the manifest sets `spec.replicas`.
    pub sets_replicas: bool,
    /// Whether it sets them to 0.
    pub has_no_replicas: bool,
    pub has_upgrade_path: bool,
    /// Whether the manifest sets `spec.paused`.
    pub is_paused: bool,
    /// Whether a release may take all its endpoints or nodes away.
    pub allows_empty: bool,
    pub service: Option<Box<Service>>,
    /// Set if a Rollout or Canary of the bundle controls a part of it.
    pub delegation: Option<Delegation>,
    /// Set for a Rollout or Canary that releases another object of the bundle.
    pub subject: Option<Box<Subject>>,
    /// The paths of its secret fields, including those that binding marked.
    pub marks: BTreeSet<String>,
    /// When the first of its generated certificates expires.
    pub expires_at_unix_secs: Option<i64>,
}

/// A bundle's desired objects. Those of unknown kinds are listed separately.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DesiredObjects {
    pub targets: BTreeMap<Identity, Target>,
    /// Kinds whose scope is unknown, each with one example object.
    pub unknown: BTreeMap<Kind, Identity>,
    /// The kind and name of every object of those kinds. Their namespace is not known yet.
    pub unplaced: BTreeSet<(GroupKind, String)>,
    /// The bundle's default namespace, if objects use it and the bundle has no manifest for it. The spoke creates it.
    pub namespace: Option<String>,
    /// The Namespaces that the bundle has manifests for.
    pub own_namespaces: BTreeSet<String>,
    /// The kinds that the bundle defines, each with its CRD.
    pub defines: BTreeMap<GroupKind, Identity>,
    /// The targets of the bundle's autoscalers.
    pub scales: BTreeSet<Identity>,
}

/// Binds all objects of a bundle in variant order, fills in namespaces, decrypts Secrets, stamps pod templates and
/// encodes `stringData`. Fails with one problem per object that cannot be bound or decrypted.
pub fn bind_all(
    content: &Content,
    variables: &Variables,
    scopes: &Scopes,
    keys: &AgeKeys,
) -> Result<Vec<Json>, Vec<ObjectProblem>> {
    let variant = content.variant();
    if variant.settings.ansible.is_some() {
        return Err(vec![ObjectProblem::new(None, true, WRONG_BACKEND.into())]);
    }
    let mut bound = Vec::with_capacity(variant.objects.len());
    let mut was_bound = Vec::with_capacity(variant.objects.len());
    let (mut problems, mut with_secrets) = (Vec::new(), Vec::new());
    let binder = Binder::new(variables, &variant.settings.binds, keys)
        .map_err(|message| vec![ObjectProblem::new(None, false, truncate_message(&message))])?;
    for digest in &variant.objects {
        // A `Content` contains every body of its variant.
        let Some(body) = content.body(digest) else {
            continue;
        };
        let manifest = Object { digest: *digest, body: body.clone() }.manifest();
        match binder.bind(&manifest) {
            Ok((object, has_secret)) => {
                with_secrets.extend(has_secret.then_some(bound.len()));
                was_bound.push(object != manifest);
                bound.push(object);
            }
            Err(error) => {
                problems.push(ObjectProblem::new(object::identity(&manifest).ok(), true, truncate_message(&error)))
            }
        }
    }
    if !problems.is_empty() {
        return Err(problems);
    }
    let defined = defined_scopes(&bound);
    for manifest in &mut bound {
        if let Some(kind) = kind_of(manifest)
            && let Some(namespaced) = scope(&kind, scopes, &defined)
        {
            set_namespace(manifest, namespaced, variant.settings.namespace.as_deref());
        }
    }
    // After binding, so that `${name}` in a password stays as it is.
    let mut decrypted = decrypt_all(&mut bound, keys)?;
    decrypted.iter().for_each(|(index, _)| was_bound[*index] = true);
    if variant.settings.restarts_on_any_change {
        decrypted.extend(fingerprint_plain_secrets(&mut bound, &decrypted, keys));
    }
    let swap = |index: usize| Some((index, secret_variables::swap_for_fingerprint(&mut bound[index], keys)?));
    let originals: Vec<(usize, Json)> = with_secrets.into_iter().filter_map(swap).collect();
    bind::stamp(&mut bound, &was_bound, &variant.settings, &with_fingerprints(variables, keys));
    originals.into_iter().for_each(|(index, original)| bound[index] = original);
    decrypted.into_iter().for_each(|(index, data)| bound[index]["data"] = data);
    bound.iter_mut().for_each(secret::encode);
    Ok(bound)
}

/// The digest of a dependency's Secret must be keyed too, before it enters a stamp.
fn with_fingerprints(variables: &Variables, keys: &AgeKeys) -> Variables {
    let mut keyed = variables.clone();
    for (_, digest) in keyed.0.iter_mut().filter(|(name, _)| proto_model::shared_config::is_secret(name)) {
        *digest = proto_model::Value::Text(keys.fingerprint(digest.text().as_bytes()).to_string());
    }
    keyed
}

/// Anyone who may read a Pod can read its stamp, so plain Secrets enter it like encrypted ones. Returns their `data`.
fn fingerprint_plain_secrets(
    manifests: &mut [Json],
    decrypted: &[(usize, Json)],
    keys: &AgeKeys,
) -> Vec<(usize, Json)> {
    let is_plain = |(index, manifest): &(usize, &mut Json)| {
        manifest["apiVersion"] == "v1"
            && manifest["kind"] == "Secret"
            && decrypted.iter().all(|(other, _)| other != index)
    };
    let secrets = manifests.iter_mut().enumerate().filter(is_plain);
    secrets.filter_map(|(index, manifest)| Some((index, encrypted::swap_for_fingerprint(manifest, keys)?))).collect()
}

/// The plaintext `data` of each encrypted Secret, with its index.
fn decrypt_all(manifests: &mut [Json], keys: &AgeKeys) -> Result<Vec<(usize, Json)>, Vec<ObjectProblem>> {
    let mut decryptor = Decryptor::new(keys);
    let (mut decrypted, mut problems) = (Vec::new(), Vec::new());
    for (index, manifest) in manifests.iter_mut().enumerate() {
        match decryptor.take_data(manifest) {
            Ok(data) => decrypted.extend(data.map(|data| (index, data))),
            Err(message) => {
                problems.push(ObjectProblem::new(object::identity(manifest).ok(), true, truncate_message(&message)))
            }
        }
    }
    if problems.is_empty() { Ok(decrypted) } else { Err(problems) }
}

/// The objects of a variant that fails to bind, as far as they are known: their kinds, and any names without variables.
#[derive(Debug)]
pub struct UnboundObjects(BTreeSet<(GroupKind, Option<String>)>);

impl UnboundObjects {
    #[must_use]
    pub fn of(content: &Content) -> Self {
        let mention = |digest: &Digest| {
            let manifest = Object { digest: *digest, body: content.body(digest)?.clone() }.manifest();
            let name = manifest.pointer("/metadata/name").and_then(Json::as_str).filter(|name| !name.contains("${"));
            Some((kind_of(&manifest)?.kind, name.map(str::to_owned)))
        };
        Self(content.variant().objects.iter().filter_map(mention).collect())
    }

    /// Whether one of the objects could have this identity once it is bound.
    #[must_use]
    pub fn may_be(&self, identity: &Identity) -> bool {
        [None, Some(identity.name.clone())].into_iter().any(|name| self.0.contains(&(identity.kind.clone(), name)))
    }
}

impl Target {
    fn new(
        index: usize,
        manifest: &Json,
        identity: &Identity,
        version: String,
        order: i32,
        policy: ObjectPolicy,
    ) -> Self {
        Self {
            index,
            endpoint_wait_millis: order::endpoint_wait_millis(manifest),
            role: Role::Ordinary,
            hook_task: HookTask::of(&identity.kind, manifest),
            is_lasting_hook: false,
            is_post_hook: false,
            grants_crds: order::grants_crds(&identity.kind, manifest),
            deletable_by_hook: order::deletable_by_hook(&identity.kind, manifest),
            ignored: Vec::new(),
            is_strict: false,
            tolerates_drift: false,
            delegation: None,
            subject: None,
            marks: proto_model::decrypted::paths(&[manifest]),
            expires_at_unix_secs: proto_model::generated::certificates(manifest).expires_at_unix_secs(),
            has_upgrade_path: object::annotation(manifest, proto_model::upgrade_path::ANNOTATION).is_some(),
            sets_replicas: !manifest["spec"]["replicas"].is_null(),
            has_no_replicas: manifest["spec"]["replicas"] == 0,
            policy,
            is_paused: manifest["spec"]["paused"] == true,
            allows_empty: object::annotation(manifest, proto_model::annotations::ALLOW_EMPTY) == Some("true"),
            service: Service::of(&identity.kind, manifest).map(Box::new),
            calls: order::called_services(&identity.kind, manifest),
            version,
            stage: Stage::of_manifest(manifest),
            order,
            content: Digest::of_json(manifest),
            expires: manifest.pointer("/spec/ttlSecondsAfterFinished").is_some_and(|ttl| !ttl.is_null()),
        }
    }
}

/// Builds the desired state from bound manifests. Fails with one problem per invalid or duplicate object.
pub fn desired_objects(
    bound: &[Json],
    namespace: Option<&str>,
    scopes: &Scopes,
) -> Result<DesiredObjects, Vec<ObjectProblem>> {
    let defined = defined_scopes(bound);
    let mut desired = DesiredObjects::default();
    let mut problems = Vec::new();
    let mut problem = |identity: Option<Identity>, message: String| {
        problems.push(ObjectProblem::new(identity, true, truncate_message(&message)));
    };
    for (index, manifest) in bound.iter().enumerate() {
        let (identity, kind) = match (object::identity(manifest), kind_of(manifest)) {
            (Ok(identity), Some(kind)) => (identity, kind),
            (Err(error), _) => {
                problem(None, format!("object {index} {error} after binding"));
                continue;
            }
            _ => continue,
        };
        if is_spoke_identity(&identity) {
            problem(Some(identity), "holds the spoke's identity; remove it from the bundle or rename it".into());
            continue;
        }
        let order = match order::parse_order(manifest) {
            Ok(order) => order,
            Err(message) => {
                problem(Some(identity), message);
                continue;
            }
        };
        if scope(&kind, scopes, &defined).is_none() {
            desired.unplaced.insert((identity.kind.clone(), identity.name.clone()));
            desired.unknown.entry(kind).or_insert(identity);
            continue;
        }
        if order::is_crd(&identity.kind)
            && let Some((kind, _)) = defined_scope(manifest)
        {
            desired.defines.insert(kind, identity.clone());
        }
        let policy = match ObjectPolicy::read(manifest) {
            Ok(policy) => policy,
            Err(bad) => {
                problem(Some(identity), bad.to_string());
                continue;
            }
        };
        desired.scales.extend(scaler::target(&identity, manifest));
        let target = Target::new(index, manifest, &identity, kind.version, order, policy);
        if desired.targets.insert(identity.clone(), target).is_some() {
            problem(
                Some(identity),
                "appears twice in the bundle after variables are bound; rename or remove one".into(),
            );
        }
    }
    if !problems.is_empty() {
        return Err(problems);
    }
    progressive::link(&mut desired.targets, bound);
    let namespaces = desired.targets.keys().filter(|identity| identity.kind.is("", "Namespace"));
    desired.own_namespaces = namespaces.map(|identity| identity.name.clone()).collect();
    let is_used = |name: &str| desired.targets.keys().any(|identity| identity.namespace == name);
    desired.namespace =
        namespace.filter(|name| !desired.own_namespaces.contains(*name) && is_used(name)).map(str::to_owned);
    Ok(desired)
}

impl DesiredObjects {
    /// Copies the bundle settings that apply to each target onto it.
    pub(crate) fn apply_settings(&mut self, settings: &Settings, bound: &[Json]) {
        for (identity, target) in &mut self.targets {
            let Some(manifest) = bound.get(target.index) else { continue };
            target.ignored =
                field_rules::fields(&field_rules::Desired { identity, manifest, ignore: &settings.ignore });
            target.tolerates_drift = settings
                .ignore
                .iter()
                .any(|rule| rule.drift_only && rule.fields.is_empty() && rule.selects(identity, manifest));
            target.is_strict = settings.drift == Drift::Strict;
        }
    }
}

/// The scopes of manifests whose namespaces are already filled in.
pub(crate) fn scopes_of(placed: &[Json]) -> Scopes {
    placed.iter().filter_map(|item| Some((kind_of(item)?, item["metadata"]["namespace"].is_string()))).collect()
}

/// Kind and version of a manifest.
fn is_spoke_identity(identity: &Identity) -> bool {
    use proto_model::join::{IDENTITY_SECRET, NAMESPACE};
    identity.kind.is("", "Secret") && identity.namespace == NAMESPACE && identity.name == IDENTITY_SECRET
}

fn kind_of(manifest: &Json) -> Option<Kind> {
    let api_version = manifest.get("apiVersion")?.as_str()?;
    let version = api_version.rsplit('/').next().unwrap_or(api_version).to_owned();
    Some(Kind { kind: GroupKind::of(api_version, manifest.get("kind")?.as_str()?), version })
}

/// The scopes of the kinds that the bundle's own CRDs define. These are known before the cluster serves the kinds.
fn defined_scopes(bound: &[Json]) -> BTreeMap<GroupKind, bool> {
    bound.iter().filter_map(defined_scope).collect()
}

fn defined_scope(manifest: &Json) -> Option<(GroupKind, bool)> {
    if !order::is_crd(&kind_of(manifest)?.kind) {
        return None;
    }
    let text = |pointer| manifest.pointer(pointer).and_then(Json::as_str);
    let kind = GroupKind { group: text("/spec/group")?.to_owned(), kind: text("/spec/names/kind")?.to_owned() };
    Some((kind, text("/spec/scope")? == "Namespaced"))
}

fn scope(kind: &Kind, scopes: &Scopes, defined: &BTreeMap<GroupKind, bool>) -> Option<bool> {
    match defined.get(&kind.kind) {
        Some(namespaced) => Some(*namespaced),
        None if kind.kind.is_shared() => Some(false),
        None => scopes.get(kind).copied(),
    }
}

/// Sets the default namespace on a namespaced object that has none, and removes the namespace from a cluster-scoped
/// object.
pub(crate) fn set_namespace(manifest: &mut Json, namespaced: bool, namespace: Option<&str>) {
    let Some(metadata) = manifest.get_mut("metadata").and_then(Json::as_object_mut) else {
        return;
    };
    let has_namespace = metadata.get("namespace").and_then(Json::as_str).is_some_and(|name| !name.is_empty());
    if !namespaced {
        metadata.remove("namespace");
    } else if !has_namespace {
        metadata.insert("namespace".into(), namespace.unwrap_or("default").into());
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use std::sync::Arc;

    use proto_model::{Settings, Variant};
    use serde_json::json;

    use super::*;

    fn content(manifests: &[Json], namespace: Option<&str>) -> Content {
        let objects: Vec<Object> = manifests.iter().map(|item| Object::new(item).unwrap()).collect();
        let variant = Variant {
            settings: Settings { namespace: namespace.map(Into::into), ..Settings::default() },
            objects: objects.iter().map(|object| object.digest).collect(),
        };
        let body =
            |digest: &Digest| objects.iter().find(|item| item.digest == *digest).map(|item| Arc::clone(&item.body));
        Content::new(variant, body).unwrap()
    }

    fn manifest(api_version: &str, kind: &str, name: &str) -> Json {
        json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": name}})
    }

    fn scopes() -> Scopes {
        let kind = |api: &str, kind: &str| Kind { kind: GroupKind::of(api, kind), version: "v1".into() };
        BTreeMap::from([(kind("v1", "ConfigMap"), true), (kind("rbac.authorization.k8s.io/v1", "ClusterRole"), false)])
    }

    fn plan(manifests: &[Json], namespace: Option<&str>) -> Result<DesiredObjects, Vec<ObjectProblem>> {
        let bound = bind_all(&content(manifests, namespace), &Variables::default(), &scopes(), &AgeKeys::default())?;
        desired_objects(&bound, namespace, &scopes())
    }

    #[test]
    fn sets_and_removes_namespaces_by_scope() {
        let mut role = manifest("rbac.authorization.k8s.io/v1", "ClusterRole", "r");
        role["metadata"]["namespace"] = "odd".into();
        let manifests = [manifest("v1", "ConfigMap", "c"), role];
        let found = plan(&manifests, Some("shop")).unwrap();
        let names: Vec<String> = found.targets.keys().map(ToString::to_string).collect();
        assert_eq!(names, ["ConfigMap shop/c", "ClusterRole.rbac.authorization.k8s.io r"]);
        assert_eq!(found.namespace.as_deref(), Some("shop"));
        let found = plan(&manifests, None).unwrap();
        assert!(found.targets.keys().any(|identity| identity.namespace == "default"));
        assert_eq!(found.namespace, None);
    }

    #[test]
    fn namespace_with_a_manifest_is_not_created_implicitly() {
        let manifests = [manifest("v1", "ConfigMap", "c"), manifest("v1", "Namespace", "shop")];
        let found = plan(&manifests, Some("shop")).unwrap();
        assert_eq!(found.namespace, None);
        assert_eq!(found.own_namespaces, BTreeSet::from(["shop".to_owned()]));
    }

    #[test]
    fn learns_scopes_from_the_bundles_own_crds() {
        let widget = manifest("example.com/v1", "Widget", "w");
        let found = plan(std::slice::from_ref(&widget), None).unwrap();
        assert_eq!(found.unknown.len(), 1);
        assert!(found.targets.is_empty());
        let mut definition = manifest("apiextensions.k8s.io/v1", "CustomResourceDefinition", "widgets.example.com");
        definition["spec"] = json!({"group": "example.com", "names": {"kind": "Widget"}, "scope": "Cluster"});
        let found = plan(&[widget, definition], None).unwrap();
        assert!(found.unknown.is_empty());
        assert_eq!(found.defines.len(), 1);
        assert!(found.targets.keys().any(|identity| identity.to_string() == "Widget.example.com w"));
    }

    #[test]
    fn binds_string_data_before_encoding_it() {
        let mut secret = manifest("v1", "Secret", "s");
        secret["stringData"] = json!({"key": "store ${store}", "other": "${other}"});
        let binds = BTreeMap::from([("store".to_owned(), proto_model::variant::Binds::default())]);
        let object = Object::new(&secret).unwrap();
        let variant = Variant { settings: Settings { binds, ..Settings::default() }, objects: vec![object.digest] };
        let content = Content::new(variant, |_| Some(Arc::clone(&object.body))).unwrap();
        let value = proto_model::variable::Value::Number("142".into());
        let bound =
            bind_all(&content, &Variables::from_iter([("store".to_owned(), value)]), &scopes(), &AgeKeys::default())
                .unwrap();
        assert_eq!(bound[0]["data"], json!({"key": "c3RvcmUgMTQy", "other": "JHtvdGhlcn0="}));
        assert_eq!(bound[0].get("stringData"), None);
    }

    /// Binds `${pw}` from the cluster's Secret.
    fn bind_secret(manifests: &[Json], value: Option<&str>, salt: u8) -> Result<Vec<Json>, Vec<ObjectProblem>> {
        let plain = content(manifests, None);
        let mut variant = plain.variant().clone();
        variant.settings.binds.insert("pw".into(), proto_model::variant::Binds::default());
        let content = Content::new(variant, |digest: &Digest| plain.body(digest).cloned()).unwrap();
        let keys = AgeKeys::new(&Default::default(), &Default::default(), Digest::of(&[salt]));
        let keys = keys.with_variables(value.iter().map(|value| ("pw".to_owned(), (*value).to_owned())).collect());
        bind_all(
            &content,
            &Variables::from_iter([("pw".to_owned(), proto_model::Value::Secret)]),
            &Scopes::new(),
            &keys,
        )
    }

    #[test]
    fn marks_secret_variables_and_stamps_with_a_keyed_digest() {
        let (mut config, mut web) = (manifest("v1", "ConfigMap", "c"), manifest("apps/v1", "Deployment", "web"));
        config["data"] = json!({"url": "pg://${pw}@db", "plain": "x"});
        web["spec"]["template"]["spec"]["containers"] =
            json!([{"name": "app", "args": ["${pw}"], "envFrom": [{"configMapRef": {"name": "c"}}]}]);
        let manifests = [config, web];
        let bound = bind_secret(&manifests, Some("a\"\nb: ${pw}"), 1).unwrap();
        assert_eq!(bound[0]["data"], json!({"url": "pg://a\"\nb: ${pw}@db", "plain": "x"}));
        let marks = Vec::from_iter(proto_model::decrypted::paths(&[&bound[0], &bound[1]]));
        assert_eq!(marks, ["/data/url", "/spec/template/spec/containers/app/args/*"]);
        let stamp =
            |value, salt| bind_secret(&manifests, Some(value), salt).unwrap()[1]["spec"]["template"]["metadata"].take();
        assert_eq!(stamp("one", 1), stamp("one", 1));
        assert_ne!(stamp("one", 1), stamp("two", 1));
        assert_ne!(stamp("one", 1), stamp("one", 2));
    }

    #[test]
    fn refuses_a_missing_or_misplaced_secret_variable() {
        let mut config = manifest("v1", "ConfigMap", "c");
        config["metadata"]["labels"] = json!({"a": "${pw}"});
        let message = |value| bind_secret(std::slice::from_ref(&config), value, 1).unwrap_err().remove(0).message;
        assert!(message(None).starts_with("variable pw has no value"));
        assert!(message(Some("hunter2")).starts_with("/metadata/labels/a: secret variable pw cannot be used here"));
    }

    #[test]
    fn rejects_the_secret_with_the_spokes_identity() {
        let secret_in = |namespace: &str| {
            let mut secret = manifest("v1", "Secret", "drover-identity");
            secret["metadata"]["namespace"] = namespace.into();
            desired_objects(&[secret], None, &scopes())
        };
        assert!(secret_in("shop").is_ok());
        let problems = secret_in("drover-system").unwrap_err();
        assert!(problems[0].message.contains("holds the spoke's identity"), "{problems:?}");
    }

    #[test]
    fn rejects_duplicate_identities() {
        let mut other = manifest("v1", "ConfigMap", "c");
        other["metadata"]["namespace"] = "default".into();
        let problems = plan(&[manifest("v1", "ConfigMap", "c"), other], None).unwrap_err();
        assert!(problems[0].message.contains("twice"), "{problems:?}");
    }
}
