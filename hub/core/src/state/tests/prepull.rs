//! Tests of pre-pulls, from the scheduler's checks to their effect on the rollout.

use hub_desired::goal::Pair;
use proto_model::prepull::{APPLY_RULES, Cause, Problem, Progress};

use super::rollout::RolloutFixture;
use crate::prepull::{PrepullScheduler, Task};
use crate::state::command::RolloutAction;
use crate::state::rollout::State;

const WAVES: &str = r#""waves": [{"take": 1}, {"prepull": true, "maxConcurrent": 1}]"#;

/// A rollout that has updated its canary.
struct Pulling {
    fixture: RolloutFixture,
    scheduler: PrepullScheduler,
    now_millis: u64,
    new: Pair,
    /// The two other clusters, and their answers.
    sites: Vec<(String, Progress)>,
}

fn progress(pulled: u32, cause: Option<Cause>) -> Progress {
    Progress { pulled, total: 1, problem: cause.map(|cause| Problem::new(cause, "web:2", "test")), note: String::new() }
}

impl Pulling {
    fn new(policy: &str) -> Self {
        let (mut fixture, old) = RolloutFixture::new(&format!("{{{policy}}}"));
        for name in ["a", "b", "c"] {
            fixture.hub.fleet.edit_for_test().clusters.get_mut(name).unwrap().apply_rules = Some(APPLY_RULES);
        }
        let new = fixture.publish("c2", 3);
        let sites = fixture.clusters_with(old).into_iter().map(|name| (name.to_owned(), progress(0, None))).collect();
        let mut this = Self { fixture, scheduler: PrepullScheduler::default(), now_millis: 0, new, sites };
        assert_eq!(this.poll(1), (0, 0), "untested content is not pulled");
        this.report_healthy();
        this
    }

    /// Lets minutes pass, and returns the numbers of pulls and cleanups that were requested.
    fn poll(&mut self, minutes: u64) -> (usize, usize) {
        let (mut pulls, mut cleanups) = (0, 0);
        for _ in 0..minutes {
            self.now_millis += 60_000;
            let hub = &mut self.fixture.hub;
            for check in self.scheduler.due(&hub.fleet, hub.queue.inputs(), self.now_millis) {
                let is_pull = matches!(check.task, Task::Pull { .. });
                pulls += usize::from(is_pull);
                cleanups += usize::from(check.task == Task::Clean);
                let site = self.sites.iter().find(|(name, _)| is_pull && *name == check.cluster);
                let answer = site.map(|(_, answer)| answer.clone()).unwrap_or_default();
                self.scheduler.finish(&hub.fleet, &check, Ok(answer), self.now_millis);
            }
            for command in self.scheduler.take_commands() {
                hub.queue.push(command);
            }
            self.fixture.advance(1);
        }
        (pulls, cleanups)
    }

    fn updated(&self) -> Vec<String> {
        self.fixture.clusters_with(self.new).into_iter().map(str::to_owned).collect()
    }

    fn report_healthy(&mut self) {
        for cluster in self.updated() {
            self.fixture.report_healthy(&cluster, self.new);
        }
    }

    fn set_minute(&mut self, minute: u64) {
        let hub = &mut self.fixture.hub;
        hub.queue.update_inputs(&hub.fleet, Default::default(), Default::default(), Some(minute));
        self.fixture.advance(0);
    }
}

#[test]
fn images_are_pulled_before_the_window_and_checked_again_in_it() {
    let mut pulling = Pulling::new(
        r#""waves": [{"take": 1}, {"prepull": true, "windows": [{"schedule": "0 2 * * *", "duration": "1h"}]}]"#,
    );
    pulling.set_minute(24 * 60);
    assert_eq!(pulling.poll(30), (60, 0));
    (pulling.sites[0].1, pulling.sites[1].1) = (progress(1, None), progress(1, None));
    assert_eq!(pulling.poll(1), (2, 0));
    pulling.scheduler = PrepullScheduler::default();
    assert_eq!(pulling.poll(5), (0, 2), "a new leader cleans up, and asks no more");

    // The kubelet has collected the image.
    pulling.sites[0].1 = progress(0, None);
    pulling.set_minute(26 * 60);
    assert_eq!(pulling.updated().len(), 1);
    assert_eq!(pulling.poll(2), (3, 1));
    assert!(pulling.updated().len() == 2 && pulling.updated().contains(&pulling.sites[1].0));
}

