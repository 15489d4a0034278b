//! Tests the journal of rollouts and the history's records, on the entries of the real leader.

use hub_core::history::{Event, EventKind, Record, compact, derive, seed};
use hub_core::state::command::{Push, PushedCommit};
use hub_delivery::facts::journal::{ROLLOUTS_KEPT, Rollout};
use hub_delivery::{Desired, Inputs, SourceGoals};
use proto_model::Variables;

use crate::hub::*;

const WEB: &str = "main/web";
const AT_ONCE: &str = r#"{"waves": [{}]}"#;
const CAREFUL: &str =
    r#"{"onFailure": "rollback", "waves": [{"name": "canary", "take": 1, "soak": "0s"}, {"approval": "required"}]}"#;
const HEALTHY: (Sync, Health) = (Sync::Applied, Health::Healthy);
const REJECTED: (Sync, Health) = (Sync::Failed, Health::Degraded);
const APPROVE: RolloutAction = RolloutAction::Approve { commit: None, wave: None };

/// The clusters a, b and c, with the records of the entries since they joined.
struct Log {
    hub: Hub,
    records: Vec<Record>,
    goals: SourceGoals,
}

impl Log {
    fn new() -> Self {
        let hub = Hub::new(&["a", "b", "c"]);
        Self { records: vec![seed(&hub.fleet)], hub, goals: SourceGoals::default() }
    }

    /// All clusters run c1, and later commits have the policy.
    fn deployed(policy: &str) -> Self {
        let mut log = Self::new();
        log.declare(WEB, AT_ONCE);
        let started =
            ["Accepted commit c1 of source main; it changes main/web", "Rollout 1 started", "Rollout 1 started wave 1"];
        assert_eq!(log.publish("c1", "one"), started);
        assert_eq!(log.report("abc", HEALTHY), ["Rollout 1 finished"]);
        log.declare(WEB, policy);
        log
    }

    /// The canary runs c2.
    fn canary() -> Self {
        let mut log = Self::deployed(CAREFUL);
        assert_eq!(log.publish("c2", "two")[1..], ["Rollout 2 started", "Rollout 2 started wave \"canary\""]);
        assert_eq!(log.commits(), "a=c2 b=c1 c=c1");
        log
    }

    fn declare(&mut self, bundle: &str, policy: &str) -> &mut Desired {
        let desired = self.goals.bundles.entry(bundle.into()).or_default();
        desired.policy = Arc::new(serde_json::from_str(policy).unwrap());
        desired.inputs = Inputs { is_edited: true, ..Inputs::default() };
        desired
    }

    /// Applies all that is due, and returns the messages of its events.
    fn run(&mut self) -> Vec<String> {
        let known = self.records.len();
        self.hub.now += 1_000;
        while let Some(Proposal { entry, .. }) = self.hub.next() {
            let before = self.hub.fleet.clone();
            self.hub.fleet.apply(&entry).unwrap();
            let record = derive(&before, &entry, &self.hub.fleet);
            // A replica that started from a snapshot shares no structure between the two states.
            assert_eq!(derive(&Fleet::decode(&before.encode()).unwrap(), &entry, &self.hub.fleet), record);
            self.records.extend(record);
        }
        self.records[known..].iter().flat_map(|record| &record.events).map(|event| event.message.clone()).collect()
    }

