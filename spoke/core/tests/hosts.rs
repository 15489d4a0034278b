//! Tests the host backend without I/O: the test plays the hub, the disk, the clock and Ansible.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

use std::collections::{BTreeMap, VecDeque};

use proto_model::ansible::{Backend, Playbooks, file};
use proto_model::assign::{Entry, RULES};
use proto_model::delta::{BodyPart, Delta, ToHub, ToSpoke, VariantPart};
use proto_model::live_diff::BundleDiff;
use proto_model::query::{Answer, Query, Question};
use proto_model::revert::RevertPermit;
use proto_model::variant::{Dependency, Drift, Until};
use proto_model::{Assignment, Fence, Object, Permit, Report, Settings, Value, Variables, Variant};
use serde_json::{Value as Json, json};
use spoke_core::ledger::suspension::SuspensionRequest;
use spoke_core::limits;
use spoke_core::port::playbook::{
    Coverage, End, HostOutput, PlaybookOutput, PlaybookRun, Purpose, TaskChange, TaskFailure,
};
use spoke_core::port::{Failure, Marked, Reason};
use spoke_core::{Agent, Effect, Event, Now, ledger};

const WEB: &str = "main/web";
const HOUR: u64 = 3_600_000;

#[derive(Default)]
struct World {
    agent: Agent,
    now: u64,
    wake: Option<u64>,
    records: BTreeMap<String, Vec<u8>>,
    is_disk_broken: bool,
    entries: BTreeMap<String, Entry>,
    variables: Variables,
    revert: Option<Box<RevertPermit>>,
    generation: u64,
    sent: Vec<ToHub>,
    running: Option<PlaybookRun>,
    is_cancelled: bool,
}

impl World {
    fn new() -> Self {
        let mut world = Self::default();
        world.start(Agent::for_hosts("test"));
        world.connect();
        world
    }

    fn start(&mut self, agent: Agent) {
        (self.agent, self.wake, self.running) = (agent, None, None);
        self.step(Event::Lease(true));
    }

    fn restart(&mut self) {
        self.start(Agent::for_hosts("test"));
        self.connect();
    }

    fn connect(&mut self) {
        self.step(Event::Connected);
        let (session_token, addresses) = (b"token".to_vec(), Vec::new());
        let welcome =
            ToSpoke::Welcome { session_token, want_holding: false, want_reports: true, want_recount: false, addresses };
        self.step(Event::Hub(welcome));
    }

    fn step(&mut self, event: Event) {
        let mut events = VecDeque::from([event]);
        while let Some(event) = events.pop_front() {
            for effect in self.agent.step(event, Now { mono_millis: self.now, unix_millis: self.now + HOUR }) {
                events.extend(self.execute(effect));
            }
        }
    }

    fn execute(&mut self, effect: Effect) -> Option<Event> {
        match effect {
            Effect::Load { id } => {
                return Some(Event::LedgerLoaded { id, records: self.records.clone(), cluster_uid: "uid".into() });
            }
            Effect::Store { token, .. } if self.is_disk_broken => {
                let failure = Failure::new(Reason::Server, "I/O error");
                return Some(Event::Stored { token, result: Err(failure) });
            }
            Effect::Store { token, write } => {
                self.records.extend(write.puts);
                self.records.retain(|key, _| !write.deletes.contains(key));
                return Some(Event::Stored { token, result: Ok(()) });
            }
            Effect::Publish { .. } => return Some(Event::Published(Ok(()))),
            Effect::Recover { .. } => return Some(Event::Recovered(Ok(Marked::default()))),
            Effect::RunPlaybook(run) => assert_eq!(self.running.replace(*run), None, "two runs overlap"),
            Effect::Probe { id } => return Some(Event::Probed { id, result: Err("no route".into()) }),
            Effect::CancelPlaybook => self.is_cancelled = true,
            Effect::Send(message) => self.sent.push(message),
            Effect::Wake { at_mono_millis } => self.wake = at_mono_millis,
            Effect::RecordEvent(_) | Effect::SuspensionResponse { .. } | Effect::Watch(_) => {}
            other => panic!("{other:?}"),
        }
        None
    }

