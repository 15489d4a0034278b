//! Tests each path by which a change could reach a frozen cluster.

use hub_core::leader::freezes;
use hub_core::state::command::{Entry, FreezeAction, FreezePhase};
use hub_desired::source::catalog::spec::FreezeSpec;
use hub_desired::source::tree::{File, Mode, Snapshot};

use super::*;

pub(super) fn freeze<'a>(hub: &'a mut Hub, selector: &str) -> &'a mut Hub {
    let spec = Box::new(FreezeSpec { selector: selector.parse().unwrap(), reason: "sale".into(), ..<_>::default() });
    hub.operate(OperatorAction::Freeze(FreezeAction::Start { spec, duration_millis: 7_200_000 }))
}

fn expedite(hub: &mut Hub) -> &mut Hub {
    let goal = hub.fleet.delivery().goal_digest(&hub.fleet.bundles()[WEB]);
    hub.operate(OperatorAction::Freeze(FreezeAction::Expedite { bundle: WEB.into(), goal }))
}

/// Empty content means no assignment.
#[track_caller]
fn assert_assigned(hub: &Hub, contents: [&str; 3]) {
    let name = |found| ["one", "two", "three", "four"].into_iter().find(|one| found == Some(pair(one))).unwrap_or("");
    assert_eq!([0, 1, 2].map(|cluster| name(hub.fleet.assigned(&hub.fleet.bundles()[WEB], cluster))), contents);
}

const SALE: &str = "apiVersion: drover.dev/v1alpha1\nkind: Freeze\nmetadata: {name: sale}\n\
                    spec: {selector: {matchLabels: {name: c}}, reason: busy, until: 2030-01-01T00:00:00Z}\n";

fn snapshot(text: &str) -> Snapshot {
    let file = File { id: "1".into(), mode: Mode::Regular, bytes: Some(text.as_bytes().into()) };
    Snapshot { files: [("drover.yaml".to_owned(), file)].into_iter().collect(), ..Snapshot::default() }
}

fn parse(text: &str, last: Option<&catalog::Catalog>) -> catalog::Parsed {
    catalog::parse(&snapshot(text), "main", last, &mut catalog::Cache::default())
}

fn declare<'a>(hub: &'a mut Hub, text: &str) -> &'a mut Hub {
    let catalog::Parsed { catalog, defects } = parse(text, None);
    assert!(defects.iter().all(|defect| defect.note), "{defects:?}");
    let commands = [freezes::additions(&hub.fleet, catalog.freezes.values()), freezes::removals(&hub.fleet, &catalog)];
    commands.concat().into_iter().fold(hub, Hub::apply)
}

#[test]
fn updates_variables_and_removals_wait_until_the_end() {
    for content in ["two", "one/other-variables", ""] {
        let mut hub = Hub::new();
        hub.overrides.insert("c", content);
        assert_assigned(freeze(&mut hub, "name=c").commit(2, "two").settle(), ["two", "two", "one"]);
        if content.is_empty() && !hub.fleet.bundles()[WEB].deletions.held().is_empty() {
            let shown = hub_core::state::held_digest(&hub_core::state::held(&hub.fleet, &hub.fleet.bundles()[WEB]));
            hub.operate(OperatorAction::ApproveDeletions { bundle: WEB.into(), shown });
        }
        let status = hub.advance(119).status(2);
        assert_assigned(&hub, ["two", "two", "one"]);
        assert!(
            status.state == InProgress && status.message.contains("until 2023-11-15T00:13:20Z: sale"),
            "{status:?}"
        );
        assert_eq!(hub.advance(1).settle().status(2).state, Succeeded);
        assert!(hub.fleet.freezes().is_empty());
    }
}

#[test]
fn move_to_an_excepted_bundle_waits_for_the_frozen_one() {
    let mut hub = Hub::new();
    declare(&mut hub, &SALE.replace("reason", "exceptBundles: [new], reason"));
    hub.bundles = [("main/new", "two")].into();
    assert_assigned(hub.publish(2).settle(), ["", "", "one"]);
    assert_eq!(hub.fleet.bundles()["main/new"].assigned().len(), 2);
    assert_eq!(declare(&mut hub, "").settle().status(2).state, Succeeded);
}

