//! Generates random commits to the simulated repository.

use hub_desired::source::catalog::{Amount, GuardSpec};
use proto_model::ObjectPolicy;
use proto_model::annotations::{Prune, Replace};
use proto_model::variant::Adopt;

use super::{Bundle, Content, Item, ItemKind, Key, Labels, Repo, policy};
use crate::Rng;
use crate::counts::{Counts, Event};

const BUNDLES_MAX: u64 = 5;
const ITEMS_MAX: usize = 9;

impl Repo {
    /// Makes a random commit and returns its kind.
    pub(crate) fn commit(&mut self, rng: &mut Rng, counts: &mut Counts) -> Event {
        let before = self.content.clone();
        let event = self.change(rng);
        self.remove_unsatisfiable();
        self.maybe_break_render(&before, event, rng, counts);
        self.commits += 1;
        self.past.push(before);
        if self.past.len() > 3 {
            self.past.remove(0);
        }
        counts.event(event);
        event
    }

    /// Sometimes makes a bundle that gained objects fail to render, until a later commit fixes it.
    fn maybe_break_render(&mut self, before: &Content, event: Event, rng: &mut Rng, counts: &mut Counts) {
        self.unrenderable.take_if(|name| !self.content.bundles.contains_key(name) || rng.chance(400));
        let had = |name: &String| before.bundles.get(name).map_or(0, |bundle| bundle.items.len());
        let grown = self.content.bundles.iter().find(|(name, bundle)| bundle.items.len() > had(name));
        if let Some((name, _)) = grown.filter(|_| rng.chance(if event == Event::ObjectMoved { 300 } else { 50 })) {
            self.unrenderable = Some(name.clone());
            counts.event(Event::RenderBroken);
        }
    }

    fn change(&mut self, rng: &mut Rng) -> Event {
        match rng.below(100) {
            0..=13 => self.with_bundle(rng, Event::ObjectAdded, add_item),
            14..=37 => self.with_bundle(rng, Event::ObjectChanged, change_item),
            38..=47 => self.with_bundle(rng, Event::ObjectRemoved, |_, bundle, rng| {
                let keys: Vec<Key> = bundle.items.keys().cloned().collect();
                if let Some(key) = rng.pick(&keys) {
                    bundle.items.remove(key);
                }
            }),
            48..=53 => self.move_item(rng, false),
            54..=55 => self.move_item(rng, true),
            56..=60 => {
                self.add_bundle(rng);
                Event::BundleAdded
            }
            61..=63 => {
                if let Some(name) = self.random_bundle(rng) {
                    self.content.bundles.remove(&name);
                }
                Event::BundleRemoved
            }
            64..=65 => self.with_bundle(rng, Event::BundleEmptied, |_, bundle, _| {
                bundle.items.clear();
            }),
            66..=69 => self.with_cluster(rng, Event::VariableChanged, |repo, name, rng| {
                repo.content.variables.entry(name.into()).or_default().0 = rng.below(50);
            }),
            70..=72 => self.with_cluster(rng, Event::IdentityVariableChanged, |repo, name, rng| {
                repo.content.variables.entry(name.into()).or_default().1 = rng.below(50);
            }),
            73..=76 => self.with_bundle(rng, Event::GuardChanged, |_, bundle, rng| {
                let objects = rng.chance(600).then(|| Amount::Count(rng.below(6)));
                bundle.guard = GuardSpec { max_deleted_objects: objects, ..GuardSpec::default() };
            }),
            77 => self.with_bundle(rng, Event::PolicyChanged, |_, bundle, rng| bundle.policy = policy::random(rng)),
            78..=79 => self.with_bundle(rng, Event::SettingsChanged, |_, bundle, rng| {
                let all = [Adopt::Always, Adopt::IfNoDiff, Adopt::Never];
                match rng.below(3) {
                    0 => bundle.adopt = rng.pick(&all).copied().unwrap_or_default(),
                    1 => bundle.orphans = !bundle.orphans,
                    _ => bundle.ignores = !bundle.ignores,
                }
            }),
            80..=82 => self.rename_bundle(rng),
            83..=90 => {
                if let Some(content) = rng.pick(&self.past) {
                    self.content = content.clone();
                }
                Event::Reverted
            }
            91..=96 => self.with_cluster(rng, Event::LabelsChanged, |repo, name, rng| {
                let tier = if rng.chance(500) { "a" } else { "b" };
                let labels = Labels::from([("tier".to_owned(), tier.to_owned())]);
                repo.content.clusters.insert(name.into(), labels);
            }),
            _ => self.with_cluster(rng, Event::ClusterUndeclared, |repo, name, _| {
                if repo.content.clusters.len() > 2 {
                    repo.content.clusters.remove(name);
                }
            }),
        }
    }

