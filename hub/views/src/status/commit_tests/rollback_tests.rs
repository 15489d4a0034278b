//! Tests that rollbacks restore content and variables, and that the views say what each cluster has.

use super::*;

impl Hub {
    /// Commit 1 has completed a rollout of `one/1.0`.
    fn with_tag() -> Self {
        let mut hub = Self::new();
        hub.on_failure("pause").commit(1, "one/1.0").settle();
        hub
    }

    fn target(&self, text: &str) -> Result<Digest, String> {
        self.fleet.find_rollback_target(&self.fleet.bundles()[WEB], text)
    }

    fn roll_back_to(&mut self, commit: u8) -> &mut Self {
        self.act(RolloutAction::RollBack { to: self.target(&id(commit)[..8]).unwrap() })
    }

    #[track_caller]
    fn assert_runs(&self, contents: [&str; 3]) {
        let assigned = [0, 1, 2].map(|cluster| self.fleet.assigned(&self.fleet.bundles()[WEB], cluster));
        assert_eq!(assigned, contents.map(|content| (!content.is_empty()).then(|| pair(content))), "{contents:?}");
    }

    /// The first digit of each cluster's commit.
    fn commits(&self) -> String {
        let views = clusters(&self.fleet, &self.replica, &[], &[]).into_iter().flat_map(|cluster| cluster.bundles);
        views.map(|view| view.deployment.commit.map_or('?', |commit| commit.chars().next().unwrap())).collect()
    }

    #[track_caller]
    pub(super) fn assert_state(&self, state: RolloutState, message: &str) {
        let summary = rollout_summaries(&self.fleet, &self.replica).remove(0);
        assert!(summary.state == state && summary.message.contains(message), "{summary:?}");
    }

    fn suspend(&mut self, cluster: &str) -> &mut Self {
        self.operate(OperatorAction::Suspend { cluster: cluster.into(), bundle: None, duration_millis: 86_400_000 })
    }
}

#[test]
fn rollback_to_a_commit_restores_its_variables_and_repeating_it_changes_nothing() {
    let mut hub = Hub::with_tag();
    hub.commit(2, "one/1.1").settle().commit(3, "one/1.2").settle().commit(4, "one/1.3").settle();
    hub.roll_back_to(2).settle().assert_runs(["one/1.1"; 3]);
    hub.assert_state(RolloutState::RolledBack, "of commit 22222222");
    let before = hub.fleet.bundles()[WEB].clone();
    hub.roll_back().roll_back_to(2).settle();
    assert_eq!((&hub.fleet.bundles()[WEB], &*hub.commits()), (&before, "222"));

    // The next failure returns to what the clusters ran, not to the commit before it.
    hub.act(RolloutAction::Unpin).commit(5, "one/1.4").degrade("a");
    hub.roll_back().settle().roll_back().settle().assert_runs(["one/1.1"; 3]);

    hub.act(RolloutAction::Unpin).commit(6, "two/2.0").settle().commit(7, "three/2.1").settle();
    hub.commit(8, "four/2.2").settle().roll_back_to(6).settle().assert_runs(["two/2.0"; 3]);
    for (commit, content) in [(1, "one/1.0"), (7, "three/2.1"), (3, "one/1.2"), (8, "four/2.2")] {
        hub.roll_back_to(commit).settle().assert_runs([content; 3]);
        assert_eq!(hub.commits(), commit.to_string().repeat(3));
    }
    assert_eq!(Fleet::decode(&hub.fleet.encode()).unwrap(), hub.fleet);
}

#[test]
fn retained_variables_are_not_collected_and_lost_ones_are_not_offered() {
    let mut hub = Hub::with_tag();
    hub.commit(2, "one/1.1").settle().commit(3, "two/1.2").settle();
    let used = hub.fleet.bundles()[WEB].assigned().values().copied().collect();
    hub.fleet.edit_for_test().pairs.sweep(&used);
    let (old, bodies) = (pair("one/1.0"), hub.fleet.referenced());
    assert!(bodies.contains(&old.variant) && bodies.contains(&old.variables));
    hub.fleet = hub.fleet.clone().with_lost_bodies(&[old.variables].into());
    assert!(
        hub.target(&id(1)).is_err() && hub.target(&id(2)).is_ok() && !hub.fleet.referenced().contains(&old.variables)
    );
}

