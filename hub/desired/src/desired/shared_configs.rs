//! Makes a change of a ConfigMap or Secret a release of the dependent bundles whose Pods read it.
//!
//! Example: `db` declares the Secret `login`. `api` depends on `db`, and its Deployment reads `login`. In each cluster, the
//! goal of `api` then has a variable with the digest of that Secret's data, and depends on `db` with `until: current`, so
//! that the Pods restart after the Secret has changed.
//!
//! **Invariant:** the digests come from the same commit as the goal. Where a dependency's content is unknown, a bundle that
//! may read it is held.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use proto_model::{Digest, Value, Variables, shared_config};
use roaring::RoaringBitmap;

use super::combination::Clusters;
use super::configs::{ConfigReference, ConfigRole};
use super::failures::Failures;
use super::goal_cache::{CacheUpdate, CachedBundle};
use super::inputs::Inputs;
use super::meta::{ObjectMeta, VariantMeta};
use super::renderings::{Lookup, Rendering};
use super::resolver::{Need, Resolver};
use super::variables::layers;
use crate::source::catalog::spec::{BundleSpec, RestartOnChange};
use crate::source::catalog::{Catalog, Declared, full_name};

/// The bundles of its source that a bundle depends on in the same cluster, directly or not.
pub(super) fn dependencies(catalog: &Catalog, item: &Declared<BundleSpec>) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    let mut open = vec![item];
    while let Some(next) = open.pop() {
        for dependency in next.spec.depends_on.iter().filter(|dependency| dependency.same_label.is_none()) {
            let name = full_name(&next.source, &dependency.bundle);
            let declared = catalog.bundles.get(&name);
            if (declared.is_some() || catalog.held.contains_key(&name)) && found.insert(name) {
                open.extend(declared);
            }
        }
    }
    found
}

/// Why a dependency's objects are unknown.
#[derive(Clone, Debug)]
pub(super) enum Unknown {
    Rendering,
    Defective { bundle: String },
}

/// The content of one dependency.
struct Dependency<'a> {
    name: String,
    item: &'a Declared<BundleSpec>,
    /// A chart that generates values is here as its template, so a digest does not wait for them.
    renderings: Vec<(&'a Rendering, RoaringBitmap)>,
    withheld: RoaringBitmap,
}

/// A ConfigMap or Secret of a dependency, in one cluster.
#[derive(Clone)]
struct Offer<'a> {
    bundle: &'a str,
    variable: String,
    digest: Digest,
}

/// Clusters with the same variables, and the dependencies whose digests are among them.
pub(super) struct Readers {
    pub(super) variables: Variables,
    pub(super) dependencies: BTreeSet<String>,
    pub(super) clusters: RoaringBitmap,
}

/// Looks each dependency up once for all bundles of a source.
pub(super) struct SharedConfigs<'a> {
    inputs: Inputs<'a>,
    clusters: Clusters<'a>,
    update: &'a CacheUpdate<'a>,
    entries: RefCell<BTreeMap<String, Option<CachedBundle>>>,
    contents: RefCell<BTreeMap<String, Result<Rc<Dependency<'a>>, Unknown>>>,
}

/// The dependencies of one bundle; none if its Pods read only its own objects.
pub(super) struct Dependencies<'a> {
    inputs: Inputs<'a>,
    clusters: Clusters<'a>,
    all: Vec<Rc<Dependency<'a>>>,
}

impl<'a> SharedConfigs<'a> {
    pub(super) fn new(inputs: Inputs<'a>, clusters: Clusters<'a>, update: &'a CacheUpdate<'a>) -> Self {
        Self { inputs, clusters, update, entries: RefCell::default(), contents: RefCell::default() }
    }

