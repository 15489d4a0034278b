//! Tests of changes in clusters, the commits of a push, and rollbacks in the history.

use proto_model::{Health, Sync};

use super::*;
use crate::state::audit_message;
use crate::state::command::{Observation, Observations, Observed, PushedCommit};

/// All clusters are assigned c1.
fn deployed() -> Log {
    let mut log = Log::new();
    log.publish("c1", "one", "");
    log.advance(Vec::new(), &[0, 1, 2]);
    log
}

fn describe(changes: &[ClusterChange]) -> String {
    let one = |change: &ClusterChange| {
        let mark = |number: u32| if change.flapping.contains(number) { "~" } else { "" };
        let clusters: Vec<String> =
            change.clusters.0.iter().map(|number| format!("{number}{}", mark(number))).collect();
        format!("{} {} {}", change.state.name(), change.commit, clusters.join(","))
    };
    changes.iter().map(one).collect::<Vec<_>>().join("; ")
}

fn report(log: &mut Log, clusters: &[u32], generation: u64, status: Option<(Sync, Health)>) -> String {
    let (known, status) = (log.records.len(), status.map(|(sync, health)| Observed(sync, health, 0)));
    let items = clusters.iter().map(|&cluster| Observation { cluster, bundle: 0, generation, status }).collect();
    log.apply(vec![Command::Observe(Observations { bundles: vec![WEB.into()], items })]);
    log.records.get(known).map(|record| describe(&record.cluster_changes)).unwrap_or_default()
}

#[test]
fn records_changes_with_the_commit_of_each_cluster() {
    let (log, healthy) = (&mut deployed(), Some((Sync::Applied, Health::Healthy)));
    assert_eq!(report(log, &[0], 1, Some((Sync::Applying, Health::Progressing))), "");
    assert_eq!(report(log, &[0, 1], 1, healthy), "Applied c1 0,1; Healthy c1 0,1");
    assert_eq!(report(log, &[0, 1], 1, healthy), "");
    assert_eq!(report(log, &[1], 1, Some((Sync::Applied, Health::Progressing))), "Progressing c1 1");
    assert_eq!(report(log, &[2], 1, Some((Sync::Failed, Health::Progressing))), "Failed c1 2");

    log.publish("c2", "two", "");
    log.advance(Vec::new(), &[0]);
    assert_eq!(report(log, &[0], 1, healthy), "", "a report about the previous assignment");
    let degraded = Some((Sync::Applied, Health::Degraded));
    assert_eq!(report(log, &[0, 1], 2, degraded), "Applied c2 0; Degraded c1 1; Degraded c2 0");

    let empty = publish::Head { source: "main".into(), commit: "c3".into(), ..publish::Head::default() };
    log.apply(publish::publish(&log.fleet, &empty));
    log.advance(Vec::new(), &[0]);
    assert_eq!(report(log, &[0, 1], 3, None), "Removed  0");
}

#[test]
fn thinning_keeps_the_first_and_last_change_of_each_hour_and_other_clusters() {
    let row = |minute: u64| {
        let state = Reported::Health(if minute.is_multiple_of(2) { Health::Degraded } else { Health::Healthy });
        let clusters = if minute == 30 { bits(&[0, 1]) } else { bits(&[0]) };
        let (bundle, commit) = (WEB.to_owned(), "c1".to_owned());
        let change = ClusterChange { number: 0, bundle, commit, state, clusters, flapping: Bits::default() };
        ClusterChanges { at_unix_millis: minute * 60_000, changes: vec![change] }
    };
    let mut rows: Vec<ClusterChanges> = (0..=60).map(row).collect();
    for _ in 0..2 {
        thin(&mut rows);
        let kept = rows.iter().enumerate().filter(|(_, row)| !row.changes.is_empty());
        let kept: Vec<String> = kept.map(|(minute, row)| format!("{minute} {}", describe(&row.changes))).collect();
        assert_eq!(
            kept.join(", "),
            "0 Degraded c1 0~, 1 Healthy c1 0~, 30 Degraded c1 1, 58 Degraded c1 0~, 59 Healthy c1 0~, 60 Degraded c1 0"
        );
    }
}

fn commit(id: &str, author: &str, subject: &str) -> PushedCommit {
    PushedCommit { id: id.into(), author: author.into(), subject: subject.into(), unix_secs: 1 }
}

/// The event of a push whose head is c3.
fn pushed(commits: &[PushedCommit]) -> Event {
    let mut log = Log::new();
    let head = publish::Head { source: "main".into(), commit: "c3".into(), ..publish::Head::default() };
    let mut commands = publish::publish(&log.fleet, &head);
    if let Some(Command::Publish(last)) = commands.last_mut() {
        last.add_commits(commits.iter().cloned());
    }
    let entry = Entry { parent: u64::MAX, at_unix_millis: u64::MAX, commands };
    assert!(entry.encode().len() <= limits::ENTRY_BYTES_MAX);
    log.apply(entry.commands);
    log.events()[0].clone()
}

#[test]
fn filters_find_the_commits_of_a_push() {
    let event = pushed(&[commit("c3", "Bob", "Fix a typo"), commit("c2", "Åsa Berg", "Upgrade pos")]);
    for (words, actor, commit_words, expected) in [
        ("", "", "", Some("c3c2")),
        ("", "åSA", "", Some("c2")),
        ("accepted UPGRADE", "", "", Some("c2")),
        ("", "", "c3", Some("c3")),
        ("", "", "berg pos", Some("c2")),
        ("typo", "berg", "", None),
        ("", "pos", "", None),
        ("", "", "accepted", None),
    ] {
        let found = Search::new(words, actor, commit_words).narrow(event.clone());
        let ids = found.map(|found| found.push.commits.into_iter().map(|one| one.id).collect::<String>());
        assert_eq!(ids.as_deref(), expected, "{words}/{actor}/{commit_words}");
    }
}

#[test]
fn a_large_push_is_cut_to_fit_its_entry() {
    let Push { commits, is_incomplete, .. } =
        pushed(&vec![commit("c3", &"🐑".repeat(200), &"🐑".repeat(200)); 100]).push;
    assert!((30..100).contains(&commits.len()) && is_incomplete);
    assert!(!pushed(&commits).push.is_incomplete);
}

#[test]
fn a_rollback_names_its_commit_and_a_repetition_is_no_second_rollback() {
    let mut log = deployed();
    log.policy = Some(POLICY);
    log.publish("c2", "two", "");
    log.advance(vec![Step::Enter(wave(0), bits(&[0]))], &[0]);
    let to = log.fleet.bundles()[WEB].past.revisions().iter().find(|revision| revision.commit == "c1").unwrap().id;
    for (expected, rollout_events) in [
        ("rolled main/web back to commit c1 (release ", 2),
        ("changed nothing: main/web was already pinned to commit c1 (release ", 0),
    ] {
        assert_eq!(log.operate(RolloutAction::RollBack { to }).len(), rollout_events);
        let action = &log.events()[0];
        assert!(audit_message(&action.message).starts_with(expected) && action.commit == "c1", "{action:?}");
    }
    assert_eq!(log.fleet.audit().iter().filter(|line| line.action.starts_with("rolled ")).count(), 1);
}
