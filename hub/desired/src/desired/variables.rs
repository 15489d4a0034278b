//! Resolves the value of a variable for a cluster. From lowest to highest precedence: what the cluster supplies, the
//! bundle's default, variable sets in file order, the bundle's overrides in order, and the Cluster.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::bind::CLUSTER;
use proto_model::supplied::SECRET_PREFIX;
use proto_model::{Value, Variables};
use roaring::RoaringBitmap;

use crate::sorted::aligned;
use crate::source::catalog::spec::{BundleSpec, ClusterSpec, HealthCheckSpec, RolloutPolicySpec, VariableSetSpec};
use crate::source::catalog::{Catalog, DEFAULT_POLICY, Declared, Scalar, UNSET_PREFIX};
use crate::source::selector::{Index, Selector};

/// A cluster that can receive assignments. Clusters that are not listed keep what they have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterFacts {
    /// Its index in bitmaps.
    pub number: u32,
    pub name: String,
    /// Labels from Git take precedence over those from the join token.
    pub labels: BTreeMap<String, String>,
    /// Reported by its spoke, by label key. Only overrides may select by them.
    pub facts: BTreeMap<String, String>,
    /// Reported by its spoke, admitted or not; `None` until it has.
    pub variables: Option<BTreeMap<String, String>>,
}

impl ClusterFacts {
    /// For the selector of an override. It does not match while it depends on an unknown fact.
    pub(super) fn is_selected(&self, selector: &Selector) -> bool {
        selector.decide(&self.labels, &self.facts) == Ok(true)
    }
}

/// Values from one declaration, and the clusters that they apply to.
#[derive(Clone, Debug)]
struct Layer<'a> {
    /// For display: `default`, `VariableSet edge` or `override 1`.
    origin: String,
    /// Relative to the source's path.
    file: &'a str,
    line: u32,
    /// The line of each value, if known.
    lines: BTreeMap<&'a str, u32>,
    clusters: RoaringBitmap,
    /// Set if the selector uses facts, which no index has. It must match as well.
    by_facts: Option<&'a Selector>,
    values: BTreeMap<&'a str, &'a Scalar>,
}

/// The declarations that apply across sources. The first source to declare a cluster wins; for variable sets and health
/// checks, later sources take precedence.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SharedDeclarations<'a> {
    clusters: BTreeMap<&'a str, &'a Declared<ClusterSpec>>,
    variable_sets: Vec<&'a Declared<VariableSetSpec>>,
    health_checks: Vec<&'a Declared<HealthCheckSpec>>,
    default_policy: Option<&'a RolloutPolicySpec>,
    /// By name. `None` without the root source, as when a source plans its renderings.
    root_policies: Option<BTreeMap<&'a str, &'a RolloutPolicySpec>>,
    has_invalid_default: bool,
    uses_examples: bool,
    /// Whether an error in Git holds the whole bundle, whichever clusters it hits.
    holds_bundles: bool,
    is_probe: bool,
}

impl<'a> SharedDeclarations<'a> {
    /// Merges the catalogs of all sources. The root source must come first.
    #[must_use]
    pub fn of(catalogs: impl IntoIterator<Item = &'a Catalog>) -> Self {
        let mut common = Self::default();
        for catalog in catalogs {
            if !catalog.clusters.is_empty() {
                let later = catalog.clusters.iter().map(|(name, cluster)| (&**name, cluster)).collect();
                // An entry of the second map replaces that of the first.
                let mut earlier = std::mem::replace(&mut common.clusters, later);
                common.clusters.append(&mut earlier);
            }
            common.variable_sets.extend(&catalog.variable_sets);
            common.health_checks.extend(&catalog.health_checks);
            if catalog.may.is_none() && common.root_policies.is_none() {
                let valid = catalog.policies.values().filter(|one| !catalog.invalid_policies.contains(&one.name));
                common.has_invalid_default = catalog.invalid_policies.contains(DEFAULT_POLICY);
                common.root_policies = Some(valid.map(|one| (&*one.name, &one.spec)).collect());
                common.default_policy = catalog.policy_named(DEFAULT_POLICY).map(|policy| &policy.spec);
            }
        }
        common
    }