    /// Marks a bundle's cached goal as outdated wherever that of a dependency is.
    pub(super) fn invalidate(&self, item: &Declared<BundleSpec>, cached: &mut CachedBundle) {
        if cached.published.as_ref().is_none_or(|published| !published.reads_undeclared_configs) {
            return;
        }
        for name in dependencies(self.inputs.catalog, item) {
            match self.cache_entry(&name) {
                Some(CachedBundle { published: Some(_), outdated, .. }) => cached.outdated |= outdated,
                _ => cached.published = None,
            }
        }
    }

    /// `metas` are the bundle's renderings.
    pub(super) fn dependencies_of<'m>(
        &self,
        item: &Declared<BundleSpec>,
        mut metas: impl Iterator<Item = &'m VariantMeta>,
    ) -> Result<Dependencies<'a>, Unknown> {
        let mut found = Dependencies { inputs: self.inputs, clusters: self.clusters, all: Vec::new() };
        if item.spec.restart_on_change == RestartOnChange::Never
            || item.spec.depends_on.is_empty()
            || metas.all(|meta| meta.undeclared_configs().is_empty())
        {
            return Ok(found);
        }
        for name in dependencies(self.inputs.catalog, item) {
            let content = self.contents.borrow_mut().entry(name).or_insert_with_key(|name| self.look_up(name)).clone();
            match content {
                Ok(dependency) => found.all.push(dependency),
                // A preview may render a single bundle.
                Err(Unknown::Rendering) if self.inputs.renderings.is_preview => {}
                Err(unknown) => return Err(unknown),
            }
        }
        Ok(found)
    }

    /// `None` for a bundle with a defect in its declaration or its files.
    fn cache_entry(&self, name: &str) -> Option<CachedBundle> {
        let Inputs { catalog, source_recipes, .. } = self.inputs;
        let entry = || Some(self.update.bundle(name, catalog.bundles.get(name)?, source_recipes.recipes.get(name)?).0);
        self.entries.borrow_mut().entry(name.to_owned()).or_insert_with(entry).clone()
    }

    fn look_up(&self, name: &str) -> Result<Rc<Dependency<'a>>, Unknown> {
        let Inputs { catalog, common, source_recipes, renderings, tools, .. } = self.inputs;
        let defective = || Unknown::Defective { bundle: name.to_owned() };
        let (Some(item), Some(recipe), Some(cached)) =
            (catalog.bundles.get(name), source_recipes.recipes.get(name), self.cache_entry(name))
        else {
            return Err(defective());
        };
        let combinations =
            recipe.combine(item, common, self.clusters, tools, &cached.members).map_err(|_| defective())?;
        let lookup = Lookup { item, clusters: self.clusters, renderings };
        let found = lookup.find(combinations, cached.members.failures.clone());
        if !found.missing.is_empty() {
            return Err(Unknown::Rendering);
        }
        if found.has_failed
            || found.failures.hold_bundle(common, !found.complete.is_empty() || !found.templates.is_empty())
        {
            return Err(defective());
        }
        let with_template: RoaringBitmap = found.templates.iter().flat_map(|(_, clusters)| clusters).collect();
        let others = found.complete.into_iter().map(|(rendering, clusters)| (rendering, clusters - &with_template));
        let renderings = others.filter(|(_, clusters)| !clusters.is_empty()).chain(found.templates).collect();
        Ok(Rc::new(Dependency { name: name.to_owned(), item, renderings, withheld: found.failures.clusters().clone() }))
    }
}

