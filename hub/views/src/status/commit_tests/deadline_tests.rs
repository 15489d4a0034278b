//! Tests that flapping and crashing clusters fail in time, and that slow ones do not fail early.

use super::*;

impl Hub {
    /// The canary has just been assigned commit 2. The deadline is 15 minutes.
    fn updating(soak: &str, policy: &str) -> Self {
        let mut hub = Self::new();
        hub.waves(&format!(r#", "soak": "{soak}""#), "", policy).commit(2, "two");
        hub
    }

    fn unready(&mut self) -> &mut Self {
        self.report("a", WEB, Sync::Applied, Health::Progressing)
    }

    pub(super) fn crash(&mut self, installed: bool) -> &mut Self {
        self.report_with("a", WEB, (Sync::Applied, Health::Degraded), |report| {
            report.installed = installed;
            report.problems[0].is_crashing_update = true;
        })
    }

    fn has_failed(&self) -> bool {
        !self.fleet.bundles()[WEB].rollout.as_ref().unwrap().failed.is_empty()
    }
}

#[test]
fn flapping_cluster_fails_at_its_deadline() {
    let mut hub = Hub::updating("5m", "");
    for _ in 0..7 {
        assert!(!hub.healthy("a").advance(1).unready().advance(1).has_failed());
    }
    assert!(hub.advance(1).has_failed());
}

#[test]
fn cluster_that_is_mostly_healthy_but_never_completes_its_soak_fails_too() {
    let mut hub = Hub::updating("5m", "");
    for _ in 0..3 {
        assert!(!hub.healthy("a").advance(4).unready().has_failed());
    }
    assert!(hub.healthy("a").advance(4).unready().has_failed());
}

#[test]
fn brief_relapse_late_in_a_long_soak_is_tolerated() {
    let mut hub = Hub::updating("1h", "");
    assert!(!hub.healthy("a").advance(30).unready().healthy("a").has_failed());
    assert!(!hub.advance(30).offline(&["a"]).advance(10).offline(&[]).has_failed());
    assert_eq!(hub.advance(60).settle().status(2).state, Succeeded);

    let mut hub = Hub::updating("1h", "");
    assert!(hub.healthy("a").advance(30).unready().advance(1).has_failed());
}

#[test]
fn crashing_update_fails_after_the_grace_period_even_if_it_flaps() {
    let mut hub = Hub::updating("5m", "");
    assert!(!hub.crash(true).advance(1).healthy("a").crash(true).has_failed());
    assert!(hub.advance(1).has_failed());
    assert!(hub.status(2).message.contains("bad image (a)"));
    // A retry asks for the whole deadline.
    assert!(!hub.act(RolloutAction::Retry { cluster: None }).advance(14).has_failed());

    let mut hub = Hub::updating("5m", r#", "crashGrace": "10m""#);
    assert!(!hub.crash(true).advance(9).has_failed());
    assert!(hub.advance(1).has_failed());
}

#[test]
fn first_installation_may_crash_until_the_deadline() {
    let mut hub = Hub::empty();
    assert!(!hub.waves("", "", "").commit(1, "one").crash(false).advance(7).has_failed());
    assert!(!hub.commit(2, "two").crash(false).advance(14).has_failed());
    assert!(hub.advance(1).has_failed());
}

#[test]
fn other_troubles_have_until_the_deadline() {
    let scenarios: [Scenario; 3] = [
        |hub| hub.unready(),
        |hub| hub.report("a", WEB, Sync::Applied, Health::Degraded),
        |hub| hub.crash(true).unready(),
    ];
    for scenario in scenarios {
        let mut hub = Hub::updating("5m", "");
        assert!(!scenario(&mut hub).advance(14).has_failed());
        assert_eq!(hub.healthy("a").advance(5).settle().status(2).state, Succeeded);
    }
}

#[test]
fn running_rollout_gets_the_new_rules_with_the_upgrade() {
    let mut hub = Hub::new();
    hub.waves(SOAK, "", "").commit(2, "two").crash(true).advance(5);
    assert!(!hub.upgrade_from(include_bytes!("snapshots/level-8-crashing")).has_failed());
    assert!(hub.crash(true).advance(2).has_failed());
}

#[test]
fn timers_wait_while_the_log_is_behind() {
    let mut hub = Hub::updating("5m", "");
    // The leader is too busy to write this command, and any report behind it, for longer than the deadline.
    hub.queue.push(Command::Rendered { renderings: <_>::default() });
    for _ in 0..20 {
        let _ = hub.queue.poll_timers(&hub.fleet, hub.unix_millis, hub.mono_millis);
        hub.mono_millis += 60_000;
    }
    assert!(!hub.advance(0).advance(14).has_failed());
    assert!(hub.advance(1).has_failed());
}