    /// For `lint`, `render` and `plan`, which assume examples or placeholders for what a cluster has not reported.
    #[must_use]
    pub fn with_examples(self) -> Self {
        Self { uses_examples: true, holds_bundles: true, ..self }
    }

    /// For `plan`, which must show the other clusters' changes as the hub makes them.
    #[must_use]
    pub fn isolating_failures(self) -> Self {
        Self { holds_bundles: false, ..self }
    }

    /// For `import`, which renders content without its variables to find the references in it.
    #[must_use]
    pub fn probing(self) -> Self {
        Self { is_probe: true, ..self }
    }

    /// Whether references to unlisted variables are expected.
    pub(super) fn is_probe(&self) -> bool {
        self.is_probe
    }

    pub(super) fn clusters(&self) -> impl Iterator<Item = &'a Declared<ClusterSpec>> + Clone {
        self.clusters.values().copied()
    }

    /// The names that a declaration or a variable set gives to any of these clusters.
    pub(super) fn variable_names(&self, clusters: &[&ClusterFacts]) -> BTreeSet<&'a str> {
        let mut names = BTreeSet::new();
        for item in clusters.iter().filter_map(|cluster| self.clusters.get(cluster.name.as_str()).copied()) {
            names.extend(item.spec.variables.keys().map(String::as_str));
        }
        for set in self.variable_sets.iter().copied().map(|set| &set.spec) {
            if clusters.iter().any(|cluster| set.selector.matches(&cluster.labels)) {
                names.extend(set.variables.keys().chain(&set.from_cluster).chain(&set.from_secret).map(String::as_str));
            }
        }
        names
    }

    /// Whether an error in Git can hold only the clusters that it hits.
    pub(super) fn isolates_failures(&self) -> bool {
        !self.holds_bundles
    }

    /// Whether this is a check before a commit, which must fail for an error in any cluster.
    pub(super) fn is_check(&self) -> bool {
        self.uses_examples
    }

    /// The root source's policy for bundles that name none and whose own source has no default.
    #[must_use]
    pub fn default_policy(&self) -> Option<&'a RolloutPolicySpec> {
        self.default_policy
    }

    /// The rollout policy of a bundle of `catalog`. Fails if it needs one of the root source that is missing or invalid.
    pub(super) fn policy(&self, catalog: &Catalog, bundle: &Declared<BundleSpec>) -> Result<RolloutPolicySpec, String> {
        let may = catalog.may.as_ref().filter(|_| catalog.uses_root_policies());
        let Some((may, root)) = may.zip(self.root_policies.as_ref()) else {
            let named = catalog.policy_of(bundle).map(|policy| &policy.spec);
            if named.is_none() && self.has_invalid_default {
                return Err("the root source's RolloutPolicy default is invalid; ask its owners to correct it".into());
            }
            return Ok(named.or(self.default_policy).cloned().unwrap_or_else(RolloutPolicySpec::built_in));
        };
        let name = may.policy_for(&bundle.spec).or(bundle.spec.rollout.as_deref()).unwrap_or_default();
        let policy = may.policy_for(&bundle.spec).and_then(|name| root.get(name));
        policy.map(|policy| (*policy).clone()).ok_or_else(|| {
            format!(
                "the root source offers this source no valid RolloutPolicy {name}; ask its owners to check may.rollouts"
            )
        })
    }

    /// The clusters whose declarations set other values.
    pub(super) fn clusters_with_other_variables(&self, other: &Self) -> BTreeSet<&'a str> {
        let differ =
            |(name, old, new): (&&'a str, Option<&&Declared<ClusterSpec>>, Option<&&Declared<ClusterSpec>>)| {
                let is_same = old
                    .zip(new)
                    .is_some_and(|(old, new)| std::ptr::eq(*old, *new) || old.spec.variables == new.spec.variables);
                (!is_same).then_some(*name)
            };
        aligned(&self.clusters, &other.clusters).filter_map(differ).collect()
    }

    /// In the order of their precedence, lowest first.
    pub(super) fn variable_sets(&self) -> &[&'a Declared<VariableSetSpec>] {
        &self.variable_sets
    }

    /// Whether both resolve equal declarations to equal values.
    pub(super) fn has_same_mode(&self, other: &Self) -> bool {
        let mode = |common: &Self| (common.uses_examples, common.holds_bundles);
        mode(self) == mode(other)
    }

    /// Whether both have the same health checks and policies, on whichever lines.
    pub(super) fn has_same_rules(&self, other: &Self) -> bool {
        let checks = |one: &Self| Vec::from_iter(one.health_checks.iter().map(|check| (&check.name, &check.spec)));
        checks(self) == checks(other)
            && self.has_invalid_default == other.has_invalid_default
            && (self.default_policy, &self.root_policies) == (other.default_policy, &other.root_policies)
    }

    /// Later checks take precedence.
    #[must_use]
    pub fn health_checks(&self) -> &[&'a Declared<HealthCheckSpec>] {
        &self.health_checks
    }
}

