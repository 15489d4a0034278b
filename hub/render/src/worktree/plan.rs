//! Computes the effect of a change on the fleet, for `drover plan`, by comparing the goals of two trees. Does no I/O.

mod alike;
mod canaries;
mod encrypted;
mod fold;
mod holds;
pub mod live;
mod owners;
mod removed_services;
mod transfers;
mod unapplied;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_desired::desired::PairContent;
use hub_desired::goal::{UnrenderedGap, withheld};
use hub_desired::removals::{Identities, Removals, namespace_changes};
use hub_desired::source::catalog::Defect;
use proto_model::annotations::Prune;
use proto_model::difference::{self, Field};
use proto_model::object::identity;
use proto_model::{Digest, Identity, decrypted, restart};
use serde_json::Value as Json;

use super::Worktree;
pub use super::shared_crds::{CrdDifference, CrdDifferences, CrdEffect};
pub use encrypted::EncryptedChange;
use fold::Folds;
pub use holds::GuardHold;
use holds::Holds;
use owners::Owners;
use transfers::Transfers;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Plan {
    /// Sorted by bundle. Clusters with identical differences share one entry.
    pub changes: Vec<Change>,
    /// Changes to encrypted Helm values and generator inputs.
    pub encrypted: Vec<EncryptedChange>,
    pub shared_crds: CrdDifferences,
    /// Deletions that the guard would hold.
    pub holds: Vec<GuardHold>,
    /// Bundles that would keep their goal because of a defect, with the reason.
    pub held: BTreeMap<String, String>,
    /// Clusters that would keep their goal although the rest of the bundle changes.
    pub withheld: Vec<Withheld>,
    /// Only the defects that the change introduces.
    pub defects: Vec<Defect>,
    /// Likely slips that the change introduces, clusters without a maintenance window if that is new or their bundle
    /// changes, and the canaries that `cover` chooses.
    pub notes: Vec<Defect>,
    pub clusters_added: Vec<String>,
    /// Clusters that are no longer declared. They keep their objects.
    pub clusters_removed: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Withheld {
    /// The bundle's full name.
    pub bundle: String,
    pub clusters: Vec<String>,
    pub reason: String,
}

/// The differences of one bundle that some clusters share.
#[derive(Clone, Debug, PartialEq)]
pub struct Change {
    /// The bundle's full name.
    pub bundle: String,
    pub clusters: Vec<String>,
    pub objects: Vec<ObjectChange>,
    /// Changes of one bundle with the same number differ only in cluster variables.
    pub fold: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ChangeKind {
    Added,
    Changed,
    Removed,
    /// Left in the cluster, unmanaged.
    Kept,
    /// Transferred to another bundle.
    HandedOver,
}

#[derive(Clone, Debug, PartialEq)]
pub struct ObjectChange {
    pub kind: ChangeKind,
    pub object: Identity,
    /// The full name of the bundle that the object is transferred to or, if it is added, from.
    pub other_bundle: Option<String>,
    /// Another bundle that also has an added object, so that one of them will fail.
    pub also_in: Option<String>,
    /// Whether its deletion needs confirmation.
    pub confirm: bool,
    /// Whether its Pods are replaced.
    pub restarts: bool,
    /// A sentence for each part of the change that the spoke will not apply, and for tolerated edits that it will overwrite.
    pub warnings: Vec<String>,
    /// The changed fields. Values of Secrets and encrypted values are masked.
    pub fields: Vec<Field>,
}

impl ObjectChange {
    fn new(kind: ChangeKind, object: &Identity) -> Self {
        Self {
            kind,
            object: object.clone(),
            other_bundle: None,
            also_in: None,
            confirm: false,
            restarts: false,
            warnings: Vec::new(),
            fields: Vec::new(),
        }
    }
}

/// The effect of `after` on a fleet that has fully applied `before`.
#[must_use]
pub fn plan(before: &Worktree, after: &Worktree) -> Plan {
    let old: BTreeSet<&Defect> = before.defects.iter().collect();
    let names = |tree: &Worktree| tree.clusters.iter().map(|entry| entry.name.clone()).collect::<BTreeSet<_>>();
    let (old_names, new_names) = (names(before), names(after));
    let mut plan = Plan {
        defects: after.defects.iter().filter(|entry| !entry.note && !old.contains(entry)).cloned().collect(),
        notes: new_notes(before, after),
        held: after.goals.held.clone(),
        shared_crds: super::shared_crds::changes(before, after),
        clusters_added: new_names.difference(&old_names).cloned().collect(),
        clusters_removed: old_names.difference(&new_names).cloned().collect(),
        ..Plan::default()
    };
    // A shared declaration has its defect once for each bundle that it holds, and `held` names those.
    plan.defects
        .dedup_by(|one, other| (&one.file, one.line, &one.message) == (&other.file, other.line, &other.message));
    let (old_owners, new_owners) = (Owners::of(before), Owners::of(after));
    let bundles: BTreeSet<&String> = before.goals.bundles.keys().chain(after.goals.bundles.keys()).collect();
    let gap = after.goals.gap(&after.catalog, &after.clusters);
    let mut holds = Holds::default();
    for bundle in bundles {
        // Held bundles do not change.
        if !after.goals.held.contains_key(bundle) && !after.goals.awaited.contains_key(bundle) {
            let kept = &plan.clusters_removed;
            let compare = BundleComparison {
                before,
                after,
                bundle,
                removed_clusters: kept,
                gap: gap.as_ref(),
                old_owners: &old_owners,
                new_owners: &new_owners,
            };
            compare.run(&mut plan.changes, &mut holds);
            let is_changed = plan.changes.last().is_some_and(|change| change.bundle == *bundle);
            let known = if is_changed { Vec::new() } else { before.window_notes(bundle) };
            let is_new = |note: &Defect| known.iter().all(|old| old.message != note.message);
            plan.notes.extend(after.window_notes(bundle).into_iter().filter(is_new));
            plan.notes.extend(canaries::notes(before, after, bundle, &plan.changes));
            plan.withheld.extend(withheld_clusters(after, bundle));
            plan.encrypted.extend(encrypted::changes(before, after, bundle));
        }
    }
    plan.holds = holds.finish(before);
    plan.notes.extend(removed_services::notes(before, after, &plan.changes));
    plan
}

/// The notes on renderings, unread files and entries that match nothing. One that has only moved within its file is not new.
fn new_notes(before: &Worktree, after: &Worktree) -> Vec<Defect> {
    let notes = |tree: &Worktree| {
        let of_renderings = tree.by_input.values().flat_map(|rendered| &rendered.notes);
        let of_files = tree.source_recipes.defects.iter().filter(|defect| defect.note);
        BTreeSet::from_iter(of_renderings.chain(of_files).cloned().chain(tree.unmatched_entries()))
    };
    let mut new = notes(after);
    if !new.is_empty() {
        let known: BTreeSet<_> = notes(before).into_iter().map(|note| (note.file, note.message)).collect();
        new.retain(|note| !known.contains(&(note.file.clone(), note.message.clone())));
    }
    new.into_iter().collect()
}

/// A cluster's content before and after the change.
type Transition<'a> = (Option<&'a PairContent>, Option<&'a PairContent>);

/// Compares one bundle between two trees.
struct BundleComparison<'a> {
    before: &'a Worktree,
    after: &'a Worktree,
    bundle: &'a str,
    /// Clusters that are no longer declared, sorted.
    removed_clusters: &'a [String],
    /// The clusters for which the goals of `after` may be incomplete.
    gap: Option<&'a UnrenderedGap>,
    old_owners: &'a Owners<'a>,
    new_owners: &'a Owners<'a>,
}

impl<'a> BundleComparison<'a> {
    fn run(&self, changes: &mut Vec<Change>, holds: &mut Holds) {
        let [old, new] = [self.before, self.after].map(|tree| tree.goals.bundles.get(self.bundle));
        if old.zip(new).is_some_and(|(old, new)| Arc::ptr_eq(old, new)) {
            return;
        }
        let mut transitions: BTreeMap<Transition<'a>, Vec<&'a str>> = BTreeMap::new();
        for (cluster, transition) in self.transitions() {
            if transition.0 != transition.1 {
                transitions.entry(transition).or_default().push(cluster);
            }
        }
        let mut found: Vec<Change> = Vec::new();
        let mut losses: BTreeMap<&str, Arc<Removals>> = BTreeMap::new();
        let mut transfers = Transfers::default();
        // Positions in `found`, by a digest of the objects.
        let (mut folds, mut positions) = (Folds::default(), BTreeMap::<Digest, usize>::new());
        for (transition @ (old, new), clusters) in self.merge_alike(transitions) {
            let (old_identities, new_identities) =
                (self.identities(self.before, old), new.map(|new| self.identities(self.after, Some(new))));
            let all = masked(self.differences((old, new)));
            let has_same_objects = all.iter().all(|change| change.kind == ChangeKind::Changed);
            // Clusters with the same content can still differ in which other bundles claim the objects.
            let mut groups: Vec<(Arc<Removals>, Vec<ObjectChange>, Vec<String>)> = Vec::new();
            for cluster in clusters {
                if let Some((loss, _, names)) = groups.first_mut().filter(|_| has_same_objects) {
                    names.push(cluster.to_owned());
                    losses.insert(cluster, Arc::clone(loss));
                    continue;
                }
                let loss = self.new_owners.loss(self.bundle, cluster, &old_identities, new_identities.as_ref());
                let mut objects = self.changes_for_cluster(&all, cluster, &loss, &old_identities);
                transfers.add_fields(self, cluster, &mut objects);
                let same = groups.iter_mut().find(|(known, told, _)| **known == loss && *told == objects);
                let loss = match same {
                    Some((known, _, names)) => {
                        names.push(cluster.to_owned());
                        Arc::clone(known)
                    }
                    None => {
                        let loss = Arc::new(loss);
                        groups.push((Arc::clone(&loss), objects, vec![cluster.to_owned()]));
                        loss
                    }
                };
                losses.insert(cluster, loss);
            }
            for (_, objects, names) in groups.into_iter().filter(|(_, objects, _)| !objects.is_empty()) {
                let position = *positions.entry(Digest::of(format!("{objects:?}").as_bytes())).or_insert(found.len());
                match found.get_mut(position) {
                    Some(change) => change.clusters.extend(names),
                    None => {
                        let fold = folds.number(self, transition, &objects);
                        found.push(Change { bundle: self.bundle.to_owned(), clusters: names, objects, fold });
                    }
                }
            }
        }
        for change in &mut found {
            change.clusters.sort();
        }
        found.sort_by(|a, b| (b.clusters.len(), &a.clusters).cmp(&(a.clusters.len(), &b.clusters)));
        changes.extend(found);
        holds.add(self, &losses);
    }

    /// With the values of Secrets.
    fn differences(&self, (old, new): Transition<'_>) -> Vec<ObjectChange> {
        let mut before = objects(self.before, self.bundle, old);
        let after = objects(self.after, self.bundle, new);
        for (old, new) in namespace_changes(&before, &after) {
            if self.new_owners.cluster_scoped_kinds().contains(&new.kind)
                && let Some(manifest) = before.remove(&old)
            {
                before.insert(new, manifest);
            }
        }
        let mut changes = differences(&before, &after);
        if let Some(rendered) = new.and_then(|content| self.after.rendered(self.bundle, &content.variant)) {
            changes.iter_mut().for_each(|change| unapplied::mark(change, &before, &after, &rendered.variant.settings));
            if let Some(earlier) = old.and_then(|content| self.before.rendered(self.bundle, &content.variant)) {
                unapplied::add_resets(
                    &mut changes,
                    &before,
                    &after,
                    [&earlier.variant.settings, &rendered.variant.settings],
                );
            }
        }
        changes
    }

    /// Each cluster's content before and after. A cluster that is withheld or no longer declared keeps its content.
    fn transitions(&self) -> BTreeMap<&'a str, Transition<'a>> {
        let mut transitions: BTreeMap<&'a str, Transition<'a>> = BTreeMap::new();
        for (cluster, content) in contents(self.before, self.bundle) {
            let new =
                self.removed_clusters.binary_search_by(|kept| kept.as_str().cmp(cluster)).is_ok().then_some(content);
            transitions.insert(cluster, (Some(content), new));
        }
        for (cluster, content) in contents(self.after, self.bundle) {
            transitions.entry(cluster).or_default().1 = Some(content);
        }
        for cluster in withheld_clusters(self.after, self.bundle).iter().flat_map(|withheld| &withheld.clusters) {
            transitions.remove(cluster.as_str());
        }
        transitions
    }

    /// Refines the differences for one cluster, marking objects as deleted, kept or transferred.
    fn changes_for_cluster(
        &self,
        all: &[ObjectChange],
        cluster: &str,
        loss: &Removals,
        old_identities: &Identities,
    ) -> Vec<ObjectChange> {
        let mut changes = all.to_vec();
        for entry in &mut changes {
            match entry.kind {
                ChangeKind::Added => {
                    let [old, new] = [self.old_owners, self.new_owners]
                        .map(|owners| owners.other(&entry.object, cluster, self.bundle));
                    entry.also_in = new.filter(|_| !entry.object.kind.is_shared()).map(str::to_owned);
                    entry.other_bundle = old.filter(|_| new.is_none()).map(str::to_owned);
                }
                ChangeKind::Removed => {
                    let to = loss.transferred.iter().find(|(_, objects)| objects.contains(&entry.object));
                    if let Some((to, _)) = to {
                        (entry.kind, entry.other_bundle) = (ChangeKind::HandedOver, Some(to.clone()));
                    } else if loss.kept.contains(&entry.object) {
                        entry.kind = ChangeKind::Kept;
                    } else {
                        entry.confirm = old_identities.objects.get(&entry.object) == Some(&Prune::Confirm);
                    }
                }
                ChangeKind::Changed | ChangeKind::Kept | ChangeKind::HandedOver => {}
            }
        }
        changes
    }

    /// The identities in `content`, with their prune policies.
    fn identities(&self, tree: &Worktree, content: Option<&PairContent>) -> Identities {
        let known = content.and_then(|content| {
            let rendered = tree.rendered(self.bundle, &content.variant)?;
            rendered.meta.removals(&content.variables).ok()
        });
        known.unwrap_or_default()
    }
}

fn objects(tree: &Worktree, bundle: &str, content: Option<&PairContent>) -> BTreeMap<Identity, Json> {
    let documents =
        |content: &PairContent| super::ansible::documents(tree.rendered(bundle, &content.variant)?, &content.variables);
    if let Some(documents) = content.and_then(documents) {
        return documents.into_iter().collect();
    }
    let bound = content.and_then(|content| tree.bound(bundle, content).ok()).unwrap_or_default();
    let namespace = content
        .and_then(|content| tree.rendered(bundle, &content.variant))
        .and_then(|rendered| rendered.variant.settings.namespace.clone());
    bound
        .into_iter()
        .filter_map(|object| Some((identity_in_namespace(&object, namespace.as_deref())?, object)))
        .collect()
}

fn withheld_clusters(tree: &Worktree, bundle: &str) -> Vec<Withheld> {
    let (pairs, variant) =
        (tree.goals.bundles.get(bundle).into_iter().flat_map(|goal| &goal.pairs), withheld::digest());
    let describe = |(content, numbers): &(PairContent, roaring::RoaringBitmap)| {
        let clusters = tree.clusters.iter().filter(|cluster| numbers.contains(cluster.number));
        Withheld {
            bundle: bundle.to_owned(),
            clusters: clusters.map(|cluster| cluster.name.clone()).collect(),
            reason: withheld::reason(&content.variables).unwrap_or_default().to_owned(),
        }
    };
    pairs.filter(|(content, _)| content.variant == variant).map(describe).collect()
}

/// The clusters of a bundle that are not withheld, each with its content.
fn contents<'a>(tree: &'a Worktree, bundle: &str) -> impl Iterator<Item = (&'a str, &'a PairContent)> + use<'a> {
    let (pairs, withheld) =
        (tree.goals.bundles.get(bundle).into_iter().flat_map(|goal| &goal.pairs), withheld::digest());
    let pairs = pairs.filter(|(content, _)| content.variant != withheld);
    let by_number: BTreeMap<u32, &PairContent> =
        pairs.flat_map(|(content, numbers)| numbers.iter().map(move |number| (number, content))).collect();
    tree.clusters.iter().filter_map(move |cluster| Some((&*cluster.name, *by_number.get(&cluster.number)?)))
}

