//! Shows the waves of a rollout as a pipeline. The groups of a wave share its stage, because they share its approval.

use maud::{Markup, html};
use proto_wire::Timestamp;
use proto_wire::status::{PastRollout, RolloutDetails, RolloutState, Wave, WaveState};

use super::bundle_header::Overview;
use crate::actions::{Action, wave_name};
use crate::view::{self, Tone, count, icon, number, state};

/// The states of a wave's groups, from the one that best describes the whole wave.
const PRECEDENCE: [WaveState; 8] = [
    WaveState::Failed,
    WaveState::Aborted,
    WaveState::Paused,
    WaveState::AwaitingApproval,
    WaveState::Running,
    WaveState::Soaking,
    WaveState::Pending,
    WaveState::Done,
];

/// `next_window` is when the first closed maintenance window opens.
pub(super) fn waves(overview: &Overview, next_window: Option<&Timestamp>) -> Markup {
    let rollout = &overview.rollout;
    if let Some(undone) = undone_rollout(rollout) {
        return undone_waves(undone, &rollout.waves);
    }
    let stages = rollout.waves.chunk_by(|one, other| one.index == other.index);
    let content = html! {
        @if rollout.waves.is_empty() { (view::empty("The bundle targets no cluster", "Give its `targets` a selector that matches a cluster's labels.")) }
        @else { ol.pipeline { @for groups in stages { (stage(overview, groups, next_window)) } } }
    };
    let total = html! {
        @if let Some(restored) = rollout.restored_clusters() {
            (number(restored)) " of " (count(rollout.clusters, "cluster")) " healthy without the undone release"
        } @else {
            (number(rollout.healthy_clusters)) " of " (count(rollout.clusters, "cluster")) " updated and healthy"
        }
        @if rollout.start_time.is_some() {
            " · started " (view::timestamp(rollout.start_time.as_ref()))
        }
    };
    view::card("Waves", total, content)
}

/// The waves of a finished automatic rollback say less than those of the rollout that has failed.
fn undone_rollout(rollout: &RolloutDetails) -> Option<&PastRollout> {
    let undone = rollout.history.iter().rev().find(|past| !past.is_rollback && past.updated_clusters > 0);
    undone.filter(|_| rollout.pinned.is_empty() && rollout.state() == RolloutState::RolledBack)
}

/// Shows how far a rollout got before it was rolled back. `planned` supplies the waves that it did not reach.
fn undone_waves(undone: &PastRollout, planned: &[Wave]) -> Markup {
    let has_started = |group: &Wave| undone.waves.iter().any(|past| past.title == group.title);
    let stages: Vec<&[Wave]> = planned.chunk_by(|one, other| one.index == other.index).collect();
    let is_planned = |title: &str| planned.iter().any(|group| group.title == title);
    // If the policy has changed since, only the record is right.
    let rows: Vec<(&str, bool)> = if undone.waves.iter().all(|past| is_planned(&past.title)) {
        stages.iter().map(|groups| (wave_name(groups), groups.iter().any(has_started))).collect()
    } else {
        undone.waves.iter().map(|past| (&*past.title, true)).collect()
    };
    let content = html! {
        ol.pipeline {
            @for (name, was_reached) in rows {
                @let badge = if was_reached { state::rollout(RolloutState::RolledBack) }
                    else { state::badge(Tone::Off, "absent", "Not reached") };
                li class={ "stage " (badge.tone.class()) } { div.spread { h3 { (name) } (badge) } }
            }
        }
    };
    view::card("Waves", html! { "The release reached " (count(undone.updated_clusters, "cluster")) }, content)
}

