//! Metadata about a variant's objects, such as their identities and variables, so that planning does not need their
//! bodies.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto_model::annotations::Prune;
use proto_model::ansible::file::Part;
use proto_model::ansible::{self, Backend, Playbooks};
use proto_model::bind::{self, BindError, Use};
use proto_model::generated::{self, GENERATED};
use proto_model::hook::{DELETE_HOOK_RULES, Hook};
use proto_model::object::{InvalidObject, annotation, identity};
use proto_model::variant::{BASELINE_APPLY_RULES, Binds, Dependency, OnRemoval};
use proto_model::{
    Digest, GroupKind, HealthCheck, Identity, Object, ObjectPolicy, Settings, Variables, Variant, decrypted, encrypted,
    upgrade_path,
};
use proto_sops::EncryptedFile;
use serde_json::{Value as Json, json};

use super::configs::{ConfigReference, ConfigRole};
use super::literals::Literals;
use super::object_labels::BoundLabel;
use crate::removals::{Crd, Identities};
use crate::source::catalog::EncryptedFor;
use crate::source::encrypted::MERGE_KEY_RULES;
use crate::source::kind_scope;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VariantMeta {
    /// The variables that the bundle binds.
    pub binds: BTreeMap<String, Binds>,
    pub on_removal: OnRemoval,
    /// The bundle's default namespace.
    pub namespace: Option<String>,
    /// Bundles that must be ready first.
    pub depends_on: Vec<Dependency>,
    /// The apply rules that a spoke must support.
    pub apply_rules: u32,
    /// In the variant's order.
    pub objects: Vec<ObjectMeta>,
    /// Set for an Ansible bundle, whose objects are files.
    pub ansible: Option<Box<Playbooks>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectMeta {
    pub digest: Digest,
    /// The identity before binding. An object without a namespace gets the bundle's, as the spoke will do, unless its
    /// kind is known to be cluster-scoped.
    pub identity: Identity,
    pub api_version: String,
    /// The labels before binding.
    pub labels: BTreeMap<String, String>,
    /// Its references to variables, sorted. Not a set, whose first node alone takes more than the rest of this struct.
    pub uses: Box<[Use]>,
    /// The `${…}` that binding leaves as they are.
    pub literals: Literals,
    pub bound_labels: Box<[BoundLabel]>,
    /// The apply and prune options from its annotations.
    pub policy: ObjectPolicy,
    /// Whether it is a hook that runs only when its bundle is removed.
    pub is_dormant_hook: bool,
    /// Whether it is a Secret that the spoke decrypts.
    pub is_encrypted: bool,
    /// The files of such a Secret, each with the namespaces that it was encrypted for.
    pub encrypted_for: Box<[(String, EncryptedFor)]>,
    /// Whether it is a file of encrypted variables that the spoke must merge after decryption.
    pub has_merge_keys: bool,
    /// Whether it has placeholders for generated values.
    pub is_template: bool,
    /// Whether it depends on values that the hub decrypted.
    pub has_decrypted_values: bool,
    /// Whether it has the generated values of a cluster.
    pub has_generated_values: bool,
    /// When its generated certificates are due for renewal.
    pub renews_at_unix_secs: Option<i64>,
    pub has_upgrade_path: bool,
    /// Set for a CRD.
    pub crd: Option<Arc<Crd>>,
    pub(super) config: Option<Box<ConfigRole>>,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MetaError {
    /// The manifest is not a valid object.
    #[error("object {digest:?} {bad}")]
    Object { digest: Digest, bad: InvalidObject },
    /// A variable is used where it is not allowed.
    #[error(transparent)]
    Bind(#[from] BindError),
}

/// See [`VariantMeta::contents`].
pub type Contents = BTreeMap<Identity, Digest>;

/// The one object that the deletion guard sees in an Ansible bundle.
#[must_use]
pub fn playbook_identity(playbooks: &Playbooks) -> Identity {
    let kind = GroupKind { group: ansible::GROUP.into(), kind: "Playbook".into() };
    Identity { kind, namespace: String::new(), name: playbooks.bundle.clone() }
}

fn encrypted_for(manifest: &Json) -> Box<[(String, EncryptedFor)]> {
    let Some(files) = manifest[encrypted::FILES_FIELD].as_str() else { return Box::default() };
    // A spoke cannot decrypt files that do not decode either.
    let files: BTreeMap<String, EncryptedFile> = serde_json::from_str(files).unwrap_or_default();
    let mut found = BTreeSet::new();
    for (path, file) in &files {
        found.extend(EncryptedFor::of(file).into_iter().map(|owner| (path.clone(), owner)));
    }
    found.into_iter().collect()
}

impl VariantMeta {
    pub fn of<'a>(settings: &Settings, objects: impl IntoIterator<Item = &'a Object>) -> Result<Self, MetaError> {
        let objects = objects.into_iter().map(|object| ObjectMeta::of(settings, object)).collect::<Result<_, _>>()?;
        Ok(Self::new(settings, objects))
    }

    #[must_use]
    pub fn new(settings: &Settings, mut objects: Vec<ObjectMeta>) -> Self {
        objects.shrink_to_fit();
        let required = objects.iter().map(ObjectMeta::required_rules);
        let required = required.chain(settings.ansible.as_ref().map(|_| ansible::APPLY_RULES));
        Self {
            apply_rules: required.fold(settings.apply_rules, u32::max),
            binds: settings.binds.clone(),
            on_removal: settings.on_removal,
            namespace: settings.namespace.clone(),
            depends_on: settings.depends_on.clone(),
            objects,
            ansible: settings.ansible.clone(),
        }
    }

    /// The kind of spoke that can run the variant.
    #[must_use]
    pub fn backend(&self) -> Backend {
        if self.ansible.is_some() { Backend::Ansible } else { Backend::Kubernetes }
    }

    /// Builds the variant from the bundle's settings and health checks. It names the apply rules that the objects need,
    /// so that an older spoke rejects it.
    #[must_use]
    pub fn variant(&self, settings: &Settings, health: Vec<HealthCheck>) -> Variant {
        let apply_rules = self.apply_rules;
        let objects = self.objects.iter().map(|object| object.digest).collect();
        // The clusters of this rendering can have only some of the bundle's dependencies.
        let depends_on = self.depends_on.clone();
        Variant { settings: Settings { health, apply_rules, depends_on, ..settings.clone() }, objects }
    }

    /// Whether it has placeholders for generated values, and must be filled in for each cluster.
    #[must_use]
    pub fn is_template(&self) -> bool {
        self.objects.iter().any(|object| object.is_template)
    }

    fn config_references(&self) -> impl Iterator<Item = ConfigReference<'_>> {
        self.objects.iter().flat_map(|object| {
            let reads = match object.config.as_deref() {
                Some(ConfigRole::Reader(reads)) => &reads[..],
                _ => &[],
            };
            reads.iter().map(|(kind, name)| ConfigReference { kind, namespace: &object.identity.namespace, name })
        })
    }

    /// The ConfigMaps and Secrets that its Pods read, and that it does not declare.
    pub(super) fn undeclared_configs(&self) -> BTreeSet<ConfigReference<'_>> {
        let is_declared =
            |reference: &ConfigReference<'_>| self.objects.iter().any(|object| reference.is(&object.identity));
        self.config_references().filter(|reference| !is_declared(reference)).collect()
    }

    /// Whether its Pods read a ConfigMap or Secret of it without variables or encrypted values. Every spoke restarts Pods for
    /// the others.
    pub(super) fn reads_plain_config(&self) -> bool {
        let is_plain =
            |object: &ObjectMeta| object.uses.is_empty() && !object.is_encrypted && !object.has_decrypted_values;
        self.config_references()
            .any(|reference| self.objects.iter().any(|object| reference.may_be(&object.identity) && is_plain(object)))
    }

    /// When its generated certificates are due for renewal.
    #[must_use]
    pub fn renews_at_unix_secs(&self) -> Option<i64> {
        self.objects.iter().filter_map(|object| object.renews_at_unix_secs).min()
    }

    /// Whether names or namespaces depend on variables.
    #[must_use]
    pub fn binds_identities(&self) -> bool {
        self.objects.iter().any(ObjectMeta::binds_identity)
    }

    /// The identities after binding, in order; an Ansible bundle has none. Fails if a variable in a name has no value.
    pub fn identities(&self, variables: &Variables) -> Result<Vec<Identity>, BindError> {
        self.objects
            .iter()
            .filter(|_| self.ansible.is_none())
            .map(|object| object.bound(variables, &self.binds))
            .collect()
    }

    /// Like [`Self::identities`], with each object's prune policy, for the deletion guard.
    pub fn removals(&self, variables: &Variables) -> Result<Identities, BindError> {
        // Dropping a file changes no host by itself. Only the removal playbook takes something away.
        if let Some(playbooks) = &self.ansible {
            let objects = [(playbook_identity(playbooks), Prune::default())].into();
            return Ok(Identities { objects, orphans: playbooks.removal.is_none(), ..Identities::default() });
        }
        let mut all = Identities {
            orphans: self.on_removal == OnRemoval::Orphan,
            namespace: self.namespace.clone(),
            ..Identities::default()
        };
        let identities = self.identities(variables)?;
        let crds = identities.iter().zip(&self.objects);
        all.crds = crds.filter_map(|(id, object)| object.crd.clone().map(|crd| (id.clone(), crd))).collect();
        all.objects = identities.into_iter().zip(self.objects.iter().map(|object| object.policy.prune)).collect();
        Ok(all)
    }

    /// A digest of each object together with the values that it uses. It is the same in whichever bundle the object is.
    pub fn contents(&self, variables: &Variables) -> Result<Contents, BindError> {
        let content = |object: &ObjectMeta| {
            let values: Vec<_> = object.uses.iter().map(|used| variables.0.get(&*used.name)).collect();
            // Serializing plain data to memory cannot fail.
            let values = serde_json::to_vec(&values).unwrap_or_default();
            Ok((object.bound(variables, &self.binds)?, Digest::of_parts([object.digest.0.as_slice(), &values])))
        };
        self.objects.iter().map(content).collect()
    }

    /// Whether `variables` has a value for every variable that the objects use.
    #[must_use]
    pub fn has_all_variables(&self, variables: &Variables) -> bool {
        self.used().into_iter().all(|name| variables.0.contains_key(name))
    }

    /// The names of all variables that any object uses. A playbook may use all that its bundle lists.
    #[must_use]
    pub fn used(&self) -> BTreeSet<&str> {
        if self.ansible.is_some() {
            return self.binds.keys().map(|name| if name == bind::CLUSTER { "cluster.name" } else { name }).collect();
        }
        self.objects.iter().flat_map(|object| &object.uses).map(|used| &*used.name).collect()
    }
}

