//! The bundles that `dependsOn` joins into an application. From level 11.
//!
//! Example: `edge` depends on `app`, and `app` on `data`. Both are dependents of `data`, so its rollouts watch them.

use std::collections::BTreeMap;

use hub_desired::source::catalog::spec::Watch;

use crate::state::{Bundle, Delivery};

/// Bundles by their full names.
pub(crate) type Named<'a> = BTreeMap<&'a str, &'a Bundle>;

/// The reverse of each bundle's `dependsOn`. Building it visits every bundle once.
pub(crate) struct Links<'a> {
    delivery: &'a Delivery,
    dependents: BTreeMap<&'a str, Vec<&'a str>>,
    watching_all: Named<'a>,
}

/// Only bundles of one source share commits, and only they can fail each other's releases.
pub(crate) fn is_same_source(name: &str, other: &str) -> bool {
    name.split('/').next() == other.split('/').next()
}

fn watches_all(bundle: &Bundle) -> bool {
    bundle.is_soaking() && bundle.rollout.as_ref().is_some_and(|rollout| rollout.policy.watch == Some(Watch::All))
}

impl Delivery {
    pub(crate) fn links(&self) -> Links<'_> {
        let mut links = Links { delivery: self, dependents: BTreeMap::new(), watching_all: Named::new() };
        for (name, bundle) in &self.bundles {
            for dependency in &bundle.declaration.depends_on {
                links.dependents.entry(dependency).or_default().push(name);
            }
            if watches_all(bundle) {
                links.watching_all.insert(name, bundle);
            }
        }
        links
    }

    /// Direct and indirect ones.
    pub(crate) fn dependencies<'a>(&'a self, bundle: &'a Bundle) -> Named<'a> {
        let direct = |bundle: &'a Bundle| bundle.declaration.depends_on.iter().map(String::as_str).collect();
        self.reachable(direct(bundle), |_, bundle| direct(bundle))
    }

    fn reachable<'a>(&'a self, mut open: Vec<&'a str>, next: impl Fn(&str, &'a Bundle) -> Vec<&'a str>) -> Named<'a> {
        let mut found = Named::new();
        while let Some(name) = open.pop() {
            if let Some(bundle) = self.bundles.get(name)
                && found.insert(name, bundle).is_none()
            {
                open.extend(next(name, bundle));
            }
        }
        found
    }
}

impl<'a> Links<'a> {
    /// Direct and indirect ones.
    pub(crate) fn dependents(&self, name: &str) -> Named<'a> {
        let direct = |name: &str| self.dependents.get(name).cloned().unwrap_or_default();
        self.delivery.reachable(direct(name), |name, _| direct(name))
    }

    /// The other bundles of its source that its dependents need, such as two services behind one gateway.
    fn siblings(&self, name: &str) -> Named<'a> {
        let own = self.delivery.bundles.get(name).map(|bundle| self.delivery.dependencies(bundle)).unwrap_or_default();
        let dependents = self.dependents(name).into_iter().filter(|(other, _)| is_same_source(name, other));
        let needed = dependents.flat_map(|(_, dependent)| &dependent.declaration.depends_on);
        let needed = needed.filter(|other| is_same_source(name, other) && !own.contains_key(other.as_str()));
        needed.filter_map(|other| Some((other.as_str(), &**self.delivery.bundles.get(other)?))).collect()
    }

    /// The other bundles that a release must not break.
    pub(crate) fn watched_by(&self, name: &str) -> Named<'a> {
        let mut watched: Named<'a> = match self.watching_all.contains_key(name) {
            true => self.delivery.bundles.iter().map(|(name, bundle)| (name.as_str(), &**bundle)).collect(),
            false => self.dependents(name).into_iter().chain(self.siblings(name)).collect(),
        };
        watched.remove(name);
        watched
    }
}
