//! Tests which notifications are queued, on the same fleet as the tests of commit outcomes.

use hub_core::state::command::Entry;
use hub_core::state::notifications::{Notify, Subject};

use super::*;
use crate::limits;
use crate::notifications::tests::{document, root_subscriptions};
use crate::notifications::{Scan, Subscriptions, overflow, request, scan};

const ALL_EVENTS: &str =
    "[started, awaitingApproval, deletionsBlocked, paused, succeeded, failed, aborted, rolledBack, defects]";

/// Receiver `chat` gets all events, and `git` the commit statuses.
fn subscriptions(filter: &str) -> Subscriptions {
    root_subscriptions(&[
        document("Receiver", "chat", "{type: slack, credentials: c}"),
        document("Receiver", "git", "{type: gitea, address: 'https://h', credentials: c, repository: o/r}"),
        document("Notification", "chat", &format!("{{receiver: chat, events: {ALL_EVENTS}{filter}}}")),
        document("Notification", "git", &format!("{{receiver: git{filter}}}")),
    ])
}

impl Hub {
    /// Has reported commit 1.
    fn notifying() -> Self {
        let mut hub = Self::new();
        hub.advance(1);
        // The commit that declares the notifications leaves the bundle unchanged.
        hub.publish(0).expect(&[], &["0 Success deployed and healthy"]);
        hub
    }

    fn next_scan(&self, subscriptions: &Subscriptions) -> Option<Notify> {
        let (fleet, replica, read_defects) = (&self.fleet, &self.replica, &|_: &Digest| Some(self.defects.clone()));
        scan(&Scan { fleet, replica, subscriptions, read_defects, now_unix_millis: self.unix_millis })
    }

    /// Returns how many messages overflowed.
    fn scan_all(&mut self, subscriptions: &Subscriptions) -> usize {
        let mut dropped = 0;
        while let Some(command) = self.next_scan(subscriptions) {
            dropped += overflow(&self.fleet, &command).values().sum::<usize>();
            let commands = vec![Command::Notify(command)];
            let entry = Entry { parent: self.fleet.revision(), at_unix_millis: self.unix_millis, commands };
            assert!(entry.encode().len() < limits::ENTRY_BYTES_MAX);
            self.fleet.apply(&Entry::decode(&entry.encode()).unwrap()).unwrap();
        }
        assert_eq!(Fleet::decode(&self.fleet.encode()).unwrap(), self.fleet);
        dropped
    }

    /// Checks that each new message contains the expected text, and delivers them.
    #[track_caller]
    fn expect(&mut self, events: &[&str], statuses: &[&str]) -> &mut Self {
        self.expect_with(&subscriptions(""), events, statuses)
    }

    #[track_caller]
    fn expect_with(&mut self, subscriptions: &Subscriptions, events: &[&str], statuses: &[&str]) -> &mut Self {
        self.scan_all(subscriptions);
        for (receiver, expected) in [("chat", events), ("git", statuses)] {
            let queue = self.fleet.notifications().queues.get(receiver).cloned().unwrap_or_default();
            let texts = queue.iter().map(|queued| match &queued.message.subject {
                Subject::Status { state, .. } => {
                    format!("{:.1} {state:?} {}", queued.message.commit, queued.message.text)
                }
                _ => request(&self.fleet, &subscriptions.receivers()[receiver], queued, None).unwrap().body,
            });
            let texts: Vec<String> = texts.collect();
            let is_match = texts.len() == expected.len() && texts.iter().zip(expected).all(|(a, b)| a.contains(b));
            assert!(is_match, "expected {expected:#?}, found {texts:#?}");
            self.apply(Command::Notify(Notify::Dequeue { receiver: receiver.into(), through: u64::MAX }));
        }
        self
    }
}

