//! Plays generated months, and checks them against the guarantees.
#![allow(clippy::print_stdout, reason = "the sweep prints its counts and histories")]
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::{BTreeMap, BTreeSet};

use tests_sim::guarantees::command::Verb;
use tests_sim::guarantees::event::Event;
use tests_sim::guarantees::git::{App, Env, Quality};
use tests_sim::guarantees::setup::{Dependency, Layout, Setup};
use tests_sim::team::{Action, Edit, Month, Place, Play, Played, report, shrink};

fn env_number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

fn print_shrunk(seed: u64, rule: &str) {
    let month = shrink(Month::generate(seed), |month| month.play().breaches.iter().any(|breach| breach.rule == rule));
    let played = month.play();
    for breach in played.breaches.iter().filter(|breach| breach.rule == rule) {
        println!("\nseed {seed}: {}", report(&month, &played.records, breach));
    }
}

/// `DROVER_SIM_FIRST` and `DROVER_SIM_SEEDS` choose the seeds, or `DROVER_SIM_SEED` a single one. `DROVER_SIM_SHRINK`
/// is the number of histories to print for each broken rule.
#[test]
fn generated_months_keep_the_guarantees() {
    let only = env_number("DROVER_SIM_SEED");
    let first = only.or(env_number("DROVER_SIM_FIRST")).unwrap_or(0);
    let default_count = tests_sweep::sample_or_whole(2, tests_sweep::quick_or_full(20, 60));
    let count = only.map(|_| 1).or(env_number("DROVER_SIM_SEEDS")).unwrap_or(default_count);
    let mut by_rule: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
    for seed in first..first + count {
        let month = Month::generate(seed);
        // Later breaches often follow from the first.
        if let Some(breach) = month.play().breaches.first() {
            println!("seed {seed}: {}: {}", breach.rule, breach.message);
            println!(
                "add this line to tests/sim/tests/saved-months.jsonl:\n{}",
                serde_json::to_string(&month).unwrap()
            );
            by_rule.entry(breach.rule).or_default().push(seed);
        }
    }
    for (rule, seeds) in &by_rule {
        seeds
            .iter()
            .zip(0..env_number("DROVER_SIM_SHRINK").unwrap_or(1))
            .for_each(|(seed, _)| print_shrunk(*seed, rule));
    }
    assert!(by_rule.is_empty(), "a guarantee is violated; set DROVER_SIM_SEED to replay one seed");
}

#[test]
fn an_unchecked_store_waits_alone_and_skips_the_release_that_was_never_checked() {
    let release = Action::Commit(Edit::Release(App::Web, Place::Manifest, Quality::Good));
    let setup = Setup { web: Layout::Plain, has_late_values: true, ..Setup::default() };
    let actions = vec![Action::DelayLateChecks("store2"), release, Action::Ship, release, Action::Ship];
    let played = Month { setup, actions }.play();
    assert_eq!(played.breaches, []);
    let events = || played.records.iter().map(|record| &record.event);
    for (store, commits) in [("store2", &[0, 2][..]), ("store3", &[0, 1, 2])] {
        let deployed = events().filter_map(|event| match event {
            Event::Deployed(cluster, workload) if *cluster == store => Some(workload.revision.manifest.commit),
            _ => None,
        });
        assert_eq!(Vec::from_iter(deployed), commits, "{store}");
    }
    for text in ["has not checked this cluster's late values", "late values are checked for 4 of 5 clusters"] {
        let shows =
            |event: &Event| matches!(event, Event::Viewed(views) if views.messages().any(|line| line.contains(text)));
        assert!(events().any(shows), "{text}");
    }
}

