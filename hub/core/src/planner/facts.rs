//! An in-memory index of variant metadata and variable tables, by digest. The server fills it from the body store. A
//! pair that is missing here is never moved.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_desired::desired::VariantMeta;
use hub_desired::goal::Pair;
use hub_desired::removals::Identities;
use proto_model::ansible::Backend;
use proto_model::variant::Dependency;
use proto_model::{Digest, Variables};

use crate::planner::guard::{Facts, ObjectSet};

#[derive(Clone, Debug, Default)]
pub struct InMemoryFacts {
    variants: BTreeMap<Digest, Arc<LoadedVariant>>,
    variables: BTreeMap<Digest, Arc<Variables>>,
}

#[derive(Debug)]
struct LoadedVariant {
    meta: VariantMeta,
    objects: Arc<Vec<(Digest, String)>>,
    /// Precomputed if the identities do not depend on variables.
    fixed_identities: Option<Arc<Identities>>,
    object_set: Option<ObjectSet>,
}

impl InMemoryFacts {
    pub fn add_variant(&mut self, digest: Digest, meta: VariantMeta) {
        let fixed =
            (!meta.binds_identities()).then(|| meta.removals(&Variables::default()).ok()).flatten().map(Arc::new);
        let object_set = fixed.as_deref().map(ObjectSet::of);
        let objects = meta.objects.iter().map(|object| (object.digest, object.identity.to_string())).collect();
        self.variants.insert(
            digest,
            Arc::new(LoadedVariant { meta, objects: Arc::new(objects), fixed_identities: fixed, object_set }),
        );
    }

    pub fn add_variables(&mut self, digest: Digest, variables: Arc<Variables>) {
        self.variables.insert(digest, variables);
    }

    #[must_use]
    pub fn variables(&self, digest: &Digest) -> Option<Arc<Variables>> {
        self.variables.get(digest).cloned()
    }

    #[must_use]
    pub fn variant(&self, digest: &Digest) -> Option<&VariantMeta> {
        self.variants.get(digest).map(|known| &known.meta)
    }

    /// The digest and identity of each object of a variant.
    pub(crate) fn object_list(&self, variant: &Digest) -> Option<Arc<Vec<(Digest, String)>>> {
        Some(self.variants.get(variant)?.objects.clone())
    }

    /// The pairs whose variant or variable table is not loaded.
    pub fn missing<'a>(
        &'a self,
        pairs: impl IntoIterator<Item = &'a Pair> + 'a,
    ) -> impl Iterator<Item = &'a Pair> + 'a {
        pairs
            .into_iter()
            .filter(|pair| !self.variants.contains_key(&pair.variant) || !self.variables.contains_key(&pair.variables))
    }

    pub fn retain(&mut self, used: &BTreeSet<Digest>) {
        self.variants.retain(|digest, _| used.contains(digest));
        self.variables.retain(|digest, _| used.contains(digest));
    }
}

impl Facts for InMemoryFacts {
    fn identities(&self, pair: &Pair) -> Option<Arc<Identities>> {
        let known = self.variants.get(&pair.variant)?;
        if let Some(fixed) = &known.fixed_identities {
            return Some(fixed.clone());
        }
        let variables = self.variables.get(&pair.variables)?;
        Some(Arc::new(known.meta.removals(variables).ok()?))
    }

    fn variable_table(&self, digest: &Digest) -> Option<Arc<Variables>> {
        self.variables(digest)
    }

    fn contents(&self, pair: &Pair) -> Option<hub_desired::desired::Contents> {
        self.variant(&pair.variant)?.contents(self.variables.get(&pair.variables)?).ok()
    }

    fn object_set(&self, variant: &Digest) -> Option<ObjectSet> {
        self.variants.get(variant)?.object_set
    }

    fn pending_template(&self, table: &Digest) -> Option<Digest> {
        hub_desired::goal::pending::template(self.variables.get(table)?)
    }

    fn has_all_variables(&self, pair: &Pair) -> bool {
        let (variant, variables) = (self.variants.get(&pair.variant), self.variables.get(&pair.variables));
        variant.zip(variables).is_some_and(|(known, variables)| known.meta.has_all_variables(variables))
    }

    fn backend(&self, variant: &Digest) -> Option<Backend> {
        self.variants.get(variant).map(|known| known.meta.backend())
    }

    fn required_rules(&self, variant: &Digest) -> Option<u32> {
        self.variants.get(variant).map(|known| known.meta.apply_rules)
    }

    fn depends_on(&self, variant: &Digest) -> Option<Vec<Dependency>> {
        self.variants.get(variant).map(|known| known.meta.depends_on.clone())
    }
}
