//! Tests which notifications are queued, with the real leader and release rules.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::cell::RefCell;
use std::sync::Arc;

use hub_core::state::command::{Command, Entry, RolloutAction};
use hub_core::state::notifications::{Phase, ReportedGoal, ReportedRollout};
use hub_desired::source::catalog::Defect;
use hub_desired::source::catalog::spec::DependsOn;
use proto_model::verdict::{Note, ReleaseStatus};
use proto_model::{GroupKind, Health, Identity, Report, Sync};

use super::tests::{document, root_subscriptions};
use super::*;
use crate::simulate::test_hub::{AT_ONCE, TestHub, WEB};

const ALL_EVENTS: &str =
    "[started, awaitingApproval, deletionsBlocked, paused, succeeded, failed, aborted, rolledBack, defects]";
const APPROVE: RolloutAction = RolloutAction::Approve { commit: None, wave: None };
const RETRY: RolloutAction = RolloutAction::Retry { cluster: None };
const ROLL_BACK: RolloutAction = RolloutAction::RollBack { to: None };
const HEALTHY: (Sync, Health) = (Sync::Applied, Health::Healthy);
const CRASHING: (Sync, Health) = (Sync::Applied, Health::Degraded);
const REJECTED: (Sync, Health) = (Sync::Failed, Health::Degraded);
const APPROVAL: &str = r#", "approval": "required""#;
const DB: &str = "main/db";

/// Cluster `a` is the canary. The arguments are further fields of the policy, and of its last wave.
fn careful(more: &str, rest: &str) -> String {
    let canary = r#"{"name": "canary", "selector": {"matchLabels": {"site": "a"}}, "soak": "0s"}"#;
    format!(r#"{{"waves": [{canary}, {{"name": "rest"{rest}}}]{more}}}"#)
}

fn on_failure(action: &str) -> String {
    careful(&format!(r#", "onFailure": "{action}""#), "")
}

/// Receiver `chat` gets all events, and `git` the commit statuses.
fn subscriptions(filter: &str) -> Subscriptions {
    root_subscriptions(&[
        document("Receiver", "chat", "{type: slack, credentials: c}"),
        document("Receiver", "git", "{type: gitea, address: 'https://h', credentials: c, repository: o/r}"),
        document("Notification", "chat", &format!("{{receiver: chat, events: {ALL_EVENTS}{filter}}}")),
        document("Notification", "git", &format!("{{receiver: git{filter}}}")),
    ])
}

fn only_chat(events: &str) -> Subscriptions {
    root_subscriptions(&[
        document("Receiver", "chat", "{type: slack, credentials: c}"),
        document("Notification", "chat", &format!("{{receiver: chat, events: {events}}}")),
    ])
}

thread_local! {
    /// Those of the head. Each test has its own thread.
    static DEFECTS: RefCell<Vec<Defect>> = RefCell::default();
    /// The last report of every cluster.
    static REPORT: RefCell<Option<Arc<Report>>> = RefCell::default();
}

struct Replica<'a>(&'a TestHub);

impl hub_delivery::Bodies for Replica<'_> {
    fn body(&self, digest: &Digest) -> Option<Arc<[u8]>> {
        self.0.hub.status.body(digest)
    }
}

impl StatusSource for Replica<'_> {
    fn planner_inputs(&self) -> hub_core::inputs::PlannerInputs {
        self.0.hub.status.planner_inputs()
    }

    fn connection(&self, cluster: &str) -> Option<crate::status::Connection> {
        self.0.hub.status.connection(cluster)
    }

    fn report(&self, _: &str, _: &str) -> Option<Arc<Report>> {
        REPORT.with_borrow(Option::clone)
    }
}

/// All clusters run commit 1, and the next commit has the policy.
fn deployed(policy: &str) -> TestHub {
    let mut hub = TestHub::new();
    hub.declare(WEB, "abc", AT_ONCE);
    hub.commit();
    hub.apply().pass(61).declare(WEB, "abc", policy);
    hub
}

fn notifying(policy: &str) -> TestHub {
    let mut hub = deployed(policy);
    hub.sends(&[], &["#1 Success deployed and healthy"]);
    hub
}