    /// Advances the clock by at most `millis`, until a run starts. Returns the time that passed.
    fn advance(&mut self, millis: u64) -> u64 {
        let (start, was_running) = (self.now, self.running.is_some());
        while let Some(at) = self.wake.take_if(|at| *at <= start + millis) {
            assert!(at > self.now, "busy loop");
            self.now = at;
            self.step(Event::Tick);
            if self.running.is_some() && !was_running {
                return at - start;
            }
        }
        self.now = start + millis;
        millis
    }

    fn send_delta(&mut self, set: BTreeMap<String, Entry>, forget: Vec<String>) {
        let base = ledger::root(&self.entries);
        self.entries.extend(set.clone());
        self.entries.retain(|name, _| !forget.contains(name));
        self.generation += 1;
        let fence = Fence { hub_id: "hub".into(), epoch: 1, incarnation: 1, generation: self.generation };
        let root = ledger::root(&self.entries);
        self.step(Event::Hub(ToSpoke::Delta(Delta { fence, fence_mac: Vec::new(), base, root, set, forget })));
    }

    fn assign(&mut self, bundle: &str, settings: &Settings, text: &str) {
        let object = Object::new(&file::manifests("site.yml", false, text.as_bytes()).unwrap()[0]).unwrap();
        let variant = Variant { settings: settings.clone(), objects: vec![object.digest] };
        let (digest, variables) = (variant.digest(), self.variables.clone());
        let permit = Permit { deletions: self.generation, revert: self.revert.clone(), ..Permit::default() };
        let entry = Entry::Run(Assignment { variant: digest, variables, permit, rules: RULES });
        self.send_delta([(bundle.to_owned(), entry)].into(), Vec::new());
        let pack = |bytes: &[u8]| zstd::encode_all(bytes, 1).unwrap().into();
        self.step(Event::Hub(ToSpoke::Variant(VariantPart { digest, base: None, bytes: pack(&variant.encode()) })));
        self.step(Event::Hub(ToSpoke::Body(BodyPart { digest: object.digest, base: None, bytes: pack(&object.body) })));
    }

    fn remove(&mut self, bundles: &[&str], orphan: bool) {
        let entry = |name: &&str| (name.to_string(), Entry::Remove(Permit { orphan, ..Permit::default() }));
        self.send_delta(bundles.iter().map(entry).collect(), Vec::new());
    }

    fn suspend(&mut self, duration_millis: u64) {
        let request =
            SuspensionRequest::Suspend { bundle: None, duration_millis, reason: "x".into(), by: String::new() };
        self.step(Event::SuspensionRequest { id: 1, request });
    }

    /// Ends the run in flight, which must have this purpose.
    #[track_caller]
    fn finish(&mut self, purpose: Purpose, output: PlaybookOutput) -> PlaybookRun {
        let run = self.running.take().unwrap();
        assert_eq!(run.purpose, purpose);
        self.step(Event::PlaybookEnded(output));
        run
    }

    #[track_caller]
    fn assert_idle_for(&mut self, millis: u64) {
        self.advance(millis);
        assert_eq!(self.running, None);
    }

    fn report(&mut self, bundle: &str) -> Report {
        self.advance(limits::REPORT_MILLIS_MIN);
        let own = |message: &ToHub| match message {
            ToHub::Report(report) if report.bundle == bundle => Some(report.clone()),
            _ => None,
        };
        self.sent.iter().rev().find_map(own).unwrap()
    }

    fn summary(&mut self, bundle: &str) -> String {
        let report = self.report(bundle);
        let problems = report.problems.iter().map(|problem| format!(" [{}]", problem.message));
        let drifted = if report.drifted { " drifted" } else { "" };
        format!("{} {}{drifted}{}", report.sync, report.health, problems.collect::<String>())
    }

    fn diff_response(&mut self) -> Option<Result<BundleDiff, String>> {
        let mut responses = self.sent.extract_if(.., |message| matches!(message, ToHub::Answer { .. }));
        match responses.next()? {
            ToHub::Answer { result: Ok(Answer::Diff(diff)), .. } => Some(Ok(diff)),
            ToHub::Answer { result: Err(reason), .. } => Some(Err(reason)),
            other => unreachable!("not a diff: {other:?}"),
        }
    }
}

