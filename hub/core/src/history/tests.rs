//! Tests of spans, thinning and searches. `tests/history.rs` has those of the records that log entries produce.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use proto_model::Health;

use super::*;
use crate::state::command::PushedCommit;

const WEB: &str = "main/web";

fn bits(clusters: &[u32]) -> Bits {
    Bits(clusters.iter().copied().collect())
}

/// Spans of (epoch, first, last), whose times equal their revisions.
fn spans(ranges: &[(u64, u64, u64)]) -> Spans {
    let mut spans = Spans::default();
    for &(epoch, first, last) in ranges {
        spans.add(Span { epoch, first, last, start_unix_millis: first, end_unix_millis: last });
    }
    spans
}

#[test]
fn spans_merge_and_leave_gaps_unanswered() {
    let mut have = spans(&[(1, 10, 20), (1, 30, 40), (2, 50, 60)]);
    let first_at = |time| have.at(time).map(|span| span.first);
    assert_eq!([9, 10, 25, 45, 99].map(first_at), [None, Some(10), None, None, Some(50)]);
    assert_eq!(have.add(spans(&[(1, 20, 55)]).all()[0]), [30]);
    assert_eq!(have, spans(&[(1, 10, 55), (2, 50, 60)]));
}

#[test]
fn finds_only_missing_ranges_within_the_retention() {
    let peer = spans(&[(1, 5, 100)]);
    let missing = |have: &[(u64, u64, u64)], since_unix_millis| {
        let found = peer.first_missing(&Wanted { have: spans(have), since_unix_millis });
        found.map(|one| (one.first, one.last, one.needs_baseline))
    };
    assert_eq!(missing(&[(1, 50, 60)], 0), Some((5, 50, true)));
    assert_eq!(missing(&[(1, 0, 20), (1, 50, 60)], 0), Some((20, 50, false)));
    assert_eq!(missing(&[(1, 0, 2), (1, 50, 60)], 0), Some((5, 50, true)));
    assert_eq!(missing(&[(1, 10, 20), (1, 50, 60)], 15), Some((20, 50, false)));
    assert_eq!(missing(&[(1, 5, 20), (2, 200, 210)], 0), Some((20, 100, false)));
    assert_eq!(missing(&[], 0), None);
    for (have, since) in [((1, 50, 60), 50), ((1, 5, 60), 0), ((2, 200, 210), 205)] {
        assert_eq!(missing(&[have], since), None, "{have:?}");
    }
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

#[test]
fn filters_find_the_commits_of_a_push() {
    let commits = vec![commit("c3", "Bob", "Fix a typo"), commit("c2", "Åsa Berg", "Upgrade pos")];
    let accepted = events::commit_event("Accepted", "main", "c3", Default::default());
    let event = Event { push: Push { commits, ..Push::default() }, ..accepted };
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
