//! Tests which clusters a hint compares, and which attributes it may name.

use std::ops::Range;

use hub_core::access::Scope;
use hub_core::state::StoredProfile;
use proto_model::ansible::Backend;
use proto_model::profile::Profile;

use super::*;
use crate::status::cluster::RollUp;

pub(super) const WEB: &str = "main/web";
pub(super) const ARCH: &str = "facts.drover.dev/arch";

pub(super) fn cluster(number: u32, mut labels: BTreeMap<String, String>) -> ClusterRow {
    let facts = labels.remove_entry(ARCH).into_iter().collect();
    ClusterRow {
        name: format!("site-{number}").into(),
        labels,
        profile: Some(Arc::new(StoredProfile { reported: Profile { facts, variables: None }, at_unix_millis: 0 })),
        connection: ConnectionState::Connected,
        assessment: RollUp::default().assess(ConnectionState::Connected, None),
        hold: None,
        suspended: false,
        spoke_version: String::new(),
        backend: Backend::Kubernetes,
        last_seen_unix_millis: 0,
    }
}

pub(super) fn deploy(index: &mut StatusIndex, bundle: &str, clusters: impl IntoIterator<Item = u32>, row: &Deployment) {
    let table = &mut index.bundles.entry(bundle.into()).or_default().table;
    for number in clusters {
        table.set(number, Some(row.clone()));
    }
}

pub(super) fn healthy(commit: &str) -> Deployment {
    Deployment {
        sync: Sync::Applied,
        health: Health::Healthy,
        commit: Some(commit.into()),
        is_up_to_date: true,
        drifted: false,
        suspended: false,
        hold: None,
        problem: None,
        objects: 1,
        changed_unix_millis: 0,
        suspension: None,
        connection: ConnectionState::Connected,
        fields: None,
    }
}

pub(super) fn failing(error: &str) -> Deployment {
    let problem =
        Problem { message: error.into(), reason: None, fields: None, fails_release: false, folded: error.into() };
    Deployment { health: Health::Degraded, problem: Some(Arc::new(problem)), ..healthy("new") }
}

fn outdated(row: Deployment) -> Deployment {
    Deployment { is_up_to_date: false, ..row }
}

/// The hint of the most frequent error.
pub(super) fn hint<'a>(index: &'a StatusIndex, filter: &Filter) -> Option<Hint<'a>> {
    index.hint_search(filter).find(&index.select(filter).errors().0[0])
}

fn text(index: &StatusIndex, filter: &Filter) -> String {
    hint(index, filter).map(|hint| hint.to_string()).unwrap_or_default()
}

/// 100 clusters. The even ones are in Europe.
fn fleet(arm: Range<u32>, crashing: Range<u32>) -> StatusIndex {
    let mut index = StatusIndex::default();
    for number in 0..100 {
        let arch = if arm.contains(&number) { "arm64" } else { "amd64" };
        let region = if number.is_multiple_of(2) { "eu" } else { "us" };
        let row = cluster(number, [(ARCH.into(), arch.into()), ("region".into(), region.into())].into());
        index.clusters.set(number, Some(row), &mut Batch::default());
    }
    deploy(&mut index, WEB, 0..100, &healthy("new"));
    deploy(&mut index, WEB, crashing, &failing("crash"));
    index
}

/// Each area is a source and a selector.
fn scoped(areas: &[(&str, Option<&str>)]) -> Filter {
    let areas =
        areas.iter().map(|&(source, text)| (Some(vec![source.to_owned()]), text.map(|text| text.parse().unwrap())));
    Filter { scope: Some(areas.collect::<Scope>()), ..Filter::default() }
}

#[test]
fn needs_three_failures_and_a_difference() {
    let all = Filter::default();
    assert_eq!(text(&fleet(0..3, 0..3), &all), "3 of 3 with arch=arm64 fail, 0 of 97 others");
    assert_eq!(text(&fleet(0..2, 0..2), &all), "");
    assert_eq!(text(&fleet(0..50, 0..3), &all), "", "a likely coincidence");
    assert_eq!(text(&fleet(0..90, 0..100), &all), "", "all fail");
}