#[test]
fn reports_each_step_of_a_rollout_once() {
    let mut hub = Hub::notifying();
    hub.waves("", APPROVAL, "").commit(2, "two").expect(&["main/web at commit 22222222 started"], &["2 Pending"]);
    hub.healthy("a").expect(&["is waiting for approval: `drover rollout approve main/web --commit 2222222222`"], &[]);
    hub.advance(5).expect(&[], &[]);
    hub.act(RolloutAction::Approve { wave: 1 }).act(RolloutAction::Pause).expect(&["was paused by ann: why"], &[]);
    hub.act(RolloutAction::Resume).healthy("b").expect(&[], &[]);
    hub.healthy("c").expect(&["22222222 succeeded: 3 clusters healthy"], &["2 Success"]);
    hub.offline(&["b"]).expect(&[], &[]).offline(&[]).degrade("c").expect(&[], &[]).settle();
    let rolled_back = "22222222 was rolled back by ann: why; clusters returned to commit 11111111";
    hub.roll_back().expect(&[], &["2 Failure main/web: being rolled back by ann"]).settle().expect(&[rolled_back], &[]);
}

#[test]
fn reports_once_that_two_commits_hold_a_rollout() {
    let mut hub = Hub::notifying();
    let subscriptions = root_subscriptions(&[
        document("Receiver", "chat", "{type: slack, credentials: c}"),
        document("Notification", "chat", "{receiver: chat, events: [paused]}"),
    ]);
    let held = "was put on hold: it is waiting for a: bundle main/web is failing after two commits";
    application_tests::fail_after_two_commits(&mut hub).expect_with(&subscriptions, &[held, held], &[]);
    hub.advance(5).expect_with(&subscriptions, &[], &[]);
}

#[test]
fn reports_a_rollback_only_once_it_has_restored_a_cluster() {
    let mut hub = Hub::notifying();
    hub.waves("", "", "").commit(2, "two").settle().expect(&["started", "succeeded"], &["2 Success"]);
    hub.offline(&CLUSTERS).roll_back().expect(&[], &["2 Failure"]).advance(30).expect(&[], &[]);
    let partly = "was partly rolled back by ann: why; not rolled back: b (offline), c (offline)";
    hub.offline(&["b", "c"]).expect(&[], &[]).settle().expect(&[partly], &[]).offline(&[]).settle().expect(&[], &[]);

    let mut hub = Hub::notifying();
    hub.on_failure("rollback").commit(2, "bad").degrade("a").expect(&["started", "failed"], &["2 Failure"]);
    hub.degrade("a").expect(&["11111111 failed: bad image (a)"], &[]);
}

#[test]
fn rollback_shows_the_notes_of_its_clusters_whether_or_not_it_works() {
    const NOTE: &str = "of the undone release ran, and nothing reverted it";
    let note = |report: &mut Report| {
        let object =
            Identity { kind: GroupKind::of("batch/v1", "Job"), namespace: "shop".into(), name: "migrate".into() };
        report.release.notes.push(proto_model::verdict::Note { object, message: NOTE.into() });
    };
    let is_shown = |hub: &Hub| rollout_summaries(&hub.fleet, &hub.replica)[0].notes.concat().contains(NOTE);
    for health in [Health::Healthy, Health::Degraded] {
        let mut hub = Hub::notifying();
        hub.on_failure("rollback").commit(2, "bad");
        let long_cause = |report: &mut Report| report.problems[0].message = "long ".repeat(100);
        hub.report_with("a", WEB, (Sync::Applied, Health::Degraded), long_cause).advance(15);
        hub.expect(&["started", "failed"], &["2 Failure"]);
        assert!(is_shown(hub.report_with("a", WEB, (Sync::Applied, Health::Progressing), note)));
        assert!(is_shown(hub.report_with("a", WEB, (Sync::Applied, health), note).advance(15)));
        hub.expect(&[NOTE], &[]);
    }
}

#[test]
fn reports_failures_and_what_follows_them() {
    let mut hub = Hub::notifying();
    // No scan sees this rollout before the hub has rolled it back and refused its content.
    hub.on_failure("rollback").commit(2, "two").degrade("a").settle();
    let events = [
        "22222222 started",
        "22222222 failed: bad image (a); stopped at canary",
        "22222222 was rolled back: bad image (a)",
    ];
    hub.expect(&events, &["2 Failure main/web: bad image (a); rolled back"]);
    hub.on_failure("pause").commit(3, "three").degrade("a").expect(&["started", "33333333 failed"], &["3 Failure"]);
    hub.act(RolloutAction::Retry { cluster: None }).expect(&[], &[]).settle().expect(&["succeeded"], &["3 Success"]);
    hub.commit(4, "four").act(RolloutAction::Abort).expect(&["started", "was aborted by ann: why"], &["4 Failure"]);
    hub.on_failure("continue").commit(5, "five").degrade("a").healthy("b").healthy("c");
    hub.expect(&["55555555 started", "55555555 failed: bad image (a)"], &["5 Failure"]);
}

