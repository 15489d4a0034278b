//! Written-out months in which a cluster's own history decides what goes back and what stays out.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use tests_sim::guarantees::command::Verb;
use tests_sim::guarantees::event::Event;
use tests_sim::guarantees::git::{App, Env, Image, Labels, Quality, REMOTE_STORE, Scope};
use tests_sim::guarantees::setup::{DAY_MILLIS, Layout, Setup};
use tests_sim::team::{Action, Edit, Month, Place, Play};

const GOOD: Action = release(Quality::Good);
const ABORT: Action = steer(Verb::Abort);

const fn release(quality: Quality) -> Action {
    Action::Commit(Edit::Release(App::Web, Place::Manifest, quality))
}

const fn steer(verb: Verb) -> Action {
    Action::Steer(App::Web, Env::Prod, verb)
}

fn plain() -> Setup {
    Setup { web: Layout::Plain, ..Setup::default() }
}

/// The events of a month that keeps the guarantees, until the team began to tidy up.
fn play(setup: Setup, actions: &[Action]) -> Vec<Event> {
    let end = [Action::Settle, Action::BackUp];
    let played = Month { setup, actions: [actions, &end].concat() }.play();
    assert_eq!(played.breaches, []);
    let end = played.records.iter().rposition(|record| record.event == Event::BackedUp).unwrap();
    played.records.into_iter().take(end).map(|record| record.event).collect()
}

/// The commits of the manifests that a cluster ran, in order.
fn manifests(setup: Setup, actions: &[Action], cluster: &str) -> Vec<usize> {
    manifests_in(&play(setup, actions), cluster)
}

fn manifests_in(events: &[Event], cluster: &str) -> Vec<usize> {
    let mut commits = Vec::from_iter(events.iter().filter_map(|event| match event {
        Event::Deployed(name, workload) if *name == cluster => Some(workload.revision.manifest.commit),
        _ => None,
    }));
    commits.dedup();
    commits
}

#[test]
fn a_rollback_leaves_clusters_alone_that_the_failure_never_reached() {
    let setup = Setup { approves_rest: true, rolls_back: true, ..plain() };
    let actions = [GOOD, Action::Settle, release(Quality::Bad), Action::Settle];
    assert_eq!(manifests(setup, &actions, "dev"), [0, 1, 2, 1]);
    assert_eq!(manifests(setup, &actions, "store1"), [0, 1]);
}

#[test]
fn a_pin_names_the_commit_of_a_cluster_that_stays_behind_it() {
    let actions = [GOOD, Action::Settle, release(Quality::Bad), Action::Settle, steer(Verb::RollBack(None))];
    let events = play(Setup { approves_rest: true, ..plain() }, &actions);
    let views = events.iter().rev().find_map(|event| if let Event::Viewed(views) = event { Some(views) } else { None });
    let message = |cluster| &views.unwrap().deployments.iter().find(|row| row.cluster == cluster).unwrap().message;
    assert!(message("store2").contains("this cluster has its content of commit c000"), "{}", message("store2"));
    assert!(message("dev").contains("to commit c001") && !message("dev").contains("its content"), "{}", message("dev"));
}

#[test]
fn a_rollback_spares_the_site_that_its_target_cut_off() {
    let setup = Setup { reverts_at_site: true, ..plain() };
    let cuts_off = release(Quality::CutsOff);
    let actions = [cuts_off, Action::Settle, GOOD, Action::Settle, steer(Verb::RollBack(None)), Action::Settle];
    assert_eq!(manifests(setup, &actions, "store2"), [0, 1, 2, 1]);
    assert_eq!(manifests(setup, &actions, REMOTE_STORE), [0, 1, 0, 2, 0]);
}

#[test]
fn an_aborted_release_stays_out_until_a_retry_or_an_approved_fix() {
    let setup = Setup { has_assets: true, ..plain() };
    let other_image = Edit::UpdateImage(Image::Default, Quality::Good);
    let edits = [other_image, Edit::SetAllAtOnce(true), Edit::SplitOrMerge(false), Edit::Rename, Edit::RenameFolder];
    for edit in edits.into_iter().take(tests_sweep::sample_or_whole(1, edits.len())) {
        let actions = [GOOD, ABORT, Action::Commit(edit), Action::Ship];
        assert_eq!(manifests(setup, &actions, "store2"), [0], "{edit:?}");
        let then = |next: &[Action]| manifests(setup, &[&actions[..], next, &[Action::Ship]].concat(), "store2");
        assert_eq!(then(&[steer(Verb::Retry(None))]), [0, 1], "{edit:?}");
        assert_eq!(then(&[GOOD]), [0], "{edit:?}");
        assert!(matches!(then(&[GOOD, steer(Verb::APPROVE)])[..], [0, 3 | 4]), "{edit:?}");
    }
}

#[test]
fn a_cluster_that_stops_observing_gets_no_aborted_release() {
    let actions = [Action::JoinObserving("store4"), Action::Settle, GOOD, ABORT, Action::StopObserving("store4")];
    assert_eq!(manifests(plain(), &actions, "store4"), [0]);
}