#[test]
fn compares_only_failing_and_healthy_clusters_of_one_revision() {
    let all = Filter::default();
    let mut index = fleet(0..20, 0..10);
    deploy(&mut index, WEB, [10], &failing("another error"));
    deploy(&mut index, WEB, [11], &Deployment { health: Health::Progressing, ..failing("crash") });
    deploy(&mut index, WEB, 12..50, &outdated(healthy("old")));
    deploy(&mut index, WEB, [49], &outdated(Deployment { commit: Some("old".into()), ..failing("crash") }));
    deploy(&mut index, WEB, 90..100, &healthy("joined later"));
    let offline = ClusterRow { connection: ConnectionState::Offline, ..index.clusters.rows.get(0).unwrap().clone() };
    index.clusters.set(0, Some(offline), &mut Batch::default());
    assert_eq!(text(&index, &all), "9 of 9 with arch=arm64 fail, 0 of 50 others; 8 more are waiting");

    // A newer commit is queued for all of them.
    deploy(&mut index, WEB, 0..12, &outdated(failing("crash")));
    deploy(&mut index, WEB, 50..100, &outdated(healthy("new")));
    assert_eq!(text(&index, &all), "11 of 11 with arch=arm64 fail, 0 of 50 others; 8 more are waiting");
}

#[test]
fn selectors_and_scopes_narrow_the_counts_and_states_do_not() {
    let mut index = fleet(0..12, 0..10);
    // A scope with a selector covers only bundles that the state has.
    index.inputs.fleet = rolling_fleet(r#"{"waves": [{}]}"#).0.fleet;
    deploy(&mut index, WEB, 10..12, &outdated(healthy("old")));
    let unhealthy = Filter { unhealthy: true, ..Filter::default() };
    assert_eq!(text(&index, &unhealthy), "10 of 10 with arch=arm64 fail, 0 of 88 others; 2 more are waiting");
    let selected = Filter { selector: "region=eu".parse().unwrap(), ..Filter::default() };
    for filter in [selected, scoped(&[("main", Some("region=eu")), ("team", None)])] {
        assert_eq!(text(&index, &filter), "5 of 5 with arch=arm64 fail, 0 of 44 others; 1 more is waiting");
    }
}

#[test]
fn names_another_bundle_only_within_the_scope() {
    let mut index = fleet(0..0, 0..10);
    deploy(&mut index, "team/mesh", 0..100, &healthy("old"));
    deploy(&mut index, "team/mesh", 0..10, &healthy("0123456789abcdef"));
    let only_web = Filter { bundles: [WEB.into()].into(), ..Filter::default() };
    for filter in [only_web, scoped(&[("main", None), ("team", None)])] {
        assert_eq!(text(&index, &filter), "10 of 10 with team/mesh at 01234567 fail, 0 of 90 others");
    }
    assert_eq!(text(&index, &scoped(&[("main", None)])), "");
    let partly = scoped(&[("main", None), ("team", Some("region=eu"))]);
    assert_eq!(text(&index, &partly), "");

    // The waiting clusters are those in which the other bundle is hidden.
    deploy(&mut index, WEB, (1..100).step_by(2), &outdated(healthy("old")));
    assert_eq!(text(&index, &partly), "5 of 5 with team/mesh at 01234567 fail, 0 of 45 others");
}

#[test]
fn updating_clusters_fail_only_after_their_deadline() {
    let (mut world, mut index, _) = rolling_fleet(r#"{"deadline": "1m", "waves": [{"maxConcurrent": 100}]}"#);
    for (_, row) in cluster_rows(&index) {
        let is_slow = row.labels.get("region").is_some_and(|region| region == "us");
        world.report(&row.name, WEB, Sync::Applied, if is_slow { Health::Progressing } else { Health::Healthy });
    }
    world.settle();
    update(&mut index, &mut world);
    assert_eq!(hint(&index, &Filter::default()), None);
    for _ in 0..10 {
        world.wait(20_000);
        world.settle();
    }
    update(&mut index, &mut world);
    assert_eq!(hint(&index, &Filter::default()).unwrap().attribute, Attribute::Label { key: "region", value: "us" });
}