#[test]
fn an_unchecked_store_does_not_hold_its_stage() {
    let release = Action::Commit(Edit::Release(App::Web, Place::Manifest, Quality::Good));
    let setup = Setup { has_late_values: true, ..Setup::default() };
    let actions = vec![Action::DelayLateChecks("store2"), release, Action::Ship, release, Action::Ship];
    let played = Month { setup, actions }.play();
    assert_eq!(played.breaches, []);
    let commits = |store| Vec::from_iter(deployments(&played, store).into_iter().map(|(commit, _)| commit));
    assert_eq!((commits("store3").first(), commits("store2").last()), (Some(&1), Some(&2)));
}

#[test]
fn a_fix_of_the_dependent_alone_needs_no_command() {
    for (layout, rolls_back) in [(Layout::Plain, true), (Layout::Plain, false), (Layout::Stages, true)] {
        let dependency = Some(Dependency::UntilInstalled);
        let setup = Setup { web: layout, db: Some(layout), dependency, rolls_back, ..Setup::default() };
        let actions = vec![Action::Commit(Edit::ReleaseBoth(Quality::Bad, Quality::Good)), Action::Settle];
        let played = Month { setup, actions }.play();
        assert_eq!(played.breaches, [], "{setup:?}");
        assert!(played.records.iter().all(|record| !matches!(record.event, Event::Answered(_))), "{setup:?}");
    }
}

#[test]
fn a_release_that_breaks_a_dependent_stays_in_the_lab_when_that_is_renamed() {
    let release = Action::Commit(Edit::Release(App::Db, Place::Manifest, Quality::BreaksWeb));
    let dependency = Some(Dependency::UntilCurrent);
    let setup = Setup { web: Layout::Plain, db: Some(Layout::Plain), dependency, ..Setup::default() };
    let played = Month { setup, actions: vec![release, Action::Commit(Edit::Rename), Action::Settle] }.play();
    assert_eq!(played.breaches, []);
    let reached = played.records.iter().filter_map(|record| match &record.event {
        Event::Deployed(cluster, workload) if workload.revision.manifest.commit == 1 => Some(*cluster),
        _ => None,
    });
    assert_eq!(BTreeSet::from_iter(reached), ["dev", "stg"].into());
}

#[test]
fn an_approval_does_not_ship_a_release_that_has_begun_to_crash_in_the_canary() {
    let release = Action::Commit(Edit::Release(App::Web, Place::Manifest, Quality::Good));
    let setup = Setup { web: Layout::Plain, approves_rest: true, rolls_back: true, ..Setup::default() };
    let approve = Action::Steer(App::Web, Env::Prod, Verb::APPROVE);
    let actions = vec![release, Action::Settle, Action::CrashWorkload("store1"), approve, Action::Settle];
    let played = Month { setup, actions }.play();
    assert_eq!(played.breaches, []);
    let deployed = played.records.iter().filter_map(|record| match &record.event {
        Event::Deployed(store @ ("store1" | "store2"), workload) => Some((*store, workload.revision.manifest.commit)),
        _ => None,
    });
    // The canary is rolled back, and the other store gets the release only after the team's retry.
    let expected = [("store1", 1), ("store1", 0), ("store1", 1), ("store2", 1)];
    assert_eq!(Vec::from_iter(deployed.skip_while(|(_, commit)| *commit == 0)), expected);
}

/// The commits that a store got, each with the number of commands that others than the person on call had given.
fn deployments(played: &Played, store: &str) -> Vec<(usize, usize)> {
    let (mut by_others, mut found) = (0, Vec::new());
    for record in &played.records {
        match &record.event {
            Event::Pushed(_) => by_others = 0,
            Event::Answered(exchange) => by_others += usize::from(exchange.operator != 0),
            Event::Deployed(cluster, workload) if *cluster == store && workload.revision.manifest.commit > 0 => {
                found.push((workload.revision.manifest.commit, by_others));
            }
            _ => {}
        }
    }
    found
}

