//! Tests of the holds on clusters that wait in a rollout.

use hub_core::state::rollout::{Attribution, Rollout, State, Step};
use hub_core::state::stored_text;
use hub_desired::goal::Bits;
use hub_desired::waves::WaveGroup;

use super::*;

const POLICY: &str = r#"{"waves": [{"name": "canary", "selector": {"matchLabels": {"canary": "true"}}, "soak": "10m"},
    {"name": "regions", "groupBy": "region", "approval": "required", "maxConcurrent": 1}]}"#;

fn place(wave: u32) -> WaveGroup {
    WaveGroup { wave, group: String::new() }
}

impl Fixture {
    /// The hold on the off-goal cluster, after `change` has set up the rollout.
    fn rollout_hold(&mut self, change: impl FnOnce(&mut Rollout)) -> String {
        let mut bundle = (*self.fleet.bundles()["main/web"]).clone();
        let mut rollout = Rollout::new(1, Digest::default(), Digest::default(), serde_json::from_str(POLICY).unwrap());
        change(&mut rollout);
        bundle.rollout = Some(Arc::new(rollout));
        self.fleet.edit_for_test().bundles.insert("main/web".into(), Arc::new(bundle));
        self.hold()
    }
}

#[test]
fn hold_names_the_reason_for_waiting() {
    let mut fixture = Fixture::new();
    fixture.see("v1", Sync::Applied, Health::Healthy, None);
    fixture.publish("c2", Some("v2"));
    let enter = |wave| move |rollout: &mut Rollout| rollout.apply_step(&Step::Enter(place(wave), Bits::default()), 0);
    assert_eq!(fixture.rollout_hold(enter(0)), "wave ? waiting for wave \"regions\"; wave \"canary\" is running");
    let data = |fixture: &Fixture| {
        fixture.bundle().hold.as_deref().cloned().map(|hold| (hold.wave, hold.blocking_wave, hold.slots)).unwrap()
    };
    assert_eq!(data(&fixture), (Some("regions".into()), Some("canary".into()), None));
    let soaking = |rollout: &mut Rollout| {
        rollout.apply_step(&Step::Enter(place(0), Bits([7].into())), 0);
        rollout.record_assigned(&[7].into(), 0);
        rollout.record_health(7, true, 0);
    };
    assert_eq!(
        fixture.rollout_hold(soaking),
        "wave ? waiting for wave \"regions\"; wave \"canary\" is soaking for another 10m"
    );
    let approval = "approval ? wave \"regions\" is waiting for approval: `drover rollout approve main/web`";
    assert_eq!(fixture.rollout_hold(enter(1)), approval);
    let taken = |rollout: &mut Rollout| {
        enter(1)(rollout);
        rollout.approved.insert(1, Attribution::default());
        rollout.record_assigned(&[7].into(), 0);
    };
    assert_eq!(
        fixture.rollout_hold(taken),
        "slot ? waiting for a free slot: the wave updates 1 at a time (maxConcurrent)"
    );
    assert_eq!(data(&fixture), (Some("regions".into()), None, Some(1)));
    let by = || Attribution { actor: "ann".into(), reason: "it hurts".into() };
    let paused = |rollout: &mut Rollout| rollout.state = State::Paused(by());
    assert_eq!(
        fixture.rollout_hold(paused),
        "paused ? the rollout was paused by ann: it hurts; continue it with `drover rollout resume main/web`"
    );
    let failed = fixture.rollout_hold(|rollout| rollout.state = State::Failed(place(0)));
    assert!(
        failed.starts_with(
            "failed ? too many clusters failed in wave \"canary\"; push a fix or run `drover rollback main/web`"
        ),
        "{failed}"
    );
    assert_eq!(data(&fixture), (Some("regions".into()), Some("canary".into()), None));
    // A problem with the cluster itself takes precedence.
    fixture.connect(false);
    assert!(fixture.rollout_hold(enter(1)).starts_with("offline 7000 "), "{}", fixture.hold());
}

#[test]
fn blocked_release_shows_a_readable_reason() {
    let mut fixture = Fixture::new();
    fixture.publish("c2", Some("v2"));
    let stored = Attribution { actor: stored_text::HUB.into(), reason: stored_text::REPEATS_FAILED_CONTENT.into() };
    let block = |rollout: &mut Rollout| rollout.state = State::Aborted(stored.clone());
    let next = "push a fix or run `drover rollout retry main/web`";
    let prefix = "aborted ? the rollout was aborted by drover-hub: Git still asks for a release that failed";
    assert_eq!(fixture.rollout_hold(block), format!("{prefix}, was aborted or was rolled back earlier; {next}"));

    fixture.rollout_hold(|rollout| rollout.failed = Bits([0].into()));
    let mut bundle = (*fixture.fleet.bundles()["main/web"]).clone();
    let record = fixture.fleet.rollout_record(&bundle, bundle.rollout.as_ref().unwrap(), 1);
    bundle.edit_for_test().history.push_back(record);
    fixture.fleet.edit_for_test().bundles.insert("main/web".into(), Arc::new(bundle));
    assert_eq!(fixture.rollout_hold(block), format!("{prefix} on a; {next}"));
    let shown = rollouts(&fixture.fleet, &fixture, &[]).remove(0).rollout;
    assert!(matches!(&shown.state, State::Aborted(by) if by.reason.ends_with("failed on a")), "{shown:?}");
}