    fn with_bundle(
        &mut self,
        rng: &mut Rng,
        event: Event,
        change: impl FnOnce(&mut u64, &mut Bundle, &mut Rng),
    ) -> Event {
        if let Some(name) = self.random_bundle(rng)
            && let Some(bundle) = self.content.bundles.get_mut(&name)
        {
            change(&mut self.counter, bundle, rng);
        }
        event
    }

    fn with_cluster(&mut self, rng: &mut Rng, event: Event, change: impl FnOnce(&mut Self, &str, &mut Rng)) -> Event {
        let names: Vec<String> = self.content.clusters.keys().cloned().collect();
        if let Some(name) = rng.pick(&names) {
            change(self, name, rng);
        }
        event
    }

    fn random_bundle(&self, rng: &mut Rng) -> Option<String> {
        let names: Vec<String> = self.content.bundles.keys().cloned().collect();
        rng.pick(&names).cloned()
    }

    fn move_item(&mut self, rng: &mut Rng, is_duplicated: bool) -> Event {
        let event = if is_duplicated { Event::ObjectDuplicated } else { Event::ObjectMoved };
        let (Some(from), Some(to)) = (self.random_bundle(rng), self.random_bundle(rng)) else {
            return event;
        };
        let Some(source) = self.content.bundles.get_mut(&from) else { return event };
        let movable = |key: &&Key| !key.kind.is_shared() && key.kind != ItemKind::Widget;
        let keys: Vec<Key> = source.items.keys().filter(movable).cloned().collect();
        let Some(key) = rng.pick(&keys).filter(|_| from != to) else { return event };
        let item = source.items.get(key).copied().unwrap_or_default();
        if !is_duplicated {
            source.items.remove(key);
        }
        if let Some(target) = self.content.bundles.get_mut(&to) {
            target.items.insert(key.clone(), item);
        }
        event
    }

    /// Renames a bundle. The new bundle takes over the objects of the old one.
    fn rename_bundle(&mut self, rng: &mut Rng) -> Event {
        let to = format!("b{}", rng.below(BUNDLES_MAX));
        if let Some(from) = self.random_bundle(rng)
            && !self.content.bundles.contains_key(&to)
            && let Some(mut bundle) = self.content.bundles.remove(&from)
        {
            bundle.replaces = vec![from];
            self.content.bundles.insert(to, bundle);
        }
        Event::BundleRenamed
    }

    pub(super) fn add_bundle(&mut self, rng: &mut Rng) {
        let name = format!("b{}", rng.below(BUNDLES_MAX));
        if self.content.bundles.contains_key(&name) {
            return;
        }
        let tier = ["a", "b"].get(rng.index(5)).map(|tier| (*tier).to_owned());
        let depends_on = rng.chance(250).then(|| format!("b{}", rng.below(BUNDLES_MAX)));
        let is_overridden = rng.chance(250);
        let adopt = match rng.below(100) {
            0..=24 => Adopt::Always,
            25..=69 => Adopt::IfNoDiff,
            _ => Adopt::Never,
        };
        let (orphans, ignores) = (rng.chance(150), rng.chance(200));
        let policy = policy::random(rng);
        let mut bundle =
            Bundle { tier, depends_on, is_overridden, adopt, orphans, ignores, policy, ..Bundle::default() };
        for _ in 0..rng.between(1, 6) {
            add_item(&mut self.counter, &mut bundle, rng);
        }
        self.content.bundles.insert(name, bundle);
    }
}