impl TestHub {
    fn ship(&mut self, tags: &str) -> &mut Self {
        self.push(tags);
        self
    }

    /// A commit that changes nothing, unless the goals were edited.
    fn touch(&mut self) -> &mut Self {
        self.commit();
        self
    }

    fn next_scan(&self, subscriptions: &Subscriptions) -> Option<Notify> {
        let read_defects =
            &|_: &Digest| Some(HeadDefects { defects: DEFECTS.with_borrow(Vec::clone), earlier: Vec::new() });
        let (fleet, replica) = (&self.hub.fleet, &Replica(self));
        scan(&Scan { fleet, replica, subscriptions, read_defects, now_unix_millis: self.hub.unix_millis() })
    }

    fn notify(&mut self, command: Notify) -> bool {
        let commands = vec![Command::Notify(command)];
        let entry = Entry { parent: self.hub.fleet.revision(), at_unix_millis: self.hub.unix_millis(), commands };
        assert!(entry.encode().len() < limits::ENTRY_BYTES_MAX);
        self.hub.fleet.apply(&Entry::decode(&entry.encode()).unwrap()).is_ok()
    }

    /// Returns how many messages overflowed.
    fn scan_all(&mut self, subscriptions: &Subscriptions) -> usize {
        let mut dropped = 0;
        for _ in 0..100 {
            let Some(command) = self.next_scan(subscriptions) else { break };
            dropped += overflow(&self.hub.fleet, &command).values().sum::<usize>();
            assert!(self.notify(command));
        }
        assert_eq!(self.next_scan(subscriptions), None, "the scans do not come to rest");
        assert_eq!(Fleet::decode(&self.hub.fleet.encode()).unwrap(), self.hub.fleet);
        dropped
    }

    /// Checks that each new message contains the expected text, and delivers them. `#2` is the second commit.
    #[track_caller]
    fn sends(&mut self, events: &[&str], statuses: &[&str]) -> &mut Self {
        self.sends_with(&subscriptions(""), events, statuses)
    }

    #[track_caller]
    fn sends_with(&mut self, subscriptions: &Subscriptions, events: &[&str], statuses: &[&str]) -> &mut Self {
        self.scan_all(subscriptions);
        for (receiver, expected) in [("chat", events), ("git", statuses)] {
            let fleet = &self.hub.fleet;
            let queue = fleet.notifications().queues.get(receiver).cloned().unwrap_or_default();
            let texts = queue.iter().map(|queued| {
                let text = match &queued.message.subject {
                    Subject::Status { state, .. } => {
                        format!("{:.8} {state:?} {}", queued.message.commit, queued.message.text)
                    }
                    _ => request(fleet, &subscriptions.receivers()[receiver], queued, None).unwrap().body,
                };
                let heads = fleet.sources()["main"].heads.iter().zip(1..);
                heads.fold(text, |text, (commit, number)| text.replace(&commit[..8], &format!("#{number}")))
            });
            let texts = Vec::from_iter(texts);
            let is_match = texts.len() == expected.len() && texts.iter().zip(expected).all(|(a, b)| a.contains(b));
            assert!(is_match, "expected {expected:#?}, found {texts:#?}");
            assert!(self.notify(Notify::Dequeue { receiver: receiver.into(), through: u64::MAX }));
        }
        self
    }
}

#[test]
fn reports_each_step_of_a_rollout_once() {
    let mut hub = notifying(&careful("", APPROVAL));
    hub.ship("2").sends(&["main/web at commit #2 started"], &["#2 Pending"]);
    hub.apply().sends(&["is waiting for approval: `drover rollout approve main/web --commit #2"], &[]);
    hub.pass(5).sends(&[], &[]);
    hub.command(WEB, APPROVE).command(WEB, RolloutAction::Pause).sends(&["was paused by simulation"], &[]);
    hub.command(WEB, RolloutAction::Resume).report("b", WEB, HEALTHY).sends(&[], &[]);
    hub.apply().sends(&["#2 succeeded: 3 clusters healthy"], &["#2 Success"]);
    hub.set_offline("b").sends(&[], &[]).set_offline("").report("c", WEB, CRASHING).sends(&[], &[]);
    hub.report("c", WEB, HEALTHY).command(WEB, ROLL_BACK).sends(&[], &["#2 Failure main/web: being rolled back by"]);
    hub.apply().sends(&["#2 was rolled back by simulation; clusters returned to commit #1"], &[]);
}