    fn edit(&mut self, bundle: &str, value: &str) -> Pair {
        let metadata = serde_json::json!({"name": bundle.replace('/', "-"), "namespace": "shop"});
        let manifest =
            serde_json::json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"key": value}});
        let pair = self.hub.variant_of(Default::default(), &[manifest]);
        self.want(bundle, pair);
        pair
    }

    fn want(&mut self, bundle: &str, pair: Pair) {
        let all = self.hub.fleet.names().keys().copied().collect();
        self.goals.bundles.get_mut(bundle).unwrap().wanted = [(pair, all)].into_iter().collect();
    }

    fn commit(&mut self, commit: &str) -> Vec<String> {
        let command = Publish { source: "main".into(), commit: commit.into(), ..Publish::default() };
        self.hub.queue.push_publication(command, self.goals.clone().into());
        self.run()
    }

    fn publish(&mut self, commit: &str, value: &str) -> Vec<String> {
        self.edit(WEB, value);
        self.commit(commit)
    }

    /// Each letter of `clusters` is one.
    fn report_on(&mut self, bundle: &str, clusters: &str, (sync, health): (Sync, Health)) -> Vec<String> {
        for name in clusters.chars().map(String::from) {
            let pair = self.hub.fleet.bundle(bundle).unwrap().released(self.hub.fleet.clusters()[&name].number);
            let about = healthy_report(&pair.unwrap_or(hub_delivery::facts::unrendered()));
            let (variant, generation) = (pair.map(|pair| pair.variant), self.hub.generation(&name));
            let report = Report {
                bundle: bundle.into(),
                generation,
                variant,
                sync,
                health,
                objects: pair.is_some().into(),
                ..about
            };
            self.hub.queue.report(name.clone(), self.hub.session(&name), report);
        }
        self.run()
    }

    fn report(&mut self, clusters: &str, state: (Sync, Health)) -> Vec<String> {
        self.report_on(WEB, clusters, state)
    }

    fn request(&mut self, action: OperatorAction) -> Vec<String> {
        self.hub.queue.push(operator(&self.hub.fleet.revision().to_string(), action));
        self.run()
    }

    /// Leaves out the audit record.
    fn operate(&mut self, action: RolloutAction) -> Vec<String> {
        self.request(OperatorAction::Rollout { bundle: WEB.into(), goal: None, action }).split_off(1)
    }

    fn events(&self) -> &[Event] {
        &self.records.iter().rfind(|record| !record.events.is_empty()).unwrap().events
    }

    /// The results of all rollouts and rollbacks so far.
    fn results(&self) -> String {
        let all = self.records.iter().flat_map(|record| &record.events).filter_map(|event| event.rollout);
        Vec::from_iter(all.filter_map(|own| Some(format!("{} {}", own.number, own.step.result()?)))).join(", ")
    }

    fn journal(&self, bundle: &str) -> Vec<&Rollout> {
        let home = self.hub.fleet.bundle(bundle).unwrap().spec.home.unwrap();
        self.hub.fleet.delivery().records[&home.app].rollouts_of(home.stage).map(Arc::as_ref).collect()
    }

    /// The commit of each cluster according to the records.
    fn commits(&self) -> String {
        commits(&compact(self.records.clone()))
    }

    /// The changes in clusters that the reports cause.
    fn changes(&mut self, clusters: &str, state: (Sync, Health)) -> String {
        let known = self.records.len();
        self.report(clusters, state);
        let changes = self.records[known..].iter().flat_map(|record| &record.cluster_changes).map(|change| {
            let clusters = Vec::from_iter(change.clusters.0.iter().map(|number| number.to_string()));
            format!("{} {} {}", change.state.name(), change.commit, clusters.join(","))
        });
        Vec::from_iter(changes).join("; ")
    }
}

fn commits(baseline: &Record) -> String {
    let of = |number: u32| baseline.assignments[WEB].iter().find(|one| one.clusters.contains(number))?.commit.clone();
    let assigned = baseline.clusters.iter().filter_map(|(number, name)| Some(format!("{name}={}", of(*number)?)));
    assigned.collect::<Vec<_>>().join(" ")
}