#[test]
fn reports_blocked_deletions_and_the_removal_of_a_bundle() {
    let mut hub = Hub::notifying();
    hub.bundles.clear();
    hub.publish(2).expect(&["started", "the deletion guard holds 3 clusters"], &["2 Pending"]);
    hub.fleet.edit_for_test().bundles.remove(WEB);
    hub.expect(&["succeeded: the bundle was removed"], &["2 Failure no deployment matches"]);
    assert!(hub.fleet.notifications().bundles.is_empty());
}

#[test]
fn reports_defects_once_per_commit_and_filters_by_bundle() {
    let mut hub = Hub::notifying();
    hub.defect(2, Some(WEB), "bad <kind>");
    let event = "Commit 22222222 of source main has errors: web.yaml:3: defect: bad &lt;kind&gt;";
    hub.expect(&[event], &["2 Failure error in Git: web.yaml:3"]).expect(&[], &[]);
    let only_web = subscriptions(", bundles: [web]");
    hub.defect(3, Some("main/other"), "bad").expect_with(&only_web, &[], &["3 Success"]);
    hub.defect(4, None, "bad").expect_with(&only_web, &["44444444 of source main has errors"], &["4 Failure"]);
}

#[test]
fn a_joining_cluster_is_no_event() {
    for has_waves in [true, false] {
        let mut hub = Hub::notifying();
        if has_waves {
            hub.waves("", "", "");
        }
        hub.commit(2, "two").settle().expect(&["started", "succeeded"], &["2 Success"]);
        // The root source's variables can change another source's content without a commit there.
        hub.commit(2, "two/other").settle().expect(&["started", "succeeded"], &[]);
        hub.publish(3).expect(&[], &["3 Success"]);
        let labels = |name: &str| (name.to_owned(), [("name".to_owned(), name.to_owned())].into());
        hub.apply(publish::declare(&hub.fleet, "main", &["a", "b", "c", "d"].map(labels).into()).unwrap());
        hub.fleet.edit_for_test().clusters.get_mut("d").unwrap().key = Some(Digest::default());
        let pair = hub.fleet.goal(&hub.fleet.bundles()[WEB], 0).unwrap();
        let own = Pair { variables: Digest::of(b"d"), ..pair };
        let (policy, goal) =
            (hub.fleet.bundles()[WEB].goals.policy().clone(), vec![(pair, (0..3).collect()), (own, [3].into())]);
        let bundles = [(WEB.to_owned(), DesiredBundle { policy, goal, ..Default::default() })].into();
        let head = publish::Head { source: "main".into(), commit: id(3), bundles, ..Default::default() };
        for command in publish::publish(&hub.fleet, &head) {
            hub.apply(command);
        }
        assert_eq!(hub.fleet.bundles()[WEB].rollout.as_ref().map(|one| one.number), has_waves.then_some(3));
        hub.expect(&[], &[]).healthy("d").expect(&[], &[]);
    }
}

#[test]
fn reports_a_bundle_without_waves() {
    let mut hub = Hub::notifying();
    hub.commit(2, "two").expect(&["22222222 started"], &["2 Pending"]);
    hub.degrade("a").expect(&["22222222 failed: bad image (a)"], &["2 Failure"]).degrade("b").expect(&[], &[]);
    hub.settle().expect(&["succeeded: 3 clusters healthy"], &["2 Success"]).degrade("a").expect(&[], &[]).settle();
    // Its earlier rollouts are not reported again when it gets waves back.
    for (commit, content, has_waves) in [(3, "3", true), (4, "4", true), (5, "5", false), (6, "6", true)] {
        hub.waves("", "", "");
        if !has_waves {
            hub.policy = r#"{"waves": [{}]}"#.into();
        }
        hub.commit(commit, content).settle().expect(&["started", "succeeded"], &["Success"]);
    }
}

#[test]
fn the_first_notification_gets_no_earlier_events() {
    Hub::new().advance(2).expect(&[], &["1 Success"]);
    let mut hub = Hub::new();
    hub.on_failure("pause").commit(2, "two").degrade("a").publish(3);
    hub.expect(&[], &["3 Failure"]).act(RolloutAction::Retry { cluster: None }).settle();
    hub.expect(&["22222222 succeeded"], &["3 Success"]);
}

