//! A model of a Git repository: the content of its head, and random commits that change it.
//!
//! The model is independent of Drover's renderer. Bundles are lists of items, and [`Repo::head`] computes the variant
//! and variables that each cluster should end up with.

mod commit;
mod cut_offs;
mod item;
mod policy;
mod stages;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_delivery::facts::Pairs;
use hub_delivery::{Defect, Desired, SourceGoals};
use hub_desired::goal::Pair;
use hub_desired::source::catalog::spec::RolloutPolicySpec;
use hub_desired::source::catalog::{Guard, GuardSpec};
use proto_model::variant::{Adopt, BASELINE_APPLY_RULES, Binds, Dependency, Drift, Ignore, OnRemoval, Until};
use proto_model::{Digest, ObjectPolicy, Settings, Value, Variables};
use serde_json::{Value as Json, json};

use crate::Rng;
use crate::bodies::Bodies;
pub(crate) use cut_offs::DENY;
use item::KEPT_NAMESPACE;
pub(crate) use item::{CONTENT_MARKER, Item, ItemKind, Key, SECRET_MARKER};
pub(crate) use policy::window;

pub(crate) type Labels = BTreeMap<String, String>;

/// The name of the one source.
pub(crate) const SOURCE: &str = "main";

/// The declarations at the head.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Content {
    pub(crate) clusters: BTreeMap<String, Labels>,
    pub(crate) bundles: BTreeMap<String, Bundle>,
    /// By cluster: the `site` variable, used in content, and the `shard` variable, used in names.
    pub(crate) variables: BTreeMap<String, (u64, u64)>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Bundle {
    pub(crate) items: BTreeMap<Key, Item>,
    /// Clusters with this label `tier`; `None` for all.
    pub(crate) tier: Option<String>,
    pub(crate) depends_on: Option<String>,
    pub(crate) guard: GuardSpec,
    /// Whether clusters of tier `b` get a variant of their own.
    pub(crate) is_overridden: bool,
    /// Whether it adopts objects that other clients created.
    pub(crate) adopt: Adopt,
    /// Whether its objects are kept when it is removed.
    pub(crate) orphans: bool,
    /// Whether it ignores changes to the data of its ConfigMaps.
    pub(crate) ignores: bool,
    /// `None` updates all clusters at once.
    pub(crate) policy: Option<Arc<RolloutPolicySpec>>,
    /// Names of bundles whose objects it takes over.
    pub(crate) replaces: Vec<String>,
}

#[derive(Debug)]
pub(crate) struct Repo {
    pub(crate) content: Content,
    /// The bundle that can't be rendered at the head.
    unrenderable: Option<String>,
    /// Earlier contents, for reverts.
    past: Vec<Content>,
    /// The bundles of each commit that the hub has read.
    published: BTreeMap<String, BTreeMap<String, Bundle>>,
    commits: u64,
    counter: u64,
    pub(crate) has_stages: bool,
    /// The `revertIfCutOff` of every policy.
    pub(crate) revert_secs: Option<u64>,
}

/// A cluster that can receive assignments.
#[derive(Debug, PartialEq)]
pub(crate) struct Member {
    pub(crate) number: u32,
    pub(crate) name: String,
    pub(crate) labels: Labels,
}

impl Repo {
    pub(crate) fn new(rng: &mut Rng, clusters: u64) -> Self {
        let content = Content::default();
        let mut repo = Self {
            content,
            unrenderable: None,
            past: Vec::new(),
            published: BTreeMap::new(),
            commits: 0,
            counter: 0,
            has_stages: false,
            revert_secs: None,
        };
        for n in 0..clusters {
            let name = format!("c{n}");
            let tier = if n % 2 == 0 { "a" } else { "b" };
            let labels = Labels::from([("tier".to_owned(), tier.to_owned())]);
            repo.content.clusters.insert(name.clone(), labels);
            repo.content.variables.insert(name, (n, n));
        }
        for _ in 0..3 {
            repo.add_bundle(rng);
        }
        repo.remove_unsatisfiable();
        repo
    }