#[test]
fn wave_can_pull_only_after_its_approval() {
    for (waits, early_pulls) in [(false, 2), (true, 0)] {
        let stores = format!(r#"{{"prepull": true, "prepullAfterApproval": {waits}, "approval": "required"}}"#);
        let mut pulling = Pulling::new(&format!(r#""waves": [{{"take": 1}}, {stores}]"#));
        assert_eq!(pulling.poll(1), (early_pulls, 0));
        pulling.fixture.act(RolloutAction::Approve { wave: 1 }).unwrap();
        assert_eq!((pulling.poll(1), pulling.updated().len()), ((2, 0), 1));
    }
}

#[test]
fn slow_site_takes_no_slot_never_fails_and_catches_up() {
    for (offline, state) in [("skip", State::Done), ("wait", State::Running)] {
        let mut pulling = Pulling::new(&format!(r#"{WAVES}, "offline": "{offline}""#));
        pulling.sites[1].1 = progress(1, None);
        pulling.poll(1);
        pulling.report_healthy();
        pulling.poll(10);
        assert_eq!((pulling.updated().len(), pulling.fixture.rollout().state), (2, State::Running));
        pulling.poll(10);
        let rollout = pulling.fixture.rollout();
        assert_eq!((pulling.updated().len(), rollout.state, rollout.failed.is_empty()), (2, state, true));
        pulling.sites[0].1 = progress(1, None);
        assert_eq!(pulling.poll(3), (1, 1));
        assert!(pulling.updated().len() == 3 && pulling.fixture.rollout().prepulls.is_empty());
    }
}

#[test]
fn wave_waits_while_most_sites_cannot_pull_and_a_fix_replaces_it() {
    let mut pulling = Pulling::new(WAVES);
    for cause in [Cause::NotFound, Cause::BackOff] {
        pulling.sites.iter_mut().for_each(|(_, answer)| *answer = progress(0, Some(cause)));
        pulling.poll(20);
    }
    let rollout = pulling.fixture.rollout();
    assert_eq!((pulling.updated().len(), rollout.state), (1, State::Running));
    assert_eq!(Vec::from_iter(rollout.prepulls.progress.values()), [&progress(0, Some(Cause::NotFound)); 2]);
    let fix = pulling.fixture.publish("c3", 4);
    assert_eq!((pulling.fixture.clusters_with(fix).len(), pulling.poll(3)), (1, (0, 2)));
}

#[test]
fn older_spoke_is_updated_without_a_pull() {
    let mut pulling = Pulling::new(WAVES);
    pulling.fixture.hub.fleet.edit_for_test().clusters.get_mut(&pulling.sites[1].0).unwrap().apply_rules = None;
    assert_eq!(pulling.poll(2), (2, 0));
    assert!(pulling.updated().contains(&pulling.sites[1].0));
}

#[test]
fn canary_that_cannot_pull_gets_a_stand_in_and_stays_replaced() {
    let (mut fixture, _) = RolloutFixture::new(r#"{"waves": [{"take": 1, "prepull": true, "soak": "1h"}, {}]}"#);
    for name in ["a", "b", "c"] {
        fixture.hub.fleet.edit_for_test().clusters.get_mut(name).unwrap().apply_rules = Some(APPLY_RULES);
    }
    let new = fixture.publish("c2", 3);
    let canary = fixture.hub.fleet.names()[&fixture.rollout().members.0.min().unwrap()].clone();
    let sites = vec![(canary.clone(), progress(0, None))];
    let mut pulling = Pulling { fixture, scheduler: PrepullScheduler::default(), now_millis: 0, new, sites };
    pulling.poll(20);
    pulling.report_healthy();
    pulling.poll(40);
    assert!(pulling.updated().len() == 1 && pulling.updated() != [canary], "{:?}", pulling.updated());
    pulling.poll(25);
    assert!(pulling.updated().len() > 1);
}