/// Each command follows an approval by the same person. Generated months try other orders.
#[test]
fn no_commands_of_one_operator_pass_a_count_of_two() {
    let release = Action::Commit(Edit::Release(App::Web, Place::Manifest, Quality::Good));
    let steer = |verb| Action::Steer(App::Web, Env::Prod, verb);
    let detours = [
        [Verb::Approve { commit: Some(0), wave: None }, Verb::Approve { commit: None, wave: Some(1) }],
        [Verb::Approve { commit: None, wave: Some(2) }, Verb::Approve { commit: Some(0), wave: Some(1) }],
        [Verb::Hotfix(0), Verb::ExpediteThroughFreeze],
        [Verb::Expedite, Verb::Resume],
        [Verb::Skip("store1"), Verb::Retry(Some("store1"))],
        [Verb::Pause, Verb::Resume],
        [Verb::Abort, Verb::Retry(None)],
        [Verb::RollBack(Some(0)), Verb::Unpin],
        [Verb::RollBack(None), Verb::Supersede],
    ];
    for web in [Layout::Stages, Layout::Plain] {
        let mut actions = vec![release, Action::Settle];
        for verb in detours.concat() {
            actions.extend([steer(Verb::APPROVE), steer(verb), Action::Settle]);
        }
        let setup = Setup { web, approves_canary: true, needs_two_people: true, ..Setup::default() };
        let played = Month { setup, actions }.play();
        assert_eq!(played.breaches, []);
        for store in ["store1", "store2"] {
            // The team finishes the release in the end.
            let deployed = deployments(&played, store);
            assert!(
                !deployed.is_empty() && deployed.iter().all(|(_, by_others)| *by_others > 0),
                "{web:?} {deployed:?}"
            );
        }
    }
}

#[test]
fn an_approval_of_an_earlier_commit_does_not_count() {
    let release = Action::Commit(Edit::Release(App::Web, Place::Manifest, Quality::Good));
    let colleague = Action::ColleagueApproves(App::Web, Env::Prod);
    let approve = Action::Steer(App::Web, Env::Prod, Verb::APPROVE);
    let actions = vec![release, Action::Settle, colleague, release, Action::Settle, approve, Action::Settle, colleague];
    let setup = Setup { web: Layout::Plain, approves_canary: true, needs_two_people: true, ..Setup::default() };
    let played = Month { setup, actions }.play();
    assert_eq!(played.breaches, []);
    assert_eq!(deployments(&played, "store1"), [(2, 1)]);
}

#[test]
fn a_running_rollout_stops_while_its_policy_is_forbidden() {
    let release = Action::Commit(Edit::Release(App::Web, Place::Manifest, Quality::Good));
    let expedite = Action::Steer(App::Web, Env::Prod, Verb::Expedite);
    let actions = vec![
        release,
        Action::ForbidPolicies(true),
        Action::Settle,
        expedite,
        Action::Settle,
        Action::ForbidPolicies(false),
    ];
    let played = Month { setup: Setup { web: Layout::Plain, ..Setup::default() }, actions }.play();
    assert_eq!(played.breaches, []);
    let held = played
        .records
        .iter()
        .map(|record| &record.event)
        .take_while(|event| **event != Event::PoliciesForbidden(false));
    let shows = |event: &Event| matches!(event, Event::Viewed(views) if views.messages().any(|line| line.contains("may.rollouts")));
    assert!(held.into_iter().any(shows));
    assert_eq!(deployments(&played, "store2").len(), 1);
}

#[test]
fn a_month_plays_the_same_way_twice() {
    assert_eq!(Month::generate(1).play(), Month::generate(1).play());
}

#[test]
fn shrinking_keeps_only_the_actions_that_matter() {
    let mut month = Month::generate(1);
    let needed = [Action::WaitSecs(1_000), Action::WaitSecs(2_000)];
    month.actions.insert(2, needed[0]);
    month.actions.push(needed[1]);
    assert_eq!(shrink(month, |month| needed.iter().all(|action| month.actions.contains(action))).actions, needed);
}
