//! Tests of the holds on clusters that wait in a rollout.

use hub_core::state::command::RolloutAction;

use super::*;

const WAVES: &str = r#"{"waves": [{"name": "canary", "take": 1, "soak": "10m"},
    {"name": "rest", "approval": "required", "maxConcurrent": 1}]}"#;
const LAST: &str = "site-2";

impl Fixture {
    /// Three clusters in which `main/web` has worked, and whose first one has been given the next release.
    fn rolling() -> Self {
        let mut fixture = Self::with_clusters(3);
        fixture.world.report_all_healthy(WEB);
        fixture.world.settle();
        fixture.release(Some(WAVES));
        fixture
    }

    fn steer(&mut self, action: RolloutAction) {
        self.act(OperatorAction::Rollout { bundle: WEB.into(), goal: None, action });
    }

    fn wait(&mut self, minutes: u64) {
        for _ in 0..3 * minutes {
            self.world.wait(20_000);
            self.world.settle();
        }
    }

    fn last_hold(&self) -> Hold {
        self.cluster(LAST).bundles[0].hold.as_deref().unwrap().clone()
    }

    #[track_caller]
    fn expect(&self, kind: HoldKind, words: &str) {
        let hold = self.last_hold();
        assert!(hold.kind == kind && hold.message.contains(words), "{hold:?}");
    }
}

#[test]
fn hold_follows_the_release_through_its_waves() {
    let mut fixture = Fixture::rolling();
    fixture.expect(HoldKind::Wave, r#"waiting for wave "rest"; wave "canary" is running"#);
    let hold = fixture.last_hold();
    assert_eq!((hold.wave, hold.blocking_wave), (Some("rest".into()), Some("canary".into())));
    fixture.see(Sync::Applied, Health::Healthy, None);
    fixture.expect(HoldKind::Wave, r#"waiting for wave "rest"; wave "canary" is soaking for another 10m"#);
    fixture.wait(11);
    fixture.expect(HoldKind::Approval, r#"wave "rest" is waiting for approval: `drover rollout approve main/web"#);
    fixture.steer(RolloutAction::Approve { commit: None, wave: None });
    fixture.expect(HoldKind::Slot, "waiting for a free slot: the wave updates 1 at a time (maxConcurrent)");
    assert_eq!(fixture.last_hold().slots, Some(1));
    fixture.steer(RolloutAction::Pause);
    let paused = "the rollout was paused by ann: an audit; continue it with `drover rollout resume main/web`";
    fixture.expect(HoldKind::Paused, paused);
    fixture.world.connect(LAST, false);
    fixture.expect(HoldKind::Offline, "the spoke is not connected");
}

#[test]
fn failure_holds_later_waves_with_its_cause() {
    let mut fixture = Fixture::rolling();
    fixture.see(Sync::Failed, Health::Degraded, Some("no such field"));
    fixture.expect(HoldKind::Failed, "no such field");
    fixture.expect(HoldKind::Failed, "push a fix or run `drover rollback main/web`");
    assert_eq!(fixture.last_hold().blocking_wave, Some("canary".into()));
}

#[test]
fn failing_cluster_counts_down_to_the_stop() {
    let mut fixture = Fixture::rolling();
    fixture.see(Sync::Applied, Health::Degraded, Some("it crashes"));
    let failing = fixture.bundle().failing.unwrap();
    assert_eq!((failing.outlook.action, &*failing.cause), (FailureAction::Stop, "it crashes"));
    assert!(failing.outlook.remaining_millis(0).is_some());
    fixture.expect(HoldKind::Wave, "the rollout is waiting for site-0, where main/web is in doubt");
}

#[test]
fn release_that_keeps_relapsing_fails_at_its_deadline() {
    let mut fixture = Fixture::rolling();
    for _ in 0..4 {
        fixture.see(Sync::Applied, Health::Healthy, None);
        fixture.wait(1);
        fixture.expect(HoldKind::Wave, "");
        fixture.see(Sync::Applied, Health::Degraded, Some("it crashes"));
        fixture.wait(4);
    }
    fixture.expect(HoldKind::Failed, "it crashes");
}

#[test]
fn abort_holds_a_commit_that_does_not_revert() {
    let mut fixture = Fixture::rolling();
    fixture.steer(RolloutAction::Abort);
    fixture.expect(HoldKind::Aborted, "the rollout was aborted by ann: an audit");
    assert_eq!(fixture.last_hold().by.as_deref(), Some("ann"));
    fixture.release(Some(WAVES));
    fixture.expect(HoldKind::Aborted, "the newest one does not revert it");
    assert!(fixture.last_hold().message.command().starts_with("drover rollout approve main/web --commit"));
}

#[test]
fn pause_and_skip_show_before_the_wave_begins() {
    let mut fixture = Fixture::rolling();
    fixture.steer(RolloutAction::Pause);
    fixture.expect(HoldKind::Paused, "paused by ann");
    fixture.steer(RolloutAction::Skip { cluster: LAST.into() });
    fixture.expect(HoldKind::Skipped, "`drover rollout retry main/web --cluster site-2` includes it again");
}

#[test]
fn rollback_pins_the_stage() {
    let mut fixture = Fixture::rolling();
    fixture.steer(RolloutAction::RollBack { to: None });
    fixture.expect(HoldKind::Pinned, &format!("pinned to commit {} by ann: an audit", fixture.first_commit));
}

#[test]
fn dependent_names_its_dependency() {
    let mut fixture = Fixture::with_clusters(3);
    fixture.world.edit("main/db", 1, false, Some(WAVES));
    fixture.release(None);
    fixture.expect(HoldKind::Dependency, "waiting for bundle main/db to be updated first (dependsOn)");
    assert_eq!(fixture.last_hold().bundle.as_deref(), Some("main/db"));
}