#[test]
fn earlier_waves_keep_getting_commits_and_no_fallback_passes() {
    let mut hub = Hub::new();
    hub.waves("", "", "").offline(&["c"]).commit(2, "two").settle();
    freeze(&mut hub, "name!=a").offline(&[]).commit(3, "three").settle();
    assert_assigned(hub.commit(4, "four").settle().act(RolloutAction::Expedite), ["four", "two", "one"]);
    assert_assigned(hub.advance(120).settle(), ["four"; 3]);
}

#[test]
fn first_installation_waits_for_its_window_or_the_freeze() {
    for window in [WINDOW, ""] {
        let mut hub = Hub::empty();
        hub.overrides.insert("c", "");
        hub.commit(1, "one").settle().overrides.clear();
        if window.is_empty() {
            freeze(&mut hub, "name=c");
        }
        assert_assigned(hub.waves(APPROVAL, window, "").commit(2, "two"), ["one", "one", ""]);
        assert_assigned(hub.advance(240).offline(&[]), ["one"; 3]);
    }
}

#[test]
fn neither_new_labels_nor_edits_thaw_a_cluster() {
    let mut hub = Hub::new();
    let labels = |cluster: &str, name: &str| (cluster.to_owned(), [("name".to_owned(), name.to_owned())].into());
    let declared = [labels("b", "c"), labels("c", "other")].into();
    declare(&mut hub, SALE).apply(Command::Declare { source: "main".into(), declared, undeclared: [].into() });
    assert_assigned(hub.commit(2, "two"), ["two", "one", "one"]);
    for (old, new) in [("busy", "very busy"), ("name: c", "name: typo")] {
        assert_assigned(declare(&mut hub, &SALE.replace(old, new)), ["two", "one", "one"]);
    }
    assert_assigned(declare(&mut hub, SALE), ["two", "one", "two"]);
}