fn settings(change: impl FnOnce(&mut Playbooks)) -> Settings {
    let mut playbooks =
        Playbooks { playbook: "site.yml".into(), check_interval_secs: Some(3_600), ..Playbooks::default() };
    change(&mut playbooks);
    Settings { ansible: Some(Box::new(playbooks)), ..Settings::default() }
}

fn output(host: HostOutput) -> PlaybookOutput {
    PlaybookOutput { hosts: [("till".to_owned(), host)].into(), ..PlaybookOutput::default() }
}

fn ok() -> PlaybookOutput {
    output(HostOutput::default())
}

fn changed() -> PlaybookOutput {
    let changes = vec![TaskChange { task: "motd".into(), ..TaskChange::default() }];
    output(HostOutput { changed: 1, changes, ..HostOutput::default() })
}

fn failed(is_unreachable: bool) -> PlaybookOutput {
    let failure = Some(TaskFailure { task: "motd".into(), message: "no\nluck".into(), is_unreachable });
    output(HostOutput { failure, ..HostOutput::default() })
}

fn ended(end: End) -> PlaybookOutput {
    PlaybookOutput { end, last_task: "motd".into(), ..PlaybookOutput::default() }
}

#[test]
fn only_new_content_or_variables_run_the_playbook() {
    let (mut world, plain) = (World::new(), settings(|_| {}));
    assert!(matches!(&world.sent[0], ToHub::Hello(hello) if hello.backend == Backend::Ansible));
    world.assign(WEB, &plain, "1");
    assert_eq!(world.summary(WEB), "Applying Progressing");
    // The second of these waits for the run in flight, and the first is skipped.
    world.assign(WEB, &plain, "2");
    world.assign(WEB, &plain, "3");
    world.finish(Purpose::Apply, changed());
    assert_eq!(world.summary(WEB), "Applying Progressing");
    world.finish(Purpose::Apply, changed());
    assert_eq!((world.summary(WEB).as_str(), world.report(WEB).objects), ("Applied Healthy", 1));

    world.assign(WEB, &plain, "3");
    world.step(Event::Disconnected);
    world.connect();
    world.restart();
    world.assert_idle_for(HOUR / 2);
    assert_eq!(world.summary(WEB), "Applied Healthy");

    let (text, number) = (|text: &str| Value::Text(text.into()), |text: &str| Value::Number(text.into()));
    let variables =
        [("a", text("{{ b }}")), ("port", number("80")), ("v", number("1.10")), ("cluster.labels.x.y", text("z"))];
    world.variables = variables.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
    world.assign(WEB, &plain, "3");
    let vars: Json = serde_json::from_str(&world.finish(Purpose::Apply, ok()).extra_vars).unwrap();
    let data = |text: &str| json!({"__ansible_unsafe": text});
    assert_eq!(
        vars,
        json!({"a": data("{{ b }}"), "port": 80, "v": data("1.10"), "cluster": {"labels": {"x.y": data("z")}}})
    );
}

#[test]
fn retries_are_bounded_across_restarts_and_resume_renews_them() {
    let mut world = World::new();
    world.assign(WEB, &settings(|_| {}), "1");
    world.finish(Purpose::Apply, failed(false));
    assert_eq!(world.summary(WEB), "Failed Degraded [task \"motd\" failed: no luck]");
    world.advance(HOUR);
    world.restart();
    assert_eq!(world.summary(WEB), "Waiting Progressing [the run was interrupted because the spoke stopped]");
    for (end, expected) in [
        (End::Killed, "Waiting Progressing [ansible-playbook was killed in task \"motd\"]"),
        (End::TimedOut, "Failed Progressing [timed out after 30m in task \"motd\""),
        (End::Finished, "Failed Progressing [no task ran on any host"),
    ] {
        world.advance(HOUR);
        world.finish(Purpose::Apply, ended(end));
        let summary = world.summary(WEB);
        assert!(summary.starts_with(expected), "{summary}");
    }
    world.restart();
    world.assert_idle_for(100 * HOUR);
    assert!(world.summary(WEB).contains("[stopped after 5 attempts"));
    world.suspend(HOUR);
    assert_eq!(world.advance(2 * HOUR), HOUR);
    world.finish(Purpose::Apply, ok());
    assert_eq!(world.summary(WEB), "Applied Healthy");
}