#[test]
fn no_superseded_commit_stays_pending() {
    let mut hub = Hub::notifying();
    hub.commit(2, "two").expect(&["started"], &["2 Pending"]);
    hub.publish(3).publish(4).expect(&[], &["3 Pending", "4 Pending"]);
    hub.settle().expect(&["succeeded"], &["2 Success", "3 Success", "4 Success"]);
    hub.offline(&["c"])
        .commit(5, "five")
        .settle()
        .expect(&["started", "2 clusters healthy; 1 offline"], &["5 Pending"]);
    hub.publish(6).expect(&[], &["6 Pending"]).advance(61).expect(&[], &["5 Canceled superseded by commit 66666666"]);
    let receivers =
        root_subscriptions(&[document("Receiver", "git", "{type: gitea, address: 'https://h', credentials: c}")]);
    hub.expect_with(&receivers, &[], &["6 Canceled the notification was removed"]);
    let state = hub.fleet.notifications();
    assert!(state.sources.is_empty() && state.bundles.is_empty() && state.statuses.is_empty());
}

#[test]
fn nothing_is_queued_twice_or_after_a_recovery() {
    let (mut hub, subscriptions) = (Hub::new(), subscriptions(""));
    hub.commit(2, "two");
    let command = Command::Notify(hub.next_scan(&subscriptions).unwrap());
    let accepts = |fleet: &mut Fleet| {
        fleet.apply(&Entry { parent: fleet.revision(), at_unix_millis: 0, commands: vec![command.clone()] }).is_ok()
    };
    assert!(accepts(&mut hub.fleet) && !accepts(&mut hub.fleet));
    assert_eq!(hub.fleet.notifications().queues["chat"].len(), 1);
    hub.fleet = hub.fleet.recovered(hub.unix_millis);
    assert!(hub.fleet.notifications().is_unused() && hub.next_scan(&subscriptions).is_none());
    hub.fleet.edit_for_test().recovery = None;
    assert_eq!(hub.next_scan(&subscriptions), None, "the source has not been published again");
}

#[test]
fn queues_and_entries_are_bounded() {
    let mut hub = Hub::notifying();
    hub.commit(2, "two");
    let bundle = Arc::clone(&hub.fleet.bundles()[WEB]);
    let mut fresh = (*bundle).clone();
    fresh.edit_for_test().history.clear();
    let copies =
        (0..limits::NOTIFICATIONS_QUEUED_MAX + 9).map(|at| (format!("main/copy-{at}"), Arc::new(fresh.clone())));
    hub.fleet.edit_for_test().bundles.extend(copies);
    assert_eq!(hub.scan_all(&subscriptions("")), 10);
    assert_eq!(hub.fleet.notifications().queues["chat"].len(), limits::NOTIFICATIONS_QUEUED_MAX);
    hub.scan_all(&Subscriptions::default());
    assert!(hub.fleet.notifications().queues.is_empty(), "the receivers were removed");
}

#[test]
fn a_status_ignores_other_sources_of_the_same_branch() {
    let mut hub = Hub::notifying();
    // `drover wait` would wait for this source too.
    hub.add_source("team").publish(2);
    assert_eq!(hub.status(2).state, InProgress);
    hub.expect(&[], &["2 Success"]);
}

#[test]
fn success_names_the_hold_of_a_cluster_that_is_left_behind() {
    for has_waves in [true, false] {
        let mut hub = Hub::notifying();
        if has_waves {
            hub.waves("", "", "");
        }
        hub.overrides.insert("c", "withheld/x");
        hub.commit(2, "two")
            .settle()
            .expect(&["started", "2 clusters healthy; c: a value of the cluster"], &["2 Pending"]);
    }
}

#[test]
fn rollback_revokes_the_status_of_a_commit_before_the_head() {
    let mut hub = Hub::notifying();
    hub.waves("", "", "").commit(2, "two").settle().expect(&["started", "succeeded"], &["2 Success"]);
    hub.publish(3).expect(&[], &["3 Success"]).roll_back().expect(&[], &["2 Failure", "3 Failure"]);
    assert_eq!(hub.status(2).state, Failed);
}
