//! The simulated body store, and the objects that each variant should produce. Expected objects are computed here,
//! independently of the code under test.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::Write as _;
use std::sync::Arc;

use hub_core::leader::proposals::Facts;
use hub_core::sync::session::Item;
use hub_delivery::{Cache, Library};
use hub_desired::desired::{Rendering, VariantMeta};
use hub_desired::goal::Pair;
use proto_model::delta::{BodyPart, ToSpoke, VariantPart};
use proto_model::{Digest, Identity, Object, Settings, Variables, Variant, annotations, bind, object};
use serde_json::Value as Json;

use crate::repo::{Bundle, render};

/// Annotation that holds an object's revision.
pub(crate) const REVISION: &str = "sim.test/revision";
/// Annotation into which a variable is bound.
pub(crate) const SITE: &str = "sim.test/site";

/// The objects that a variant and its variables should produce in a cluster.
pub type Expected = BTreeMap<Identity, ExpectedObject>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExpectedObject {
    /// Identifies the content; see [`payload`].
    pub text: String,
    /// The data of a ConfigMap, unless its bundle ignores that field.
    pub data: Option<Json>,
    /// Annotated to be kept instead of pruned.
    pub is_kept: bool,
    /// Annotated to require approval before deletion.
    pub needs_confirmation: bool,
    /// Annotated to be created but never updated.
    pub is_create_only: bool,
    /// May be deleted and recreated when an immutable field changes.
    pub may_recreate: bool,
}

impl ExpectedObject {
    fn of(bound: &Json, settings: &Settings) -> Self {
        let has_annotation = |name: &str, value: &str| object::annotation(bound, name) == Some(value);
        let is = |kind: &str| bound.get("kind").is_some_and(|actual| actual == kind);
        let allows_replace =
            has_annotation(annotations::REPLACE, "recreate") || has_annotation(annotations::REPLACE, "orphan");
        Self {
            text: payload(bound),
            data: bound.get("data").filter(|_| is("ConfigMap") && settings.ignore.is_empty()).cloned(),
            is_kept: has_annotation(annotations::PRUNE, "keep"),
            needs_confirmation: has_annotation(annotations::PRUNE, "confirm"),
            is_create_only: has_annotation(annotations::APPLY, "createOnly"),
            may_recreate: is("Job") || allows_replace,
        }
    }
}

/// Bodies by digest. Nothing is ever removed.
#[derive(Debug, Default)]
pub struct Bodies {
    bytes: BTreeMap<Digest, Arc<[u8]>>,
    /// For the operators and the invariants. Each leader has its own.
    cache: Cache,
    expected: RefCell<BTreeMap<(Digest, Digest), Arc<Expected>>>,
    packed: RefCell<Packed>,
    /// The last render of each bundle, by name and by whether it is for tier `b`.
    rendered: BTreeMap<(String, bool), (Bundle, Digest)>,
}

/// Compressed bodies, by digest and compression base.
type Packed = BTreeMap<(Digest, Option<Digest>), Arc<[u8]>>;

impl hub_delivery::Bodies for Bodies {
    fn body(&self, digest: &Digest) -> Option<Arc<[u8]>> {
        self.bytes.get(digest).cloned()
    }
}

impl Facts for Bodies {}

impl Bodies {
    /// Renders a bundle, stores the variant and returns its digest.
    pub(crate) fn rendered(&mut self, name: &str, bundle: &Bundle, is_b: bool) -> Digest {
        let key = (name.to_owned(), is_b);
        if let Some((_, digest)) = self.rendered.get(&key).filter(|(cached, _)| cached == bundle) {
            return *digest;
        }
        let digest = render(bundle, is_b, self);
        self.rendered.insert(key, (bundle.clone(), digest));
        digest
    }

    pub(crate) fn add_variant(&mut self, settings: Settings, manifests: Vec<Json>) -> Digest {
        let objects: Vec<Object> = manifests.iter().filter_map(|manifest| Object::new(manifest).ok()).collect();
        debug_assert_eq!(objects.len(), manifests.len());
        let variant = Variant { settings, objects: objects.iter().map(|object| object.digest).collect() };
        let digest = variant.digest();
        if self.bytes.contains_key(&digest) {
            return digest;
        }

        self.bytes.insert(digest, variant.encode().into());
        self.bytes.extend(objects.into_iter().map(|object| (object.digest, object.body)));

        digest
    }

