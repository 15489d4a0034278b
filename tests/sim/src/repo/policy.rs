//! Generates random rollout policies, with durations short enough for a run.

use std::sync::Arc;

use hub_desired::source::catalog::spec::{Approval, Offline, OnFailure, RolloutPolicySpec, Wave, Window, Windows};
use hub_desired::source::catalog::{Amount, DurationSpec, GuardSpec};
use hub_desired::source::selector::Selector;

use crate::Rng;

/// A random policy, or none.
pub(super) fn random(rng: &mut Rng) -> Option<Arc<RolloutPolicySpec>> {
    if rng.chance(400) {
        return None;
    }
    let waves = (0..rng.below(4)).map(|_| wave(rng)).collect();
    let on_failure = [OnFailure::Pause, OnFailure::Rollback, OnFailure::Continue].get(rng.index(3)).copied();
    let offline = [Offline::Skip, Offline::Skip, Offline::Wait, Offline::Fail].get(rng.index(4)).copied();
    let deadline = rng.between(5, 60);
    Some(Arc::new(RolloutPolicySpec {
        waves,
        deadline: DurationSpec { secs: deadline },
        failure_budget: Amount::Count(rng.below(3)),
        on_failure: on_failure.unwrap_or_default(),
        offline: offline.unwrap_or_default(),
        guard: GuardSpec::default(),
        prometheus: None,
        rollback_hooks: None,
        pause_after_hooks: None,
        watch: None,
        crash_grace: None,
        revert_if_cut_off: None,
    }))
}

fn wave(rng: &mut Rng) -> Wave {
    let tier = ["a", "b"].get(rng.index(4)).map(|tier| ((*tier).to_owned(), "tier".to_owned()));
    let match_labels = tier.into_iter().map(|(value, key)| (key, value)).collect();
    Wave {
        selector: Selector { match_labels, ..Selector::default() },
        take: rng.chance(300).then_some(Amount::Count(1)),
        max_concurrent: if rng.chance(500) { Amount::Count(1) } else { Amount::Percent(100) },
        soak: Some(DurationSpec { secs: rng.below(8) }),
        approval: if rng.chance(150) { Approval::Required } else { Approval::None },
        windows: rng.chance(200).then(|| windows(rng)),
        group_by: rng.chance(200).then(|| "tier".to_owned()),
        ..Wave::default()
    }
}

fn windows(rng: &mut Rng) -> Windows {
    match rng.below(3) {
        0 => Windows::Cluster,
        1 => Windows::Own(vec![window("*/2 * * * *")]),
        _ => Windows::Own(vec![window("1-59/2 * * * *")]),
    }
}

/// A window that opens for one minute.
pub(crate) fn window(schedule: &str) -> Window {
    Window { schedule: schedule.into(), duration: DurationSpec::minutes(1), timezone: "UTC".into() }
}
