//! Compares the index, its queries and its watchers with a full recount after random changes, and bounds its work.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

mod hint_rates;
mod hints;

use std::cmp::Reverse;

use proto_model::{Health, Sync};

use super::*;
use crate::status::test_world::{Random, World};
use crate::status::{HoldKind, clusters};

type Row<'a> = (&'a ClusterRow, &'a str, &'a Deployment);
/// What a client knows: rows as text, by kind, cluster and bundle.
type Mirror = BTreeMap<(Kind, String, String), String>;

fn update(index: &mut StatusIndex, world: &mut World) -> u64 {
    let derived = index.update(&world.fleet, &world.replica, &mem::take(&mut world.changes));
    index.update_rollouts(&world.replica);
    derived
}

fn filters() -> Vec<Filter> {
    let any = Filter::default;
    vec![
        any(),
        Filter { unhealthy: true, ..any() },
        Filter { behind: true, ..any() },
        Filter { suspended: true, ..any() },
        Filter { selector: "region=eu".parse().unwrap(), ..any() },
        Filter { connection: [ConnectionState::Connected].into(), bundles: ["main/web".into()].into(), ..any() },
        Filter { health: [Health::Healthy, Health::Unknown].into(), sync: [Sync::Applied].into(), ..any() },
        Filter { holds: [HoldKind::Wave, HoldKind::Slot].into(), clusters: ["site-1".into()].into(), ..any() },
    ]
}

fn cluster_rows(index: &StatusIndex) -> impl Iterator<Item = (u32, &ClusterRow)> {
    index.clusters.labels.all().iter().map(|number| (number, index.clusters.rows.get(number).unwrap()))
}

/// Applies a filter row by row.
fn scan<'a>(index: &'a StatusIndex, filter: &Filter) -> (Vec<&'a ClusterRow>, Vec<Row<'a>>) {
    fn allows<T: Ord>(set: &BTreeSet<T>, value: T) -> bool {
        set.is_empty() || set.contains(&value)
    }
    let (mut clusters, mut rows) = (Vec::new(), Vec::new());
    for (number, cluster) in cluster_rows(index) {
        let is_named = allows(&filter.clusters, cluster.name.to_string());
        if !is_named || !filter.selector.matches(&cluster.labels) || !allows(&filter.connection, cluster.connection) {
            continue;
        }
        let before = rows.len();
        for (name, bundle) in index.bundles.iter().filter(|(name, _)| allows(&filter.bundles, name.to_string())) {
            let row = bundle.table.rows.get(number).filter(|row| {
                let has_hold = row.hold.as_ref().is_some_and(|hold| filter.holds.contains(&hold.kind));
                (allows(&filter.health, row.health) && allows(&filter.sync, row.sync))
                    && (filter.holds.is_empty() || has_hold)
                    && (!filter.unhealthy || row.is_unhealthy())
                    && !(filter.behind && row.is_up_to_date)
                    && (!filter.suspended || row.suspended)
            });
            rows.extend(row.map(|row| (cluster, &**name, row)));
        }
        let matches_alone = !filter.narrows_clusters() || (filter.suspended && cluster.suspended);
        clusters.extend((rows.len() > before || matches_alone).then_some(cluster));
    }
    (clusters, rows)
}