    pub(crate) fn commit_id(&self) -> String {
        format!("{:040x}", self.commits)
    }

    /// Computes the goal of each bundle for these clusters, and stores any new bodies.
    pub(crate) fn head(&mut self, members: &[Member], bodies: &mut Bodies) -> SourceGoals {
        self.published.insert(self.commit_id(), self.content.bundles.clone());
        let bundles = self.content.bundles.iter().map(|(name, bundle)| {
            let dependency = |other: &String| serde_json::from_value(json!({"bundle": full_name(other)})).ok();
            let desired = Desired {
                wanted: self.pairs(&full_name(name), bundle, members, bodies),
                path: name.clone(),
                promoted_from: self.upstream(name),
                replaces: bundle.replaces.iter().map(|former| full_name(former)).collect(),
                policy: self.policy_of(bundle).unwrap_or_else(|| Arc::new(RolloutPolicySpec::single_wave())),
                guard: Guard::default().tightened(&bundle.guard),
                depends_on: bundle.depends_on.iter().filter_map(dependency).collect(),
                ..Desired::default()
            };
            (full_name(name), desired)
        });
        SourceGoals { bundles: bundles.collect(), ..SourceGoals::default() }
    }

    /// The bundle that fails to render.
    pub(crate) fn unrenderable(&self) -> Option<&str> {
        self.unrenderable.as_deref()
    }

    /// What a bundle of an earlier commit gives these clusters, with their labels and variables of today.
    pub(crate) fn earlier_pairs(&self, commit: &str, name: &str, members: &[Member], bodies: &mut Bodies) -> Pairs {
        let bundle = self.published.get(commit).and_then(|all| all.get(short_name(name)));
        bundle.map(|bundle| self.pairs(name, bundle, members, bodies)).unwrap_or_default()
    }

    fn pairs(&self, name: &str, bundle: &Bundle, members: &[Member], bodies: &mut Bodies) -> Pairs {
        let mut pairs = Pairs::default();
        for member in
            members.iter().filter(|member| bundle.tier.is_none() || bundle.tier.as_ref() == member.labels.get("tier"))
        {
            let is_b = bundle.is_overridden && member.labels.get("tier").is_some_and(|tier| tier == "b");
            let variant = bodies.rendered(name, bundle, is_b);
            pairs.put(member.number, Some(Pair { variant, variables: self.variables(bundle, &member.name, bodies) }));
        }
        pairs
    }

    /// Commits what the defects ask for: a `replaces`, or another name.
    pub(crate) fn fix_names(&mut self, defects: &[Defect]) {
        for defect in defects {
            let (Defect::Renamed { bundle, former } | Defect::NameInUse { bundle, renamed: former }) = defect else {
                continue;
            };
            let (mut name, former) = (short_name(bundle).to_owned(), short_name(former));
            let Some(mut bundle) = self.content.bundles.remove(&name) else { continue };
            if self.content.bundles.contains_key(former) {
                name += "x";
            } else {
                bundle.replaces = vec![former.to_owned()];
            }
            self.content.bundles.insert(name, bundle);
            self.remove_unsatisfiable();
            self.commits += 1;
        }
    }

    fn variables(&self, bundle: &Bundle, cluster: &str, bodies: &mut Bodies) -> Digest {
        let (site, shard) = self.content.variables.get(cluster).copied().unwrap_or_default();
        let text = |value: String| Value::Text(value);
        let mut table = Vec::new();
        if bundle.items.values().any(|item| item.binds) {
            table.push(("site".to_owned(), text(format!("site-{site}"))));
        }
        if bundle.items.keys().any(|key| key.is_sharded) {
            table.push(("shard".to_owned(), text(format!("s{shard}"))));
        }
        bodies.add(Variables::from_iter(table).encode())
    }