fn stage(overview: &Overview, groups: &[Wave], next_window: Option<&Timestamp>) -> Markup {
    let rank = |wave: &&Wave| PRECEDENCE.iter().position(|state| *state == wave.state());
    let Some(current) = groups.iter().min_by_key(rank) else { return html! {} };
    let sum = |field: fn(&Wave) -> u32| groups.iter().map(field).map(u64::from).sum::<u64>();
    let (badge, awaiting_window) = (state::wave(current.state()), sum(|wave| wave.awaiting_window));
    let counts = [
        (sum(still_failed), Tone::Bad, "failing", "failed"),
        (sum(|wave| wave.recovered), Tone::Good, "healthy", "recovered"),
        (sum(|wave| wave.failing), Tone::Bad, "failing", "failing"),
        (sum(|wave| wave.updating.saturating_sub(wave.failing)), Tone::Busy, "progressing", "updating"),
        (sum(|wave| wave.held), Tone::Wait, "alert", "blocked by the deletion guard"),
        (sum(|wave| wave.offline), Tone::Off, "offline", "offline"),
    ];
    let fact = |tone: Tone, shape: &str, text: Markup| {
        html! {
            li { span class=(tone.class()) { (icon(shape)) } span { (text) } }
        }
    };
    html! {
        li class={ "stage " (badge.tone.class()) } data-key=(current.index) {
            div.spread { h3 { (wave_name(groups)) } (badge) }
            p.amount { strong { (number(sum(|wave| wave.healthy))) } " / " (number(sum(|wave| wave.clusters))) " updated" }
            (bar(groups))
            ul.facts {
                @for (amount, tone, shape, text) in counts.into_iter().filter(|(amount, ..)| *amount > 0) {
                    (fact(tone, shape, html! { (number(amount)) " " (text) }))
                }
                @if awaiting_window > 0 {
                    (fact(Tone::Wait, "clock", html! {
                        (number(awaiting_window)) " waiting for a maintenance window"
                        @if next_window.is_some() { "; one opens " (view::timestamp(next_window)) }
                    }))
                }
                @if !current.metric_gate.is_empty() {
                    (fact(Tone::Wait, "alert", html! { (current.metric_gate) }))
                } @else if current.soak_remaining_millis > 0 {
                    (fact(Tone::Busy, "clock", html! { "Soak ends " (view::time(view::now_millis() + current.soak_remaining_millis)) }))
                }
                @if current.state() == WaveState::Running && current.max_concurrent < current.clusters {
                    (fact(Tone::Off, "absent", html! { (number(current.max_concurrent)) " at a time" }))
                }
                @if current.needs_approval && current.state() == WaveState::Pending {
                    (fact(Tone::Wait, "user", html! { "Will need approval" }))
                }
                @if current.approvals_required > 0 {
                    @let tone = if current.approved_by.is_some() { Tone::Off } else { Tone::Wait };
                    (fact(tone, "user", html! { (current.approvers.len()) " of " (count(current.approvals_required, "approval")) }))
                }
                @for by in current.approvers.iter().chain(current.approved_by.iter().filter(|_| current.approvers.is_empty())) {
                    (fact(Tone::Off, "user", html! { "Approved " (view::attribution(by)) }))
                }
            }
            @if groups.len() > 1 { (group_list(groups)) }
            @if current.state() == WaveState::AwaitingApproval {
                @let link = Action::Approve.link(&overview.rollout).with("wave", &current.index.to_string());
                (overview.button(Action::Approve, Action::Approve.label(), &link))
            }
        }
    }
}

fn still_failed(wave: &Wave) -> u32 {
    wave.failed.saturating_sub(wave.recovered)
}

fn bar(groups: &[Wave]) -> Markup {
    let sum = |field: fn(&Wave) -> u32| groups.iter().map(field).map(u64::from).sum::<u64>();
    let parts =
        [(Tone::Good, sum(|it| it.healthy)), (Tone::Busy, sum(|it| it.updating)), (Tone::Bad, sum(still_failed))];
    view::bar(sum(|wave| wave.clusters), &parts)
}

fn group_list(groups: &[Wave]) -> Markup {
    let name = wave_name(groups);
    html! {
        ul.groups tabindex="0" aria-label={ "Groups of " (name) } {
            @for group in groups {
                @let badge = state::wave(group.state());
                li {
                    span class=(badge.tone.class()) title=(badge.name) {
                        (icon(badge.icon)) span.visually-hidden { (badge.name) }
                    }
                    @let value = group.title.strip_prefix(name).and_then(|rest| rest.strip_prefix(", "));
                    span { (value.unwrap_or("other clusters")) }
                    (bar(std::slice::from_ref(group)))
                    span.muted { (number(group.healthy)) " / " (number(group.clusters)) }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use proto_wire::status::PastWave;

    use super::*;

    fn rolled_back(started: &str) -> RolloutDetails {
        let wave = |(index, title): (u32, &str)| Wave { index, title: title.into(), ..Wave::default() };
        let waves = vec![PastWave { title: started.into(), ..PastWave::default() }];
        let failed = PastRollout { waves, updated_clusters: 1, ..PastRollout::default() };
        RolloutDetails {
            state: RolloutState::RolledBack.into(),
            is_rollback: true,
            waves: [(0, "canary"), (1, "stores, eu"), (1, "stores, us")].map(wave).into(),
            history: vec![failed],
            ..RolloutDetails::default()
        }
    }

    fn page(rollout: &RolloutDetails) -> String {
        undone_waves(undone_rollout(rollout).unwrap(), &rollout.waves).into_string()
    }

    #[test]
    fn a_rolled_back_release_shows_the_waves_that_it_reached() {
        let page = page(&rolled_back("canary"));
        let (canary, stores) = page.split_once("<h3>stores</h3>").unwrap();
        assert!(canary.contains("reached 1 cluster") && canary.contains("Rolled back"), "{page}");
        assert!(!canary.contains("Not reached") && stores.contains("Not reached"), "{page}");
    }

    #[test]
    fn waves_of_a_changed_policy_are_not_called_unreached() {
        let page = page(&rolled_back("everything"));
        assert!(page.contains("<h3>everything</h3>") && !page.contains("Not reached"), "{page}");
    }

    #[test]
    fn a_pinned_rollback_shows_its_own_waves() {
        let pinned = RolloutDetails { pinned: "ab".into(), ..rolled_back("canary") };
        assert!(undone_rollout(&pinned).is_none());
    }
}
