//! Builds the messages of one watch: the index's changes, and the sources and stages, which are few enough to compare whole.

use std::collections::BTreeSet;
use std::mem;

use hub_views::status::index::{Change, Filter, Kind, Progress, StatusIndex, Watcher};
use proto_wire::status as wire;

use super::sent::Sent;
use crate::api::status::{fleet, fleet_wire, rollouts, stages};
use crate::limits;
use crate::status::Indexer;

pub(super) struct Messages {
    watcher: Watcher,
    filter: Filter,
    kinds: BTreeSet<Kind>,
    client: Client,
}

/// The resources that the client has.
#[derive(Default)]
struct Client {
    sent: Sent,
    is_in_snapshot: bool,
    sources: BTreeSet<String>,
    stages: BTreeSet<String>,
    /// The fleet's revision and the index's version at which the stages were compared.
    stages_at: Option<[u64; 2]>,
}

struct Draft<'a> {
    client: &'a mut Client,
    message: wire::WatchResponse,
    changes: usize,
    bytes: usize,
    now_millis: u64,
}

fn has_unindexed(kinds: &BTreeSet<Kind>) -> bool {
    kinds.contains(&Kind::Source) || kinds.contains(&Kind::Stage)
}

impl Messages {
    pub(super) fn new(filter: Filter, kinds: BTreeSet<Kind>, resume_from: Option<u64>) -> Self {
        // The index's journal does not tell which sources and stages were removed in between.
        let resume_from = resume_from.filter(|_| !has_unindexed(&kinds));
        Self {
            watcher: Watcher::new(filter.clone(), kinds.clone(), resume_from),
            filter,
            kinds,
            client: Client::default(),
        }
    }

    pub(super) fn is_polled(&self) -> bool {
        has_unindexed(&self.kinds)
    }

    /// The next message without its token, and the number of changes in it.
    pub(super) fn next(&mut self, index: &StatusIndex, indexer: &Indexer) -> (wire::WatchResponse, usize, Progress) {
        if self.watcher.needs_snapshot(index) {
            self.client = Client { is_in_snapshot: true, ..Client::default() };
        }
        let now_millis = indexer.fleet_time(index);
        let mut draft = Draft { client: &mut self.client, message: <_>::default(), changes: 0, bytes: 0, now_millis };
        if self.kinds.contains(&Kind::Source) {
            draft.add_sources(index, indexer, &self.filter);
        }
        if self.kinds.contains(&Kind::Stage) {
            draft.add_stages(index, &self.filter);
        }
        let progress = self.watcher.poll(index, |change| {
            draft.add_change(&change);
            draft.changes < limits::PAGE_ITEMS_MAX && draft.bytes < limits::PAGE_BYTES_MAX
        });
        draft.client.is_in_snapshot &= !progress.synced;
        (
            wire::WatchResponse { resync: progress.resync, synced: progress.synced, ..draft.message },
            draft.changes,
            progress,
        )
    }
}

impl Draft<'_> {
    fn add<T: prost::Message>(
        &mut self,
        kind: Kind,
        names: [&str; 2],
        item: T,
        list: fn(&mut wire::WatchResponse) -> &mut Vec<T>,
    ) {
        if self.client.sent.is_new(kind, names, &item, self.client.is_in_snapshot) {
            self.changes += 1;
            self.bytes += item.encoded_len();
            list(&mut self.message).push(item);
        }
    }

    fn remove(&mut self, kind: Kind, cluster: &str, name: &str) {
        self.client.sent.forget(kind, [cluster, name]);
        self.changes += 1;
        self.bytes += cluster.len() + name.len();
        let mut removed =
            wire::ResourceName { kind: fleet_wire::kind(kind).into(), cluster: cluster.into(), ..<_>::default() };
        if kind == Kind::Source {
            removed.source = name.into();
        } else {
            removed.bundle = name.into();
        }
        self.message.removed.push(removed);
    }

    fn add_change(&mut self, change: &Change<'_>) {
        match *change {
            Change::Cluster(row) => {
                self.add(Kind::Cluster, [&row.name, ""], fleet_wire::cluster(row), |all| &mut all.clusters)
            }
            Change::Deployment { cluster, bundle, row } => {
                let item = fleet_wire::deployment(cluster, bundle, row);
                self.add(Kind::Deployment, [cluster, bundle], item, |all| &mut all.deployments);
            }
            Change::Rollout(summary) => {
                let item = rollouts::to_wire(summary, self.now_millis);
                self.add(Kind::Rollout, ["", &summary.bundle], item, |all| &mut all.rollouts);
            }
            Change::Removed { kind, cluster, bundle } => self.remove(kind, cluster, bundle),
        }
    }

    fn add_sources(&mut self, index: &StatusIndex, indexer: &Indexer, filter: &Filter) {
        let scoped = filter.scope.as_ref().map(|scope| index.within(scope));
        let mut gone = mem::take(&mut self.client.sources);
        for source in
            indexer.sources(index.fleet()).into_iter().filter_map(|summary| fleet::source(summary, scoped.as_ref()))
        {
            let name = source.name.clone();
            self.add(Kind::Source, ["", &name], source, |all| &mut all.sources);
            gone.remove(&name);
            self.client.sources.insert(name);
        }
        gone.iter().for_each(|name| self.remove(Kind::Source, "", name));
    }

    fn add_stages(&mut self, index: &StatusIndex, filter: &Filter) {
        let now = [index.fleet().revision(), index.version()];
        if self.client.stages_at.replace(now) == Some(now) {
            return;
        }
        let scoped = filter.scope.as_ref().map(|scope| index.within(scope));
        let mut gone = mem::take(&mut self.client.stages);
        for name in index.select(filter).bundle_names() {
            let Some(view) = hub_views::status::stage(index.fleet(), name) else { continue };
            let stage = stages::to_wire(view, scoped.as_ref().is_none_or(|scoped| !scoped.is_partial(name)));
            let summary = match &scoped {
                Some(scoped) => index.rollout(name).and_then(|whole| scoped.rollout(whole)),
                None => index.rollout(name).cloned(),
            };
            let rollout = summary.map(|summary| rollouts::to_wire(&summary, self.now_millis));
            self.add(Kind::Stage, ["", name], wire::Stage { rollout, ..stage }, |all| &mut all.stages);
            gone.remove(name);
            self.client.stages.insert(name.to_owned());
        }
        gone.iter().for_each(|name| self.remove(Kind::Stage, "", name));
    }
}