    /// Stores plain manifests as the hub's renderer does. `None` if one is invalid.
    pub(crate) fn add_rendering(
        &mut self,
        settings: &Settings,
        manifests: impl Iterator<Item = Json>,
    ) -> Option<Rendering> {
        let objects: Vec<Object> = manifests.map(|manifest| Object::new(&manifest).ok()).collect::<Option<_>>()?;
        let meta = VariantMeta::of(settings, &objects).ok()?;
        let variant = meta.variant(settings, Vec::new());
        let digest = variant.digest();
        self.bytes.insert(digest, variant.encode().into());
        self.bytes.extend(objects.into_iter().map(|object| (object.digest, object.body)));

        Some(Rendering { variant: digest, meta: Arc::new(meta) })
    }

    pub(crate) fn add(&mut self, body: Vec<u8>) -> Digest {
        let digest = Digest::of(&body);
        self.bytes.entry(digest).or_insert_with(|| body.into());
        digest
    }

    pub(crate) fn library(&self) -> Library<'_> {
        Library { bodies: self, cache: &self.cache }
    }

    /// The objects that a pair should produce, or `None` if a body is missing.
    #[must_use]
    pub fn of_pair(&self, pair: &Pair) -> Option<Arc<Expected>> {
        let variables = self.library().variables(&pair.variables)?;
        self.expected(&pair.variant, &variables)
    }

    #[must_use]
    pub fn expected(&self, variant: &Digest, variables: &Variables) -> Option<Arc<Expected>> {
        let key = (*variant, variables.digest());
        if let Some(cached) = self.expected.borrow().get(&key) {
            return Some(cached.clone());
        }
        let list = Variant::decode(self.bytes.get(variant)?).ok()?;
        let mut out = Expected::new();
        for digest in &list.objects {
            let manifest: Json = serde_json::from_slice(self.bytes.get(digest)?).ok()?;
            let bound = bind::bind(&manifest, variables, &list.settings.binds).ok()?;
            let mut identity = object::identity(&bound).ok()?;
            let is_cluster_scoped = identity.kind.is_shared() || identity.kind.kind == "ClusterRole";
            if identity.namespace.is_empty() && !is_cluster_scoped {
                identity.namespace = list.settings.namespace.clone().unwrap_or_default();
            }
            out.insert(identity, ExpectedObject::of(&bound, &list.settings));
        }
        let out = Arc::new(out);
        self.expected.borrow_mut().insert(key, out.clone());
        Some(out)
    }

    #[must_use]
    pub fn settings(&self, variant: &Digest) -> Option<Settings> {
        Variant::decode(self.bytes.get(variant)?).ok().map(|list| list.settings)
    }

    /// Builds the message for a session item that refers to a body.
    pub(crate) fn part(&self, item: &Item) -> Option<ToSpoke> {
        match item {
            Item::Variant { digest, base } => {
                let bytes = self.packed(*digest, *base)?;
                Some(ToSpoke::Variant(VariantPart { digest: *digest, base: *base, bytes }))
            }
            Item::Body { digest, base } => {
                let bytes = self.packed(*digest, *base)?;
                Some(ToSpoke::Body(BodyPart { digest: *digest, base: *base, bytes }))
            }
            _ => None,
        }
    }

    fn packed(&self, digest: Digest, base: Option<Digest>) -> Option<Arc<[u8]>> {
        if let Some(cached) = self.packed.borrow().get(&(digest, base)) {
            return Some(cached.clone());
        }
        let prefix = match base {
            Some(base) => Some(self.bytes.get(&base)?.clone()),
            None => None,
        };
        let packed = pack(self.bytes.get(&digest)?, prefix.as_deref().unwrap_or_default()).ok()?;
        let packed: Arc<[u8]> = packed.into();
        self.packed.borrow_mut().insert((digest, base), packed.clone());
        Some(packed)
    }
}

/// Compresses like the hub: zstd with an older version as the prefix.
fn pack(bytes: &[u8], prefix: &[u8]) -> std::io::Result<Vec<u8>> {
    let mut encoder =
        zstd::stream::write::Encoder::with_ref_prefix(Vec::new(), zstd::DEFAULT_COMPRESSION_LEVEL, prefix)?;
    encoder.write_all(bytes)?;
    encoder.finish()
}

/// The revision and site annotations, which together identify an object's content. A team's Deployment has its image instead.
#[must_use]
pub(crate) fn payload(manifest: &Json) -> String {
    let image = manifest.pointer("/spec/template/spec/containers/0/image").and_then(Json::as_str);
    if let (None, Some(image)) = (object::annotation(manifest, REVISION), image) {
        return image.to_owned();
    }
    let text = |name| object::annotation(manifest, name).unwrap_or_default();
    format!("{}/{}", text(REVISION), text(SITE))
}