#[test]
fn ambiguous_and_untried_targets_are_refused() {
    let mut hub = Hub::with_tag();
    hub.commit(2, "one/1.1").settle().commit(3, "two/2.0").settle().commit(4, "three/3.0").settle();
    let release = hub.fleet.bundles()[WEB].past.revisions().iter().next().unwrap().release.short();
    let refusal = hub.target(&release).unwrap_err();
    assert!(refusal.contains("different variables by the commits 22222222, 11111111"), "{refusal}");
    hub.roll_back().commit(5, "four/4.0").commit(6, "five/5.0");
    for queued in [5, 6] {
        assert!(hub.target(&id(queued)).unwrap_err().contains("has no rollout in the history"));
    }
    hub.roll_back_to(2).settle().assert_runs(["one/1.1"; 3]);
}

#[test]
fn each_cluster_has_the_commit_that_last_changed_it() {
    let mut hub = Hub::with_tag();
    hub.overrides.insert("a", "one/1.9");
    hub.publish(2).settle().publish(3);
    assert_eq!(hub.commits(), "211");
    hub.commit(4, "one/1.1");
    assert_eq!(hub.commits(), "244");
    hub.settle().overrides.clear();
    hub.on_failure("rollback").commit(5, "two/2.0");
    assert_eq!(hub.commits(), "544");
    hub.degrade("a").settle().assert_runs(["one/1.9", "one/1.1", "one/1.1"]);
    assert_eq!(hub.commits(), "244");
    // It outlasts the revisions.
    for round in 0..50 {
        hub.overrides.insert("a", ["one/x", "one/y"][round % 2]);
        hub.commit(6 + u8::from(round % 2 == 1), "one/1.1").settle();
    }
    assert_eq!(hub.commits(), "744");
    assert!(hub.fleet.bundles()[WEB].past.revisions().iter().count() <= crate::limits::RELEASES_KEPT + 1);
}

#[test]
fn rollback_returns_the_bundle_to_a_cluster_that_the_release_removed_it_from() {
    let mut hub = Hub::with_tag();
    hub.overrides.insert("c", "");
    hub.commit(2, "one/1.1").settle();
    let shown = hub_core::state::held_digest(&hub_core::state::held(&hub.fleet, &hub.fleet.bundles()[WEB]));
    hub.operate(OperatorAction::ApproveDeletions { bundle: WEB.into(), shown }).settle();
    hub.assert_runs(["one/1.1", "one/1.1", ""]);
    hub.roll_back().settle().assert_runs(["one/1.0"; 3]);
}

#[test]
fn cluster_that_joined_later_follows_its_peers_or_is_named() {
    for (own, restored) in [("one/1.1", "one/1.0"), ("one/own", "one/own")] {
        let mut hub = Hub::empty();
        hub.overrides.insert("c", "");
        hub.on_failure("pause").commit(1, "one/1.0").settle().commit(2, "one/1.1").settle();
        hub.overrides.insert("c", own);
        hub.publish(3).settle().roll_back().settle().assert_runs(["one/1.0", "one/1.0", restored]);
        match own == restored {
            true => hub.assert_state(RolloutState::Failed, "not rolled back: c (no release to return to at the target"),
            false => hub.assert_state(RolloutState::RolledBack, "rolled back by ann"),
        }
    }
}

#[test]
fn offline_and_suspended_clusters_are_named_until_they_are_restored() {
    let mut hub = Hub::with_tag();
    hub.commit(2, "one/1.1").settle().suspend("a").offline(&["c"]);
    let (bundle, to) = (&hub.fleet.bundles()[WEB], hub.target("").unwrap());
    let check = RollbackCheck { fleet: &hub.fleet, replica: &hub.replica, name: WEB, bundle, covered: None };
    let preview = check.preview(&hub.fleet.rollback_target(bundle, &to).unwrap()).sentence();
    assert_eq!(preview.as_deref(), Some("not rolled back: a (suspended), c (offline)"));
    let own =
        RollbackCheck { covered: Some(&[2].into()), ..check }.preview(&hub.fleet.rollback_target(bundle, &to).unwrap());
    assert_eq!(own.sentence().as_deref(), Some("not rolled back: c (offline)"));

    hub.roll_back().assert_state(RolloutState::RollingBack, "a (suspended), c (offline), b (updating)");
    hub.settle().assert_state(RolloutState::RollingBack, "not rolled back: a (suspended), c (offline)");
    hub.operate(OperatorAction::Resume { cluster: "a".into(), bundle: None }).settle();
    hub.offline(&[]).assert_state(RolloutState::RollingBack, "not rolled back: c (updating)");
    hub.settle().assert_state(RolloutState::RolledBack, "rolled back by ann");
}