#[test]
fn records_each_step_of_a_rollout_and_a_manual_rollback() {
    let mut log = Log::canary();
    assert_eq!(log.report("a", HEALTHY), ["Rollout 2 is waiting for approval of wave 2"]);
    assert_eq!(log.operate(APPROVE), ["Rollout 2 was approved for wave 2", "Rollout 2 started wave 2"]);
    assert!(log.events()[..2].iter().all(|one| one.actor == "ann" && one.bundles == [WEB]));
    assert_eq!(log.operate(RolloutAction::Pause), ["Rollout 2 was paused"]);
    assert_eq!(log.operate(RolloutAction::Resume), ["Rollout 2 resumed"]);
    assert_eq!(log.operate(RolloutAction::Abort), ["Rollout 2 was aborted"]);
    assert_eq!(log.operate(RolloutAction::Retry { cluster: None }), ["Rollout 2 resumed"]);
    assert_eq!(log.report("bc", HEALTHY), ["Rollout 2 finished"]);
    assert_eq!(log.commits(), "a=c2 b=c2 c=c2");
    let waves = log.journal(WEB)[1].waves.iter().map(|wave| (wave.title.as_str(), wave.moved, wave.approvers.len()));
    assert_eq!(Vec::from_iter(waves), [("canary", 1, 0), ("wave 2", 2, 1)]);

    log.publish("c3", "three");
    assert_eq!(log.commits(), "a=c3 b=c2 c=c2");
    let rolled_back = log.operate(RolloutAction::RollBack { to: None });
    assert_eq!(rolled_back, ["Rollout 3 is being rolled back", "Rollback 4 started"]);
    assert_eq!((&*log.events()[0].commit, &*log.commits()), ("c2", "a=c2 b=c2 c=c2"));
    assert_eq!(log.report("a", HEALTHY), ["Rollback 4 finished"]);
    assert_eq!(log.results(), "1 succeeded, 2 aborted, 2 succeeded, 3 rolled_back, 4 succeeded");
}

#[test]
fn keeps_a_failure_that_is_rolled_back_in_the_same_entry() {
    let mut log = Log::canary();
    let messages = log.report("a", REJECTED);
    assert!(messages[0].starts_with("Rollout 2 failed in cluster a: Failed"), "{messages:?}");
    assert_eq!(messages[1..], ["Rollout 2 failed in wave \"canary\"", "Rollback 3 started"]);
    assert_eq!((&*log.events()[0].cluster, &*log.events()[0].commit), ("a", "c2"));
    assert_eq!(log.commits(), "a=c1 b=c1 c=c1");
    assert_eq!(log.report("a", HEALTHY), ["Rollback 3 finished"]);
    assert_eq!(log.operate(RolloutAction::Retry { cluster: None })[0], "Rollout 4 started");
    let journal = Vec::from_iter(log.journal(WEB).iter().map(|own| (&*own.commit, own.moved, own.failed.len())));
    assert_eq!(journal, [("c1", 3, 0), ("c2", 1, 1), ("c1", 1, 0), ("c2", 0, 0)]);
}

#[test]
fn a_rollback_counts_the_clusters_that_it_has_not_restored() {
    let mut log = Log::deployed(AT_ONCE);
    log.publish("c2", "two");
    log.report("abc", HEALTHY);
    log.hub.set_offline(&["c"]);
    assert_eq!(log.operate(RolloutAction::RollBack { to: None }), ["Rollback 3 started"]);
    assert_eq!(log.report("ab", HEALTHY), ["Rollback 3 finished its waves; clusters not rolled back: 1"]);
    log.hub.set_offline(&[]);
    assert_eq!(log.report("c", HEALTHY), [""; 0]);
    assert_eq!(log.journal(WEB)[2].rollback.as_ref().unwrap().unrestored, 0);
    assert_eq!(log.results(), "1 succeeded, 2 succeeded, 3 partial");
}

#[test]
fn an_older_rollout_goes_on_until_a_newer_one_takes_its_wave() {
    let mut log = Log::canary();
    log.report("a", HEALTHY);
    assert_eq!(log.publish("c3", "three")[1..], ["Rollout 3 started", "Rollout 3 started wave \"canary\""]);
    log.report("a", HEALTHY);
    assert_eq!(log.operate(APPROVE)[0], "Rollout 2 was superseded");
    assert_eq!(log.publish("c4", "two")[1], "Rollout 3 ended because Git no longer has its change");
}

