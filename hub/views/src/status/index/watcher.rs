//! The state of one watch: the rows that its client has, and those that it still needs.
//!
//! A watch proceeds in rounds. The first is the snapshot, and each later one covers the changes since the previous.
//! A round holds only keys, and rows are read when they are sent. A slow client therefore costs a few bits per row, and
//! gets only the latest state of each.

use std::collections::BTreeSet;
use std::mem;
use std::sync::Arc;

use roaring::RoaringBitmap;

use super::journal::{Keys, Table};
use super::scoped::SentRollUps;
use super::{ClusterRow, Deployment, Filter, StatusIndex};
use crate::status::rollout_summary::RolloutSummary;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Cluster,
    Deployment,
    Rollout,
    /// The index has no rows of this kind or the next, so a [`Watcher`] yields none.
    Source,
    Stage,
}

#[derive(Debug)]
pub enum Change<'a> {
    Cluster(&'a ClusterRow),
    Deployment {
        cluster: &'a str,
        bundle: &'a str,
        row: &'a Deployment,
    },
    Rollout(&'a RolloutSummary),
    /// The row was deleted or no longer matches. A name that does not apply to the kind is empty.
    Removed {
        kind: Kind,
        cluster: &'a str,
        bundle: &'a str,
    },
}

/// Describes the changes of one [`Watcher::poll`].
#[derive(Debug, PartialEq, Eq)]
pub struct Progress {
    /// They start a snapshot.
    pub resync: bool,
    /// They complete a snapshot.
    pub synced: bool,
    /// The version from which the client can resume; `None` during a snapshot.
    pub version: Option<u64>,
    /// Whether more changes are ready.
    pub has_more: bool,
}

#[derive(Debug)]
pub struct Watcher {
    filter: Filter,
    /// Empty for all kinds.
    kinds: BTreeSet<Kind>,
    /// The version of the last complete round, or of the snapshot in progress.
    version: Option<u64>,
    round_version: u64,
    is_synced: bool,
    /// Set until the first round of a resumed watch has worked out `sent`.
    is_resuming: bool,
    /// The rest of the current round.
    pending: Keys,
    /// The rows that have changed since they were last sent, as of `followed_version`.
    changed: Keys,
    rescoped: RoaringBitmap,
    followed_version: u64,
    /// The rows that the client has, or may have.
    sent: Keys,
    /// Used only with a scope.
    roll_ups: SentRollUps,
}

impl Watcher {
    /// `resume_from` must come from a watch of the same index, filter and kinds. With a scope it is ignored, because a
    /// resumed watch reports the removal of rows that its client may never have had.
    #[must_use]
    pub fn new(filter: Filter, kinds: BTreeSet<Kind>, resume_from: Option<u64>) -> Self {
        let resume_from = resume_from.filter(|_| filter.scope.is_none());
        Self {
            filter,
            kinds,
            version: resume_from,
            round_version: 0,
            is_synced: resume_from.is_some(),
            is_resuming: resume_from.is_some(),
            pending: Keys::default(),
            changed: Keys::default(),
            rescoped: RoaringBitmap::new(),
            followed_version: resume_from.unwrap_or_default(),
            sent: Keys::default(),
            roll_ups: SentRollUps::default(),
        }
    }

    /// Passes the next changes to `accept`, which takes each and returns whether it has room for another.
    pub fn poll(&mut self, index: &StatusIndex, mut accept: impl FnMut(Change<'_>) -> bool) -> Progress {
        let selected = self.selected(index);
        let resync = self.needs_snapshot(index);
        if resync {
            (self.version, self.round_version) = (Some(index.version()), index.version());
            (self.is_synced, self.is_resuming) = (false, false);
            (self.pending, self.sent) = (selected.clone(), Keys::default());
            self.roll_ups = SentRollUps::default();
            self.changed = Keys::default();
            self.followed_version = index.version();
        }
        self.follow_journal(index);
        if !resync && self.pending.0.is_empty() {
            self.start_round(index, &selected);
        }
        let (mut has_room, scoped) = (true, self.filter.scope.as_ref().map(|scope| index.within(scope)));
        while has_room && let Some((table, mut numbers)) = self.pending.0.pop_first() {
            let mut taken = 0;
            for number in &numbers {
                taken += 1;
                // The row is read now, so the next round need not repeat what has changed during this one.
                self.changed.remove(&table, number);
                has_room = self.change(index, &selected, &table, number).is_none_or(|change| match &scoped {
                    Some(scoped) => self.roll_ups.pass(scoped, change, &mut accept),
                    None => accept(change),
                });
                if !has_room {
                    break;
                }
            }
            numbers.remove_smallest(taken);
            self.pending.extend(table, numbers);
        }
        let is_complete = self.pending.0.is_empty();
        let synced = is_complete && !mem::replace(&mut self.is_synced, true);
        if is_complete {
            self.version = Some(self.round_version);
        }
        Progress { resync, synced, version: self.version.filter(|_| self.is_synced), has_more: !is_complete }
    }

    /// Whether the next poll starts a snapshot.
    #[must_use]
    pub fn needs_snapshot(&self, index: &StatusIndex) -> bool {
        self.version.and_then(|version| index.journal.since(version)).is_none()
    }

    fn wants(&self, kind: Kind) -> bool {
        self.kinds.is_empty() || self.kinds.contains(&kind)
    }

    fn selected(&self, index: &StatusIndex) -> Keys {
        let (selection, mut keys) = (index.select(&self.filter), Keys::default());
        if self.wants(Kind::Cluster) {
            keys.extend(Table::Clusters, selection.clusters);
        }
        for bundle in selection.bundles {
            if self.wants(Kind::Deployment) {
                keys.extend(Table::Deployments(Arc::clone(bundle.name)), bundle.clusters);
            }
            if self.wants(Kind::Rollout) && index.rollout(bundle.name).is_some() {
                keys.insert(Table::Rollout(Arc::clone(bundle.name)), 0);
            }
        }
        keys
    }

    fn follow_journal(&mut self, index: &StatusIndex) {
        let mut changed = Keys::default();
        let mut rescoped = RoaringBitmap::new();
        for batch in index.journal.since(self.followed_version).into_iter().flatten() {
            batch.keys.0.iter().for_each(|(table, numbers)| changed.extend(table.clone(), numbers.clone()));
            rescoped |= &batch.rescoped;
        }
        if self.filter.scope.is_some() {
            add_affected_roll_ups(index, &mut changed, &rescoped);
        }
        changed.0.into_iter().for_each(|(table, numbers)| self.changed.extend(table, numbers));
        self.rescoped |= rescoped;
        self.followed_version = index.version();
    }

    fn start_round(&mut self, index: &StatusIndex, selected: &Keys) {
        let mut changed = mem::take(&mut self.changed);
        let rescoped = mem::take(&mut self.rescoped);
        if mem::take(&mut self.is_resuming) {
            self.add_possible_membership_changes(index, &mut changed, &rescoped);
            self.sent = selected.clone();
            changed.0.iter().for_each(|(table, numbers)| self.sent.extend(table.clone(), numbers.clone()));
        }
        for (table, numbers) in &selected.0 {
            self.pending.extend(table.clone(), (numbers & changed.get(table)) | (numbers - self.sent.get(table)));
        }
        for (table, numbers) in &self.sent.0 {
            self.pending.extend(table.clone(), numbers - selected.get(table));
        }
        self.round_version = index.version();
    }

    /// Adds the unchanged rows that may have started or ceased to match. It is unknown whether a resumed client has them.
    fn add_possible_membership_changes(&self, index: &StatusIndex, changed: &mut Keys, rescoped: &RoaringBitmap) {
        let has_changes = !changed.0.is_empty();
        if self.filter.narrows_clusters() {
            let deployments = changed.0.iter().filter(|(table, _)| matches!(table, Table::Deployments(_)));
            let clusters = deployments.fold(RoaringBitmap::new(), |all, (_, numbers)| all | numbers);
            changed.extend(Table::Clusters, clusters);
        }
        for (name, bundle) in &index.bundles {
            if self.filter.depends_on_scope() {
                changed.extend(Table::Deployments(Arc::clone(name)), rescoped & &bundle.table.all);
            }
            if has_changes && self.filter.narrows_bundles() && bundle.rollout.is_some() {
                changed.insert(Table::Rollout(Arc::clone(name)), 0);
            }
        }
    }

    /// What to tell the client about a row, if anything.
    fn change<'a>(
        &mut self,
        index: &'a StatusIndex,
        selected: &Keys,
        table: &'a Table,
        number: u32,
    ) -> Option<Change<'a>> {
        let (kind, bundle) = match table {
            Table::Clusters => (Kind::Cluster, ""),
            Table::Deployments(bundle) => (Kind::Deployment, &**bundle),
            Table::Rollout(bundle) => (Kind::Rollout, &**bundle),
        };
        let (cluster, current) = match index.clusters.rows.get(number) {
            _ if kind == Kind::Rollout => ("", number),
            Some(row) => (&*row.name, number),
            // Clients identify rows by name, and a removed cluster's name may belong to a new cluster by now.
            None => {
                let name = index.journal.former_name(number)?;
                (&**name, index.clusters.numbers.get(name).copied().unwrap_or(number))
            }
        };
        let is_selected = selected.get(table).contains(current);
        let had_former = current != number && self.sent.remove(table, number);
        if !is_selected {
            let allows =
                |names: &BTreeSet<String>, name: &str| names.is_empty() || name.is_empty() || names.contains(name);
            let was_sent = self.sent.remove(table, current) || had_former;
            let can_match =
                self.wants(kind) && allows(&self.filter.clusters, cluster) && allows(&self.filter.bundles, bundle);
            return (was_sent && can_match).then_some(Change::Removed { kind, cluster, bundle });
        }
        self.sent.insert(table.clone(), current);
        Some(match kind {
            Kind::Cluster => Change::Cluster(index.clusters.rows.get(current)?),
            Kind::Deployment => {
                Change::Deployment { cluster, bundle, row: index.bundles.get(bundle)?.table.rows.get(current)? }
            }
            Kind::Rollout => Change::Rollout(index.rollout(bundle)?),
            Kind::Source | Kind::Stage => return None,
        })
    }
}

/// A scoped roll-up can change while the one over the whole fleet stays the same.
fn add_affected_roll_ups(index: &StatusIndex, changed: &mut Keys, rescoped: &RoaringBitmap) {
    for name in index.bundles.keys() {
        let clusters = changed.get(&Table::Deployments(Arc::clone(name))).clone();
        if !clusters.is_empty() || !rescoped.is_empty() {
            changed.insert(Table::Rollout(Arc::clone(name)), 0);
        }
        changed.extend(Table::Clusters, clusters);
    }
}