#[test]
fn follows_two_rollouts_of_one_bundle() {
    let (mut hub, chat) = (deployed(&careful("", APPROVAL)), only_chat(ALL_EVENTS));
    hub.sends_with(&chat, &[], &[]).ship("2").apply().sends_with(&chat, &["#2 started", "--commit #2"], &[]);
    hub.command(WEB, APPROVE).ship("3").sends_with(&chat, &["#3 started"], &[]);
    hub.apply().sends_with(&chat, &["#2 succeeded: 3 clusters updated", "--commit #3"], &[]);
    hub.ship("4").apply().sends_with(&chat, &["#4 started", "--commit #4"], &[]);
    hub.command(WEB, APPROVE).apply().sends_with(&chat, &["#4 succeeded"], &[]);
    assert!(hub.hub.fleet.notifications().bundles[WEB].earlier.is_empty());
}

#[test]
fn an_application_reports_the_bundles_that_a_release_changes() {
    let (mut hub, chat) = (TestHub::new(), only_chat(ALL_EVENTS));
    [WEB, DB].into_iter().for_each(|name| hub.declare(name, "abc", AT_ONCE).application = Some("shop".into()));
    hub.touch().apply().sends_with(&chat, &["main/db", "main/db", "main/web", "main/web"], &[]);
    hub.ship("2").apply().sends_with(&chat, &["main/web at commit #2 started", "main/web at commit #2 succeeded"], &[]);
}