#[test]
fn rollback_that_does_not_become_healthy_has_failed() {
    let mut hub = Hub::with_tag();
    hub.on_failure("rollback").commit(2, "bad").degrade("a").assert_state(RolloutState::RollingBack, "bad image (a)");
    hub.degrade("a").assert_state(RolloutState::Failed, "not rolled back: a (Degraded: bad image)");
    hub.healthy("a").assert_state(RolloutState::RolledBack, "bad image (a); rolled back");
}

#[test]
fn hold_suggests_a_rollback_only_if_there_is_a_release_to_return_to() {
    let advice = |hub: &mut Hub| {
        hub.on_failure("pause").commit(2, "bad").degrade("a");
        let number = hub.fleet.clusters()["b"].number;
        cluster_view::describe_hold(&hub.fleet, &hub.replica, WEB, number).unwrap()
    };
    let (first, later) = (advice(&mut Hub::empty()), advice(&mut Hub::new()));
    assert!(first.contains("push a fix (") && later.contains("push a fix or run `drover rollback"), "{first}\n{later}");
}

#[test]
fn failed_first_release_is_not_called_rolled_back() {
    let mut hub = Hub::empty();
    hub.on_failure("rollback").commit(1, "bad").degrade("a");
    hub.assert_state(
        RolloutState::Failed,
        "bad image (a); wave \"canary\" failed; not rolled back: no cluster has an earlier",
    );
    assert!(hub.fleet.bundles()[WEB].past.rollouts().is_empty() && hub.target("").is_err());
    hub.commit(2, "fix").settle().assert_state(RolloutState::Succeeded, "");
}