#[test]
fn deadlines_stop_for_offline_clusters_and_restart_afterwards() {
    let mut hub = Hub::new();
    hub.waves("", r#", "maxConcurrent": 1"#, r#", "offline": "fail""#).commit(2, "two").healthy("a");
    assert_assigned(freeze(&mut hub, "name!=a").offline(&["b", "c"]).advance(60), ["two", "two", "one"]);
    let failed = |hub: &Hub| hub.fleet.bundles()[WEB].rollout.as_ref().unwrap().failed.0.len();
    let generation = hub.fleet.clusters()["b"].generation;
    assert_eq!(failed(hub.offline(&[]).advance(60).advance(14)), 0);
    assert_eq!(hub.fleet.clusters()["b"].generation, generation + 1);
    assert_eq!(failed(hub.advance(2)), 1);
}

#[test]
fn outdated_assignment_is_released_only_if_the_planner_cannot_replace_it() {
    for (canary, expected, step) in [(None, "three", 2), (Some(APPROVAL), "two", 1)] {
        let mut hub = Hub::new();
        declare(hub.commit(2, "two"), SALE);
        if let Some(canary) = canary {
            hub.waves(canary, "", "");
        }
        hub.commit(3, "three");
        let commands = freezes::removals(&hub.fleet, &catalog::Catalog::default());
        hub.fleet.apply(&Entry { parent: hub.fleet.revision(), at_unix_millis: 0, commands }).unwrap();
        assert!(hub.fleet.bundles()[WEB].assignments.frozen().parked.contains(2));
        let generation = hub.fleet.clusters()["c"].generation;
        hub.queue.plan_all();
        assert_assigned(hub.advance(0), [expected; 3]);
        assert!(hub.fleet.bundles()[WEB].assignments.frozen().parked.is_empty());
        assert_eq!(hub.fleet.clusters()["c"].generation, generation + step, "a replacement skips a generation");
    }
}

#[test]
fn rollbacks_pass_unless_they_would_update_the_cluster() {
    let mut hub = Hub::new();
    hub.on_failure("rollback").commit(2, "two");
    assert_assigned(freeze(&mut hub, "").degrade("a"), ["one"; 3]);

    let mut hub = Hub::new();
    hub.waves("", "", "").offline(&["c"]).commit(2, "two").settle().commit(3, "three").settle();
    assert_assigned(freeze(&mut hub, "").offline(&[]).roll_back().settle(), ["two", "two", "one"]);
    assert_assigned(hub.advance(120).settle(), ["two"; 3]);
}

#[test]
fn expedite_covers_one_release_and_only_the_current_freezes() {
    let mut hub = Hub::new();
    assert_assigned(expedite(freeze(&mut hub, "name=c").commit(2, "two")).settle(), ["two"; 3]);
    assert_assigned(hub.commit(3, "three").settle(), ["three", "three", "two"]);
    expedite(hub.waves("", "", "").commit(4, "four"));
    assert_assigned(freeze(&mut hub, "name=c").settle(), ["four", "four", "two"]);
    assert_assigned(expedite(&mut hub), ["four"; 3]);
}

#[test]
fn invalid_freeze_is_a_defect_and_keeps_the_last_valid_one() {
    let last = parse(SALE, None).catalog;
    let typos = [
        ("until", "untill"),
        ("00Z", "00"),
        ("Freeze", "Freez"),
        ("reason: busy, ", ""),
        ("reason", "from: 2031-01-01T00:00:00Z, reason"),
        ("reason", "recurring: [{schedule: daily, duration: 1h}], reason"),
        ("sale}\nspec: {selector", "renamed}\nspec: {selecter"),
        ("c}}", "c}"),
    ];
    for (old, new) in typos {
        let parsed = parse(&SALE.replace(old, new), Some(&last));
        assert!(parsed.defects.iter().any(|defect| !defect.note), "{new}");
        // An end that cannot be read may have been meant as an extension.
        let mut kept = last.freezes["sale"].clone();
        if ["untill", "00", "from: 2031-01-01T00:00:00Z, reason"].contains(&new) {
            kept.spec.until = None;
        }
        assert_eq!(parsed.catalog.freezes, [("sale".to_owned(), kept)].into(), "{new}");
    }
    assert!(parse("", Some(&last)).catalog.freezes.is_empty());
    let may = serde_json::from_str("{}").unwrap();
    let team = catalog::parse_within(&snapshot(SALE), "team", Some(&may), None, &mut catalog::Cache::default());
    assert!(team.catalog.freezes.is_empty() && team.defects[0].message.contains("only be declared in the root"));
}

#[test]
fn recurring_periods_join_and_stay_within_the_bounds() {
    let times = "from: 2026-03-01T12:00:00+01:00, until: 2026-03-14T12:00:00Z, \
                 recurring: [{schedule: '0 0 * * 6,0', duration: 24h, timezone: Europe/Berlin}]";
    let parsed = parse(&SALE.replace("until: 2030-01-01T00:00:00Z", times), None);
    let at = |time: &str| proto_model::time::parse_unix_secs(&format!("2026-03-{time}:00:00Z")).unwrap() * 1_000;
    let phase = |time: &str| freezes::phase_at(&parsed.catalog.freezes["sale"].spec, at(time) + 7);
    assert_eq!(phase("01T10"), FreezePhase::Scheduled(at("01T11")));
    assert_eq!(phase("01T23"), FreezePhase::Scheduled(at("06T23")));
    for (start, end) in [("01T11", "01T23"), ("06T23", "08T23"), ("13T23", "14T12")] {
        assert_eq!(
            phase(start),
            FreezePhase::Active { since_unix_millis: at(start), until_unix_millis: Some(at(end)) }
        );
    }
    assert_eq!(phase("14T12"), FreezePhase::Ended);
}
