//! Validates a policy's `revertIfCutOff`.

use proto_model::revert::{AFTER_SECS_MAX, AFTER_SECS_MIN, settle_millis};

use crate::source::catalog::spec::RolloutPolicySpec;

pub(super) fn check(spec: &RolloutPolicySpec) -> Result<(), String> {
    let Some(after) = spec.revert_if_cut_off else { return Ok(()) };
    if !(AFTER_SECS_MIN..=AFTER_SECS_MAX).contains(&after.secs) {
        let hours = AFTER_SECS_MAX / 3_600;
        return Err(format!("revertIfCutOff must be from {AFTER_SECS_MIN}s to {hours}h; remove it to turn it off"));
    }
    let settle_secs = settle_millis(after.secs) / 1_000;
    if spec.deadline.secs <= settle_secs {
        return Err(format!(
            "a site confirms a change {settle_secs}s after it is Healthy, so every cluster would miss the deadline; raise \
             deadline or lower revertIfCutOff"
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::catalog::DurationSpec;

    #[test]
    fn revert_time_must_be_in_range_and_leave_time_to_confirm() {
        for (after, deadline, is_valid) in
            [(600, 151, true), (600, 150, false), (0, 900, false), (86_400, 900, true), (86_401, 900, false)]
        {
            let (revert_if_cut_off, deadline) = (Some(DurationSpec { secs: after }), DurationSpec { secs: deadline });
            let spec = RolloutPolicySpec { revert_if_cut_off, deadline, ..RolloutPolicySpec::built_in() };
            assert_eq!(check(&spec).is_ok(), is_valid, "{spec:?}");
        }
    }
}