fn add_item(counter: &mut u64, bundle: &mut Bundle, rng: &mut Rng) {
    if bundle.items.len() >= ITEMS_MAX {
        return;
    }
    *counter += 1;
    let kind = match rng.below(100) {
        0..=39 => ItemKind::ConfigMap,
        40..=54 => ItemKind::Secret,
        55..=69 => ItemKind::Deployment,
        70..=76 => ItemKind::Job,
        77..=81 => ItemKind::Claim,
        82..=86 => ItemKind::ClusterRole,
        87..=93 => ItemKind::Namespace,
        94..=95 => ItemKind::Definition,
        _ => ItemKind::Widget,
    };
    let name = match kind {
        ItemKind::Namespace => format!("team-{}", rng.below(3)),
        ItemKind::Definition => "widgets.sim.test".to_owned(),
        _ => format!("o{counter}"),
    };
    let namespaces: Vec<String> = bundle
        .items
        .keys()
        .filter(|key| key.kind == ItemKind::Namespace)
        .map(|key| key.name.clone())
        .chain(["shop".to_owned(), "shop".to_owned(), "default".to_owned()])
        .collect();
    let namespace = match kind {
        _ if kind.is_cluster_wide() => String::new(),
        _ => rng.pick(&namespaces).cloned().unwrap_or_default(),
    };
    if kind == ItemKind::Widget {
        let definition = Key {
            kind: ItemKind::Definition,
            namespace: String::new(),
            name: "widgets.sim.test".into(),
            is_sharded: false,
        };
        bundle.items.entry(definition).or_default();
    }
    let key = Key { kind, namespace, name, is_sharded: !kind.is_shared() && rng.chance(150) };
    let item = Item {
        revision: *counter,
        binds: !kind.is_shared() && rng.chance(300),
        order: if !kind.is_shared() && rng.chance(150) { 1 } else { 0 },
        policy: random_object_policy(kind, rng),
        selector_revision: 0,
    };
    bundle.items.insert(key, item);
}

/// Random apply and prune options. Most objects get the defaults.
fn random_object_policy(kind: ItemKind, rng: &mut Rng) -> ObjectPolicy {
    let mut policy = ObjectPolicy::default();
    match (kind, rng.below(100)) {
        (ItemKind::Namespace | ItemKind::Definition | ItemKind::Widget, _) => {}
        // An object that may be recreated must be deletable, so it gets no prune option.
        (ItemKind::Deployment, 0..=9) => policy.replace = Some(Replace::Recreate),
        (ItemKind::Deployment, 10..=29) => policy.replace = Some(Replace::Orphan),
        (_, 0..=29) if kind == ItemKind::Job => {}
        (_, 0..=6) => policy.prune = Prune::Keep,
        (_, 7..=12) => policy.prune = Prune::Confirm,
        (_, 13..=19) => policy.prune = Prune::First,
        (_, 20..=25) => policy.create_only = true,
        _ => {}
    }
    if kind == ItemKind::Job && rng.chance(100) {
        policy.prune = Prune::First;
    }
    policy
}

fn change_item(counter: &mut u64, bundle: &mut Bundle, rng: &mut Rng) {
    *counter += 1;
    let at = rng.index(bundle.items.len());
    if let Some(item) = bundle.items.values_mut().nth(at) {
        item.revision = *counter;
        if item.policy.replace.is_some() && rng.chance(400) {
            item.selector_revision = *counter;
        }
    }
}
