//! Tracks the live fields that were requested on one stream, and limits the rate of the spoke's answers.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto_model::live_fields::{FieldDefinitions, FieldReport, FieldRequest, SPOKE_RULES};

use crate::limits;
use crate::state::Fleet;

#[derive(Debug, Default)]
pub struct FieldRequests {
    /// A stopped request stays, because an answer to it may be on its way.
    bundles: BTreeMap<String, Requested>,
    unsent: Vec<String>,
}

#[derive(Debug, Default)]
struct Requested {
    fields: FieldDefinitions,
    /// When the spoke has its whole burst again.
    rested_at_millis: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FieldsRefused {
    #[error("the live fields of bundle {0} were not requested")]
    NotRequested(String),
    #[error("the live fields of bundle {0} arrive more often than once in {min} ms", min = limits::LIVE_FIELDS_ACCEPT_MILLIS_MIN)]
    TooOften(String),
}

impl FieldRequests {
    /// Follows the definitions of the bundles that are assigned to the cluster. Returns whether a request changed.
    pub fn update(&mut self, fleet: &Fleet, cluster: u32, apply_rules: u32) -> bool {
        let is_assigned = |name: &str| {
            let entries = fleet.bundle(name).and_then(|bundle| bundle.entries.get(name));
            entries.is_some_and(|entries| entries.released.get(cluster).is_some())
        };
        let mut changed: Vec<(String, FieldDefinitions)> = Vec::new();
        for (name, fields) in fleet.live_fields().iter().filter(|_| apply_rules >= SPOKE_RULES) {
            if is_assigned(name) && self.bundles.get(name).is_none_or(|known| known.fields != *fields) {
                changed.push((name.clone(), Arc::clone(fields)));
            }
        }
        for (name, _) in self.bundles.iter().filter(|(_, known)| !known.fields.is_empty()) {
            if !is_assigned(name) || !fleet.live_fields().contains_key(name) {
                changed.push((name.clone(), Arc::default()));
            }
        }
        let has_changed = !changed.is_empty();
        for (name, fields) in changed {
            if !self.unsent.contains(&name) {
                self.unsent.push(name.clone());
            }
            self.bundles.entry(name).or_default().fields = fields;
        }
        has_changed
    }

    pub fn take_unsent(&mut self) -> Option<FieldRequest> {
        let bundle = self.unsent.pop()?;
        Some(FieldRequest { fields: Arc::clone(&self.bundles.get(&bundle)?.fields), bundle })
    }

    #[must_use]
    pub fn is_requested(&self, bundle: &str) -> bool {
        self.bundles.get(bundle).is_some_and(|known| !known.fields.is_empty())
    }

    /// After an error, the stream must be closed. `now_millis` is monotonic.
    pub fn admit(&mut self, report: &FieldReport, now_millis: u64) -> Result<(), FieldsRefused> {
        let known =
            self.bundles.get_mut(&report.bundle).ok_or_else(|| FieldsRefused::NotRequested(report.bundle.clone()))?;
        known.rested_at_millis = known.rested_at_millis.max(now_millis) + limits::LIVE_FIELDS_ACCEPT_MILLIS_MIN;
        if known.rested_at_millis - now_millis > limits::LIVE_FIELDS_BURST_MAX * limits::LIVE_FIELDS_ACCEPT_MILLIS_MIN {
            return Err(FieldsRefused::TooOften(report.bundle.clone()));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_spoke_above_the_rate_is_refused() {
        let mut requests = FieldRequests::default();
        requests.bundles.insert("main/web".into(), Requested::default());
        let report = FieldReport { bundle: "main/web".into(), readings: Vec::new() };
        assert!((0..1_000).all(|second| requests.admit(&report, second * 1_000).is_ok()));
        assert_eq!((0..1_000).take_while(|_| requests.admit(&report, 9_000_000).is_ok()).count(), 100);
    }
}