/// The layers of one bundle, highest precedence first. A Cluster's own values override them all.
#[derive(Clone, Debug)]
pub struct Layers<'a> {
    common: &'a SharedDeclarations<'a>,
    bundle: &'a Declared<BundleSpec>,
    layers: Vec<Layer<'a>>,
    /// The sets that admit one of the bundle's variables, last first.
    admissions: Vec<&'a Declared<VariableSetSpec>>,
}

/// The sets that let one cluster supply one name. At least one is present.
#[derive(Clone, Copy)]
pub(super) struct Admitted<'a> {
    pub(super) config_map: Option<&'a Declared<VariableSetSpec>>,
    pub(super) secret: Option<&'a Declared<VariableSetSpec>>,
}

/// A value and its origin. Variable values are not secrets: anyone with read access sees them. They are never logged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resolved {
    pub value: Value,
    /// For display, such as `default` or `VariableSet edge`.
    pub origin: String,
    /// Relative to the source's path; empty for the built-in `cluster.*` variables.
    pub file: String,
    pub line: u32,
}

#[must_use]
pub fn layers<'a>(common: &'a SharedDeclarations<'a>, bundle: &'a Declared<BundleSpec>, index: &Index) -> Layers<'a> {
    let names = &bundle.spec.variables;
    let mut layers = Vec::new();
    for (position, override_spec) in bundle.spec.overrides.iter().enumerate().rev() {
        let by_facts = Some(&override_spec.selector).filter(|selector| selector.uses_facts());
        layers.push(Layer {
            origin: format!("override {}", position + 1),
            file: &bundle.file,
            line: bundle.line_of(&format!("spec.overrides.{position}")),
            lines: BTreeMap::new(),
            clusters: if by_facts.is_some() { index.all().clone() } else { index.select(&override_spec.selector) },
            by_facts,
            values: override_spec.variables.iter().map(|(name, value)| (&**name, value)).collect(),
        });
    }
    for set in common.variable_sets.iter().rev() {
        let bound = set.spec.variables.iter().filter(|(name, _)| names.contains_key(*name));
        let values: BTreeMap<_, _> = bound.map(|(name, value)| (&**name, value)).collect();
        if !values.is_empty() {
            layers.push(Layer {
                origin: format!("VariableSet {}", set.name),
                file: &set.file,
                line: set.line,
                lines: values.keys().map(|name| (*name, set.line_of(&format!("spec.variables.{name}")))).collect(),
                clusters: index.select(&set.spec.selector),
                by_facts: None,
                values,
            });
        }
    }
    let defaults = names.iter().filter_map(|(name, spec)| Some((&**name, spec.default.as_ref()?)));
    let line_of = |name: &str| bundle.line_of(&format!("spec.variables.{name}"));
    layers.push(Layer {
        origin: "default".into(),
        file: &bundle.file,
        line: bundle.line_of("spec.variables"),
        lines: names.keys().map(|name| (&**name, line_of(name))).collect(),
        clusters: index.all().clone(),
        by_facts: None,
        values: defaults.collect(),
    });
    layers.retain(|layer| !layer.values.is_empty() && !layer.clusters.is_empty());
    // A host spoke has no ConfigMap or Secret.
    let sets = common.variable_sets.iter().rev().copied().filter(|_| bundle.spec.ansible().is_none());
    let admissions =
        sets.filter(|set| set.spec.from_cluster.union(&set.spec.from_secret).any(|name| names.contains_key(name)));
    Layers { common, bundle, layers, admissions: admissions.collect() }
}