#[test]
fn an_unreachable_host_is_tried_again_at_the_check_interval() {
    let mut world = World::new();
    world.assign(WEB, &settings(|_| {}), "1");
    for (delay, sync) in
        [(10_000, "Waiting"), (20_000, "Waiting"), (40_000, "Waiting"), (80_000, "Waiting"), (HOUR, "Failed")]
    {
        world.finish(Purpose::Apply, failed(true));
        assert_eq!(world.advance(2 * HOUR), delay);
        assert_eq!(world.summary(WEB), format!("{sync} Progressing [is unreachable: no luck]"));
    }
}

#[test]
fn drift_is_corrected_without_the_hub_or_only_reported() {
    let mut world = World::new();
    world.assign(WEB, &settings(|_| {}), "1");
    world.finish(Purpose::Apply, changed());
    world.advance(HOUR / 4);
    world.start(Agent::for_hosts("test"));
    assert_eq!(world.advance(HOUR), HOUR / 4 * 3);
    world.finish(Purpose::Check, changed());
    world.finish(Purpose::Correct, failed(false));
    assert_eq!(world.advance(2 * HOUR), HOUR);
    world.finish(Purpose::Check, ok());
    world.connect();
    assert_eq!(world.summary(WEB), "Applied Healthy");

    world.assign(WEB, &Settings { drift: Drift::Report, ..settings(|_| {}) }, "1");
    world.finish(Purpose::Apply, ok());
    world.advance(HOUR);
    world.finish(Purpose::Check, changed());
    world.restart();
    world.assert_idle_for(HOUR / 2);
    assert_eq!(world.summary(WEB), "Applied Healthy drifted [has drifted: task \"motd\" would make changes]");

    // A check gives way to a change, and to a suspension.
    world.advance(HOUR);
    world.assign(WEB, &settings(|_| {}), "2");
    assert!(std::mem::take(&mut world.is_cancelled));
    world.finish(Purpose::Check, ended(End::Killed));
    world.finish(Purpose::Apply, ok());
    world.advance(HOUR);
    world.suspend(10 * HOUR);
    assert!(world.is_cancelled);
    world.finish(Purpose::Check, ended(End::Killed));
    world.assign(WEB, &settings(|_| {}), "3");
    world.assert_idle_for(5 * HOUR);
    assert!(world.summary(WEB).starts_with("Waiting Progressing [is suspended until "));
}

#[test]
fn dependents_wait_for_health_and_are_removed_first() {
    let mut world = World::new();
    let base = settings(|base| (base.health, base.removal) = (Some("health.yml".into()), Some("remove.yml".into())));
    let depends_on = vec![Dependency { bundle: "main/base".into(), until: Until::Installed }];
    world.assign(WEB, &Settings { depends_on, ..settings(|web| web.removal = Some("remove.yml".into())) }, "1");
    world.assign("main/base", &base, "1");
    world.finish(Purpose::Apply, ok());
    assert_eq!(world.summary("main/base"), "Applied Progressing [is waiting for the health playbook]");
    assert_eq!(world.finish(Purpose::Health, failed(false)).playbook, "health.yml");
    assert_eq!(world.summary("main/base"), "Applied Degraded [health playbook: task \"motd\" failed: no luck]");
    assert_eq!(world.summary(WEB), "Waiting Progressing [waits for bundle main/base to be installed]");
    world.advance(HOUR);
    world.finish(Purpose::Health, ok());
    assert_eq!(world.finish(Purpose::Apply, ok()).bundle, WEB);

    world.remove(&["main/base", WEB], false);
    assert_eq!(world.finish(Purpose::Remove, failed(false)).bundle, WEB);
    assert!(world.summary("main/base").starts_with("Removing Unknown [waits for bundle main/web, which depends"));
    world.restart();
    assert!(world.summary(WEB).starts_with("Failed Unknown [removal playbook: "));
    for bundle in [WEB, "main/base"] {
        world.advance(HOUR);
        assert!(world.report(bundle).variant.is_some());
        let run = world.finish(Purpose::Remove, ok());
        assert_eq!((run.bundle.as_str(), run.playbook.as_str(), run.files.len()), (bundle, "remove.yml", 1));
        assert_eq!(world.report(bundle).variant, None);
    }
    world.send_delta(BTreeMap::new(), vec![WEB.into(), "main/base".into()]);
    world.assert_idle_for(10 * HOUR);
    assert!(world.records.keys().eq(["ledger"]));
}