#[test]
fn a_failure_within_the_budget_is_a_partial_result() {
    let mut log = Log::deployed(r#"{"waves": [{}], "failureBudget": 1}"#);
    log.publish("c2", "two");
    assert_eq!(log.report("a", REJECTED).len(), 1);
    assert_eq!(log.report("bc", HEALTHY), ["Rollout 2 finished; failed clusters: 1"]);
}

#[test]
fn numbers_keep_rising_when_bundles_are_regrouped() {
    let mut log = Log::deployed(AT_ONCE);
    log.declare("main/db", AT_ONCE);
    log.edit("main/db", "one");
    log.publish("c2", "two");
    log.report("abc", HEALTHY);
    log.report_on("main/db", "abc", HEALTHY);
    log.goals.bundles.values_mut().for_each(|desired| desired.application = Some("shop".into()));
    assert!(log.commit("c3").iter().all(|message| !message.contains("Rollout 1") && !message.contains("Rollout 2")));
    for bundle in [WEB, "main/db"] {
        assert_eq!(Vec::from_iter(log.journal(bundle).iter().map(|own| own.number)), [1, 2, 3]);
    }
}

#[test]
fn the_journal_is_bounded_and_keeps_the_last_completed_rollout() {
    let mut log = Log::deployed(AT_ONCE);
    for number in 2..3 * ROLLOUTS_KEPT {
        log.publish(&format!("c{number}"), &number.to_string());
        log.report("abc", REJECTED);
    }
    assert_eq!((log.journal(WEB).len(), &*log.journal(WEB)[0].commit), (ROLLOUTS_KEPT + 1, "c1"));
}

#[test]
fn commit_that_changes_only_variables_is_an_assignment() {
    let mut log = Log::deployed(AT_ONCE);
    let table = Variables([("key".to_owned(), serde_json::from_str(r#"{"s": "x"}"#).unwrap())].into());
    log.hub.store.0.insert(table.digest(), table.encode().into());
    let pair = Pair { variables: table.digest(), ..log.edit(WEB, "one") };
    log.want(WEB, pair);
    log.commit("c2");
    assert_eq!(log.commit("c3"), ["Accepted commit c3 of source main"]);
    assert_eq!(log.commits(), "a=c2 b=c2 c=c2");
}

#[test]
fn removed_cluster_loses_its_assignments_and_its_name_can_return() {
    let mut log = Log::canary();
    log.hub.declare(&["b", "c"]);
    log.request(OperatorAction::RemoveCluster("a".into()));
    assert_eq!(&*log.events()[0].cluster, "a");
    assert!(!log.commits().contains("a="), "{}", log.commits());
    let declared = ["a", "b", "c"].map(|name| (name.to_owned(), BTreeMap::new())).into();
    log.hub.queue.push(publish::declare(&log.hub.fleet, "main", &declared).unwrap());
    log.run();
    assert_eq!(log.records.last().unwrap().clusters, [(3, "a".to_owned())].into());
}

#[test]
fn records_each_action_once_when_the_audit_log_is_full() {
    let mut log = Log::new();
    let filler = |at_unix_millis| hub_core::state::Audit {
        at_unix_millis,
        actor: "bob".into(),
        action: "took a backup of the hub".into(),
        reason: String::new(),
    };
    log.hub.fleet.edit_for_test().audit.extend((0..limits::AUDIT_KEPT as u64).map(filler));
    let revoke = operator("once", OperatorAction::RevokeCluster("b".into()));
    [revoke.clone(), revoke, Command::Pass(5)].into_iter().for_each(|command| log.hub.queue.push(command));
    assert_eq!(log.run(), ["revoked cluster b"]);
}

#[test]
fn seed_has_the_current_assignments_and_the_remembered_events() {
    let mut log = Log::canary();
    log.operate(RolloutAction::Pause);
    let baseline = seed(&log.hub.fleet);
    assert_eq!(commits(&baseline), "a=c2 b=c1 c=c1");
    let events = baseline.events.iter().filter(|one| one.kind == EventKind::Commit || one.actor == "ann");
    let events = Vec::from_iter(events.map(|one| (&*one.commit, &*one.actor)));
    assert_eq!(events, [("c1", "drover-hub"), ("c2", "drover-hub"), ("", "ann")]);
}

#[test]
fn records_changes_with_the_commit_of_each_cluster() {
    let mut log = Log::new();
    log.declare(WEB, r#"{"waves": [{}], "onFailure": "continue"}"#);
    log.publish("c1", "one");
    assert_eq!(log.changes("a", (Sync::Applying, Health::Progressing)), "");
    assert_eq!(log.changes("ab", HEALTHY), "Applied c1 0,1; Healthy c1 0,1");
    assert_eq!(log.changes("ab", HEALTHY), "");
    assert_eq!(log.changes("b", (Sync::Applied, Health::Progressing)), "Progressing c1 1");
    assert_eq!(log.changes("c", (Sync::Failed, Health::Progressing)), "Failed c1 2");

    log.hub.set_offline(&["b", "c"]);
    log.publish("c2", "two");
    assert_eq!(log.changes("ab", (Sync::Applied, Health::Degraded)), "Applied c2 0; Degraded c1 1; Degraded c2 0");
}

#[test]
fn records_the_removal_of_a_bundle() {
    let mut log = Log::deployed(AT_ONCE);
    log.goals.bundles.clear();
    assert_eq!(log.commit("c2")[0], "Accepted commit c2 of source main; it changes main/web");
    if !log.hub.held("web").is_empty() {
        log.request(log.hub.approval("web"));
    }
    assert_eq!(log.changes("a", (Sync::Removing, Health::Healthy)), "Removed  0");
    assert_eq!(log.changes("bc", (Sync::Removing, Health::Healthy)), "Removed  1,2");
    assert_eq!(log.results(), "1 succeeded, 2 succeeded");
}

#[test]
fn a_large_push_is_cut_to_fit_its_entry() {
    let pushed = |commits: Vec<PushedCommit>| {
        let mut log = Log::new();
        let mut command = Publish { source: "main".into(), commit: "c3".into(), ..Publish::default() };
        command.add_commits(commits.into_iter());
        log.hub.queue.push_publication(command, SourceGoals::default().into());
        log.run();
        log.events()[0].push.clone()
    };
    let long = PushedCommit { id: "c3".into(), author: "🐑".repeat(200), subject: "🐑".repeat(200), unix_secs: 1 };
    let Push { commits, is_incomplete, .. } = pushed(vec![long; 100]);
    assert!((30..100).contains(&commits.len()) && is_incomplete);
    assert!(!pushed(commits).is_incomplete);
}

#[test]
fn a_retry_gives_a_rejected_apply_until_the_deadline() {
    for recovers in [true, false] {
        let mut log = Log::deployed(r#"{"waves": [{"take": 1, "soak": "0s"}, {}]}"#);
        log.publish("c2", "two");
        log.report("a", REJECTED);
        assert_eq!(log.results(), "1 succeeded, 2 failed");
        log.operate(RolloutAction::Retry { cluster: None });
        log.hub.advance(14);
        assert!(log.journal(WEB)[1].is_under_way());
        if recovers {
            log.report("a", HEALTHY);
            assert_eq!(log.hub.bundle("web").wanted, log.hub.entries("web").released);
        } else {
            log.hub.advance(2);
            assert!(!log.journal(WEB)[1].is_under_way());
        }
    }
}