    /// Removes declarations that could never settle: objects whose namespace or CRD their bundle no longer declares,
    /// and dependencies on bundles that do not target every cluster.
    fn remove_unsatisfiable(&mut self) {
        let everywhere: BTreeSet<String> = self
            .content
            .bundles
            .iter()
            .filter(|(_, bundle)| bundle.tier.is_none())
            .map(|(name, _)| name.clone())
            .collect();
        let names: BTreeSet<String> = self.content.bundles.keys().cloned().collect();
        for (name, bundle) in &mut self.content.bundles {
            // A bundle can only replace bundles that are no longer declared.
            bundle.replaces.retain(|replaced| !names.contains(replaced));
            let namespaces: BTreeSet<String> =
                bundle.items.keys().filter(|key| key.kind == ItemKind::Namespace).map(|key| key.name.clone()).collect();
            let defines = bundle.items.keys().any(|key| key.kind == ItemKind::Definition);
            bundle.items.retain(|key, _| {
                (!key.namespace.starts_with("team-") || namespaces.contains(&key.namespace))
                    && (key.kind != ItemKind::Widget || defines)
            });
            let is_possible = |other: &String| other < name && everywhere.contains(other);
            bundle.depends_on = bundle.depends_on.take().filter(is_possible);
        }
    }

    /// The manifests of all ConfigMaps and Secrets whose names are the same in every cluster.
    pub(crate) fn plain_objects(&self) -> Vec<Json> {
        let is_plain = |key: &&Key| matches!(key.kind, ItemKind::ConfigMap | ItemKind::Secret) && !key.is_sharded;
        let items = self.content.bundles.values().flat_map(|bundle| &bundle.items);
        items.filter(|(key, _)| is_plain(key)).map(|(key, item)| item.manifest(key, false)).collect()
    }

    /// Fixes the render failure, and keeps each duplicated object only in the first bundle that declares it.
    pub(crate) fn repair(&mut self) {
        self.unrenderable = None;
        let mut seen = BTreeSet::new();
        for bundle in self.content.bundles.values_mut() {
            bundle.items.retain(|key, _| key.kind.is_shared() || seen.insert(key.clone()));
        }
        self.remove_unsatisfiable();
        self.commits += 1;
    }
}

pub(crate) fn full_name(name: &str) -> String {
    format!("{SOURCE}/{name}")
}

fn short_name(name: &str) -> &str {
    name.rsplit('/').next().unwrap_or(name)
}

pub(crate) fn render(bundle: &Bundle, is_b: bool, bodies: &mut Bodies) -> Digest {
    let mut binds = BTreeMap::new();
    if bundle.items.values().any(|item| item.binds) {
        binds.insert("site".to_owned(), Binds { identity: false, ..Binds::default() });
    }
    if bundle.items.keys().any(|key| key.is_sharded) {
        binds.insert("shard".to_owned(), Binds { identity: true, ..Binds::default() });
    }
    let depends_on =
        bundle.depends_on.iter().map(|name| Dependency { bundle: full_name(name), until: Until::Installed });
    let text = Ignore { kind: Some("ConfigMap".into()), fields: vec!["/data/text".into()], ..Ignore::default() };
    let has_policy = |(key, item): (&Key, &Item)| item.policy != ObjectPolicy::default() || key.name == KEPT_NAMESPACE;
    let settings = Settings {
        namespace: Some("shop".into()),
        binds,
        depends_on: depends_on.collect(),
        drift: Drift::Correct,
        ignore: if bundle.ignores { vec![text] } else { Vec::new() },
        adopt: bundle.adopt,
        on_removal: if bundle.orphans { OnRemoval::Orphan } else { OnRemoval::Delete },
        replaces: bundle.replaces.iter().map(|name| full_name(name)).collect(),
        apply_rules: if bundle.items.iter().any(has_policy) { BASELINE_APPLY_RULES } else { 0 },
        ..Settings::default()
    };
    let manifests = bundle.items.iter().map(|(key, item)| item.manifest(key, is_b));
    bodies.add_variant(settings, manifests.collect())
}