#[test]
fn removal_runs_nothing_unless_declared_and_permitted() {
    for (removal, orphan) in [(None, false), (Some("remove.yml".to_owned()), true)] {
        let mut world = World::new();
        world.assign(WEB, &settings(|playbooks| playbooks.removal = removal), "1");
        world.finish(Purpose::Apply, ok());
        world.remove(&[WEB], orphan);
        world.assert_idle_for(10 * HOUR);
        assert_eq!(world.report(WEB).variant, None);
    }
}

#[test]
fn nothing_runs_or_is_reported_before_it_is_stored() {
    let mut world = World::new();
    world.assign(WEB, &settings(|_| {}), "1");
    world.finish(Purpose::Apply, failed(true));
    world.is_disk_broken = true;
    world.assert_idle_for(HOUR);
    assert!(world.summary(WEB).contains("[cannot write to the ledger: "));
    world.is_disk_broken = false;
    world.advance(HOUR);
    world.is_disk_broken = true;
    world.finish(Purpose::Apply, ok());
    assert!(world.summary(WEB).starts_with("Waiting"));
}

#[test]
fn a_slow_diff_is_kept_for_the_next_request_and_corrects_nothing() {
    let mut world = World::new();
    world.assign(WEB, &settings(|_| {}), "1");
    world.finish(Purpose::Apply, ok());
    let request =
        || Event::Hub(ToSpoke::Query { id: 1, query: Query { bundle: WEB.into(), question: Question::Diff } });
    world.step(request());
    world.advance(limits::LIVE_DIFF_MILLIS_MAX);
    let answers = Vec::from_iter(world.sent.extract_if(.., |message| matches!(message, ToHub::Answer { .. })));
    assert!(matches!(answers[..], [ToHub::Answer { result: Ok(Answer::DiffPending), .. }]), "{answers:?}");
    world.finish(Purpose::Diff, changed());
    world.step(request());
    assert_eq!(world.diff_response().unwrap().unwrap().objects[0].object.name, "till");
    world.assert_idle_for(HOUR / 2);
}

#[test]
fn bad_paths_and_the_other_kind_of_bundle_run_nothing() {
    let mut world = World::new();
    world.variables = [("site".to_owned(), Value::Text("../..".into()))].into_iter().collect();
    world.assign(WEB, &settings(|playbooks| playbooks.inventory = Some("${site}/hosts".into())), "1");
    world.assign("main/cluster", &Settings::default(), "1");
    world.assert_idle_for(10 * HOUR);
    assert!(world.summary(WEB).starts_with("Failed Progressing [\"../../hosts\" must be a relative path"));
    assert!(world.summary("main/cluster").starts_with("Failed Progressing [is a Kubernetes bundle"));
    world.remove(&["main/cluster"], false);
    assert_eq!(world.report("main/cluster").variant, None);

    let mut cluster = World::default();
    cluster.start(Agent::new("test"));
    cluster.connect();
    cluster.assign(WEB, &settings(|_| {}), "1");
    assert!(cluster.summary(WEB).starts_with("Failed Progressing [is an Ansible bundle"));
}

/// A run with the result of one host for each name.
fn site<const N: usize>(hosts: [(&str, PlaybookOutput); N]) -> PlaybookOutput {
    let hosts = hosts.map(|(name, one)| (name.to_owned(), one.hosts["till"].clone()));
    PlaybookOutput { hosts: hosts.into(), ..PlaybookOutput::default() }
}

fn covered(coverage: Coverage) -> PlaybookOutput {
    output(HostOutput { coverage, ..HostOutput::default() })
}

