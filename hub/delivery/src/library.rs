//! Reads variants and variable tables from the body store, and remembers what it has decoded.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_desired::desired::VariantMeta;
use hub_desired::goal::Pair;
use hub_desired::removals::{Identities, Removals};
use hub_releases::facts::Cell;
use proto_model::{Digest, Object, Variables, Variant};

use crate::facts::{NO_VARIABLES, is_content};

/// The hub's content, by digest.
pub trait Bodies {
    /// `None` while it is missing. Nothing moves to or from such content.
    fn body(&self, digest: &Digest) -> Option<Arc<[u8]>>;

    fn variable_table(&self, digest: &Digest) -> Option<Arc<Variables>> {
        Variables::decode(&self.body(digest)?).ok().map(Arc::new)
    }
}

impl Bodies for BTreeMap<Digest, Arc<[u8]>> {
    fn body(&self, digest: &Digest) -> Option<Arc<[u8]>> {
        self.get(digest).cloned()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BodyKind {
    Variant,
    Variables,
    Identities,
    Defects,
}

/// The bodies that decisions have made.
pub type Made = BTreeMap<Digest, (BodyKind, Arc<[u8]>)>;

/// From one variant to another, or to none.
type Transition = (Digest, Option<Digest>);

/// Lives as long as its leader.
#[derive(Debug, Default)]
pub struct Cache {
    variants: RefCell<BTreeMap<Digest, Arc<Loaded>>>,
    removals: RefCell<BTreeMap<Transition, Arc<Removals>>>,
    fields: RefCell<BTreeMap<Digest, Arc<[Cell]>>>,
    made: RefCell<Made>,
}

#[derive(Debug)]
pub struct Loaded {
    pub variant: Variant,
    pub meta: VariantMeta,
    /// `None` if they depend on variables.
    identities: Option<Arc<Identities>>,
}

#[derive(Clone, Copy)]
pub struct Library<'a> {
    pub bodies: &'a dyn Bodies,
    pub cache: &'a Cache,
}

impl Cache {
    /// The bodies that decisions have made. Store them before the rows that name them.
    pub fn take_made(&mut self) -> Made {
        self.made.take()
    }

    /// Forgets all other variants and objects.
    pub fn retain(&mut self, used: &BTreeSet<Digest>) {
        self.variants.get_mut().retain(|digest, _| used.contains(digest));
        self.fields.get_mut().retain(|digest, _| used.contains(digest));
        self.removals.get_mut().retain(|(from, to), _| used.contains(from) && to.is_none_or(|to| used.contains(&to)));
    }
}

impl Library<'_> {
    #[must_use]
    pub fn body(self, digest: &Digest) -> Option<Arc<[u8]>> {
        self.bodies.body(digest).or_else(|| self.cache.made.borrow().get(digest).map(|(_, body)| Arc::clone(body)))
    }

    pub fn add(self, kind: BodyKind, body: Vec<u8>) -> Digest {
        let digest = Digest::of(&body);
        if self.bodies.body(&digest).is_none() {
            self.cache.made.borrow_mut().insert(digest, (kind, body.into()));
        }
        digest
    }

    pub(crate) fn object(self, digest: &Digest) -> Option<Object> {
        Some(Object { digest: *digest, body: self.body(digest)? })
    }

    pub(crate) fn fields(self, object: &Digest, split: impl FnOnce(&Object) -> Arc<[Cell]>) -> Option<Arc<[Cell]>> {
        if let Some(fields) = self.cache.fields.borrow().get(object) {
            return Some(Arc::clone(fields));
        }
        let fields = split(&self.object(object)?);
        self.cache.fields.borrow_mut().insert(*object, Arc::clone(&fields));
        Some(fields)
    }

    #[must_use]
    pub fn variables(self, digest: &Digest) -> Option<Variables> {
        if *digest == *NO_VARIABLES {
            return Some(Variables::default());
        }
        Variables::decode(&self.body(digest)?).ok()
    }

    /// `None` also for a variant that stands for a withheld or pending goal.
    #[must_use]
    pub fn variant(self, digest: &Digest) -> Option<Arc<Loaded>> {
        if let Some(loaded) = self.cache.variants.borrow().get(digest) {
            return Some(Arc::clone(loaded));
        }
        if !is_content(digest) {
            return None;
        }
        let variant = Variant::decode(&self.body(digest)?).ok()?;
        let objects: Vec<Object> = variant.objects.iter().map(|object| self.object(object)).collect::<Option<_>>()?;
        let meta = VariantMeta::of(&variant.settings, &objects).ok()?;
        let identities = if meta.binds_identities() { None } else { meta.removals(&Variables::default()).ok() };
        let loaded = Arc::new(Loaded { variant, meta, identities: identities.map(Arc::new) });
        self.cache.variants.borrow_mut().insert(*digest, Arc::clone(&loaded));
        Some(loaded)
    }

    /// The objects that a pair deploys.
    #[must_use]
    pub fn identities(self, pair: Pair) -> Option<Arc<Identities>> {
        let loaded = self.variant(&pair.variant)?;
        match &loaded.identities {
            Some(identities) => Some(Arc::clone(identities)),
            None => loaded.meta.removals(&self.variables(&pair.variables)?).ok().map(Arc::new),
        }
    }

    /// The objects that leave a bundle between two variants. `None` if that can differ between clusters, or a body is missing.
    pub(crate) fn removals(self, from: Digest, to: Option<Digest>) -> Option<Arc<Removals>> {
        if let Some(removals) = self.cache.removals.borrow().get(&(from, to)) {
            return Some(Arc::clone(removals));
        }
        let before = self.variant(&from)?.identities.clone()?;
        let after = match to {
            Some(to) => Some(self.variant(&to)?.identities.clone()?),
            None => None,
        };
        let removals = Arc::new(Removals::between(&before, after.as_deref()));
        self.cache.removals.borrow_mut().insert((from, to), Arc::clone(&removals));
        Some(removals)
    }
}