#[test]
fn cluster_returns_to_a_first_release_that_was_still_soaking_without_proving_it() {
    let mut hub = Hub::empty();
    hub.waves(SOAK, "", r#", "onFailure": "rollback""#).commit(1, "one").healthy("a");
    hub.commit(2, "bad").degrade("a").settle().assert_runs(["one", "", ""]);
    hub.assert_state(RolloutState::RolledBack, "bad image (a); rolled back");
    assert_eq!(hub.commits(), "1??");
    hub.commit(3, "one").settle().assert_runs(["one", "", ""]);
    hub.advance(10).settle().assert_runs(["one"; 3]);
}

#[test]
fn older_release_is_restored_only_if_its_variables_are_known() {
    let mut hub = Hub::new();
    hub.on_failure("pause").commit(2, "one/1.1").settle().commit(3, "one/1.2").settle().commit(4, "one/1.3").settle();
    let assigned = hub.fleet.bundles()[WEB].assigned().clone();
    hub.upgrade_from(include_bytes!("snapshots/level-8-variables"));
    assert_eq!((hub.fleet.bundles()[WEB].assigned(), &*hub.commits()), (&assigned, "444"));
    assert!(hub.target(&id(2)).unwrap_err().contains("without its variables"));
    assert_eq!(hub.target(&id(3)), hub.target(""));
    hub.roll_back().settle().roll_back().settle().assert_runs(["one/1.2"; 3]);
    assert_eq!(hub.commits(), "333");

    let mut hub = Hub::new();
    hub.on_failure("pause").commit(2, "two").settle().commit(3, "three").settle().commit(4, "four").settle();
    hub.upgrade_from(include_bytes!("snapshots/level-8-releases"))
        .commit(5, "five")
        .settle()
        .roll_back_to(2)
        .settle()
        .assert_runs(["two"; 3]);
    let number = hub.fleet.bundles()[WEB].rollout.as_ref().unwrap().number;
    hub.roll_back_to(2).roll_back();
    assert_eq!((hub.fleet.bundles()[WEB].rollout.as_ref().unwrap().number, &*hub.commits()), (number, "222"));
    hub.roll_back_to(4).settle().assert_runs(["four"; 3]);
}

#[test]
fn pin_of_an_older_release_survives_the_upgrade() {
    let mut hub = Hub::new();
    hub.on_failure("pause").commit(2, "one/1.1").settle().commit(3, "one/1.2").settle().roll_back().settle();
    hub.upgrade_from(include_bytes!("snapshots/level-8-pinned")).roll_back().settle().assert_runs(["one/1.1"; 3]);
    hub.assert_state(RolloutState::RolledBack, "by ann");
    hub.act(RolloutAction::Unpin).commit(4, "one/1.3").degrade("a").roll_back().settle().assert_runs(["one/1.1"; 3]);
}

#[test]
fn commit_behind_a_pin_is_not_called_rolled_back() {
    let mut hub = Hub::with_tag();
    hub.commit(2, "one/1.1").settle().roll_back().settle();
    assert!(hub.status(2).message.starts_with("main/web: rolled back by ann"), "{:?}", hub.status(2));
    let message = hub.commit(3, "one/1.2").status(3).message;
    assert!(message.starts_with("main/web: not deployed") && message.contains("--unpin"), "{message}");
}

#[test]
fn suspended_cluster_that_keeps_the_bad_release_has_a_hold_and_is_not_ready() {
    let mut hub = Hub::with_tag();
    hub.commit(2, "one/1.1").settle().suspend("a").roll_back().settle();
    let view = clusters(&hub.fleet, &hub.replica, &["a".into()], &[]).remove(0).bundles.remove(0);
    assert_eq!(view.hold.as_ref().map(|hold| hold.kind), Some(HoldKind::Suspended));
    hub.assert_state(RolloutState::RollingBack, "a (suspended)");
    assert!(
        hub.status(2).state == Failed && hub.status(2).message.contains("being rolled back"),
        "{:?}",
        hub.status(2)
    );
    hub.operate(OperatorAction::Resume { cluster: "a".into(), bundle: None }).settle();
    hub.assert_state(RolloutState::RolledBack, "");
}

#[test]
fn new_cluster_waits_for_its_wave_if_its_peers_ran_different_variants() {
    for (peer, fallback) in [("one", "one"), ("other", "")] {
        let mut hub = Hub::empty();
        hub.overrides.extend([("b", peer), ("c", "")]);
        hub.on_failure("pause").commit(1, "one").settle().overrides.clear();
        hub.commit(2, "two").assert_runs(["two", peer, fallback]);
        hub.settle().assert_runs(["two"; 3]);
    }
}

#[test]
fn summary_names_the_hold_of_a_healthy_cluster_that_is_behind() {
    let mut hub = Hub::with_tag();
    hub.suspend("a").commit(2, "one/1.1").settle().assert_state(RolloutState::Incomplete, "suspended");
}

#[test]
fn commit_stays_rolled_back_if_a_cluster_joined_before_the_rollback() {
    let rolled_back = || {
        let mut hub = Hub::empty();
        hub.overrides.insert("c", "");
        hub.on_failure("pause").commit(1, "one").settle().commit(2, "two").settle();
        hub.overrides.clear();
        hub.publish(3).settle().roll_back().settle().assert_runs(["one"; 3]);
        hub
    };
    let status = rolled_back().commit(4, "fix").act(RolloutAction::Unpin).settle().status(2);
    assert!(status.state == Failed && status.message.contains("rolled back by ann"), "{status:?}");
    let mut hub = rolled_back();
    let to = hub.target(&id(3)).unwrap();
    hub.act(RolloutAction::RollBack { to }).settle().assert_runs(["two"; 3]);
    assert_eq!(hub.commit(4, "three").act(RolloutAction::Unpin).settle().status(2).state, Succeeded);
}

#[test]
fn revert_after_a_rollback_stays_succeeded_while_the_next_commit_waits() {
    let mut hub = Hub::new();
    hub.on_failure("pause").commit(2, "two").settle().roll_back().settle();
    assert_eq!(hub.commit(3, "one").act(RolloutAction::Unpin).settle().status(3).state, Succeeded);
    hub.waves("", APPROVAL, "").commit(4, "three").settle().assert_runs(["three", "one", "one"]);
    assert_eq!(hub.status(3).state, Succeeded, "{:?}", hub.status(3));
}