impl World {
    /// Waits for the next run and ends it. Returns the hosts that it skipped.
    #[track_caller]
    fn next_run(&mut self, purpose: Purpose, output: PlaybookOutput) -> Vec<String> {
        if self.running.is_none() {
            self.advance(2 * HOUR);
        }
        self.finish(purpose, output).omitted.skipped.into_iter().collect()
    }
}

#[test]
fn a_dark_host_is_retried_alone_while_the_others_are_checked() {
    for drift in [Drift::Report, Drift::Correct] {
        let mut world = World::new();
        world.assign(WEB, &Settings { drift, ..settings(|_| {}) }, "1");
        world.finish(Purpose::Apply, site([("web", changed()), ("till", failed(true))]));
        for _ in 1..limits::ANSIBLE_ATTEMPTS_MAX {
            world.restart();
            assert_eq!(world.next_run(Purpose::Apply, failed(true)), ["web"]);
        }
        assert_eq!(world.next_run(Purpose::Check, site([("web", changed())])), ["till"]);
        if drift == Drift::Correct {
            assert_eq!(world.next_run(Purpose::Correct, site([("web", changed())])), ["till"]);
        }
        assert_eq!(world.report(WEB).drifted, drift == Drift::Report);

        // The host is back and has all its attempts.
        world.next_run(Purpose::Apply, failed(false));
        assert_eq!(world.advance(HOUR), limits::ANSIBLE_RETRY_MILLIS_MIN);
        assert_eq!(world.next_run(Purpose::Apply, changed()), ["web"]);
        assert!(world.summary(WEB).starts_with("Applied Healthy"));
        assert_eq!((world.report(WEB).objects, world.report(WEB).drifted), (2, drift == Drift::Report));
        assert!(world.next_run(Purpose::Check, site([("web", ok()), ("till", ok())])).is_empty());
        assert!(!world.records.contains_key("progress/main/web"));
    }
}

#[test]
fn a_broken_host_stops_with_its_later_batches_but_a_dark_one_does_not() {
    let mut world = World::new();
    world.assign(WEB, &settings(|playbooks| playbooks.check_interval_secs = Some(0)), "1");
    let run = site([("broken", failed(false)), ("later", covered(Coverage::Unfinished)), ("till", failed(true))]);
    for _ in 0..limits::ANSIBLE_ATTEMPTS_MAX {
        assert!(world.next_run(Purpose::Apply, run.clone()).is_empty());
    }
    assert_eq!(world.next_run(Purpose::Apply, ok()), ["broken", "later"]);
    world.assert_idle_for(10 * HOUR);
    assert!(world.summary(WEB).starts_with("Failed Degraded [task \"motd\" failed: no luck] [stopped after"));
    world.suspend(HOUR);
    assert_eq!(world.next_run(Purpose::Apply, site([("broken", ok()), ("later", ok())])), ["till"]);
    assert_eq!(world.summary(WEB), "Applied Healthy");
}

#[test]
fn a_check_that_a_dark_host_ended_is_repeated_without_it() {
    let mut world = World::new();
    world.assign(WEB, &Settings { drift: Drift::Report, ..settings(|_| {}) }, "1");
    world.finish(Purpose::Apply, site([("till", ok()), ("web", ok())]));
    world.next_run(Purpose::Check, site([("till", failed(true)), ("web", covered(Coverage::Unfinished))]));
    assert!(world.finish(Purpose::Check, site([("web", changed())])).omitted.excluded.iter().eq(["till"]));
    assert!(world.summary(WEB).starts_with("Applied Unknown drifted [drift check: is unreachable: no luck] [has dr"));
    world.advance(HOUR);
    assert!(world.finish(Purpose::Check, ok()).omitted.excluded.is_empty());
}