/// The declaration that sets a value.
#[derive(Clone, Copy)]
enum Origin<'a> {
    BuiltIn,
    Cluster(&'a Declared<ClusterSpec>),
    Layer(&'a Layer<'a>),
}

impl Origin<'_> {
    fn describe(self, name: &str, value: Value) -> Resolved {
        match self {
            Self::BuiltIn => Resolved { value, origin: "the cluster itself".into(), file: String::new(), line: 0 },
            Self::Cluster(item) => {
                let line = item.line_of(&format!("spec.variables.{name}"));
                Resolved { value, origin: format!("Cluster {}", item.name), file: item.file.clone(), line }
            }
            Self::Layer(layer) => {
                let line = layer.lines.get(name).copied().unwrap_or(layer.line);
                Resolved { value, origin: layer.origin.clone(), file: layer.file.to_owned(), line }
            }
        }
    }
}

impl Layers<'_> {
    /// The values that Git sets, highest precedence first. Goals take the first, and `explain` lists them all.
    fn declared<'b>(&'b self, name: &'b str, cluster: &'b ClusterFacts) -> impl Iterator<Item = (Value, Origin<'b>)> {
        let builtin = builtin_value(name, cluster);
        let others = builtin.is_none().then(|| {
            let item = self.common.clusters.get(&*cluster.name);
            let own = item.and_then(|item| Some((item.spec.variables.get(name)?.0.clone(), Origin::Cluster(item))));
            let layers = self.layers_of(name, cluster).map(|(layer, value)| (value.0.clone(), Origin::Layer(layer)));
            own.into_iter().chain(layers)
        });
        builtin.flatten().map(|value| (value, Origin::BuiltIn)).into_iter().chain(others.into_iter().flatten())
    }

    /// The value of a variable in a cluster; `None` if Git sets none.
    #[must_use]
    pub fn value(&self, name: &str, cluster: &ClusterFacts) -> Option<Value> {
        self.declared(name, cluster).next().map(|(value, _)| value)
    }

    /// The value if it comes from a default, a variable set or an override, and so is not the cluster's own.
    pub(super) fn shared_value(&self, name: &str, cluster: &ClusterFacts) -> Option<Value> {
        let first = self.declared(name, cluster).next();
        first.filter(|(_, origin)| matches!(origin, Origin::Layer(_))).map(|(value, _)| value)
    }

    /// The value from Git or from the cluster, with its origin.
    #[must_use]
    pub fn resolve(&self, name: &str, cluster: &ClusterFacts) -> Option<Resolved> {
        self.resolve_all(name, cluster).into_iter().next()
    }

    /// Every value that is set for a variable in a cluster, highest precedence first.
    #[must_use]
    pub fn resolve_all(&self, name: &str, cluster: &ClusterFacts) -> Vec<Resolved> {
        let declared = self.declared(name, cluster).map(|(value, origin)| origin.describe(name, value));
        declared.chain(self.supplied(name, cluster)).collect()
    }

    /// Whether the value must come from the cluster's ConfigMap, and the cluster has not reported one.
    #[must_use]
    pub fn is_assumed(&self, name: &str, cluster: &ClusterFacts) -> bool {
        self.value(name, cluster).is_none()
            && self.admitted(name, cluster).is_some_and(|sets| sets.config_map.is_some())
            && cluster.variables.as_ref().is_none_or(|reported| !reported.contains_key(name))
    }

    pub(super) fn uses_examples(&self) -> bool {
        self.common.uses_examples
    }

    pub(super) fn admitted(&self, name: &str, cluster: &ClusterFacts) -> Option<Admitted<'_>> {
        let sets = || self.admissions.iter().copied().filter(|set| set.spec.selector.matches(&cluster.labels));
        let config_map = sets().find(|set| set.spec.from_cluster.contains(name));
        let secret = sets().find(|set| set.spec.from_secret.contains(name));
        config_map.or(secret).map(|_| Admitted { config_map, secret })
    }

    /// The cluster's own value for an admitted name. The Secret takes precedence over the ConfigMap.
    pub(super) fn supplied(&self, name: &str, cluster: &ClusterFacts) -> Option<Resolved> {
        let Admitted { config_map, secret } = self.admitted(name, cluster)?;
        let reported = |key: &str| cluster.variables.as_ref()?.get(key);
        if let Some(fallback) = self.fallback(name, cluster, config_map) {
            return Some(fallback);
        }
        let is_secret =
            || self.uses_examples() && config_map.is_none() || reported(&format!("{SECRET_PREFIX}{name}")).is_some();
        let (set, field, origin, value) = match secret.filter(|_| is_secret()) {
            Some(set) => (set, "spec.fromSecret", "the cluster's Secret", Value::Secret),
            None if self.uses_examples() && reported(name).is_none() => {
                let example = config_map?.spec.examples.get(name)?.0.text();
                (config_map?, "spec.examples", "an example", Value::Text(example.into()))
            }
            None => (config_map?, "spec.fromCluster", "the cluster's ConfigMap", Value::Text(reported(name)?.clone())),
        };
        let origin = format!("{origin}, through VariableSet {}", set.name);
        Some(Resolved { value, origin, file: set.file.clone(), line: set.line_of(field) })
    }

    /// The bundle's fallback, once it is known that the cluster has no value. Without a hub, it stands for one.
    fn fallback(
        &self,
        name: &str,
        cluster: &ClusterFacts,
        config_map: Option<&Declared<VariableSetSpec>>,
    ) -> Option<Resolved> {
        let value = self.bundle.spec.variables.get(name)?.fallback.as_ref()?.0.clone();
        let is_reported =
            |prefix: &str| cluster.variables.as_ref().is_some_and(|all| all.contains_key(&format!("{prefix}{name}")));
        let is_assumed = self.uses_examples() && config_map.is_none_or(|set| !set.spec.examples.contains_key(name));
        let line = self.bundle.line_of(&format!("spec.variables.{name}.fallback"));
        // A name in both lists is unset as soon as one object lacks it.
        ((is_reported(UNSET_PREFIX) || is_assumed) && !is_reported("") && !is_reported(SECRET_PREFIX))
            .then(|| Resolved { value, origin: "fallback".into(), file: self.bundle.file.clone(), line })
    }

    fn layers_of<'b>(
        &'b self,
        name: &'b str,
        cluster: &'b ClusterFacts,
    ) -> impl Iterator<Item = (&'b Layer<'b>, &'b Scalar)> {
        self.layers
            .iter()
            .filter(move |layer| layer.clusters.contains(cluster.number))
            .filter(move |layer| layer.by_facts.is_none_or(|selector| cluster.is_selected(selector)))
            .filter_map(move |layer| Some((layer, *layer.values.get(name)?)))
    }
}

/// Resolves the built-in `cluster.name` and `cluster.labels.KEY`. The outer `None` means that the name is not built in.
fn builtin_value(name: &str, cluster: &ClusterFacts) -> Option<Option<Value>> {
    let fact = name.strip_prefix(CLUSTER)?.strip_prefix('.')?;
    Some(match fact.strip_prefix("labels.") {
        Some(label) => cluster.labels.get(label).map(|value| Value::Text(value.clone())),
        None if fact == "name" => Some(Value::Text(cluster.name.clone())),
        None => None,
    })
}

/// The values of `names` in one cluster. Names without a value are omitted.
pub(super) fn needed_variables<'n>(
    layers: &Layers<'_>,
    names: impl IntoIterator<Item = &'n str>,
    cluster: &ClusterFacts,
) -> Variables {
    names.into_iter().filter_map(|name| Some((name.to_owned(), layers.value(name, cluster)?))).collect()
}