impl Dependencies<'_> {
    /// Adds the digests to the tables of one rendering. Clusters in which a digest is unknown go to `failures`.
    pub(super) fn add_digests(
        &self,
        meta: &VariantMeta,
        tables: Vec<(Variables, RoaringBitmap)>,
        failures: &mut Failures,
    ) -> Vec<Readers> {
        let references = if self.all.is_empty() { BTreeSet::new() } else { meta.undeclared_configs() };
        if references.is_empty() {
            let unchanged = |(variables, clusters)| Readers { variables, dependencies: BTreeSet::new(), clusters };
            return tables.into_iter().map(unchanged).collect();
        }
        let clusters: RoaringBitmap = tables.iter().flat_map(|(_, clusters)| clusters).collect();
        let mut offers = BTreeMap::new();
        for dependency in &self.all {
            let unknown = self.add_offers(dependency, &references, &clusters, &mut offers);
            let reason = format!(
                "dependency {} has no content for this cluster, and may declare a ConfigMap or Secret that this bundle's \
                 Pods read; see `drover explain` for that bundle",
                dependency.name
            );
            failures.withhold(&unknown, reason);
        }
        let mut readers = Vec::new();
        for (table, clusters) in tables {
            let wanted = BTreeSet::from_iter(references.iter().filter_map(|read| read.variable(&table, &meta.binds)));
            let mut groups: BTreeMap<Vec<(&str, &String, Digest)>, RoaringBitmap> = BTreeMap::new();
            for cluster in clusters - failures.clusters() {
                let read = offers.get(&cluster).into_iter().flatten().filter(|offer| wanted.contains(&offer.variable));
                let read = read.map(|offer| (offer.bundle, &offer.variable, offer.digest));
                groups.entry(read.collect()).or_default().insert(cluster);
            }
            for (read, clusters) in groups {
                let mut variables = table.clone();
                variables
                    .0
                    .extend(read.iter().map(|&(_, name, digest)| (name.clone(), Value::Text(digest.to_string()))));
                let dependencies = read.iter().map(|&(bundle, ..)| bundle.to_owned()).collect();
                readers.push(Readers { variables, dependencies, clusters });
            }
        }
        readers
    }

    /// Lists by cluster the dependency's objects that `references` may name. Returns the clusters in which they are unknown.
    fn add_offers<'d>(
        &self,
        dependency: &'d Dependency<'_>,
        references: &BTreeSet<ConfigReference<'_>>,
        clusters: &RoaringBitmap,
        offers: &mut BTreeMap<u32, Vec<Offer<'d>>>,
    ) -> RoaringBitmap {
        let mut unknown = &dependency.withheld & clusters;
        let layers = layers(self.inputs.common, dependency.item, self.clusters.index);
        for (rendering, members) in &dependency.renderings {
            let is_read = |object: &&ObjectMeta| references.iter().any(|reference| reference.may_be(&object.identity));
            for object in rendering.meta.objects.iter().filter(is_read) {
                let resolver = Resolver::new(&layers, object.uses.iter().map(Need::late));
                let offer_for = |table: &Variables| offer(&dependency.name, &rendering.meta, object, table);
                // An object without variables is the same in every cluster.
                let constant = object.uses.is_empty().then(|| offer_for(&Variables::default()));
                for cluster in (members & clusters).iter().filter_map(|number| self.clusters.by_number.get(&number)) {
                    match constant.clone().unwrap_or_else(|| offer_for(&resolver.resolve(cluster).ok()?.table)) {
                        Some(offer) => offers.entry(cluster.number).or_default().push(offer),
                        None => drop(unknown.insert(cluster.number)),
                    }
                }
            }
        }
        unknown
    }
}

/// `None` if a variable of the object has no value.
fn offer<'a>(bundle: &'a str, meta: &VariantMeta, object: &ObjectMeta, table: &Variables) -> Option<Offer<'a>> {
    let ConfigRole::Data(data) = object.config.as_deref()? else { return None };
    let mut values = Variables::default();
    for used in object.uses.iter().filter(|used| !used.pointer.starts_with("/metadata/")) {
        values.0.insert(used.name.clone(), table.0.get(&used.name)?.clone());
    }
    let identity = object.bound(table, &meta.binds).ok()?;
    let variable = shared_config::variable(&identity.kind.kind, &identity.namespace, &identity.name);
    Some(Offer { bundle, variable, digest: Digest::of_parts([&data.0[..], &values.digest().0]) })
}
