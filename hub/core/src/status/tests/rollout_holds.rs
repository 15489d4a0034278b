//! What clusters that wait for their turn in a rollout say.

use super::*;
use crate::state::command::Bits;
use crate::state::rollout::{Place, Rollout, Said, State, Step};

const POLICY: &str = r#"{"waves": [{"name": "canary", "selector": {"matchLabels": {"canary": "true"}}, "soak": "10m"},
    {"name": "regions", "groupBy": "region", "approval": "required", "maxConcurrent": 1, "windows": "cluster"}]}"#;

fn place(wave: u32) -> Place {
    Place { wave, group: String::new() }
}

impl Desk {
    /// The words of a cluster off its goal, with a rollout that somebody brought somewhere.
    fn waits(&mut self, change: impl FnOnce(&mut Rollout)) -> String {
        let mut bundle = (*self.fleet.bundles["main/web"]).clone();
        let mut rollout = Rollout::new(1, Digest::default(), Digest::default(), serde_json::from_str(POLICY).unwrap());
        change(&mut rollout);
        bundle.rollout = Some(Arc::new(rollout));
        self.fleet.bundles.insert("main/web".into(), Arc::new(bundle));
        self.hold()
    }
}

#[test]
fn whoever_waits_for_its_turn_says_what_for() {
    let mut desk = Desk::new();
    desk.see("v1", Sync::Applied, Health::Healthy, None);
    desk.publish("c2", Some("v2"));
    let enter = |wave| move |rollout: &mut Rollout| rollout.take(&Step::Enter(place(wave), Bits::default()), 0);
    assert_eq!(desk.waits(enter(0)), "wave ? its turn comes with regions; canary is under way");
    let data = |desk: &Desk| desk.bundle().hold.map(|hold| (hold.wave, hold.behind, hold.slots)).unwrap();
    assert_eq!(data(&desk), (Some("regions".into()), Some("canary".into()), None));
    let soaking = |rollout: &mut Rollout| {
        rollout.take(&Step::Enter(place(0), Bits([7].into())), 0);
        rollout.give(&[7].into(), 0);
        rollout.hear(7, true, 0);
    };
    assert_eq!(desk.waits(soaking), "wave ? its turn comes with regions; canary soaks for another 10m");
    let word = "approval ? regions waits for somebody's word: `drover rollout approve main/web`";
    assert_eq!(desk.waits(enter(1)), word);
    let taken = |rollout: &mut Rollout| {
        enter(1)(rollout);
        rollout.approved.insert(1, Said::default());
        rollout.give(&[7].into(), 0);
    };
    assert_eq!(desk.waits(taken), "slot ? it waits for a slot: 1 at a time, and as many are under way");
    assert_eq!(data(&desk), (Some("regions".into()), None, Some(1)));
    let by = || Said { who: "ann".into(), why: "it hurts".into() };
    let paused = |rollout: &mut Rollout| rollout.state = State::Paused(by());
    assert_eq!(desk.waits(paused), "paused ? the rollout was paused by ann: it hurts");
    let failed = desk.waits(|rollout| rollout.state = State::Failed(place(0)));
    assert!(
        failed.starts_with("failed ? too many clusters failed in canary; `drover rollout resume main/web`"),
        "{failed}"
    );
    assert_eq!(data(&desk), (Some("regions".into()), Some("canary".into()), None));
    // What is wrong with the cluster itself comes first.
    desk.connect(false);
    assert!(desk.waits(enter(1)).starts_with("offline 7000 "), "{}", desk.hold());
}