#[test]
fn reports_once_that_two_commits_hold_a_rollout() {
    let (mut hub, chat) = (TestHub::new(), only_chat("[paused]"));
    hub.declare(DB, "abc", AT_ONCE);
    hub.declare(WEB, "abc", AT_ONCE).depends_on =
        vec![serde_json::from_str::<DependsOn>(r#"{"bundle": "main/db"}"#).unwrap()];
    hub.touch().apply().sends_with(&chat, &[], &[]);
    let soaking = careful("", "").replace("0s", "10m");
    hub.goals.bundles.values_mut().for_each(|own| own.policy = serde_json::from_str(&soaking).unwrap());
    hub.edit(DB, "2").touch().apply().ship("2").report("a", WEB, CRASHING);
    let held = "was put on hold: it is waiting for a: ";
    hub.sends_with(&chat, &[held, held], &[]).pass(300).sends_with(&chat, &[], &[]);
}

#[test]
fn reports_that_the_release_is_failing_in_the_stage_before() {
    let (mut hub, chat) = (TestHub::new(), only_chat("[paused]"));
    let quick = r#"{"waves": [{"soak": "0s"}]}"#;
    hub.declare(WEB, "a", quick);
    hub.declare("main/prod", "bc", r#"{"waves": [{"maxConcurrent": 1}]}"#).promoted_from = Some(WEB.into());
    hub.touch().apply().edit("main/prod", "2").ship("2").report("a", WEB, HEALTHY).sends_with(&chat, &[], &[]);
    hub.report("a", WEB, CRASHING).sends_with(&chat, &["main/prod at commit #2 was held: "], &[]);
    hub.pass(5).sends_with(&chat, &[], &[]);
}

#[test]
fn reports_a_rollback_only_once_it_has_restored_a_cluster() {
    let mut hub = notifying(&careful("", ""));
    hub.ship("2").apply().sends(&["started", "succeeded"], &["#2 Success"]);
    hub.set_offline("abc").command(WEB, ROLL_BACK).sends(&[], &["#2 Failure"]).pass(30).sends(&[], &[]);
    let partly = "was partly rolled back by simulation; not rolled back: b (offline), c (offline)";
    hub.set_offline("bc").sends(&[], &[]).apply().sends(&[partly], &[]).set_offline("").apply().sends(&[], &[]);

    let mut hub = notifying(&on_failure("rollback"));
    hub.ship("bad").report("a", WEB, REJECTED).sends(&["started", "failed"], &["#2 Failure"]);
    hub.report("a", WEB, REJECTED).sends(&["#1 failed: "], &[]);
}

#[test]
fn rollback_shows_the_notes_of_its_clusters_whether_or_not_it_works() {
    const NOTE: &str = "of the undone release ran, and nothing reverted it";
    for (sync, health) in [HEALTHY, REJECTED] {
        let mut hub = notifying(&on_failure("rollback"));
        hub.ship("bad").report("a", WEB, REJECTED).sends(&["started", "failed"], &["#2 Failure"]);
        let pair = hub.hub.fleet.bundle(WEB).unwrap().released(0).unwrap();
        let object =
            Identity { kind: GroupKind::of("batch/v1", "Job"), namespace: "shop".into(), name: "migrate".into() };
        let report = Report {
            bundle: WEB.into(),
            generation: hub.hub.fleet.clusters()["a"].generation,
            variant: Some(pair.variant),
            variables: pair.variables,
            sync,
            health,
            drifted: false,
            suspended: false,
            installed: true,
            objects: 1,
            problems: Vec::new(),
            problems_more: 0,
            release: ReleaseStatus { notes: vec![Note { object, message: NOTE.into() }], ..ReleaseStatus::default() },
            since_unix_millis: 0,
        };
        REPORT.set(Some(Arc::new(report.clone())));
        hub.hub.queue.report("a".into(), hub.hub.fleet.clusters()["a"].session_id(), report);
        hub.pass(0).sends(&[NOTE], &[]);
    }
}

#[test]
fn reports_failures_and_what_follows_them() {
    let mut hub = notifying(&on_failure("rollback"));
    // No scan sees this rollout before the hub has rolled it back.
    hub.ship("2").report("a", WEB, REJECTED).apply();
    hub.sends(&["#2 started", "; stopped at canary", "#2 was rolled back: "], &["#2 Failure"]);
    hub.declare(WEB, "abc", &on_failure("pause"));
    hub.ship("3").report("a", WEB, REJECTED).sends(&["started", "#3 failed"], &["#3 Failure"]);
    hub.report("a", WEB, HEALTHY).command(WEB, RETRY).sends(&[], &[]).apply().sends(&["succeeded"], &["#3 Success"]);
    hub.ship("4").command(WEB, RolloutAction::Abort).sends(&["started", "was aborted by simulation"], &["#4 Failure"]);
    hub.command(WEB, RETRY).apply().sends(&["#4 started", "#4 succeeded"], &["#4 Success"]);
    hub.declare(WEB, "abc", &on_failure("continue"));
    hub.ship("5").report("a", WEB, REJECTED).report("b", WEB, HEALTHY).report("c", WEB, HEALTHY);
    hub.sends(&["#5 started", "#5 failed: "], &["#5 Failure"]);
}

#[test]
fn reports_blocked_deletions_and_the_removal_of_a_bundle() {
    let mut hub = notifying(AT_ONCE);
    hub.goals.bundles.clear();
    hub.touch().sends(&["started", "the deletion guard holds 3 clusters"], &["#2 Pending"]).pass(5).sends(&[], &[]);
    hub.hub.fleet = hub.hub.fleet.with_delivery(Default::default());
    hub.sends(&["succeeded: the bundle was removed"], &["#2 Failure no deployment matches"]);
    assert!(hub.hub.fleet.notifications().bundles.is_empty());
}

#[test]
fn a_renamed_bundle_keeps_what_was_reported() {
    let (mut hub, chat) = (deployed(&careful("", APPROVAL)), only_chat(ALL_EVENTS));
    hub.sends_with(&chat, &[], &[]).ship("2").apply().sends_with(&chat, &["started", "approval"], &[]);
    let mut renamed = hub.goals.bundles.remove(WEB).unwrap();
    renamed.replaces = vec![WEB.into()];
    hub.goals.bundles.insert("main/shop".into(), renamed);
    hub.touch().sends_with(&chat, &[], &[]);
    assert!(hub.hub.fleet.notifications().bundles.keys().eq(["main/shop"]));
}

#[test]
fn reports_defects_once_per_commit_and_filters_by_bundle() {
    let mut hub = notifying(AT_ONCE);
    let defect = |bundle: Option<&str>, text| {
        DEFECTS.set(vec![Defect { bundle: bundle.map(str::to_owned), ..Defect::new("web.yaml", 3, text) }]);
    };
    defect(Some(WEB), "bad <kind>");
    let event = "Commit #2 of source main has errors: web.yaml:3: defect: bad &lt;kind&gt;";
    hub.touch().sends(&[event], &["#2 Failure error in Git: web.yaml:3"]).sends(&[], &[]);
    let only_web = subscriptions(", bundles: [web]");
    defect(Some("main/other"), "bad");
    hub.touch().sends_with(&only_web, &[], &["#3 Success"]);
    defect(None, "bad");
    hub.touch().sends_with(&only_web, &["#4 of source main has errors"], &["#4 Failure"]);
}

#[test]
fn a_joining_cluster_is_no_event() {
    let mut hub = TestHub::new();
    hub.declare(WEB, "ab", AT_ONCE);
    let commit = hub.commit();
    hub.apply().sends(&["started", "succeeded"], &["#1 Success"]);
    // The root source's variables can change another source's content without a commit there.
    let goals = hub.edit(WEB, "2").goals.clone();
    hub.hub.publish(&commit, goals).unwrap();
    hub.apply().sends(&["started", "succeeded"], &[]);
    hub.declare(WEB, "abc", AT_ONCE).inputs.is_edited = false;
    let goals = hub.edit(WEB, "2").goals.clone();
    hub.hub.publish(&commit, goals).unwrap();
    hub.sends(&[], &[]).apply().sends(&[], &[]);
    assert!(hub.hub.fleet.bundle(WEB).unwrap().released(2).is_some());
}

#[test]
fn the_first_deployment_is_reported_when_a_cluster_gets_it() {
    let (mut hub, chat) = (TestHub::new(), only_chat(ALL_EVENTS));
    hub.declare(WEB, "", AT_ONCE);
    let commit = hub.commit();
    hub.sends_with(&chat, &[], &[]).declare(WEB, "a", AT_ONCE).inputs.is_edited = false;
    hub.hub.publish(&commit, hub.goals.clone()).unwrap();
    hub.sends_with(&chat, &["started"], &[]).apply().sends_with(&chat, &["succeeded: 1 cluster healthy"], &[]);
}

#[test]
fn the_first_notification_gets_no_earlier_events() {
    let mut hub = deployed(&on_failure("pause"));
    hub.ship("2").report("a", WEB, REJECTED).pass(1).touch().sends(&[], &["#3 Failure"]);
    hub.report("a", WEB, HEALTHY).command(WEB, RETRY).apply().sends(&["#2 succeeded"], &["#3 Success"]);
}

#[test]
fn an_upgrade_repeats_no_message() {
    let chat = only_chat(ALL_EVENTS);
    let goal = Some(ReportedGoal { content: Digest::default(), end: 3, clusters: 3 });
    // A bundle without waves had no number, and a rollout that never started took one.
    let without_waves = ReportedRollout { phase: Phase::Running, is_open: true, goal, ..ReportedRollout::default() };
    let never_started = ReportedRollout { number: 3, phase: Phase::Aborted, ..ReportedRollout::default() };
    for stored in [without_waves, never_started] {
        let mut hub = deployed(AT_ONCE);
        let commit = hub.sends_with(&chat, &[], &[]).push("2");
        hub.sends_with(&chat, &["#2 started"], &[]);
        hub.hub.fleet.edit_for_test().notifications.bundles.insert(WEB.into(), ReportedRollout { commit, ..stored });
        hub.sends_with(&chat, &[], &[]).apply().sends_with(&chat, &["#2 succeeded"], &[]);
        hub.ship("3").apply().sends_with(&chat, &["#3 started", "#3 succeeded"], &[]);
    }
}

#[test]
fn no_superseded_commit_stays_pending() {
    let mut hub = notifying(AT_ONCE);
    hub.ship("2").sends(&["started"], &["#2 Pending"]);
    hub.touch().touch().sends(&[], &["#3 Pending", "#4 Pending"]);
    hub.apply().sends(&["succeeded"], &["#2 Success", "#3 Success", "#4 Success"]);
    hub.set_offline("c").ship("5").apply().sends(&["started", "2 clusters healthy; 1 offline"], &["#5 Pending"]);
    hub.touch().sends(&[], &["#6 Pending"]).pass(3_601).sends(&[], &["#5 Canceled superseded by commit #6"]);
    let receivers =
        root_subscriptions(&[document("Receiver", "git", "{type: gitea, address: 'https://h', credentials: c}")]);
    hub.sends_with(&receivers, &[], &["#6 Canceled the notification was removed"]);
    let state = hub.hub.fleet.notifications();
    assert!(state.sources.is_empty() && state.bundles.is_empty() && state.statuses.is_empty());
}

#[test]
fn nothing_is_queued_twice_or_after_a_recovery() {
    let (mut hub, subscriptions) = (deployed(AT_ONCE), subscriptions(""));
    let command = hub.ship("2").next_scan(&subscriptions).unwrap();
    assert!(hub.notify(command.clone()) && !hub.notify(command));
    assert_eq!(hub.hub.fleet.notifications().queues["chat"].len(), 1);
    hub.hub.fleet = hub.hub.fleet.clone().recovered(hub.hub.unix_millis());
    assert!(hub.hub.fleet.notifications().is_unused() && hub.next_scan(&subscriptions).is_none());
    hub.hub.fleet.edit_for_test().recovery = None;
    assert_eq!(hub.next_scan(&subscriptions), None, "the source has not been published again");
}

#[test]
fn queues_and_entries_are_bounded() {
    let (mut hub, chat) = (deployed(AT_ONCE), only_chat("[started]"));
    hub.sends_with(&chat, &[], &[]);
    // Their messages need several entries.
    let bundles = 250;
    for _ in bundles..limits::NOTIFICATIONS_QUEUED_MAX + 10 {
        let changes = Vec::from_iter(queue("main", "", Subject::Defects, "", ["chat".into()].into()));
        assert!(hub.notify(Notify::Record { version: hub.hub.fleet.notifications().version, changes }));
    }
    for at in 0..bundles {
        hub.declare(&format!("main/copy-{at}"), "a", AT_ONCE);
    }
    assert_eq!(hub.touch().scan_all(&chat), 10);
    assert_eq!(hub.hub.fleet.notifications().queues["chat"].len(), limits::NOTIFICATIONS_QUEUED_MAX);
    hub.scan_all(&Subscriptions::default());
    assert!(hub.hub.fleet.notifications().queues.is_empty(), "the receivers were removed");
}

#[test]
fn a_status_ignores_other_sources_of_the_same_branch() {
    let mut hub = notifying(AT_ONCE);
    // `drover wait` would wait for this source too.
    let team = hub.hub.fleet.sources()["main"].clone();
    hub.hub.fleet.edit_for_test().sources.insert("team".into(), team);
    hub.touch().sends(&[], &["#2 Success"]);
}

#[test]
fn success_names_the_hold_of_a_cluster_that_is_left_behind() {
    let mut hub = notifying(&careful("", ""));
    hub.ship("2").command(WEB, RolloutAction::Skip { cluster: "c".into() }).apply();
    hub.sends_with(&only_chat("[succeeded]"), &["2 clusters healthy; c: "], &[]);
}

#[test]
fn rollback_revokes_the_status_of_a_commit_before_the_head() {
    let mut hub = notifying(&careful("", ""));
    hub.ship("2").apply().sends(&["started", "succeeded"], &["#2 Success"]);
    hub.touch().sends(&[], &["#3 Success"]).command(WEB, ROLL_BACK).sends(&[], &["#2 Failure", "#3 Failure"]);
}
