//! Tests of pre-pulls, from the scheduler's checks to their effect on the rollout.

use hub_core::prepull::{PrepullScheduler, Task};
use hub_core::sync::rebalance::may_redirect;
use hub_delivery::{Cache, Library};
use proto_model::prepull::{Cause, Problem, Progress};

use crate::hub::*;

const CANARY: &str = r#"{"take": 1, "soak": "1m"}"#;
const ONE_BY_ONE: &str = r#"{"prepull": true, "maxConcurrent": 1}"#;

struct Pulling {
    hub: Hub,
    scheduler: PrepullScheduler,
    now_millis: u64,
    new: Pair,
    /// What the spokes answer. The others have nothing to pull.
    sites: BTreeMap<&'static str, Progress>,
}

fn progress(pulled: u32, cause: Option<Cause>) -> Progress {
    Progress { pulled, total: 1, problem: cause.map(|cause| Problem::new(cause, "web:2", "test")), note: String::new() }
}

impl Pulling {
    fn start(waves: &str, offline: &str, slow: &[&'static str]) -> Self {
        let (mut hub, _) = Hub::running(&format!(r#"{{"waves": [{waves}], "offline": "{offline}"}}"#));
        let new = hub.release("c2", 3);
        let sites = slow.iter().map(|name| (*name, progress(0, None))).collect();
        Self { hub, scheduler: PrepullScheduler::default(), now_millis: 0, new, sites }
    }

    /// A rollout whose canary, `a`, has passed.
    fn new(stores: &str) -> Self {
        Self::with_offline(stores, "skip")
    }

    fn with_offline(stores: &str, offline: &str) -> Self {
        let mut this = Self::start(&format!("{CANARY}, {stores}"), offline, &["b", "c"]);
        assert_eq!(this.poll(1), (0, 0), "untested content is not pulled");
        this.report_healthy();
        assert_eq!(["a", "b"].map(|name| may_redirect(&this.hub.fleet, name)), [false, true]);
        this.hub.advance(1);
        this
    }

    /// Lets minutes pass, and returns the numbers of pulls and cleanups that were requested.
    fn poll(&mut self, minutes: u64) -> (usize, usize) {
        let (mut pulls, mut cleanups) = (0, 0);
        for _ in 0..minutes {
            self.now_millis += MINUTE;
            let hub = &mut self.hub;
            let library = Library { bodies: &hub.store, cache: &Cache::default() };
            for check in self.scheduler.due(&hub.fleet, library, hub.queue.inputs(), self.now_millis) {
                let is_pull = matches!(check.task, Task::Pull { .. });
                pulls += usize::from(is_pull);
                cleanups += usize::from(check.task == Task::Clean);
                let answer = self.sites.get(&*check.cluster).filter(|_| is_pull).cloned().unwrap_or_default();
                self.scheduler.finish(&hub.fleet, &check, Ok(answer), self.now_millis);
            }
            self.scheduler.take_commands().into_iter().for_each(|command| hub.queue.push(command));
            hub.run();
            hub.advance(1);
        }
        (pulls, cleanups)
    }

    fn updated(&self) -> String {
        self.hub.clusters_with(self.new).join(" ")
    }

    fn report_healthy(&mut self) {
        for cluster in self.hub.clusters_with(self.new) {
            self.hub.report_healthy(&cluster, self.new);
        }
    }

    fn set_minute(&mut self, minute: u64) {
        self.hub.queue.update_inputs(&self.hub.fleet, Connectivity::default(), Arc::default(), Some(minute));
        self.hub.advance(0);
    }

    fn has_finished(&self) -> bool {
        self.hub.fleet.delivery().rules.applications.iter().next().unwrap().releases.last().unwrap().has_finished(0)
    }
}

#[test]
fn images_are_pulled_before_the_window_and_checked_again_in_it() {
    let mut pulling = Pulling::new(r#"{"prepull": true, "windows": [{"schedule": "0 2 * * *", "duration": "1h"}]}"#);
    pulling.set_minute(24 * 60);
    assert_eq!(pulling.poll(30), (60, 0));
    pulling.sites.values_mut().for_each(|answer| *answer = progress(1, None));
    assert_eq!(pulling.poll(1), (2, 0));
    assert_eq!(pulling.poll(5), (0, 2), "it cleans up, and asks no more");

    // The kubelet has collected the image.
    pulling.sites.insert("b", progress(0, None));
    pulling.set_minute(26 * 60);
    assert_eq!(pulling.updated(), "a");
    assert_eq!((pulling.poll(2), &*pulling.updated()), ((3, 1), "a c"));
}

#[test]
fn new_leader_cleans_up_after_the_former_one() {
    let mut pulling = Pulling::new(r#"{"prepull": true, "approval": "required"}"#);
    pulling.sites.values_mut().for_each(|answer| *answer = progress(1, None));
    assert_eq!(pulling.poll(1), (2, 0));
    pulling.scheduler = PrepullScheduler::default();
    assert_eq!(pulling.poll(5), (0, 2));
}

#[test]
fn wave_can_pull_only_after_its_approval() {
    for (waits, early_pulls) in [(false, 2), (true, 0)] {
        let stores = format!(r#"{{"prepull": true, "prepullAfterApproval": {waits}, "approval": "required"}}"#);
        let mut pulling = Pulling::new(&stores);
        assert_eq!(pulling.poll(1), (early_pulls, 0));
        pulling.hub.act(RolloutAction::Approve { commit: None, wave: None }).unwrap();
        assert_eq!((pulling.poll(1), &*pulling.updated()), ((2, 0), "a"));
    }
}

#[test]
fn slow_site_takes_no_slot_never_fails_and_catches_up() {
    for (offline, goes_on) in [("skip", true), ("wait", false)] {
        let mut pulling = Pulling::with_offline(ONE_BY_ONE, offline);
        pulling.sites.insert("c", progress(1, None));
        pulling.poll(1);
        pulling.report_healthy();
        pulling.poll(10);
        assert_eq!((&*pulling.updated(), pulling.has_finished()), ("a c", false));
        pulling.poll(10);
        assert_eq!((&*pulling.updated(), pulling.has_finished()), ("a c", goes_on), "{offline}");
        pulling.sites.insert("b", progress(1, None));
        assert_eq!((pulling.poll(3), &*pulling.updated()), ((1, 1), "a b c"));
        assert!(pulling.hub.bundle("web").pull_progress.is_empty());
    }
}

#[test]
fn wave_waits_while_most_sites_cannot_pull_and_a_fix_replaces_it() {
    let mut pulling = Pulling::new(ONE_BY_ONE);
    for cause in [Cause::NotFound, Cause::BackOff] {
        pulling.sites.values_mut().for_each(|answer| *answer = progress(0, Some(cause)));
        pulling.poll(20);
    }
    assert_eq!((&*pulling.updated(), pulling.has_finished()), ("a", false));
    let stored = pulling.hub.bundle("web").pull_progress.values().map(|(_, progress)| progress);
    assert_eq!(Vec::from_iter(stored), [&progress(0, Some(Cause::NotFound)); 2]);

    pulling.new = pulling.hub.release("c3", 4);
    pulling.report_healthy();
    pulling.sites.values_mut().for_each(|answer| *answer = progress(1, None));
    pulling.hub.advance(1);
    pulling.poll(1);
    assert_eq!(pulling.updated(), "a b");
}

#[test]
fn older_spoke_is_updated_without_a_pull() {
    let mut pulling = Pulling::new(ONE_BY_ONE);
    pulling.hub.queue_rules("c", 0);
    pulling.hub.run();
    assert_eq!((pulling.poll(2), &*pulling.updated()), ((2, 0), "a c"));
}

#[test]
fn canary_that_cannot_pull_gets_a_stand_in_and_stays_replaced() {
    let mut pulling = Pulling::start(r#"{"take": 1, "prepull": true, "soak": "1h"}, {}"#, "skip", &["a"]);
    pulling.poll(20);
    pulling.report_healthy();
    pulling.poll(40);
    assert_eq!(pulling.updated(), "b");
    pulling.poll(25);
    assert_eq!(pulling.updated(), "a b c");
}

#[test]
fn canaries_that_were_all_late_go_on_pulling() {
    let mut pulling = Pulling::start(r#"{"take": 1, "prepull": true, "soak": "1h"}, {}"#, "skip", &["a", "b", "c"]);
    pulling.poll(90);
    assert_eq!(pulling.updated(), "");
    pulling.sites.insert("b", progress(1, None));
    pulling.poll(3);
    assert_eq!(pulling.updated(), "b");
}