/// An object's identity, with the namespace that the spoke would give it.
fn identity_in_namespace(object: &Json, namespace: Option<&str>) -> Option<Identity> {
    let mut id = identity(object).ok()?;
    let may_be_namespaced =
        hub_desired::source::kind_scope::scope(&id.kind) != Some(hub_desired::source::kind_scope::Scope::Cluster);
    if id.namespace.is_empty() && may_be_namespaced {
        id.namespace = namespace.unwrap_or_default().to_owned();
    }
    Some(id)
}

fn differences(old: &BTreeMap<Identity, Json>, new: &BTreeMap<Identity, Json>) -> Vec<ObjectChange> {
    let ids: BTreeSet<&Identity> = old.keys().chain(new.keys()).collect();
    let mut found = Vec::new();
    for id in ids {
        let (kind, fields) = match (old.get(id), new.get(id)) {
            (Some(before), Some(after)) if before == after => continue,
            (Some(before), Some(after)) => (ChangeKind::Changed, decrypted::fields(before, after)),
            (None, _) => (ChangeKind::Added, Vec::new()),
            (_, None) => (ChangeKind::Removed, Vec::new()),
        };
        let restarts = old.get(id).zip(new.get(id)).is_some_and(|(old, new)| restart::replaces_pods(old, new));
        found.push(ObjectChange { restarts, fields, ..ObjectChange::new(kind, id) });
    }
    found
}

fn masked(mut changes: Vec<ObjectChange>) -> Vec<ObjectChange> {
    for change in changes.iter_mut().filter(|change| change.object.kind.is("", "Secret")) {
        change.fields = difference::masked(std::mem::take(&mut change.fields));
    }
    changes
}