#[test]
fn an_ignored_dark_host_is_reported_and_catches_up() {
    let (mut world, dark) = (World::new(), || covered(Coverage::Unreached("off".into())));
    world.assign(WEB, &settings(|_| {}), "1");
    world.finish(Purpose::Apply, dark());
    assert_eq!(world.summary(WEB), "Applied Unknown [is unreachable (ignored): off]");
    assert!(!world.report(WEB).installed);

    world.assign(WEB, &settings(|_| {}), "2");
    world.finish(Purpose::Apply, site([("till", dark()), ("web", ok())]));
    world.restart();
    assert_eq!(world.next_run(Purpose::Apply, dark()), ["web"]);
    // The next retry becomes due during this check, and waits for it.
    world.advance(2 * HOUR);
    assert!(!world.is_cancelled);
    world.finish(Purpose::Check, site([("web", ok())]));
    assert_eq!(world.summary(WEB), "Applied Healthy [is unreachable (ignored): off]");
    world.finish(Purpose::Apply, changed());
    assert_eq!(world.summary(WEB), "Applied Healthy");
}

#[test]
fn drift_that_always_returns_is_reported_and_corrected_less_often() {
    let (mut world, mut corrected) = (World::new(), Vec::new());
    world.assign(WEB, &settings(|_| {}), "1");
    world.finish(Purpose::Apply, changed());
    for check in 1..=81 {
        world.next_run(Purpose::Check, changed());
        if world.running.is_some() {
            world.finish(Purpose::Correct, changed());
            corrected.push(check);
        }
        world.restart();
        let summary = world.summary(WEB);
        assert_eq!(summary.starts_with("Applied Healthy drifted [does not converge: task \"motd\""), check > 1);
    }
    assert_eq!(corrected, [1, 3, 7, 15, 31, 55, 79]);
    let changes = ["motd", "other"].map(|task| TaskChange { task: task.into(), ..TaskChange::default() }).into();
    world.next_run(Purpose::Check, output(HostOutput { changed: 2, changes, ..HostOutput::default() }));
    world.finish(Purpose::Correct, changed());
    world.next_run(Purpose::Check, ok());
    assert_eq!(world.summary(WEB), "Applied Healthy");
    world.next_run(Purpose::Check, changed());
    world.finish(Purpose::Correct, changed());
}

#[test]
fn progress_is_discarded_once_an_older_spoke_has_rewritten_the_runs() {
    let mut world = World::new();
    world.assign(WEB, &settings(|_| {}), "1");
    world.finish(Purpose::Apply, site([("web", ok()), ("till", failed(true))]));
    let stale = world.records["progress/main/web"].clone();
    world.assign(WEB, &settings(|_| {}), "2");
    world.finish(Purpose::Apply, site([("web", failed(true)), ("till", ok())]));
    world.records.insert("progress/main/web".into(), stale);
    world.restart();
    assert!(world.next_run(Purpose::Apply, ok()).is_empty());
}

#[test]
fn an_upgrade_does_not_start_to_configure_the_inventory_of_ansible_cfg() {
    let mut world = World::new();
    world.assign(WEB, &settings(|_| {}), "1");
    world.finish(Purpose::Apply, site([("localhost", changed())]));
    for _ in 0..2 {
        world.next_run(Purpose::Check, PlaybookOutput { is_config_inventory: true, ..changed() });
        assert!(world.summary(WEB).contains("set render.ansible.inventory to run it"));
    }
}

#[test]
fn cut_off_host_returns_to_its_variables_and_runs_no_removal_playbook() {
    let (mut world, removable) = (World::new(), settings(|playbooks| playbooks.removal = Some("site.yml".into())));
    world.assign(WEB, &removable, "1");
    let first = world.finish(Purpose::Apply, changed());
    world.revert = Some(Box::new(RevertPermit { after_secs: 60, ..RevertPermit::default() }));
    world.variables = [("dns".to_owned(), Value::Text("wrong".into()))].into_iter().collect();
    world.assign(WEB, &removable, "1");
    assert_ne!(world.finish(Purpose::Apply, changed()), first);
    assert_eq!(world.advance(HOUR), 15_000 + 60_000);
    assert_eq!(world.finish(Purpose::Apply, changed()), first);
    assert!(world.summary(WEB).starts_with("Failed Unknown [was cut off from the hub for 1m and reverted"));
    assert_eq!(world.report(WEB).variables, world.variables.digest());

    world.assign("main/new", &removable, "2");
    world.finish(Purpose::Apply, changed());
    world.restart();
    world.assert_idle_for(HOUR / 2);
    assert!(world.summary("main/new").contains("has no earlier release"));
}