impl ObjectMeta {
    pub fn of(settings: &Settings, object: &Object) -> Result<Self, MetaError> {
        let manifest = object.manifest();
        let digest = object.digest;
        let mut identity = identity(&manifest).map_err(|error| MetaError::Object { digest, bad: error })?;
        if identity.namespace.is_empty() && kind_scope::scope(&identity.kind) != Some(kind_scope::Scope::Cluster) {
            identity.namespace = settings.namespace.clone().unwrap_or_default();
        }
        let labels = manifest.pointer("/metadata/labels").and_then(Json::as_object).into_iter().flatten();
        let labels = labels.filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned()))).collect();
        let api_version = manifest.get("apiVersion").and_then(Json::as_str).unwrap_or_default().to_owned();
        // Invalid annotations were already reported as defects of the rendering.
        let policy = ObjectPolicy::read_live(&manifest);
        let is_dormant_hook = Hook::of(&manifest).is_some_and(Hook::is_dormant);
        let is_template = generated::is_template(&manifest);
        let is_encrypted = manifest.get(encrypted::FILES_FIELD).is_some();
        let mut encrypted_vars = settings.ansible.iter().flat_map(|playbooks| &playbooks.encrypted_vars);
        let has_merge_keys = encrypted_vars.any(|path| manifest["path"] == **path)
            && Part::decode(&object.body).is_ok_and(|part| EncryptedFile::json_has_merge_keys(&part.bytes));
        let uses = bind::uses(&manifest, &settings.binds)?.into_iter().collect();
        let has_decrypted_values = decrypted::is_marked(&manifest);
        let is_crd = identity.kind.is("apiextensions.k8s.io", proto_model::crd::KIND);
        Ok(Self {
            crd: is_crd.then(|| Arc::new(Crd::of(digest, &manifest))),
            literals: Literals::of(&manifest, &identity.kind, &settings.binds),
            bound_labels: BoundLabel::all(&manifest, &identity.kind),
            config: ConfigRole::of(&identity, &manifest).map(Box::new),
            digest,
            identity,
            api_version,
            labels,
            uses,
            policy,
            is_dormant_hook,
            is_encrypted,
            encrypted_for: encrypted_for(&manifest),
            has_merge_keys,
            is_template,
            has_decrypted_values,
            has_generated_values: !is_template && annotation(&manifest, GENERATED).is_some(),
            renews_at_unix_secs: generated::certificates(&manifest).renews_at_unix_secs(),
            has_upgrade_path: annotation(&manifest, upgrade_path::ANNOTATION).is_some(),
        })
    }

    /// The length of all values that binding puts into the object.
    #[must_use]
    pub fn substituted_bytes(&self, variables: &Variables) -> usize {
        self.uses.iter().map(|used| used.substituted_bytes(variables)).sum()
    }

    fn required_rules(&self) -> u32 {
        if self.has_upgrade_path {
            return upgrade_path::APPLY_RULES;
        }
        if self.has_merge_keys {
            return MERGE_KEY_RULES;
        }
        if self.has_decrypted_values {
            return decrypted::APPLY_RULES;
        }
        if self.is_encrypted {
            return encrypted::APPLY_RULES;
        }
        if self.is_dormant_hook {
            return DELETE_HOOK_RULES;
        }
        if self.policy == ObjectPolicy::default() { 0 } else { BASELINE_APPLY_RULES }
    }

    /// A manifest with only the fields that health checks select on.
    pub(super) fn selector_fields(&self) -> Json {
        let Identity { kind, name, .. } = &self.identity;
        json!({
            "apiVersion": self.api_version,
            "kind": kind.kind,
            "metadata": {"name": name, "labels": self.labels},
        })
    }

    fn binds_identity(&self) -> bool {
        self.uses.iter().any(|used| used.identity)
    }

    pub fn bound(&self, variables: &Variables, binds: &BTreeMap<String, Binds>) -> Result<Identity, BindError> {
        if !self.binds_identity() {
            return Ok(self.identity.clone());
        }
        // Binding has one implementation, `proto_model::bind`, so pass it a minimal manifest.
        let Identity { kind, namespace, name } = &self.identity;
        let template = json!({
            "apiVersion": if kind.group.is_empty() { "v1".into() } else { format!("{}/v1", kind.group) },
            "kind": kind.kind,
            "metadata": {"name": name, "namespace": namespace},
        });
        let bound = bind::bind(&template, variables, binds)?;
        let text = |pointer, unbound: &String| {
            bound.pointer(pointer).and_then(|text| text.as_str()).unwrap_or(unbound).to_owned()
        };
        Ok(Identity {
            kind: kind.clone(),
            namespace: text("/metadata/namespace", namespace),
            name: text("/metadata/name", name),
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use proto_model::{GroupKind, Value};

    use super::*;

    #[test]
    fn binds_names_and_fills_missing_namespaces() {
        let settings = Settings {
            namespace: Some("shop".into()),
            binds: [("tenant".to_owned(), Binds { identity: true, ..Binds::default() })].into(),
            ..Settings::default()
        };
        let objects: Vec<Object> = [
            json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "c-${tenant}"}}),
            json!({"apiVersion": "x.io/v1", "kind": "Foo", "metadata": {"name": "${other}"}}),
            json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n"}}),
        ]
        .iter()
        .map(|manifest| Object::new(manifest).unwrap())
        .collect();
        let meta = VariantMeta::of(&settings, &objects).unwrap();
        assert!(meta.binds_identities());
        let variables = Variables::from_iter([("tenant".to_owned(), Value::Text("a".into()))]);
        let identity = |group: &str, kind: &str, namespace: &str, name: &str| Identity {
            kind: GroupKind { group: group.into(), kind: kind.into() },
            namespace: namespace.into(),
            name: name.into(),
        };
        assert_eq!(
            meta.identities(&variables).unwrap(),
            [
                identity("", "ConfigMap", "shop", "c-a"),
                identity("x.io", "Foo", "shop", "${other}"),
                identity("", "Node", "", "n"),
            ]
        );
        assert!(meta.identities(&Variables::default()).is_err());
    }
}
