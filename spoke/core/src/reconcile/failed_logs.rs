//! Decides when the log of a failed container is kept. That needs `--ask logs`, and lasts until the next release.

use proto_model::Identity;

use super::bundle_state::Bundle;
use super::object_state::Standing;
use crate::limits;
use crate::logs::KeptLog;

#[derive(Debug, Default)]
pub(super) struct FailedLog {
    /// The object that failed, with the Pod and the number of its exits at the last read.
    read: Option<(Identity, String, u32)>,
    reads: u32,
    pub(super) kept: Option<KeptLog>,
}

impl FailedLog {
    /// For a rollback, which has deleted the Pod or is about to.
    pub(super) fn note(&self) -> Option<(&Identity, String)> {
        let (identity, ..) = self.read.as_ref().filter(|_| self.kept.is_some())?;
        Some((identity, "had a container that failed; `drover logs --previous` prints its last lines".to_owned()))
    }
}

/// The Pod whose log is to be read now, as `NAMESPACE/NAME`. A later exit may say more, or the last read may have failed.
pub(super) fn next_read(bundle: &mut Bundle) -> Option<String> {
    let release = &bundle.release.state;
    if !bundle.is_judging() || release.needs_baseline || release.rollback.is_some() {
        return None;
    }
    let failed = bundle.targets().find_map(|(identity, object)| {
        let culprit = object.judged().culprit();
        let finding = culprit.finding().filter(|finding| finding.cause.is_exit())?;
        let workload = object.owned().find(|(_, owned)| std::ptr::eq(*owned, culprit.object));
        let namespace = &workload.map_or(identity, |(workload, _)| workload).namespace;
        matches!(culprit.own_standing(), Standing::Waits | Standing::Fails)
            .then(|| (identity.clone(), format!("{namespace}/{}", finding.pod), finding.exits))
    })?;
    let log = bundle.release.failed_log.get_or_insert_default();
    if log.reads == limits::KEPT_LOG_READS_MAX || log.read.as_ref() == Some(&failed) {
        return None;
    }
    log.reads += 1;
    Some(log.read.insert(failed).1.clone())
}