#[test]
fn a_rollback_crosses_a_split_and_a_renamed_folder() {
    let setup = Setup { has_assets: true, ..plain() };
    let back = steer(Verb::RollBack(None));
    let split = [Action::Commit(Edit::SplitOrMerge(true)), Action::Ship, back];
    assert_eq!(manifests(setup, &split, "store2"), [0, 1, 0]);
    let renamed = [Action::Commit(Edit::RenameFolder), GOOD, Action::Ship, back];
    assert_eq!(manifests(setup, &renamed, "store2"), [0, 2, 0]);
}

#[test]
fn a_commit_that_is_reverted_before_a_window_reaches_no_store() {
    for wait in (0..DAY_MILLIS / 1_000).step_by(60) {
        let actions = [Action::WaitSecs(wait), GOOD, Action::WaitSecs(25), Action::Revert, Action::Ship];
        assert_eq!(manifests(Setup { has_windows: true, ..plain() }, &actions, REMOTE_STORE), [0]);
    }
}

#[test]
fn no_store_starves_however_often_the_team_commits() {
    const DAYS: u64 = 12;
    let teams = [(Layout::Plain, 1), (Layout::Plain, 3), (Layout::Stages, 1), (Layout::Stages, 3)];
    for (web, per_day) in teams.into_iter().take(tests_sweep::sample_or_whole(1, teams.len())) {
        let setup = Setup { web, has_windows: true, ..Setup::default() };
        let actions: Vec<Action> =
            (0..DAYS * per_day).flat_map(|_| [GOOD, Action::WaitSecs(DAY_MILLIS / 1_000 / per_day - 12)]).collect();
        let events = play(setup, &actions);
        for store in ["store1", "store2", REMOTE_STORE] {
            let commits = manifests_in(&events, store);
            let gap = commits.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap() as u64;
            assert!(commits.len() > 3 && gap <= 4 * per_day, "{web:?}, {per_day} a day, {store}: {commits:?}");
        }
    }
}

#[test]
fn an_added_approval_gates_the_waves_that_have_not_begun() {
    let actions = [GOOD, Action::Commit(Edit::AddApproval), Action::Settle];
    assert_eq!(manifests(plain(), &actions, "store1"), [0, 1]);
    assert_eq!(manifests(plain(), &actions, "store2"), [0]);
}

#[test]
fn a_failing_canary_that_loses_its_label_has_tried_nothing() {
    let relabel = Action::Commit(Edit::ToggleCanary("store1"));
    let actions = [release(Quality::BadInStores), Action::WaitSecs(40), relabel];
    assert_eq!(manifests(Setup::default(), &actions, "store1"), [0, 1]);
    assert_eq!(manifests(Setup::default(), &actions, "store2"), [0]);
}

#[test]
fn a_new_store_gets_what_its_peers_run_after_a_rollback_across_a_split() {
    let setup = Setup { has_assets: true, has_store_ids: true, ..plain() };
    let open = Action::Commit(Edit::AddCluster("store4", Labels::STORE));
    let actions = [Action::Commit(Edit::SplitOrMerge(true)), Action::Ship, steer(Verb::RollBack(None)), open];
    assert_eq!(manifests(setup, &actions, "store4"), [0]);
}

#[test]
fn a_rollback_after_an_automatic_one_goes_further_back_only_to_a_named_commit() {
    let setup = Setup { approves_rest: true, rolls_back: true, ..plain() };
    let actions = |to| [GOOD, Action::Settle, release(Quality::Bad), Action::Settle, steer(Verb::RollBack(to))];
    assert_eq!(manifests(setup, &actions(None), "store1"), [0, 1]);
    assert_eq!(manifests(setup, &actions(Some(2)), "store1"), [0, 1, 0]);
}

const OPEN_STORE: Action = Action::Commit(Edit::AddCluster("store4", Labels::STORE));

#[test]
fn a_new_store_waits_while_its_peers_are_held_after_a_restore() {
    let before = [GOOD, Action::Ship, release(Quality::Bad), Action::Settle];
    let actions = [&before[..], &[Action::BackUp, Action::Restore, Action::ResumeHub, OPEN_STORE]].concat();
    assert_eq!(manifests(Setup { has_store_ids: true, ..Setup::default() }, &actions, "store4"), [0; 0]);
}

#[test]
fn a_new_store_gets_the_target_of_a_rollback_that_has_restored_none_of_its_peers() {
    let offline = ["store1", "store2", REMOTE_STORE].map(Action::Disconnect);
    let rollback = [&[GOOD, Action::Ship], &offline[..], &[steer(Verb::RollBack(None)), Action::Settle]].concat();
    for then in [Action::Settle, steer(Verb::Unpin)] {
        for has_store_ids in [false, true] {
            let actions = [&rollback[..], &[then, OPEN_STORE]].concat();
            assert_eq!(manifests(Setup { has_store_ids, ..Setup::default() }, &actions, "store4"), [0], "{then:?}");
        }
    }
}

#[test]
fn an_approved_commit_that_is_reverted_in_a_freeze_reaches_no_store() {
    let setup = Setup { approves_canary: true, ..Setup::default() };
    let frozen = [Action::Freeze(Scope::Env(Env::Prod)), GOOD, Action::Settle, steer(Verb::APPROVE)];
    let actions = [&frozen[..], &[Action::Revert, Action::Unfreeze, Action::Ship]].concat();
    assert_eq!(manifests(setup, &actions, "store1"), [0]);
}