fn recount(clusters: &[&ClusterRow], rows: &[Row<'_>]) -> Counts {
    let mut counts = Counts { clusters: clusters.len() as u64, deployments: rows.len() as u64, ..Counts::default() };
    clusters.iter().for_each(|cluster| *counts.connection.entry(cluster.connection).or_default() += 1);
    let (mut unhealthy, mut commits) = (BTreeSet::new(), BTreeMap::<Arc<str>, u64>::new());
    for (cluster, _, row) in rows {
        *counts.health.entry(row.health).or_default() += 1;
        *counts.sync.entry(row.sync).or_default() += 1;
        counts.drifted += u64::from(row.drifted);
        counts.up_to_date += u64::from(row.is_up_to_date);
        row.hold.iter().for_each(|hold| *counts.holds.entry(hold.kind).or_default() += 1);
        row.commit.iter().for_each(|commit| *commits.entry(Arc::clone(commit)).or_default() += 1);
        unhealthy.extend(row.is_unhealthy().then_some(&cluster.name));
    }
    counts.unhealthy_clusters = unhealthy.len() as u64;
    counts.commits = commits.into_iter().collect();
    counts.commits.sort_by_key(|(_, count)| Reverse(*count));
    counts.commits.truncate(limits::SUMMARY_COMMITS_MAX);
    counts
}

fn check_queries(index: &StatusIndex, filter: &Filter, random: &mut Random) {
    let (selection, (mut clusters, mut rows)) = (index.select(filter), scan(index, filter));
    assert_eq!(selection.total(), recount(&clusters, &rows), "{filter:?}");
    let by_region = selection.by_label("region");
    assert_eq!(by_region.iter().map(|group| selection.counts(group).clusters).sum::<u64>(), selection.cluster_count());
    for group in by_region {
        let is_in = |cluster: &ClusterRow| cluster.labels.get("region").map_or("", String::as_str) == group.name();
        let clusters: Vec<_> = clusters.iter().copied().filter(|cluster| is_in(cluster)).collect();
        let rows: Vec<_> = rows.iter().copied().filter(|row| is_in(row.0)).collect();
        assert_eq!(selection.counts(&group), recount(&clusters, &rows));
    }
    for group in selection.by_bundle() {
        let rows: Vec<_> = rows.iter().copied().filter(|row| row.1 == group.name()).collect();
        assert_eq!(selection.counts(&group), recount(&rows.iter().map(|row| row.0).collect::<Vec<_>>(), &rows));
    }
    let errors = rows.iter().filter(|(.., row)| row.is_unhealthy() && row.problem.is_some());
    assert_eq!(selection.errors().0.iter().map(|error| error.clusters).sum::<u64>(), errors.count() as u64);

    clusters.sort_by_key(|cluster| (cluster.assessment.severity, Arc::clone(&cluster.name)));
    let skipped = random.below(clusters.len() + 1);
    let after = clusters[..skipped].last().map(|cluster| (cluster.assessment.severity, &*cluster.name));
    assert_eq!(selection.clusters(after).collect::<Vec<_>>(), clusters[skipped..]);
    rows.sort_by_key(|(cluster, bundle, row)| (row.severity(), Arc::clone(&cluster.name), *bundle));
    let rows: Vec<_> = rows.into_iter().map(|(cluster, bundle, row)| (&*cluster.name, bundle, row)).collect();
    let skipped = random.below(rows.len() + 1);
    let after = rows[..skipped].last().map(|(cluster, bundle, row)| (row.severity(), *cluster, *bundle));
    assert_eq!(selection.deployments(after).collect::<Vec<_>>(), rows[skipped..]);

    let mut rows = rows;
    rows.sort_by_key(|(cluster, bundle, _)| (*cluster, *bundle));
    let after = rows[..skipped].last().map(|(cluster, bundle, _)| (*cluster, *bundle));
    assert_eq!(selection.deployments_by_name(after).collect::<Vec<_>>(), rows[skipped..]);
}

/// Compares with an index built at once, and with the views of the Control API.
fn check_rows(index: &StatusIndex, world: &mut World, context: &str) {
    let mut fresh = StatusIndex::default();
    update(&mut fresh, world);
    assert!(index.bundles.keys().eq(fresh.bundles.keys()), "{context}");
    for ((name, ours), theirs) in index.bundles.iter().zip(fresh.bundles.values()) {
        for number in &ours.table.all | &theirs.table.all {
            assert_eq!(ours.table.rows.get(number), theirs.table.rows.get(number), "{context}: {name} in {number}");
        }
        assert_eq!((&ours.table, &ours.rollout), (&theirs.table, &theirs.rollout), "{context}");
    }
    assert_eq!(index.clusters, fresh.clusters, "{context}");
    for cluster in clusters(&world.fleet, &world.replica, &[], &[]) {
        let number = index.clusters.numbers[cluster.cluster.as_str()];
        assert_eq!(
            index.clusters.rows.get(number).unwrap().assessment.deployments as usize,
            cluster.bundles.len(),
            "{context}"
        );
        for view in cluster.bundles {
            let row = index.bundles[view.bundle.as_str()].table.rows.get(number).unwrap();
            assert_eq!((row.sync, row.health, row.is_up_to_date), (view.sync, view.health, view.is_up_to_date));
            let kinds = [row.hold.as_ref().map(|hold| hold.kind), view.hold.as_ref().map(|hold| hold.kind)];
            assert_eq!(kinds[0], kinds[1], "{context}");
        }
    }
}

struct Client {
    filter: Filter,
    watcher: Watcher,
    mirror: Mirror,
    token: Option<u64>,
}

impl Client {
    fn new(filter: Filter) -> Self {
        Self {
            watcher: Watcher::new(filter.clone(), BTreeSet::new(), None),
            filter,
            mirror: Mirror::new(),
            token: None,
        }
    }

    /// Receives one message of at most `size` changes.
    fn receive(&mut self, index: &StatusIndex, size: usize) -> (usize, Progress) {
        let mut changes = Vec::new();
        let progress = self.watcher.poll(index, |change| {
            let (kind, cluster, bundle, text) = match change {
                Change::Cluster(row) => (Kind::Cluster, &*row.name, "", Some(format!("{row:?}"))),
                Change::Deployment { cluster, bundle, row } => {
                    (Kind::Deployment, cluster, bundle, Some(format!("{row:?}")))
                }
                Change::Rollout(row) => (Kind::Rollout, "", &*row.bundle, Some(format!("{row:?}"))),
                Change::Removed { kind, cluster, bundle } => (kind, cluster, bundle, None),
            };
            changes.push(((kind, cluster.to_owned(), bundle.to_owned()), text));
            changes.len() < size
        });
        if progress.resync {
            self.mirror.clear();
        }
        let count = changes.len();
        for (key, text) in changes {
            match text {
                Some(text) => self.mirror.insert(key, text),
                None => self.mirror.remove(&key),
            };
        }
        self.token = progress.version;
        (count, progress)
    }

    /// Receives everything, and returns the number of changes.
    fn catch_up(&mut self, index: &StatusIndex) -> usize {
        let mut total = 0;
        loop {
            let (count, progress) = self.receive(index, 7);
            total += count;
            if !progress.has_more && progress.version == Some(index.version()) {
                return total;
            }
        }
    }

    fn act_at_random(&mut self, index: &StatusIndex, random: &mut Random, context: &str) {
        match random.below(12) {
            0 | 1 => self.watcher = Watcher::new(self.filter.clone(), BTreeSet::new(), self.token),
            2..=5 => drop(self.receive(index, 2)),
            6 => {
                let mut fresh = Self::new(self.filter.clone());
                fresh.catch_up(index);
                self.catch_up(index);
                assert_eq!(self.mirror, fresh.mirror, "{context}: {:?}", self.filter);
                let (clusters, rows) = scan(index, &self.filter);
                assert_eq!(
                    self.mirror.keys().filter(|key| key.0 != Kind::Rollout).count(),
                    clusters.len() + rows.len()
                );
            }
            _ => {}
        }
    }
}

/// Returns the kinds of holds that occurred.
fn check_random_changes(seed: u64) -> BTreeSet<HoldKind> {
    let mut holds = BTreeSet::new();
    let (mut world, mut index) = (World::new(seed, 6), StatusIndex::default());
    world.application = if seed % 3 == 1 { &["main/db", "main/web"] } else { &[] };
    let mut clients: Vec<Client> = filters().into_iter().map(Client::new).collect();
    for step in 0..200 {
        // Take one entry at a time, to see the states between a report and the leader's reaction.
        if !world.apply_entry() || world.random.below(8) == 0 {
            world.change_at_random();
        }
        if world.random.below(5) == 0 {
            continue;
        }
        update(&mut index, &mut world);
        let context = format!("seed {seed}, step {step}");
        check_rows(&index, &mut world, &context);
        check_queries(&index, &world.random.pick(&filters()), &mut world.random);
        if world.random.below(50) == 0 {
            index.journal.shrink_to(0);
        }
        clients.iter_mut().for_each(|client| client.act_at_random(&index, &mut world.random, &context));
        holds.extend(index.select(&Filter::default()).total().holds.into_keys());
    }
    holds
}

#[test]
fn index_queries_and_watchers_equal_a_full_recount() {
    let (seeds, holds_min) = tests_sweep::sample_or_whole((2, 5), (12, 11));
    let holds: BTreeSet<HoldKind> = (0..seeds).flat_map(check_random_changes).collect();
    assert!(holds.len() >= holds_min, "the random changes cover too few holds: {holds:?}");
}

/// 100 clusters with two bundles, in the middle of a rollout of one of them.
fn rolling_fleet(policy: &'static str) -> (World, StatusIndex, Client) {
    let (mut world, mut index) = (World::new(1, 100), StatusIndex::default());
    for bundle in ["main/db", "main/web"] {
        world.edit(bundle, 1, false, None);
        world.commit();
        world.settle();
        world.report_all_healthy(bundle);
    }
    world.edit("main/web", 1, false, Some(policy));
    world.commit();
    world.settle();
    update(&mut index, &mut world);
    let mut client = Client::new(Filter::default());
    assert_eq!(client.catch_up(&index), 100 + 200 + 2);
    (world, index, client)
}

fn updating_cluster(index: &StatusIndex) -> String {
    let selection = index.select(&Filter { sync: [Sync::Pending].into(), ..Filter::default() });
    selection.clusters(None).map(|cluster| cluster.name.to_string()).next().unwrap()
}

#[test]
fn one_report_derives_few_rows_while_many_wait_for_a_slot() {
    let (mut world, mut index, mut client) = rolling_fleet(r#"{"waves": [{"maxConcurrent": 1}]}"#);
    assert_eq!(index.select(&Filter::default()).total().holds, BTreeMap::from([(HoldKind::Slot, 99)]));
    world.report(&updating_cluster(&index), "main/web", Sync::Applied, Health::Healthy);
    let mut derived = 0;
    while world.apply_entry() {
        derived += update(&mut index, &mut world);
    }
    assert_eq!(derived, 2, "the cluster that reported, and the next one");
    assert_eq!(client.catch_up(&index), 5, "both clusters, their deployments and the rollout");
}

#[test]
fn row_that_changes_during_a_snapshot_is_sent_once() {
    let (mut world, mut index, _) = rolling_fleet(r#"{"waves": [{"maxConcurrent": 1}]}"#);
    let mut client = Client::new(Filter::default());
    assert_eq!(client.receive(&index, 100).0, 100, "the clusters");
    world.report(&updating_cluster(&index), "main/web", Sync::Applied, Health::Healthy);
    world.settle();
    update(&mut index, &mut world);
    assert_eq!(client.catch_up(&index), 200 + 2 + 2, "the rest, and the two clusters that have changed");
}

#[test]
fn time_and_unrelated_commits_change_no_row() {
    let (mut world, mut index, _) = rolling_fleet(r#"{"waves": [{"take": 1, "soak": "1h"}, {}]}"#);
    world.report(&updating_cluster(&index), "main/web", Sync::Applied, Health::Healthy);
    world.settle();
    update(&mut index, &mut world);
    assert_eq!(index.select(&Filter::default()).total().holds, BTreeMap::from([(HoldKind::Wave, 99)]));
    let version = index.version();
    world.wait(600_000);
    world.commit();
    world.settle();
    world.changes.recheck = true;
    assert_eq!((update(&mut index, &mut world), index.version()), (0, version));
}

#[test]
fn equal_errors_are_folded_and_a_stale_token_resyncs() {
    let (mut world, mut index, mut client) = rolling_fleet(r#"{"waves": [{"maxConcurrent": 1}]}"#);
    for (cluster, sync) in [("site-1", Sync::Failed), ("site-2", Sync::Failed), ("site-3", Sync::Waiting)] {
        world.report(cluster, "main/db", sync, Health::Degraded);
        world.settle();
        update(&mut index, &mut world);
    }
    let errors = index.select(&Filter::default()).errors().0;
    let errors: Vec<_> = errors.iter().map(|error| (error.clusters, &*error.message)).collect();
    assert_eq!(errors, [(2, "<cluster> is Failed"), (1, "site-3 is Waiting")]);
    index.journal.shrink_to(0);
    assert_eq!(
        client.receive(&index, 10),
        (10, Progress { resync: true, synced: false, version: None, has_more: true })
    );
}
